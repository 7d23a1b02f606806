// Package stall limits the wait for a file system. A call below a hard NFS mount whose server is off never returns, and
// cannot be cancelled. So it runs on a thread of its own, and no further call for that folder starts until it is back.
// Threads belong to the process, and so does the list of those calls.
package stall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

// ShortTimeout is how long a probe of a storage's folder may take. Proxmox allows the same.
const ShortTimeout = 2 * time.Second

// LongTimeout is the timeout of an access that may have to wake a disk.
const LongTimeout = 20 * time.Second

// ErrHangs ends the error of a call that did not return in time. That error is also ErrUnavailable.
var ErrHangs = errors.New("does not respond")

type call struct {
	began time.Time
	done  chan struct{}
}

// overdue has, for each folder, a *call that has timed out and has not returned.
var overdue sync.Map

// Call returns the result of access, or ErrHangs after the timeout. access then continues, so it must write to nothing that the
// caller uses. While an earlier call for the folder hangs, the timeout counts from the start of that call.
func Call[T any](folder string, timeout time.Duration, access func() (T, error)) (T, error) {
	return CallContext(context.Background(), folder, timeout, access)
}

// CallContext is like Call, but also returns when ctx ends.
func CallContext[T any](ctx context.Context, folder string, timeout time.Duration, access func() (T, error)) (none T, _ error) {
	if earlier, ok := overdue.Load(folder); ok {
		if !earlier.(*call).endsWithin(ctx, timeout) {
			return none, cmp.Or(context.Cause(ctx), hangError(folder))
		}
		overdue.CompareAndDelete(folder, earlier)
	}

	c := &call{began: time.Now(), done: make(chan struct{})}
	var value T
	var err error
	go func() {
		defer close(c.done)
		value, err = access()
	}()

	if c.endsWithin(ctx, timeout) {
		return value, err
	}
	if ctx.Err() != nil {
		return none, context.Cause(ctx)
	}
	overdue.Store(folder, c)
	return none, hangError(folder)
}

// Do is Call for an access without a result.
func Do(folder string, timeout time.Duration, access func() error) error {
	_, err := Call(folder, timeout, func() (struct{}, error) { return struct{}{}, access() })
	return err
}

func hangError(folder string) error {
	return errdefs.Errorf(errdefs.ErrUnavailable, "%s %w", folder, ErrHangs)
}

func (c *call) endsWithin(ctx context.Context, timeout time.Duration) bool {
	select {
	case <-c.done:
	case <-ctx.Done():
	case <-time.After(time.Until(c.began.Add(timeout))):
	}
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// Hangs reports whether a folder does not respond within the timeout. A missing folder does not hang.
func Hangs(folder string, timeout time.Duration) bool {
	return errors.Is(Do(folder, timeout, func() error { return ProbeFolder(folder) }), ErrHangs)
}

// ProbeFolder returns an error unless there is a folder at the path. It has no timeout. It opens the folder, because NFS answers
// a stat from its cache.
func ProbeFolder(folder string) error {
	f, err := os.Open(folder)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil && !info.IsDir() {
		return fmt.Errorf("%s is not a folder", folder)
	}
	return err
}

// Reader limits each access to a file in the folder to LongTimeout.
func Reader(folder string, file io.ReadCloser) io.ReadCloser { return &reader{folder, file} }

type reader struct {
	folder string
	file   io.ReadCloser
}

func (r *reader) Read(p []byte) (int, error) {
	own := make([]byte, len(p)) // a late read must not write to p
	n, err := Call(r.folder, LongTimeout, func() (int, error) { return r.file.Read(own) })
	return copy(p, own[:n]), err
}

func (r *reader) Close() error { return Do(r.folder, LongTimeout, r.file.Close) }
