package archive

import (
	"cmp"
	"context"
	"io"
)

const (
	streamBufferSize = 1 << 20
	// streamBuffers hold more than a piece, so that the storage is read while a piece is proven.
	streamBuffers = 12
)

// stream reads a whole file ahead of its consumer.
type stream struct {
	options      Options
	filled, free chan []byte
	err          error // is set before filled is closed

	current, unread []byte
	done, total     int64
	failure         error // the error that Read has returned, other than io.EOF
}

// startStream reads the file until its end, or until ctx ends.
func startStream(ctx context.Context, f *file, options Options) *stream {
	s := &stream{options: options, total: f.size, filled: make(chan []byte, streamBuffers), free: make(chan []byte, streamBuffers)}
	for range streamBuffers {
		s.free <- nil
	}
	go func() {
		s.err = s.readAhead(ctx, f)
		close(s.filled)
	}()
	return s
}

func (s *stream) readAhead(ctx context.Context, f *file) error {
	limiter := s.options.newLimiter()
	for offset := int64(0); offset < s.total; offset += streamBufferSize {
		var buffer []byte
		select {
		case buffer = <-s.free:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		size := int(min(streamBufferSize, s.total-offset))
		if buffer == nil {
			buffer = make([]byte, size)
		}

		if err := limiter.WaitN(ctx, size); err != nil {
			return err
		}
		if err := f.read(ctx, buffer[:size], offset); err != nil {
			return err
		}
		s.filled <- buffer[:size]
	}
	return nil
}

func (s *stream) Read(p []byte) (int, error) {
	if len(s.unread) == 0 {
		next, ok := <-s.filled
		if !ok {
			s.failure = s.err
			return 0, cmp.Or(s.err, io.EOF)
		}
		if s.current != nil {
			s.free <- s.current
		}
		s.current, s.unread = next, next
		s.done += int64(len(next))
		s.options.report(s.done, s.total)
	}

	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}
