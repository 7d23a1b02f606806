package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// maxAttemptsWithoutProgress is the maximum number of consecutive attempts without progress for one source.
const maxAttemptsWithoutProgress = 5

// SourceSender is the sender name for data that does not come from a peer.
const SourceSender = "its source"

// fetchFromSources tries the image's URL and then its mirrors, until one delivers the file.
func (f *fetch) fetchFromSources(ctx context.Context) (Image, error) {
	var why reasons
	for _, address := range sourceURLs(f.Source) {
		img, err := f.fetchFromSource(ctx, address)
		if err == nil {
			return img, nil
		}
		if ctx.Err() != nil {
			return Image{}, ctx.Err()
		}
		if _, ok := errors.AsType[checkError](err); ok {
			return Image{}, err
		}
		why.add(MaskURL(address), err)
	}

	kind := why.kind()
	hint := downloadAdvice(f.Source, f.Source.GetUrl(), kind)
	for _, one := range why {
		if _, ok := errors.AsType[*digestError](one.err); ok {
			hint = f.digestMismatchHint()
		}
	}

	if len(why) == 1 && !strings.Contains(why[0].err.Error(), why[0].who) {
		return Image{}, errdefs.Errorf(kind, "from %s: %w%s", why[0].who, why[0].err, hint)
	}
	if len(why) == 1 {
		return Image{}, errdefs.Errorf(kind, "%w%s", why[0].err, hint)
	}
	return Image{}, errdefs.Errorf(kind, "all sources failed: %s%s", why, hint)
}

// downloadAdvice returns a line that says what to do after a failed download. A refusal explains itself.
func downloadAdvice(src *homelabv1.ImageSource, address string, kind errdefs.Kind) remediation.Text {
	check := "the URL of image " + src.GetName()
	if IsK3s(src) {
		check = "k3s.version and k3s.source"
	}

	switch _, local := LocalPath(address); {
	case local, kind == errdefs.ErrRefused:
		return remediation.Text{}
	case kind == errdefs.ErrUnavailable:
		check = "the host's network, DNS and proxy, and " + check
	}
	return remediation.Textf("\n  check %s, then run the same command again", check)
}

// digestMismatchHint returns what helps when the source's file has another digest, if anything does.
func (f *fetch) digestMismatchHint() remediation.Text {
	digestGiven := f.Source.GetSha256() != "" || f.Source.GetSha512() != ""
	switch {
	case f.proof == verificationSpec, IsK3s(f.Source):
		return remediation.Text{}
	case f.proof == homelabv1.Verification_VERIFICATION_LIST && (f.Refresh || !digestGiven): // the list was read just now
		return remediation.Textf("\n  the file does not match its published list of checksums. Wait until its publisher has updated both, or correct images.%s.checksums in the Spec",
			f.Source.GetName())
	}
	return remediation.Textf("\n  the file at the source has changed; %v", remediation.FetchImages.To("to use the new file", f.Source.GetName(), "--newest"))
}

// digestError is the error for a download with an unexpected digest.
type digestError struct{ text string }

func (e *digestError) Error() string { return e.text }
func (e *digestError) Unwrap() error { return errdefs.ErrRefused }

// fetchFromSource downloads the file from one URL. It resumes after a broken connection for as long as
// the attempts make progress.
func (f *fetch) fetchFromSource(ctx context.Context, address string) (Image, error) {
	if f.singleSender {
		if err := f.p.restart(); err != nil {
			return Image{}, err
		}
	}

	furthest := int64(0)
	again := 0
	once := false
	if f.mayResume(address) {
		furthest, _ = f.p.size()
	}

	for {
		err := f.downloadOnce(ctx, address)
		if err == nil {
			f.url = address
			img, differs, err := f.verifyAndStore()
			if differs == "" {
				return img, err
			}

			// A resumed download may have joined two versions of the file, so try once from the
			// start.
			several := f.p.pieces > 1
			if err := f.p.restart(); err != nil {
				return Image{}, err
			}
			if !several || once {
				return Image{}, &digestError{differs}
			}
			furthest = 0
			again = 0
			once = true
			continue
		}

		var final *statusError
		if ctx.Err() != nil || !errors.Is(err, errdefs.ErrUnavailable) || errors.As(err, &final) {
			return Image{}, f.discardIfRefused(err)
		}

		if done, _ := f.p.size(); done > furthest {
			furthest = done
			again = 0
		}
		again++
		if again >= maxAttemptsWithoutProgress {
			return Image{}, f.withReceivedSize(err)
		}
		if !sleep.For(ctx, f.s.retryInterval) {
			return Image{}, ctx.Err()
		}
	}
}

// discardIfRefused discards the data after ErrRefused, so that the next source does not resume from it.
func (f *fetch) discardIfRefused(err error) error {
	if errors.Is(err, errdefs.ErrRefused) {
		return errors.Join(err, f.p.restart())
	}
	return err
}

// withReceivedSize adds the received size to the error of an incomplete download.
func (f *fetch) withReceivedSize(err error) error {
	done, total := f.p.size()
	if done == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "received only %s: %w", formatProgress(done, total), err)
}

// hasETagOf reports whether the part came from address, with an ETag.
func (f *fetch) hasETagOf(address string) bool {
	return f.p.etag != "" && f.p.origin == hashText(address)
}

// mayResume reports whether a download from address may resume the part. That needs a checksum to
// verify the result, or an ETag from the same URL.
func (f *fetch) mayResume(address string) bool {
	done, _ := f.p.size()
	return done > 0 && (f.p.want.Known() || f.hasETagOf(address))
}

// downloadOnce makes one request, and appends the response to the part.
func (f *fetch) downloadOnce(ctx context.Context, address string) error {
	done, total := f.p.size()
	if !f.mayResume(address) {
		if err := f.p.restart(); err != nil {
			return err
		}
		done = 0
		if !f.p.want.Known() {
			total = 0
			f.p.setTotal(0)
		}
	}
	if total > 0 && done == total {
		return nil
	}

	in, err := f.open(ctx, address, done)
	if err != nil {
		if errors.Is(err, errOtherRange) {
			err = errors.Join(err, f.p.restart())
		}
		return err
	}
	defer in.body.Close()

	fileChanged := in.from > 0 && f.hasETagOf(address) && in.etag != f.p.etag
	if in.from != done || fileChanged {
		wrong := in.from > 0 // the rest of a different file is useless
		if err := f.p.restart(); err != nil {
			return err
		}
		if wrong {
			return errdefs.Errorf(errdefs.ErrUnavailable, "the file changed while it was read")
		}
	}

	f.p.origin = hashText(address)
	f.p.etag = in.etag
	f.p.pieces++
	return f.checkAndReceive(ctx, in, SourceSender)
}

// open requests the file at address from offset on.
func (f *fetch) open(ctx context.Context, address string, offset int64) (*incoming, error) {
	p, ok := LocalPath(address)
	if !ok {
		etag := ""
		if f.p.origin == hashText(address) {
			etag = f.p.etag
		}
		if f.p.want.Known() {
			ctx = context.WithValue(ctx, digestKnown{}, true)
		}
		in, err := f.s.get(ctx, address, offset, etag)
		if errors.Is(err, errDowngrade) {
			err = fmt.Errorf("%w; set the image's sha256 in the Spec to allow it", err)
		}
		return in, err
	}

	file, size, err := f.s.openFile(p)
	if err != nil {
		return nil, err
	}
	if offset > size {
		offset = 0
	}
	if _, err := file.Seek(offset, io.SeekStart); err != nil {
		_ = file.Close()
		return nil, err
	}
	return &incoming{body: file, from: offset, total: size, sentExtraData: func() bool { return false }}, nil
}

// checkAndReceive checks the file's first bytes, and then appends the incoming data to the part.
func (f *fetch) checkAndReceive(ctx context.Context, in *incoming, who string) error {
	if _, total := f.p.size(); in.total > 0 && in.total != total {
		f.p.setTotal(in.total)
	}

	done, total := f.p.size()
	body, limit, err := f.checkHead(in, done, total)
	if err != nil {
		return err
	}
	if err := f.receive(ctx, body, limit, who); err != nil {
		return err
	}

	done, total = f.p.size()
	switch {
	case total > 0 && done < total:
		return errdefs.Errorf(errdefs.ErrUnavailable, "the download stopped after %d of %d bytes", done, total)
	case in.sentExtraData():
		return errTooLong(total)
	}
	f.p.setTotal(done)
	return nil
}

// checkHead checks the first 64 KiB and the announced size before the rest is read. It returns a body
// that still includes the bytes it read, and the size limit.
func (f *fetch) checkHead(in *incoming, done, total int64) (io.ReadCloser, int64, error) {
	head := make([]byte, headBytes)
	old := int(min(done, headBytes))
	if _, err := f.p.f.ReadAt(head[:old], 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, err
	}

	n, err := io.ReadFull(in.body, head[old:])
	ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	all := old + n
	body := prependBytes(head[old:all], err, in.body)
	failed := err != nil && !ended
	endedEarly := ended && total > int64(all)
	if failed || endedEarly {
		return body, int64(all), nil // the transfer broke off; the next attempt checks the head
	}

	if ended {
		total = max(total, int64(all)) // stays 0 for an empty file
	}
	h, err := f.readHead(head[:all], total)
	if err != nil {
		return nil, 0, err
	}

	limit, err := f.maxSize(FileInfo{Head: h, Bytes: total, Done: done})
	if err != nil {
		return nil, 0, err
	}
	return body, limit, nil
}

func (f *fetch) readHead(head []byte, size int64) (Head, error) {
	if IsK3s(f.Source) {
		return readK3sHead(head, f.p.want)
	}
	return readHead(head, size, f.p.iso)
}

// prependBytes returns a body that yields the bytes already read, and then either the rest or the read
// error.
func prependBytes(begin []byte, err error, rest io.ReadCloser) io.ReadCloser {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return prefixedBody{io.MultiReader(strings.NewReader(string(begin)), rest), rest}
	}
	return prefixedBody{io.MultiReader(strings.NewReader(string(begin)), failingReader{err}), rest}
}

type prefixedBody struct {
	io.Reader
	io.Closer
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }
