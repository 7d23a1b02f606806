package engine

import "sync"

// queue hands items to a consumer on another goroutine. It is unbounded, so a slow consumer never delays a run.
type queue[T any] struct {
	mu      sync.Mutex
	changed *sync.Cond
	items   []T
	closed  bool
	drained chan struct{}
}

// startQueue returns a queue that calls consume with all waiting items, in their order.
func startQueue[T any](consume func([]T)) *queue[T] {
	q := &queue[T]{drained: make(chan struct{})}
	q.changed = sync.NewCond(&q.mu)
	go func() {
		defer close(q.drained)
		for items := q.take(); len(items) > 0; items = q.take() {
			consume(items)
		}
	}()
	return q
}

func (q *queue[T]) put(item T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = append(q.items, item)
	q.changed.Signal()
}

// take waits for items and removes them. It returns none when the queue is closed and empty.
func (q *queue[T]) take() (items []T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) == 0 && !q.closed {
		q.changed.Wait()
	}
	items, q.items = q.items, nil
	return items
}

// close waits until all items are consumed.
func (q *queue[T]) close() {
	q.mu.Lock()
	q.closed = true
	q.changed.Signal()
	q.mu.Unlock()
	<-q.drained
}
