package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/human"
)

// FileInfo is what is known about a file from its first bytes.
type FileInfo struct {
	Head
	// Bytes is the published size, or 0 if unknown. Done is the number of bytes received.
	Bytes, Done int64
}

// Progress is the progress of a fetch.
type Progress struct {
	// Done and Total are in bytes. Total is 0 if unknown.
	Done, Total int64
	// From names the sender: "its source", or a host's name.
	From string
}

// Job describes a file to fetch.
type Job struct {
	Source *homelabv1.ImageSource
	To     Folder
	// Peers are the hosts that have the file or are fetching it, best first. They are used only if
	// the digest is known, because their data could not be verified otherwise.
	Peers []Peer
	// WAN allows downloading the file from its source.
	WAN bool
	// Disk is the source in place of the URL, which then only labels the file. It may be nil.
	Disk *Disk
	// Refresh asks for the source's present file. A digest in Source was then read just now. Without
	// one, the file is downloaded again even if a file from the same URL exists.
	Refresh bool
	// Check inspects the file's first bytes, and returns its maximum size in bytes. A negative
	// size, or a nil Check, means the free space on the file system. An error ends the fetch.
	Check func(FileInfo) (allowed int64, err error)
	// Progress receives frequent progress updates. It may be nil.
	Progress func(Progress)
	// OnBadPeer is called with the reason when a peer has sent wrong data, so that the peer is not
	// asked again in this run. It may be nil.
	OnBadPeer func(peer, text string)
}

// readsSource reports whether the file must be downloaded even if a local copy exists.
func (j Job) readsSource() bool {
	return (j.Refresh || j.Disk != nil) && j.Source.GetSha256() == "" && j.Source.GetSha512() == ""
}

// fetch holds the state of one Fetch call.
type fetch struct {
	Job
	s            *Store
	p            *part
	proof        homelabv1.Verification
	url          string // where the file came from, for its record
	singleSender bool   // do not mix data from several sources, because one of them sent wrong data
	excluded     map[string]bool
	why          reasons
}

// Fetch ensures that the file is in the folder, and returns it. changed reports whether anything
// was written, and from names the senders. Fetch discards a file that has the wrong checksum or is
// not an image, and returns ErrRefused. After ErrUnavailable, it keeps the partial download if that
// can be resumed.
func (s *Store) Fetch(ctx context.Context, job Job) (img Image, changed bool, from string, err error) {
	src := job.Source
	if !nameRE.MatchString(src.GetName()) {
		return Image{}, false, "", errdefs.Errorf(errdefs.ErrInvalid, "image name %q", src.GetName())
	}
	if img, ok := Find(src, job.To); ok && !job.readsSource() {
		return img, false, "", nil
	}

	want, proof, err := s.expectedDigests(ctx, job)
	if err != nil {
		return Image{}, false, "", err
	}

	made, err := ensureDir(job.To.Local)
	if err != nil {
		return Image{}, false, "", err
	}
	s.sweep(job.To)
	if err := s.removeParts(job.To, src.GetName(), false); err != nil {
		return Image{}, false, "", err
	}

	p, err := s.openPart(ctx, src, want, job.To)
	for other := (errElsewhere{}); errors.As(err, &other); p, err = s.openPart(ctx, src, want, job.To) {
		if err := s.awaitOtherHost(ctx, job, other.path); err != nil {
			return Image{}, false, "", err
		}
	}
	if err != nil {
		return Image{}, false, "", err
	}
	if img, ok := Find(src, job.To); ok && !job.readsSource() {
		s.discardPart(p) // another host on the same storage has fetched it
		return img, false, "", nil
	}

	f := &fetch{Job: job, s: s, p: p, proof: proof, excluded: make(map[string]bool)}
	if f.Progress == nil {
		f.Progress = func(Progress) {}
	}
	img, err = f.run(ctx)
	interrupted := errdefs.KindOf(err) == errdefs.ErrUnavailable || ctx.Err() != nil
	end := partDiscarded
	switch {
	case err == nil:
		end = partComplete
	case interrupted && p.isResumable() && p.saveSidecar() == nil:
		end = partResumable
	}
	s.closePart(p, end)

	if err != nil {
		if end == partDiscarded && made {
			_ = os.Remove(job.To.Local) // succeeds only if the folder is empty
		}
		return Image{}, true, "", fmt.Errorf("image %s: %w", src.GetName(), err)
	}

	_ = s.removeParts(job.To, src.GetName(), true) // the next fetch tries again
	return img, true, strings.Join(p.from, ", "), nil
}

// ensureDir creates a folder if it is missing, and reports whether it was.
func ensureDir(dir string) (bool, error) {
	if _, err := os.Stat(dir); err == nil {
		return false, nil
	}
	return true, os.MkdirAll(dir, 0o755)
}

// expectedDigests returns the digests that the file must have, and how they were obtained.
func (s *Store) expectedDigests(ctx context.Context, job Job) (Digests, homelabv1.Verification, error) {
	src := job.Source
	want, err := digestsOf(src)
	if err != nil {
		return want, 0, fmt.Errorf("image %s: %w", src.GetName(), err)
	}

	if want.Known() {
		if v := src.GetVerification(); v != homelabv1.Verification_VERIFICATION_UNSPECIFIED {
			return want, v, nil
		}
		return want, homelabv1.Verification_VERIFICATION_SPEC, nil
	}

	if !job.WAN {
		return want, 0, errdefs.Errorf(errdefs.ErrUnavailable, "image %s: its checksum is not known yet, and another host downloads it", src.GetName())
	}
	if src.GetChecksumsUrl() == "" {
		return want, homelabv1.Verification_VERIFICATION_NO, nil
	}
	want, err = s.ResolveDigests(ctx, src)
	return want, homelabv1.Verification_VERIFICATION_LIST, err
}

func (f *fetch) run(ctx context.Context) (Image, error) {
	if f.p.want.Known() && len(f.Peers) > 0 {
		if img, ok, err := f.fetchFromPeers(ctx); ok || err != nil {
			return img, err
		}
	}
	if f.Disk != nil {
		return f.fetchFromDisk(ctx)
	}
	if f.WAN {
		return f.fetchFromSources(ctx)
	}

	done, total := f.p.size()
	if len(f.why) == 0 {
		return Image{}, errdefs.Errorf(errdefs.ErrUnavailable, "received %s, and no other host has the file", formatProgress(done, total))
	}
	return Image{}, errdefs.Errorf(errdefs.ErrUnavailable, "received %s; copying from the other hosts failed: %s", formatProgress(done, total), f.why)
}

// formatProgress formats the received and total size for a message.
func formatProgress(done, total int64) string {
	if total == 0 {
		return human.Size(done) + " of an unknown size"
	}
	return human.Size(done) + " of " + human.Size(total)
}

// reasons holds the latest error from each source or peer that did not deliver the file.
type reasons []reason

type reason struct {
	who string
	err error
}

func (r *reasons) add(who string, err error) {
	for i := range *r {
		if (*r)[i].who == who {
			(*r)[i].err = err
			return
		}
	}
	*r = append(*r, reason{who, err})
}

// of returns the error from who, or nil if there is none.
func (r reasons) of(who string) error {
	for _, one := range r {
		if one.who == who {
			return one.err
		}
	}
	return nil
}

func (r reasons) String() string {
	var out []string
	for _, one := range r {
		out = append(out, one.who+": "+one.err.Error())
	}
	return strings.Join(out, "; ")
}

// kind returns ErrRefused if any sender was refused, ErrNotFound if none had the file, and
// ErrUnavailable otherwise.
func (r reasons) kind() errdefs.Kind {
	missing := 0
	for _, one := range r {
		switch {
		case errors.Is(one.err, errdefs.ErrRefused):
			return errdefs.ErrRefused
		case errors.Is(one.err, errdefs.ErrNotFound):
			missing++
		}
	}
	if missing == len(r) && missing > 0 {
		return errdefs.ErrNotFound
	}
	return errdefs.ErrUnavailable
}

// checkError wraps an error from Job.Check. It ends the fetch, because every sender has the same
// file.
type checkError struct{ error }

func (e checkError) Unwrap() error { return e.error }

// IsSourceFault reports whether a fetch failed because of the data from its sources, so that another
// host would fail too. It is false for file: sources, which differ from host to host. For a file of
// k3s only a wrong checksum counts, because a guest may get what a proxy denies its host.
func IsSourceFault(src *homelabv1.ImageSource, err error) bool {
	if IsK3s(src) {
		return errors.As(err, new(*digestError))
	}
	if errors.As(err, new(checkError)) {
		return false
	}
	for _, address := range append([]string{src.GetUrl()}, src.GetMirrors()...) {
		if _, file := FilePath(address); file {
			return false
		}
	}
	return errors.Is(err, errdefs.ErrRefused)
}

// maxSize returns the maximum size of the file in bytes.
func (f *fetch) maxSize(seen FileInfo) (int64, error) {
	if f.Check == nil {
		free, err := freeBytesIn(f.To)
		if err != nil || seen.Bytes-seen.Done <= free {
			return free + seen.Done, err
		}
		return 0, checkError{errdefs.Errorf(errdefs.ErrRefused, "the file needs %s, but storage %s has %s free", human.Size(seen.Bytes), f.To.Storage, human.Size(free))}
	}

	n, err := f.Check(seen)
	if err != nil {
		return 0, checkError{err}
	}
	if n < 0 {
		n, err = freeBytesIn(f.To)
		n += seen.Done
	}
	return n, err
}

// verifyAndStore verifies the completed download, and stores it under its final name if it is correct. The
// second result describes a digest mismatch.
func (f *fetch) verifyAndStore() (Image, string, error) {
	got := f.p.digests()
	if text := f.p.want.describeMismatch(got); text != "" {
		return Image{}, text, nil
	}

	size, _ := f.p.size()
	head, err := f.readCompleteHead(size)
	if err != nil {
		return Image{}, "", err
	}

	// Check the size again: only now is the content of a compressed file known for certain.
	if _, err := f.maxSize(FileInfo{Head: head, Bytes: size, Done: size}); err != nil {
		return Image{}, "", err
	}
	img, err := f.store(got, head, size)
	return img, "", err
}

// readCompleteHead identifies the completed download.
func (f *fetch) readCompleteHead(size int64) (Head, error) {
	if IsK3s(f.Source) {
		return Head{Format: formatK3s}, nil
	}
	return headOf(f.p.f, size, f.p.iso)
}

// store renames the download to its final name. It writes the record first: a record without a file
// is ignored, but a file without a record could stay forever.
func (f *fetch) store(got Digests, head Head, size int64) (Image, error) {
	f.p.waitForSidecar()
	file := fmt.Sprintf("%s-%s.%s", f.p.name, got.SHA256[:12], head.Format)
	rec := Record{
		Name: f.p.name, URL: MaskURL(f.url), Query: queryHash(f.url), SHA256: got.SHA256, SHA512: got.SHA512,
		Verified: f.proof != homelabv1.Verification_VERIFICATION_NO, Verification: verificationText(f.proof),
		Format: head.Format, Compression: head.Compression, Bytes: size, Virtual: head.VirtualBytes, Unpacked: head.UnpackedBytes, File: file,
	}
	if head.Compression != "" {
		rec.File += "." + head.Compression
	}
	if f.p.iso {
		rec.Type = typeISO
	}

	img := rec.image(f.To)
	if err := os.MkdirAll(filepath.Dir(img.local), 0o755); err != nil {
		return Image{}, err
	}
	if err := f.p.f.Chmod(0o644); err != nil {
		return Image{}, err
	}
	if err := f.p.f.Sync(); err != nil {
		return Image{}, err
	}

	st, err := f.p.f.Stat()
	if err != nil {
		return Image{}, err
	}
	rec.Changed = st.ModTime()
	if err := rec.write(f.To.Local); err != nil {
		return Image{}, err
	}

	if err := os.Rename(f.p.path, img.local); err != nil {
		return Image{}, err
	}
	_ = os.Remove(f.p.sidecarPath) // a sidecar without its part is ignored
	img.Record = rec
	return img, errors.Join(durable.Sync(filepath.Dir(img.local)), durable.Sync(f.To.Local))
}
