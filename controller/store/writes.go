package store

import "golang.org/x/sync/errgroup"

// maxParallelWrites bounds concurrent writes. etcd syncs concurrent writes to disk together, in the time of one.
const maxParallelWrites = 32

// Writes runs independent writes concurrently.
type Writes struct{ group errgroup.Group }

// NewWrites returns an empty group of writes.
func NewWrites() *Writes {
	w := &Writes{}
	w.group.SetLimit(maxParallelWrites)
	return w
}

// Go starts a write. It blocks while too many writes are running.
func (w *Writes) Go(write func()) {
	w.group.Go(func() error { write(); return nil })
}

// Wait blocks until all writes have ended.
func (w *Writes) Wait() { _ = w.group.Wait() }
