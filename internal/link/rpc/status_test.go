package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

var kinds = []errdefs.Kind{
	errdefs.ErrInvalid, errdefs.ErrNotFound, errdefs.ErrExists, errdefs.ErrBusy,
	errdefs.ErrUnavailable, errdefs.ErrRefused, errdefs.ErrDenied, errdefs.ErrUnsupported,
}

func TestKindAndTextSurviveTheWire(t *testing.T) {
	f := newFleet(t, "home")
	var fail error
	h := echoHandlers()
	h.unary = func(context.Context, string, string) (string, error) { return "", fail }
	addr := serve(t, f.creds(pki.RoleAgent, "pve1"), h, quiet)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.creds(pki.RoleAdmin, "me")})

	for _, k := range kinds {
		fail = fmt.Errorf("create k3s-2: %w", errdefs.Errorf(k, "qm: %d%% ünüsual\nsecond line", 7))
		_, err := call(t, conn, echoMethod, "")
		if !errors.Is(err, k) || errdefs.KindOf(err) != k {
			t.Errorf("%s came back as %q", k, errdefs.KindOf(err))
		}
		if err == nil || err.Error() != fail.Error() {
			t.Errorf("text of %s: %q, want %q", k, err, fail)
		}
	}
}

func TestStatusRoundTrip(t *testing.T) {
	for _, c := range []struct {
		name string
		err  error
		is   error
		kind errdefs.Kind
		code codes.Code
	}{
		{name: "nothing", err: nil, is: nil, kind: "", code: codes.OK},
		{
			name: "deadline", err: fmt.Errorf("wait for k3s-1: %w", context.DeadlineExceeded),
			is: context.DeadlineExceeded, kind: "", code: codes.DeadlineExceeded,
		},
		{
			name: "canceled", err: fmt.Errorf("wait for k3s-1: %w", context.Canceled), is: context.Canceled,
			kind: "", code: codes.Canceled,
		},
		{name: "no kind", err: errors.New("odd"), is: nil, kind: "", code: codes.Unknown},
		{
			name: "kind over context",
			err:  errdefs.Errorf(errdefs.ErrBusy, "locked: %w", context.DeadlineExceeded), is: errdefs.ErrBusy,
			kind: errdefs.ErrBusy, code: codes.Aborted,
		},
		{
			name: "kind over kind",
			err:  errdefs.Errorf(errdefs.ErrRefused, "not now: %w", errdefs.Errorf(errdefs.ErrBusy, "locked")),
			is:   errdefs.ErrRefused, kind: errdefs.ErrRefused, code: codes.FailedPrecondition,
		},
		{
			name: "foreign status", err: status.Error(codes.ResourceExhausted, "too large"), is: nil, kind: "",
			code: codes.ResourceExhausted,
		},
		{
			name: "joined", err: errors.Join(errors.New("a"), errdefs.Errorf(errdefs.ErrNotFound, "b")),
			is: errdefs.ErrNotFound, kind: errdefs.ErrNotFound, code: codes.NotFound,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			wire := rpc.ToStatus(c.err)
			if got := status.Code(wire); got != c.code {
				t.Errorf("code %s, want %s", got, c.code)
			}

			back := rpc.FromStatus(wire)
			if errdefs.KindOf(back) != c.kind {
				t.Errorf("kind %q, want %q", errdefs.KindOf(back), c.kind)
			}
			if c.is != nil && !errors.Is(back, c.is) {
				t.Errorf("%v is not %v", back, c.is)
			}
			if c.err != nil && c.name != "foreign status" && back.Error() != c.err.Error() {
				t.Errorf("text %q, want %q", back, c.err)
			}
		})
	}
}

func TestFromStatusKeepsErrorsWithoutStatus(t *testing.T) {
	for _, err := range []error{nil, io.EOF, errors.New("plain"), errdefs.Errorf(errdefs.ErrBusy, "x")} {
		if got := rpc.FromStatus(err); !errors.Is(got, err) || (err != nil && got.Error() != err.Error()) {
			t.Errorf("%v became %v", err, got)
		}
	}
}

func TestErrorfKeepsTheCause(t *testing.T) {
	err := errdefs.Errorf(errdefs.ErrUnavailable, "read %s: %w", "x", io.ErrUnexpectedEOF)
	expect.Error(t, err, io.ErrUnexpectedEOF)
	expect.Error(t, err, errdefs.ErrUnavailable)
	if errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("%v matches ErrBusy, want only its own kind", err)
	}
	if got, want := err.Error(), "read x: unexpected EOF"; got != want {
		t.Errorf("text %q, want %q", got, want)
	}
}

func TestUnknownResultSurvivesTheWire(t *testing.T) {
	unknown := errdefs.Unknownf("ssh: %w", context.DeadlineExceeded)
	for sent, want := range map[error]bool{
		unknown:                         true,
		fmt.Errorf("join: %w", unknown): true,
		errdefs.Errorf(errdefs.ErrRefused, "rolled back: %w", unknown): false,
		errdefs.Errorf(errdefs.ErrUnavailable, "connection refused"):   false,
	} {
		got := rpc.FromStatus(rpc.ToStatus(sent))
		if errdefs.IsUnknown(got) != want || got.Error() != sent.Error() {
			t.Errorf("got %q with unknown = %t, want %q with %t", got, errdefs.IsUnknown(got), sent, want)
		}
	}
}
