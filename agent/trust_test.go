package agent

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// newTrust returns an agent's trust, stored in a temporary folder.
func (p *fleetCA) newTrust(creds *rpc.Credentials) (*trust, Config) {
	p.t.Helper()
	dir := p.t.TempDir()
	cfg := Config{State: dir, GossipKeys: filepath.Join(dir, "gossip.keys")}
	if err := gossip.WriteKeys(cfg.GossipKeys, [][]byte{gossip.NewKey()}); err != nil {
		p.t.Fatal(err)
	}
	tr, err := openTrust(cfg, creds, slog.New(slog.DiscardHandler))
	if err != nil {
		p.t.Fatal(err)
	}
	return tr, cfg
}

func (p *fleetCA) revocationList(number int64, serials ...string) []byte {
	p.t.Helper()
	revoked := make(map[string]time.Time)
	for _, s := range serials {
		revoked[s] = time.Now()
	}
	list, err := p.ca.SignRevocations(number, revoked, time.Now())
	if err != nil {
		p.t.Fatal(err)
	}
	return list.PEM()
}

func TestAgentStoresAndAppliesTrust(t *testing.T) {
	p := newFleet(t)
	w := newWorld(t)
	creds := p.credentialsFor(pki.RoleAgent, "pve1")
	tr, cfg := p.newTrust(creds)
	w.svc.trust = tr
	address := w.listen(creds)
	call := func(as string, told *trustv1.Trust) (*agentv1.SetTrustResponse, error) {
		conn, err := rpc.Dial(rpc.Target{Address: address, Role: pki.RoleAgent, Credentials: p.credentialsFor(as, "one")})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return agentv1.NewAgentServiceClient(conn).SetTrust(t.Context(), &agentv1.SetTrustRequest{Trust: told})
	}

	keys := [][]byte{gossip.NewKey(), gossip.NewKey()}
	var ring [][]byte
	tr.setKeyringUpdater(func(k [][]byte) error { ring = k; return nil })
	resp, err := call(pki.RoleController, &trustv1.Trust{Revocations: p.revocationList(3, "abc"), Roots: p.ca.Cert(), GossipKeys: keys})
	if err != nil {
		t.Fatal(err)
	}
	list, err := pki.ParseRevocations(resp.GetRevocations())
	if err != nil {
		t.Fatalf("ParseRevocations: %v", err)
	}
	if got := list.Number(); got != 3 {
		t.Errorf("list number = %v, want 3", got)
	}
	kept, err := gossip.ReadKeys(cfg.GossipKeys)
	if err != nil {
		t.Fatalf("ReadKeys: %v", err)
	}
	if len(kept) != 2 {
		t.Fatalf("stored keys = %v, want 2 of them", kept)
	}
	if !bytes.Equal(kept[0], keys[0]) {
		t.Errorf("first stored key = %x, want %x", kept[0], keys[0])
	}
	if len(ring) != 2 {
		t.Errorf("ring = %v, want 2 of them", ring)
	}

	// An older list is ignored, and the response shows that to the caller.
	resp, err = call(pki.RoleController, &trustv1.Trust{Revocations: p.revocationList(2)})
	list, _ = pki.ParseRevocations(resp.GetRevocations())
	if err != nil {
		t.Fatalf("call: %v", err)
	}
	if got := list.Number(); got != 3 {
		t.Errorf("list number = %v, want 3", got)
	}

	stranger := newFleet(t)
	for name, told := range map[string]*trustv1.Trust{
		"a list of strangers":  {Revocations: stranger.revocationList(9)},
		"roots of strangers":   {Roots: stranger.ca.Cert()},
		"a key of three bytes": {GossipKeys: [][]byte{{1, 2, 3}}},
		"no list":              {Revocations: []byte("x")},
	} {
		if _, err := call(pki.RoleController, told); err == nil {
			t.Errorf("%s was taken", name)
		}
	}

	for _, role := range []string{pki.RoleAdmin, pki.RoleViewer, pki.RoleAgent} {
		if _, err := call(role, &trustv1.Trust{}); !errors.Is(err, errdefs.ErrDenied) {
			t.Errorf("%s: got %v, want ErrDenied", role, err)
		}
	}

	again, err := openTrust(cfg, p.credentialsFor(pki.RoleAgent, "pve1"), tr.log)
	if err != nil {
		t.Fatalf("after a restart: %v", err)
	}
	if got := again.creds.Revocations().Number(); got != 3 {
		t.Errorf("after a restart: revocations number = %v, want 3", got)
	}
}

// trustServer is a fake controller that serves the trust.
type trustServer struct {
	trustv1.UnimplementedTrustServiceServer
	told *trustv1.Trust
}

func (p *trustServer) Present(context.Context, *trustv1.PresentRequest) (*trustv1.PresentResponse, error) {
	return &trustv1.PresentResponse{Trust: p.told}, nil
}

func (p *fleetCA) serve(creds *rpc.Credentials, told *trustv1.Trust) string {
	p.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	srv, err := rpc.Listen(ctx, rpc.ServerConfig{
		Address: "127.0.0.1:0", Credentials: creds, Log: slog.New(slog.DiscardHandler), Grace: time.Millisecond,
		Allow: rpc.Allow{trustv1.TrustService_Present_FullMethodName: {pki.RoleAgent}},
	}, func(r grpc.ServiceRegistrar) { trustv1.RegisterTrustServiceServer(r, &trustServer{told: told}) })
	if err != nil {
		p.t.Fatal(err)
	}
	over := make(chan struct{})
	go func() {
		defer close(over)
		_ = srv.Run(ctx)
	}()
	p.t.Cleanup(func() { cancel(); <-over })
	return srv.Addr().String()
}

func TestAgentFetchesTrustBeforeServing(t *testing.T) {
	p := newFleet(t)
	tr, _ := p.newTrust(p.credentialsFor(pki.RoleAgent, "pve1"))
	_ = tr.fetchFromControllers(t.Context()) // no controller is known, so this returns at once

	good := p.serve(p.credentialsFor(pki.RoleController, "c1"), &trustv1.Trust{Revocations: p.revocationList(4, "abc")})
	// A peer that falsely claims to be a controller in the gossip is rejected.
	liar := p.serve(p.credentialsFor(pki.RoleAgent, "pve9"), &trustv1.Trust{Revocations: p.revocationList(9)})
	// A closed port refuses the connection at once.
	gone := "127.0.0.1:1"
	for _, peers := range [][]gossip.Peer{
		{{Role: pki.RoleController, Name: "c1", Address: good, Alive: true}, {Role: pki.RoleController, Name: "c2", Address: liar, Alive: true}},
		{{Role: pki.RoleController, Name: "c3", Address: gone, Alive: true}, {Role: pki.RoleAgent, Name: "pve2", Address: gone, Alive: true}},
	} {
		if err := tr.storeLiveControllers(peers); err != nil {
			t.Fatal(err)
		}
	}
	all, err := tr.loadControllers()
	if err != nil {
		t.Fatalf("remembered: %v", err)
	}
	if len(all) != 3 {
		t.Fatalf("remembered = %v, want 3 of them", all)
	}
	if all[0].Name != "c3" {
		t.Errorf("name = %q, want c3", all[0].Name)
	}

	_ = tr.fetchFromControllers(t.Context())
	if n := tr.creds.Revocations().Number(); n != 4 {
		t.Errorf("Number = %v, want 4", n)
	}

	if err := os.WriteFile(tr.controllers, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	_ = tr.fetchFromControllers(t.Context()) // the loss is not fatal
	if err := tr.storeLiveControllers([]gossip.Peer{{Role: pki.RoleController, Name: "c1", Address: good, Alive: true}}); err != nil {
		t.Error(err)
	}
}
