//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

func updatesTar() string { return filepath.Join(bin, "deps", "debian-updates.tar") }

// unpackedForUpdates is a Debian with apt, dnf, DKMS and corosync. It has no repositories, and corosync does not start by itself.
var unpackedForUpdates = sync.OnceValues(func() (string, error) {
	dir, err := unpackDebian(updatesTar())
	if err != nil {
		return "", err
	}
	for _, pattern := range []string{"etc/apt/sources.list", "etc/apt/apt.conf.d/*mmdebstrap*", "etc/systemd/system/*.wants/corosync*", "etc/systemd/system/timers.target.wants/*"} {
		files, _ := filepath.Glob(filepath.Join(dir, pattern)) // the patterns are valid
		for _, file := range files {
			err = errors.Join(err, os.Remove(file))
		}
	}
	return dir, err
})

func newSiteForUpdates(t *testing.T, hosts int) *site {
	t.Helper()
	if _, err := os.Stat(updatesTar()); err != nil || os.Getuid() != 0 {
		t.Skipf("this needs root, and %s: test/deps.sh release-check", updatesTar())
	}
	base, err := unpackedForUpdates()
	if err != nil {
		t.Fatal(err)
	}
	return newSiteOf(t, base, hosts)
}

// inNetwork returns the socket that open makes in the machine's network.
func inNetwork[T any](m *machine, open func() (T, error)) (socket T, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // for good: the thread ends with this goroutine
		var ns *os.File
		if ns, err = os.Open(filepath.Join("/proc", m.s.enter[2], "root/run/netns", m.name)); err != nil {
			return
		}
		defer ns.Close()
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			socket, err = open()
		}
	}()
	<-done
	return socket, err
}

// repositories is where a machine finds the folder repositories of the lab. The path /paid/ answers 401. The server is a proxy too.
const repositories = "http://127.0.0.1:8080"

func (m *machine) serveRepositories() {
	m.s.t.Helper()
	ln, err := inNetwork(m, func() (net.Listener, error) { return net.Listen("tcp", strings.TrimPrefix(repositories, "http://")) })
	if err != nil {
		m.s.t.Fatal(err)
	}
	files := http.FileServer(http.Dir(filepath.Join(m.s.dir, "repositories")))
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/paid/") {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		files.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(ln) }() // until it is closed
	m.s.t.Cleanup(func() { _ = server.Close() })
}

// realAgent is the agent of a machine, under its unit. The test stands in for the controller.
type realAgent struct {
	*machine
	client agentv1.AgentServiceClient
}

func (m *machine) startAgent() realAgent {
	t := m.s.t
	t.Helper()
	unit, err := os.ReadFile("../../deploy/systemd/hl-agent.service")
	if err != nil {
		t.Fatal(err)
	}
	m.mustRunAsRoot("cat >/etc/systemd/system/hl-agent.service && ln -s /opt/lab/hl-agent /usr/sbin/", string(unit))
	m.mustRunAsRoot("mkdir -p /etc/homelab && cd /etc/homelab && cp "+labOnMachine+"/pki/ca.pem "+labOnMachine+"/pki/gossip.keys . && cat >agent.yaml && systemctl enable --now hl-agent",
		fmt.Sprintf("name: %[1]s\nadvertise: %[2]s\nseeds: [\"%[2]s:7946\"]\nca: ca.pem\ncert: %[3]s/pki/%[1]s.pem\nkey: %[3]s/pki/%[1]s.key\ngossipKeys: gossip.keys\n", m.name, m.address, labOnMachine))
	keys := filepath.Join(m.s.dir, "pki")
	creds, err := rpc.LoadTLS(filepath.Join(keys, "ca.pem"), filepath.Join(keys, "controller-1.pem"), filepath.Join(keys, "controller-1.key"))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := rpc.Dial(rpc.Target{Address: m.forward(m.address + ":8400"), Role: pki.RoleAgent, Credentials: creds, KeepaliveTimeout: time.Minute, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	a := realAgent{m, agentv1.NewAgentServiceClient(conn)}
	a.awaitObserved("pve-cluster", func(o *homelabv1.Observation) bool { return fact.IsYes(o.GetQuorate()) })
	return a
}

// forward returns an address on loopback that leads to one in the machine's network.
func (m *machine) forward(to string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		m.s.t.Fatal(err)
	}
	m.s.t.Cleanup(func() { _ = ln.Close() })
	pass := func(to, from net.Conn) { _, _ = io.Copy(to, from); _ = to.Close() }
	go func() {
		for outer, err := ln.Accept(); err == nil; outer, err = ln.Accept() {
			inner, err := inNetwork(m, func() (net.Conn, error) { return net.DialTimeout("tcp", to, time.Second) })
			if err != nil {
				_ = outer.Close()
				continue
			}
			go pass(outer, inner)
			go pass(inner, outer)
		}
	}()
	return ln.Addr().String()
}

func (a realAgent) in(t *testing.T) realAgent { return realAgent{a.machine.in(t), a.client} }

func (a realAgent) awaitObserved(what string, holds func(*homelabv1.Observation) bool) (o *homelabv1.Observation) {
	a.s.t.Helper()
	a.s.eventually(what, func() (bool, string) {
		ctx, cancel := context.WithTimeout(a.s.t.Context(), 10*time.Second)
		defer cancel()
		resp, err := a.client.Observe(ctx, &agentv1.ObserveRequest{})
		o = resp.GetObservation()
		return err == nil && holds(o), fmt.Sprint(err, o.GetBootId(), o.GetQuorate(), o.GetPackages())
	})
	return o
}

func (a realAgent) inspect(req *agentv1.InspectRequest) *agentv1.InspectResponse {
	a.s.t.Helper()
	resp, err := a.client.Inspect(a.s.t.Context(), req)
	if err != nil {
		a.s.t.Fatal(err)
	}
	a.s.t.Log(resp)
	return resp
}

// stepResult is the result of a step.
type stepResult struct {
	*agentv1.StepResult
	err      error
	changes  int
	warnings string
}

// run runs a step for a guest, or for the host if want is nil. It calls onProgress, unless that is nil.
func (a realAgent) run(step *homelabv1.Step, want *homelabv1.GuestWant, onProgress func(text string)) (r stepResult) {
	a.s.t.Helper()
	step.Id = "step/" + a.name
	step.Host = a.name
	step.Guest = want.GetIdentity().GetGuest()
	req := &agentv1.RunRequest{Fence: &homelabv1.Fence{Fleet: "homelab", Epoch: 1, Run: 1}, Step: step, Want: want}
	r.StepResult, r.err = fleet.RunStep(a.s.t.Context(), a.client, req, func(e *homelabv1.Event) {
		switch {
		case e.GetCall().GetMutating():
			r.changes++
		case e.GetNote() == "warning":
			r.warnings += e.GetText()
		case e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS && onProgress != nil:
			onProgress(e.GetText())
		}
	})
	a.s.t.Logf("%s: %q, %v, %d changes, warnings %q", step.GetAction(), r.GetText(), r.err, r.changes, r.warnings)
	return r
}

func (r stepResult) mustSay(t *testing.T, changes int, text string) {
	t.Helper()
	if r.err != nil {
		t.Fatalf("the step failed: %v", r.err)
	}
	if r.changes != changes {
		t.Fatalf("changes = %v, want %v", r.changes, changes)
	}
	if r.GetText() != text {
		t.Fatalf("Text = %v, want %v", r.GetText(), text)
	}
}

func (r stepResult) mustBeRefused(t *testing.T, text string) {
	t.Helper()
	if !errors.Is(r.err, errdefs.ErrRefused) {
		t.Fatalf("error = %v, want %v", r.err, errdefs.ErrRefused)
	}
	if r.changes > 0 {
		t.Fatalf("changes = %v, want 0", r.changes)
	}
	if got := r.err.Error(); !strings.Contains(got, text) {
		t.Fatalf("error = %q, want it to contain %q", got, text)
	}
}
