package rpc_test

import (
	"context"
	"errors"
	"io"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
	"github.com/homeiac/homelab/test/expect"
)

func TestRoleTableDecidesWhoMayCall(t *testing.T) {
	f := newFleet(t, "home")
	h := echoHandlers()
	h.unary = func(ctx context.Context, _, _ string) (string, error) {
		id, err := rpc.PeerIdentity(ctx)
		return id.String(), err
	}
	h.stream = func(ctx context.Context, send func(string) error) error {
		id, err := rpc.PeerIdentity(ctx)
		if err != nil {
			return err
		}
		return send(id.String())
	}
	addr := serve(t, f.creds(pki.RoleAgent, "pve1"), h, quiet)

	for _, c := range []struct {
		role, method string
		may          bool
	}{
		{pki.RoleAdmin, echoMethod, true},
		{pki.RoleAdmin, readMethod, true},
		{pki.RoleAdmin, streamMethod, true},
		{pki.RoleViewer, echoMethod, false},
		{pki.RoleViewer, readMethod, true},
		{pki.RoleViewer, streamMethod, false},
		{pki.RoleAgent, echoMethod, false},
		{pki.RoleAgent, readMethod, false},
		{pki.RoleController, streamMethod, true},
		{pki.RoleAdmin, secretMethod, false}, // served, but not in the role table
	} {
		t.Run(c.role+c.method, func(t *testing.T) {
			conn := dial(t, rpc.Target{Address: addr, Credentials: f.creds(c.role, "x")})
			var got string
			var err error
			if c.method == streamMethod {
				var s grpc.ClientStream
				if s, err = openStream(t.Context(), conn, ""); err == nil {
					got, err = receive(s)
				}
			} else {
				got, err = call(t, conn, c.method, "")
			}

			if c.may && (err != nil || got != c.role+"@x") {
				t.Errorf("answer = %q, %v, want %s@x", got, err, c.role)
			}
			if !c.may {
				wantDenied(t, err, c.role+"@x may not call "+path.Base(c.method)+":")
			}
		})
	}
}

func TestServerStoppedBeforeServingEndsCleanly(t *testing.T) {
	f := newFleet(t, "home")
	creds := f.creds(pki.RoleAgent, "pve1")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 50 { // the order of the server's goroutines is random
		s, err := rpc.Listen(t.Context(), rpc.ServerConfig{Address: "127.0.0.1:0", Credentials: creds})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Run(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRoleTableWithUnknownMethodIsRefused(t *testing.T) {
	f := newFleet(t, "home")
	_, err := rpc.Listen(t.Context(), rpc.ServerConfig{
		Address: "127.0.0.1:0", Credentials: f.creds(pki.RoleAgent, "pve1"), Allow: rpc.Allow{"/test.Test/Ecko": {pki.RoleAdmin}},
	}, echoHandlers().register)
	expect.Error(t, err, errdefs.ErrInvalid, "/test.Test/Ecko")
}

func TestCallLogContainsOnlyNames(t *testing.T) {
	const token = "K10deadbeef"
	f := newFleet(t, "home")
	served := new(buffer)
	called := new(buffer)
	h := handlers{
		unary: func(_ context.Context, method, in string) (string, error) {
			switch method {
			case echoMethod:
				panic("bad token " + in)
			default:
				return in, errdefs.Errorf(errdefs.ErrRefused, "token %s is wrong", in)
			}
		},
		stream: func(_ context.Context, send func(string) error) error {
			if err := send(token); err != nil {
				return err
			}
			var none []int
			_ = none[len(token)]
			return nil
		},
	}
	addr := serve(t, f.creds(pki.RoleAgent, "pve1"), h, served.logger())
	conn := dial(t, rpc.Target{Address: addr, Name: "pve1", Credentials: f.creds(pki.RoleAdmin, "me"), Log: called.logger()})

	_, err := call(t, conn, echoMethod, token)
	if err == nil {
		t.Fatal("a call that panics returned no error")
	}
	if got := errdefs.KindOf(err); got != "" {
		t.Errorf("kind of a panic = %q, want none", got)
	}
	if got, want := err.Error(), "internal error"; !strings.Contains(got, want) {
		t.Errorf("error = %q, want %q in it", got, want)
	}
	if got := err.Error(); strings.Contains(got, token) {
		t.Errorf("error = %q, want no %q in it", got, token)
	}
	if _, err := call(t, conn, readMethod, token); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("call = %v, want ErrRefused", err)
	}

	s, err := openStream(t.Context(), conn, token)
	if err != nil {
		t.Fatal(err)
	}
	wantMessage(t, s, token)
	if _, err := receive(s); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("a panic in a stream came back as %v, want a failure", err)
	}

	// The server writes its line after the answer: wait for the last one.
	for deadline := time.Now().Add(5 * time.Second); strings.Count(served.String(), "msg=served") < 3 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	for name, log := range map[string]string{"server": served.String(), "client": called.String()} {
		if strings.Contains(log, token) {
			t.Errorf("the %s's log contains the request:\n%s", name, log)
		}
	}

	for _, want := range []string{
		"msg=served method=/test.Test/Look peer=me role=admin duration=", "kind=refused", `msg="panic in a call" method=/test.Test/Echo`,
		"server_test.go", "index out of range",
	} {
		if !strings.Contains(served.String(), want) {
			t.Errorf("the server's log lacks %q:\n%s", want, served)
		}
	}
	if want := "msg=called method=/test.Test/Look peer=pve1 role=agent duration="; !strings.Contains(called.String(), want) {
		t.Errorf("the client's log lacks %q:\n%s", want, called)
	}
}

func TestRetriesApplyOnlyToReads(t *testing.T) {
	f := newFleet(t, "home")
	var calls atomic.Int32
	h := handlers{unary: func(context.Context, string, string) (string, error) {
		if calls.Add(1) < 3 {
			return "", errdefs.Errorf(errdefs.ErrUnavailable, "starting")
		}
		return "here", nil
	}}
	addr := serve(t, f.creds(pki.RoleAgent, "pve1"), h, quiet)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.creds(pki.RoleAdmin, "me"), ReadMethods: []string{readMethod}})

	wantAnswer(t, conn, readMethod, "", "here")
	if got := calls.Load(); got != 3 {
		t.Errorf("attempts of a read = %v, want 3", got)
	}

	calls.Store(0)
	_, err := call(t, conn, echoMethod, "")
	expect.Error(t, err, errdefs.ErrUnavailable)
	if got := calls.Load(); got != 1 {
		t.Errorf("attempts of a mutation = %v, want 1", got)
	}

	calls.Store(-100)
	_, err = call(t, conn, readMethod, "")
	expect.Error(t, err, errdefs.ErrUnavailable)
	if got := calls.Load() + 100; got != 4 {
		t.Errorf("attempts of a read that keeps failing = %v, want 4", got)
	}
}

func TestRefusedConnectionIsUnavailable(t *testing.T) {
	f := newFleet(t, "home")
	_, err := call(t, dial(t, rpc.Target{Address: loopbacktest.Address(t), Credentials: f.creds(pki.RoleAdmin, "me")}), echoMethod, "")
	expect.Error(t, err, errdefs.ErrUnavailable, "connection refused")
}

// After some failed connections, gRPC pauses for longer than a read is retried.
func TestReadReachesPeerThatJustCameBack(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "home")
	address := loopbacktest.Address(t)
	conn := dial(t, rpc.Target{Address: address, Credentials: f.creds(pki.RoleAdmin, "me"), ReadMethods: []string{readMethod}})
	for range 3 {
		if _, err := call(t, conn, readMethod, ""); !errors.Is(err, errdefs.ErrUnavailable) {
			t.Fatal(err)
		}
	}

	serveAt(t, address, f.creds(pki.RoleAgent, "pve1"), handlers{unary: func(context.Context, string, string) (string, error) { return "here", nil }}, quiet)
	wantAnswer(t, conn, readMethod, "", "here")
}

func TestStreamEndsIfPeerIsUnreachable(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "home")
	h := handlers{stream: func(ctx context.Context, send func(string) error) error {
		if err := send("first"); err != nil {
			return err
		}
		<-ctx.Done()
		return ctx.Err()
	}}
	relay := newBlackholeRelay(t, serve(t, f.creds(pki.RoleAgent, "pve1"), h, quiet))
	conn := dial(t, rpc.Target{
		Address: relay.Addr().String(), Name: "pve1", Credentials: f.creds(pki.RoleAdmin, "me"), KeepaliveTimeout: 2 * time.Second,
	})

	s, err := openStream(t.Context(), conn, "")
	if err != nil {
		t.Fatal(err)
	}
	wantMessage(t, s, "first")

	relay.dropTraffic()
	_, err = receive(s)
	expect.Error(t, err, errdefs.ErrUnavailable, "agent pve1 at "+relay.Addr().String()+" has not responded for 2s")
}

func TestIdleStreamOfLivePeerStaysOpen(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "home")
	h := handlers{stream: func(_ context.Context, send func(string) error) error {
		time.Sleep(3 * time.Second) // idle for longer than the keepalive timeout
		return send("late")
	}}
	addr := serve(t, f.creds(pki.RoleAgent, "pve1"), h, quiet)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.creds(pki.RoleAdmin, "me"), KeepaliveTimeout: 2 * time.Second})

	s, err := openStream(t.Context(), conn, "")
	if err != nil {
		t.Fatal(err)
	}
	wantMessage(t, s, "late")
	if _, err := receive(s); !errors.Is(err, io.EOF) {
		t.Errorf("receive = %v, want EOF", err)
	}
}

func TestShutdownCancelsOpenStreams(t *testing.T) {
	f := newFleet(t, "home")
	ended := make(chan struct{})
	h := handlers{stream: func(ctx context.Context, send func(string) error) error {
		defer close(ended)
		if err := send("on"); err != nil {
			return err
		}
		<-ctx.Done()
		return ctx.Err()
	}}

	ctx, stop := context.WithCancel(t.Context())
	srv, err := rpc.Listen(ctx, rpc.ServerConfig{
		Address: "127.0.0.1:0", Credentials: f.creds(pki.RoleAgent, "pve1"), Allow: everyone, Grace: 20 * time.Millisecond,
	}, h.register)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- srv.Run(ctx) }()

	s, err := openStream(t.Context(), dial(t, rpc.Target{Address: srv.Addr().String(), Credentials: f.creds(pki.RoleAdmin, "me")}), "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := receive(s); err != nil {
		t.Fatal(err)
	}

	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
	<-ended
	if _, err := receive(s); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("receive = %v, want ErrUnavailable", err)
	}
}
