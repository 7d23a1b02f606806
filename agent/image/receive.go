package image

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/errdefs"
)

// A transfer buffers at most ringBytes of unhashed data, and handles at most pieceBytes at a time.
const (
	ringBytes  = 2 << 20
	pieceBytes = 256 << 10
	// writebackBytes is how many bytes are written before writeback is started. Otherwise all data would
	// wait for the final sync.
	writebackBytes = 8 << 20
)

// ring is a ring buffer that lets reading, writing and hashing run in parallel. Its positions count
// bytes since the start of the transfer.
type ring struct {
	mu                        sync.Mutex
	changed                   *sync.Cond
	buf                       []byte
	received, written, hashed int64
	ended                     bool  // no more data will arrive
	err                       error // the read error; nil at the end of the file
	writeErr                  error // the error that stopped the writer
}

// slice returns the contiguous part of the buffer between two positions, at most pieceBytes long.
func (r *ring) slice(from, to int64) []byte {
	start := from % int64(len(r.buf))
	return r.buf[start : start+min(to-from, int64(len(r.buf))-start, pieceBytes)]
}

// await waits until ready returns a non-empty range, and returns its bytes. It returns nil when the
// transfer is over. r.mu must not be held.
func (r *ring) await(ready func() (from, to int64, over bool)) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		from, to, over := ready()
		if r.writeErr != nil {
			return nil
		}
		if to > from {
			return r.slice(from, to)
		}
		if over {
			return nil
		}
		r.changed.Wait()
	}
}

func (r *ring) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	r.changed.Broadcast()
}

// receive appends body to the part, and closes body. It returns ErrRefused if the part would exceed
// limit bytes. It returns a read error only after appending all data before it.
func (f *fetch) receive(ctx context.Context, body io.ReadCloser, limit int64, who string) error {
	r := &ring{buf: make([]byte, ringBytes)}
	r.changed = sync.NewCond(&r.mu)
	start, _ := f.p.size()

	var stages sync.WaitGroup
	stages.Go(func() { f.s.readIntoRing(ctx, body, r) })
	stages.Go(func() {
		if err := f.writeFromRing(r, start, limit); err != nil {
			r.update(func() { r.writeErr = err })
			_ = body.Close() // unblocks the reader
		}
	})

	for {
		b := r.await(func() (int64, int64, bool) { return r.hashed, r.written, r.ended && r.written == r.received })
		if b == nil {
			break
		}
		f.p.addSender(who)
		f.p.hash(b)
		r.update(func() { r.hashed += int64(len(b)) })

		if f.s.Received != nil {
			f.s.Received(len(b), who == SourceSender)
		}
		done := f.p.addBytes(len(b))
		f.p.checkpoint()
		_, total := f.p.size()
		f.Progress(Progress{Done: done, Total: total, From: who})
	}

	stages.Wait()
	_ = body.Close()
	if r.writeErr != nil {
		return r.writeErr
	}
	return r.err
}

// readIntoRing copies body into the ring, within the rate limit.
func (s *Store) readIntoRing(ctx context.Context, body io.Reader, r *ring) {
	for {
		b := r.await(func() (int64, int64, bool) { return r.received, r.hashed + int64(len(r.buf)), false })
		if b == nil {
			return
		}

		n, err := body.Read(b)
		if perr := errors.Join(ctx.Err(), waitForLimiter(ctx, s.receiving, n)); perr != nil {
			err = perr
		}

		r.update(func() {
			r.received += int64(n)
			if err != nil {
				r.ended = true
				if !errors.Is(err, io.EOF) {
					r.err = err
				}
			}
		})
		if err != nil {
			return
		}
	}
}

// writeFromRing copies the ring into the part's file, from the offset start on. No other function changes r.written.
func (f *fetch) writeFromRing(r *ring, start, limit int64) error {
	pushed := start
	for {
		b := r.await(func() (int64, int64, bool) { return r.written, r.received, r.ended })
		if b == nil {
			return nil
		}

		offset := start + r.written
		end := offset + int64(len(b))
		if err := f.checkLength(end, limit); err != nil {
			return err
		}
		if err := writeSparse(f.p.f, b, offset); err != nil {
			return err
		}
		r.update(func() { r.written += int64(len(b)) })

		if end-pushed >= writebackBytes {
			startWriteback(f.p.f, pushed, end-pushed)
			pushed = end
		}
	}
}

// checkLength returns an error if n exceeds the announced size or limit.
func (f *fetch) checkLength(n, limit int64) error {
	_, total := f.p.size()
	switch {
	case total > 0 && n > total:
		return errTooLong(total)
	case n <= limit:
		return nil
	}
	return checkError{errdefs.Errorf(errdefs.ErrRefused, "the file is larger than the %d bytes that are free", limit)}
}

func errTooLong(total int64) error {
	return errdefs.Errorf(errdefs.ErrRefused, "the file is longer than its announced length of %d bytes", total)
}

// writeSparse writes data but skips blocks of zeroes, so that a sparse image stays sparse. It
// extends the file if the data ends in a hole.
func writeSparse(to *os.File, data []byte, at int64) error {
	const block = 64 << 10
	hole := false
	for len(data) > 0 {
		b := data[:min(block, len(data))]
		// Write consecutive non-zero blocks in one call.
		hole = isAllZero(b)
		if !hole {
			for len(b) < len(data) && !isAllZero(data[len(b):min(len(b)+block, len(data))]) {
				b = data[:min(len(b)+block, len(data))]
			}
			if _, err := to.WriteAt(b, at); err != nil {
				return err
			}
		}

		data = data[len(b):]
		at += int64(len(b))
	}

	if hole {
		return to.Truncate(at)
	}
	return nil
}

// isAllZero reports whether all bytes are 0. Comparing b with itself, one byte further on, is much faster than a loop.
func isAllZero(b []byte) bool {
	return len(b) == 0 || b[0] == 0 && bytes.Equal(b[1:], b[:len(b)-1])
}

// freeBytesIn returns the free bytes on a folder's file system. Fetches use it as a limit, so that an
// endless sender cannot fill the host's disk.
func freeBytesIn(f Folder) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(f.Local, &st); err != nil {
		return 0, fmt.Errorf("free space on storage %s: %w", f.Storage, err)
	}
	return int64(st.Bavail) * st.Bsize, nil
}

// startWriteback starts the writeback of a range without waiting for it. It is only an optimisation.
func startWriteback(f *os.File, from, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), from, n, unix.SYNC_FILE_RANGE_WRITE)
}
