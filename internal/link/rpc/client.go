package rpc

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// retryDelays are the delays before each retry of a read-only call. Their number limits the
// retries.
var retryDelays = []time.Duration{100 * time.Millisecond, 200 * time.Millisecond, 400 * time.Millisecond}

// client holds the interceptors of one Dial.
type client struct {
	target    Target
	conns     *openConns
	lastError *lastError
	pinger    *pinger
}

// peerName describes the peer for error messages.
func (c *client) peerName() string {
	if c.target.Name == "" {
		return c.target.Role + " at " + c.target.Address
	}
	return c.target.Role + " " + c.target.Name + " at " + c.target.Address
}

func (c *client) interceptUnary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	if method == grpc_health_v1.Health_Check_FullMethodName {
		return next(ctx, method, req, reply, cc, opts...)
	}

	start := time.Now()
	leave := c.pinger.callStarted()
	defer leave()

	var far peer.Peer
	opts = append(opts, grpc.Peer(&far))
	err := c.mapError(next(ctx, method, req, reply, cc, opts...), &far)
	if slices.Contains(c.target.ReadMethods, method) {
		for _, wait := range retryDelays {
			if !errors.Is(err, errdefs.ErrUnavailable) {
				break
			}
			// Between two connection attempts gRPC fails all calls, for longer than these retries last.
			cc.ResetConnectBackoff()
			if !sleep.For(ctx, wait) {
				break
			}
			err = c.mapError(next(ctx, method, req, reply, cc, opts...), &far)
		}
	}

	c.logCall(ctx, method, start, err)
	return err
}

func (c *client) interceptStream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	start := time.Now()
	leave := c.pinger.callStarted()
	s, err := next(ctx, desc, cc, method, opts...)
	if err != nil {
		leave()
		err = c.mapError(err, nil)
		c.logCall(ctx, method, start, err)
		return nil, err
	}

	// A caller can end a stream through its context, without a last read.
	context.AfterFunc(ctx, leave)
	judge := func(err error) error {
		far, _ := peer.FromContext(s.Context())
		return c.mapError(err, far)
	}
	return &clientStream{ClientStream: s, mapError: judge, single: !desc.ServerStreams, ended: func(err error) {
		leave()
		c.logCall(ctx, method, start, err)
	}}, nil
}

// mapError converts a call's error to an error with a kind. If the connection failed, it returns
// the more informative handshake error. It rejects an answer from a peer whose certificate was
// revoked during the call.
func (c *client) mapError(err error, far *peer.Peer) error {
	if far != nil {
		if why := c.target.Credentials.checkRevoked(verifiedChain(far.AuthInfo)); why != nil {
			return errdefs.Errorf(errdefs.ErrDenied, "the response of %s was rejected: %w", c.peerName(), why)
		}
	}
	if err == nil {
		return nil
	}

	if status.Code(err) == codes.Unavailable {
		if t := c.lastError.get(); t != nil {
			return t
		}
		// Replace only gRPC's own message. Messages from the peer stay unchanged.
		if ClosedLocally(err) && strings.HasPrefix(status.Convert(err).Message(), "error reading from server") {
			return errdefs.Errorf(errdefs.ErrUnavailable, "the connection to %s was lost", c.peerName())
		}
	}
	return FromStatus(err)
}

// ClosedLocally reports whether err only means that this side closed the connection. Such an error
// is a symptom, so callers should show the real cause instead.
func ClosedLocally(err error) bool {
	if err == nil {
		return false
	}
	return errors.Is(err, net.ErrClosed) || strings.Contains(err.Error(), net.ErrClosed.Error())
}

func (c *client) logCall(ctx context.Context, method string, start time.Time, err error) {
	c.target.Log.LogAttrs(ctx, slog.LevelDebug, "called", slog.String("method", method),
		slog.String("peer", c.target.Name), slog.String("role", c.target.Role),
		slog.Duration("duration", time.Since(start)), slog.String("kind", kindName(err)))
}

// clientStream maps the errors of a stream and detects its end.
type clientStream struct {
	grpc.ClientStream
	mapError func(error) error
	ended    func(error)
	single   bool // the stream ends after one response
	done     bool // only the receiving goroutine uses it
}

func (s *clientStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if !errors.Is(err, io.EOF) {
		err = s.mapError(err)
	}
	if err == nil && !s.single {
		return nil
	}

	if !s.done {
		s.done = true
		if errors.Is(err, io.EOF) {
			s.ended(nil)
		} else {
			s.ended(err)
		}
	}
	return err
}

// SendMsg keeps io.EOF, which means that RecvMsg returns the reason.
func (s *clientStream) SendMsg(m any) error { return s.mapError(s.ClientStream.SendMsg(m)) }

func (s *clientStream) CloseSend() error { return s.mapError(s.ClientStream.CloseSend()) }
