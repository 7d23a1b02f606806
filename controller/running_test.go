package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/version"
)

// testController is a running controller with its clients.
type testController struct {
	*Controller
	address string
	end     context.CancelFunc
	done    chan error
	client  controllerv1.ControllerServiceClient
	viewer  controllerv1.ControllerServiceClient
}

// startController starts a controller on the fleet's state folder. It runs until the test ends or calls kill.
func (f *fakeFleet) startController() *testController {
	f.T.Helper()
	cfg := Config{
		Name: "controller-1", Advertise: "127.0.0.1", State: f.Path("state"),
		IssuingCA: f.Path("issuing-ca.pem"), IssuingKey: f.Path("issuing-ca.key"), CertificateLife: time.Hour,
	}
	cfg.Notify.URLs = f.notifyURLs
	if _, err := os.Stat(f.Path("gossip.keys")); err == nil {
		cfg.GossipKeys = f.Path("gossip.keys")
	}

	c := must(newController(cfg, version.String(), slog.New(slog.DiscardHandler), f.Creds("controller-1"), f.Key(), f))
	c.noSync = true
	c.Now = f.clock.now
	c.watcher.ObserveEvery = time.Hour // otherwise a slow machine adds background runs to a test

	timing := &c.engine.Timing
	timing.Poll = 5 * time.Millisecond
	timing.ReleaseHost = 2 * time.Second
	timing.GuestBusy = 50 * time.Millisecond
	timing.StepsInFlight = 20 * time.Second
	timing.EvidencePoll = 5 * time.Millisecond
	timing.EvidenceSlack = 20 * time.Millisecond
	timing.RunLock = 0
	timing.SnapshotRetry = 0
	timing.ResponseTimeout = 50 * time.Millisecond
	if f.tune != nil {
		f.tune(c)
	}

	ctx, cancel := context.WithCancel(context.Background())
	r := &testController{Controller: c, end: cancel, done: make(chan error, 1)}
	go func() { r.done <- c.Run(ctx) }()
	f.T.Cleanup(r.kill)
	select {
	case r.address = <-c.listenAddress:
	case err := <-r.done:
		r.done = nil // kill must not wait for a second result
		f.T.Fatalf("the controller did not start: %v", err)
	}

	r.client, r.viewer = r.dial("admin-1", f), r.dial("viewer-1", f)
	return r
}

func (r *testController) dial(name string, f *fakeFleet) controllerv1.ControllerServiceClient {
	conn, err := rpc.Dial(rpc.Target{Address: r.address, Role: pki.RoleController, Credentials: f.Creds(name), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		f.T.Fatal(err)
	}
	f.T.Cleanup(func() { _ = conn.Close() })
	return controllerv1.NewControllerServiceClient(conn)
}

func (r *testController) kill() {
	r.end()
	if r.done != nil {
		if err := <-r.done; err != nil {
			r.Log.Error("ended", "error", err)
		}
		r.done = nil
	}
}

// outcome is everything that an Apply call returned.
type outcome struct {
	events  []*homelabv1.Event
	plan    *homelabv1.Plan
	changed *homelabv1.Plan
	summary *homelabv1.Summary
	err     error
}

func (r *testController) apply(ctx context.Context, text []byte, digest string, yes bool) outcome {
	return r.sendApply(ctx, &controllerv1.ApplyRequest{Spec: text, SpecName: "homelab.yaml", Digest: digest, Yes: yes})
}

func (r *testController) sendApply(ctx context.Context, req *controllerv1.ApplyRequest) outcome {
	// A request without an id gets one, and is stopped when ctx ends, as hlctl does after Ctrl-C.
	if req.GetGoalId()+req.GetStopId() == "" {
		req = proto.CloneOf(req)
		req.StopId = rand.Text()
		stop := context.AfterFunc(ctx, func() {
			_, _ = r.client.StopGoal(context.WithoutCancel(ctx), &controllerv1.StopGoalRequest{GoalId: req.GetStopId()})
		})
		defer func() {
			if ctx.Err() == nil {
				stop()
			}
		}()
	}

	var o outcome
	stream, err := r.client.Apply(ctx, req)
	for o.err = err; o.err == nil; {
		var part *controllerv1.ApplyResponse
		part, o.err = stream.Recv()
		if o.err != nil {
			break
		}

		if e := part.GetEvent(); e != nil {
			o.events = append(o.events, e)
		}
		if p := part.GetPlan(); p != nil {
			o.plan = p
		}
		if p := part.GetChangedPlan(); p != nil {
			o.changed = p
		}
		if s := part.GetSummary(); s != nil {
			o.summary = s
		}
	}

	if errors.Is(o.err, io.EOF) {
		o.err = nil
	}
	return o
}

func (o outcome) texts(kind homelabv1.EventKind) string {
	var b strings.Builder
	for _, e := range o.events {
		if e.GetKind() == kind {
			fmt.Fprintln(&b, e.GetText())
		}
	}
	return b.String()
}

// mustBeHealthy fails the test unless every guest exists once and is a node.
func (f *fakeFleet) mustBeHealthy(guests, servers int) {
	f.T.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	names := map[string]int{}
	for _, a := range f.agents {
		for _, vm := range a.vmsInUse() {
			names[vm.name]++
		}
	}

	for name, n := range names {
		if n != 1 {
			f.T.Errorf("%d VMs are named %s", n, name)
		}
	}
	if len(names) != guests {
		f.T.Errorf("guests = %v, want %v of them", names, guests)
	}
	if len(f.Nodes) != guests {
		f.T.Errorf("Nodes = %v, want %v of them", f.Nodes, guests)
	}
	if len(f.Members) != servers {
		f.T.Errorf("etcd members = %v, want %v of them", f.Members, servers)
	}
	if f.inits != 1 {
		f.T.Errorf("cluster-inits = %v, want 1", f.inits)
	}
}

func hostNames(n int) []string {
	var names []string
	for i := 1; i <= n; i++ {
		names = append(names, fmt.Sprintf("pve%d", i))
	}
	return names
}
