package image

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

// maxPulls is the maximum number of pulls served at once.
const maxPulls = 8

// Upload is a file that is being sent to another host.
type Upload struct {
	// Bytes is the size of the whole file, or 0 if unknown.
	Bytes int64
	// Complete is true if this host has the complete, verified file.
	Complete bool

	s     *Store
	f     *os.File
	p     *part // set if the file is still being fetched
	began int
	path  string
	at    int64
}

// OpenUpload opens the file with that digest, complete or still being fetched, to send it from offset on.
// The caller must close the result. It returns ErrNotFound if there is no such file, and ErrBusy
// if too many pulls are running.
func (s *Store) OpenUpload(want Digests, offset int64, folders []Folder) (*Upload, error) {
	if err := want.check(); err != nil || !want.Known() {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "a file is asked for by its SHA-256 or SHA-512 in lower-case hex")
	}
	if offset < 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "offset %d", offset)
	}

	s.mu.Lock()
	if s.pulls >= maxPulls {
		s.mu.Unlock()
		return nil, errdefs.Errorf(errdefs.ErrBusy, "%d hosts are already copying images from here", maxPulls)
	}
	s.pulls++
	s.mu.Unlock()

	out, err := s.openUpload(want, offset, folders)
	if err != nil {
		s.mu.Lock()
		s.pulls--
		s.mu.Unlock()
	}
	return out, err
}

func (s *Store) openUpload(want Digests, offset int64, folders []Folder) (*Upload, error) {
	out := &Upload{s: s, at: offset}
	// Look for the part first: a part can become a complete file meanwhile, but not the reverse.
	if p := s.partOf(want); p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.closed && offset > p.done {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the host has only received %s so far", formatProgress(p.done, p.total))
		}
		if !p.closed {
			f, err := os.Open(p.path)
			if err == nil {
				out.f = f
				out.p = p
				out.began = p.restarts
				out.Bytes = p.total
				return out, nil
			}
		}
	}

	img, ok := findDigest(want, folders)
	if !ok {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "this host has no file with %s", want)
	}
	out.path = img.local
	out.Bytes = img.Record.Bytes
	out.Complete = true

	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := os.Open(img.local)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "this host has no file with %s", want)
	}
	if offset > out.Bytes {
		_ = f.Close()
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the file has %d bytes, but offset %d was requested", out.Bytes, offset)
	}
	out.f = f
	s.using[out.path]++
	return out, nil
}

func (s *Store) partOf(want Digests) *part {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.parts {
		if want.identifies(p.want) {
			return p
		}
	}
	return nil
}

// WaitForSize waits until the file's size is known, or data arrives from a source that states no size.
// Otherwise a host that asks right at the start would never learn the size. It fails like ReadNext.
func (t *Upload) WaitForSize(ctx context.Context) error {
	if t.p == nil || t.Bytes > 0 {
		return nil
	}
	if _, err := t.p.waitForData(ctx, t.at, t.began, t.s.stalledPartTimeout); err != nil {
		return err
	}
	_, t.Bytes = t.p.size()
	return nil
}

// ReadNext reads the next bytes into buf, and waits for them if the file is still being fetched. It
// returns io.EOF at the end, or ErrUnavailable if that fetch failed.
func (t *Upload) ReadNext(ctx context.Context, buf []byte) (int, error) {
	n := int64(len(buf))
	if t.p != nil {
		ready, err := t.p.waitForData(ctx, t.at, t.began, t.s.stalledPartTimeout)
		if err != nil {
			return 0, err
		}
		n = min(n, ready)
	} else {
		n = min(n, t.Bytes-t.at)
	}
	if n == 0 {
		return 0, io.EOF
	}

	k, err := t.f.ReadAt(buf[:n], t.at)
	if int64(k) < n && t.p != nil {
		if _, err := t.p.waitForData(ctx, t.at, t.began, t.s.stalledPartTimeout); err != nil {
			return 0, err // the part was discarded between the wait and the read
		}
	}
	if int64(k) < n {
		return 0, errdefs.Errorf(errdefs.ErrUnavailable, "the file is shorter than it was: %v", err)
	}

	t.at += n
	return k, waitForLimiter(ctx, t.s.sending, k)
}

// Close closes the file and frees its pull slot.
func (t *Upload) Close() {
	_ = t.f.Close()
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.s.pulls--
	if t.path != "" {
		t.s.release(t.path)
	}
}

// release drops a reference to a complete file. s.mu must be held.
func (s *Store) release(path string) {
	s.using[path]--
	if s.using[path] <= 0 {
		delete(s.using, path)
	}
}

// waitForData waits until the part has data past at, and returns how many bytes; 0 means the end of the
// file. It waits at most stallTimeout for the part to grow. Otherwise, two hosts could wait for each other
// after losing the host that reads the source.
func (p *part) waitForData(ctx context.Context, at int64, began int, stallTimeout time.Duration) (int64, error) {
	limit := time.NewTimer(stallTimeout)
	defer limit.Stop()
	for {
		p.mu.Lock()
		done := p.done
		total := p.total
		over := p.closed
		whole := p.complete
		now := p.restarts
		moved := p.changed
		p.mu.Unlock()

		switch {
		case now != began:
			// The part's data was discarded as wrong, so the bytes already sent are wrong too.
			return 0, errdefs.Errorf(errdefs.ErrRefused, "the host restarted its download")
		case done > at:
			return done - at, nil
		case over && whole && at == done:
			return 0, nil
		case over:
			return 0, errdefs.Errorf(errdefs.ErrUnavailable, "the host's download stopped at %s", formatProgress(done, total))
		}

		select {
		case <-moved:
		case <-limit.C:
			return 0, errdefs.Errorf(errdefs.ErrUnavailable, "the host's download has been stuck at %s for %s", formatProgress(done, total), stallTimeout)
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}
