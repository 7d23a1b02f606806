package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// auditRecorder is an auditor that records each entry as a line.
type auditRecorder struct {
	mu    sync.Mutex
	lines []string
	more  chan struct{}
	full  error // if set, writing an entry fails
}

func newAuditRecorder() *auditRecorder { return &auditRecorder{more: make(chan struct{}, 100)} }

func (k *auditRecorder) add(line string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lines = append(k.lines, line)
	k.more <- struct{}{}
}

func (k *auditRecorder) auditor() *rpc.Auditor {
	return &rpc.Auditor{
		Begin: func(_ context.Context, c rpc.Call) (func(rpc.Outcome), error) {
			if k.full != nil {
				return nil, k.full
			}
			asked := c.Request.(*text).GetValue()
			k.add(fmt.Sprintf("begin %s %s", c.Caller, asked))
			return func(o rpc.Outcome) {
				k.add(fmt.Sprintf("end %s %s %v %s", asked, rpc.KindName(o.Err), o.Targets, strings.TrimSpace(o.Result+" "+o.Summary)))
			}, nil
		},
		Denied: func(c rpc.Call, _ error, n int) { k.add(fmt.Sprintf("denied %s %d", c.Caller, n)) },
	}
}

// auditTestMethods marks the methods of the test service as audited.
func auditTestMethods(t *testing.T) {
	t.Helper()
	for _, m := range []string{echoMethod, streamMethod} {
		rpc.Rules[m] = rpc.Rule{Audited: true}
	}
	t.Cleanup(func() {
		delete(rpc.Rules, echoMethod)
		delete(rpc.Rules, streamMethod)
	})
}

func serveWithAudit(t *testing.T, f *fleet, h handlers, k *auditRecorder) string {
	t.Helper()
	s, err := rpc.Listen(t.Context(), rpc.ServerConfig{
		Address: "127.0.0.1:0", Credentials: f.creds(pki.RoleAgent, "pve1"), Allow: everyone, Log: quiet, Audit: k.auditor(),
	}, h.register)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Run(ctx)
	}()
	t.Cleanup(func() { cancel(); <-done })
	return s.Addr().String()
}

func TestCallIsAuditedFromStartToEnd(t *testing.T) {
	auditTestMethods(t)
	f := newFleet(t, "home")
	k := newAuditRecorder()
	addr := serveWithAudit(t, f, handlers{
		unary: func(ctx context.Context, _, in string) (string, error) {
			switch in {
			case "no":
				return "", errdefs.Errorf(errdefs.ErrRefused, "not now")
			case "bang":
				panic("bang")
			}
			rpc.AddAuditTargets(ctx, "guest k3s-1", "guest k3s-1")
			return in, nil
		},
		stream: func(ctx context.Context, send func(string) error) error {
			rpc.SetAuditResult(ctx, "partial", "half of it")
			return send("x")
		},
	}, k)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.creds(pki.RoleAdmin, "me")})

	for _, in := range []string{"yes", "no", "bang"} {
		_, _ = call(t, conn, echoMethod, in)
	}
	if _, err := call(t, conn, readMethod, "a look is not audited"); err != nil {
		t.Error(err)
	}
	s, err := openStream(t.Context(), conn, "flow")
	if err != nil {
		t.Fatal(err)
	}
	_, _ = receive(s)

	for range 8 {
		<-k.more
	}
	want := []string{
		"begin admin@me yes", "end yes ok [guest k3s-1] ", "begin admin@me no", "end no refused [] ", "begin admin@me bang", "end bang unknown [] ",
		"begin admin@me flow", "end flow ok [] partial half of it",
	}
	if !slices.Equal(k.lines, want) {
		t.Errorf("audit log = %q, want %q", k.lines, want)
	}
}

func TestCallFailsIfItCannotBeAudited(t *testing.T) {
	auditTestMethods(t)
	f := newFleet(t, "home")
	k := newAuditRecorder()
	k.full = errdefs.Errorf(errdefs.ErrUnavailable, "the store is away")
	done := false
	addr := serveWithAudit(t, f, handlers{
		unary:  func(context.Context, string, string) (string, error) { done = true; return "", nil },
		stream: func(context.Context, func(string) error) error { done = true; return nil },
	}, k)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.creds(pki.RoleAdmin, "me")})

	if _, err := call(t, conn, echoMethod, "x"); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("call = %v, want ErrUnavailable", err)
	}

	s, err := openStream(t.Context(), conn, "x")
	if err == nil {
		_, err = receive(s)
	}
	expect.Error(t, err, errdefs.ErrUnavailable)
	if done {
		t.Error("a handler ran without an audit entry")
	}
}

func TestDeniedCallsAreAuditedOnceAMinute(t *testing.T) {
	auditTestMethods(t)
	f := newFleet(t, "home")
	k := newAuditRecorder()
	addr := serveWithAudit(t, f, echoHandlers(), k)
	conn := dial(t, rpc.Target{Address: addr, Credentials: f.creds(pki.RoleViewer, "v")})

	for range 20 {
		_, err := call(t, conn, echoMethod, "x")
		wantDenied(t, err, "viewer@v may not call Echo:")
	}
	<-k.more

	// Another caller's denial is reported at once, after all denials of the first caller.
	other := dial(t, rpc.Target{Address: addr, Credentials: f.creds(pki.RoleAgent, "pve2")})
	_, err := call(t, other, echoMethod, "x")
	wantDenied(t, err, "")
	<-k.more

	if want := []string{"denied viewer@v 1", "denied agent@pve2 1"}; !slices.Equal(k.lines, want) {
		t.Errorf("audit log = %q, want %q", k.lines, want)
	}
}

func TestAuditRecordsOnlyTheProgramOfACommand(t *testing.T) {
	for _, c := range []struct {
		want string
		argv []string
	}{
		{"", nil},
		{"", []string{" ", "--password=hunter2"}},
		{"psql", []string{"/usr/bin/psql", "--password=hunter2"}},
		{"sh", []string{"sh", "-c", "echo hunter2"}},
		{"mysql", []string{"mysql -phunter2"}},
		{"PASSWORD=…", []string{"PASSWORD=hunter2 mysql"}},
		{"TOKEN=…", []string{"TOKEN=/hunter2", "k3s"}},
	} {
		if got := rpc.ProgramName(c.argv); got != c.want {
			t.Errorf("%q: %q, want %q", c.argv, got, c.want)
		}
	}
}
