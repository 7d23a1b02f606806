package store

import "golang.org/x/sync/errgroup"

// maxParallelWrites is how many writes run beside each other. etcd puts what comes together on the disk at once, which
// takes as long as for one.
const maxParallelWrites = 32

// Writes are writes of which none needs another one.
type Writes struct{ group errgroup.Group }

// NewWrites begins some.
func NewWrites() *Writes {
	w := &Writes{}
	w.group.SetLimit(maxParallelWrites)
	return w
}

// Go begins a write, when there are not too many already.
func (w *Writes) Go(write func()) {
	w.group.Go(func() error { write(); return nil })
}

// Wait returns when all have ended.
func (w *Writes) Wait() { _ = w.group.Wait() }
