package controller

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/link/enrol"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// fakeEnrolServer issues the certificate of c2 to every caller.
type fakeEnrolServer struct {
	trustv1.UnimplementedEnrolServiceServer
	ca    *pki.CA
	trust *trustv1.Trust
}

func (g fakeEnrolServer) Enrol(_ context.Context, req *trustv1.EnrolRequest) (*trustv1.EnrolResponse, error) {
	id := pki.Identity{Fleet: fleetName, Role: pki.RoleController, Name: "c2"}
	cert, err := g.ca.Sign(must(pki.CSRKey(req.GetCsr())), id, nil, time.Hour, time.Now())
	return &trustv1.EnrolResponse{Certificate: cert, Trust: g.trust, Addresses: []string{"192.0.2.8"}, Seeds: []string{"192.0.2.7:7946"}}, err
}

func TestAdditionalControllerEnrolsWithCompleteConfig(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	g := fakeEnrolServer{ca: f.CA, trust: &trustv1.Trust{Roots: f.CA.Cert(), GossipKeys: [][]byte{gossip.NewKey()}}}
	ctx, cancel := context.WithCancel(t.Context())
	srv := must(rpc.ListenEnrol(ctx, rpc.EnrolConfig{
		Address: "127.0.0.1:0", Credentials: f.Creds("controller-1"), Log: slog.New(slog.DiscardHandler), Admit: func(string) error { return nil },
	}, func(r grpc.ServiceRegistrar) { trustv1.RegisterEnrolServiceServer(r, g) }))
	over := make(chan struct{})
	go func() {
		defer close(over)
		_ = srv.Run(ctx)
	}()
	defer func() { cancel(); <-over }()

	id := pki.Identity{Fleet: fleetName, Role: pki.RoleController, Name: "c2"}
	token := must(pki.NewToken(id, pki.RootHash(f.CA.Certificate())))
	state := filepath.Join(f.Dir, "state")
	file := filepath.Join(f.Dir, "etc", "controller.yaml")
	packaged := must(os.ReadFile("../deploy/packages/controller.yaml"))
	if err := os.MkdirAll(state, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"state/fleet.key", "state/issuing-ca.pem", "state/issuing-ca.key"} {
		f.Write(name, []byte("x"))
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	f.Write("etc/controller.yaml", packaged)

	var out bytes.Buffer
	q := enrol.Request{Controller: srv.Addr().String(), Token: token.Text(), Config: file, State: state, Out: &out}
	for range 2 {
		if err := Enrol(t.Context(), q, []string{"https://192.0.2.1:2379", "https://192.0.2.2:2379"}); err != nil {
			t.Fatal(err)
		}
	}
	if n := strings.Count(out.String(), "configuration written"); n != 1 {
		t.Errorf("written %d times:\n%s", n, out.String())
	}

	text := must(os.ReadFile(file))
	if !bytes.HasPrefix(text, packaged) {
		t.Errorf("configuration = %q, want it to begin with %q", text, packaged)
	}
	if got := must(os.Stat(file)).Mode().Perm(); got != 0o644 {
		t.Errorf("file mode = %v, want 0o644", got)
	}

	cfg, err := LoadConfig(file)
	if err != nil {
		t.Fatalf("LoadConfig: %v\n%s", err, text)
	}
	if cfg.Name != "c2" {
		t.Errorf("cfg.Name = %q, want c2", cfg.Name)
	}
	if cfg.Advertise != "192.0.2.8" {
		t.Errorf("cfg.Advertise = %q, want 192.0.2.8", cfg.Advertise)
	}
	if cfg.GossipPort != 7947 {
		t.Errorf("cfg.GossipPort = %v, want 7947", cfg.GossipPort)
	}
	if len(cfg.Seeds) != 1 {
		t.Errorf("cfg.Seeds = %v, want one", cfg.Seeds)
	}
	if cfg.State != state {
		t.Errorf("cfg.State = %v, want %v", cfg.State, state)
	}
	if want := filepath.Join(state, "fleet.key"); cfg.FleetKey != want {
		t.Errorf("cfg.FleetKey = %v, want %v", cfg.FleetKey, want)
	}
	if len(cfg.Etcd.Endpoints) != 2 {
		t.Errorf("cfg.Etcd.Endpoints = %v, want 2 of them", cfg.Etcd.Endpoints)
	}
	if want := filepath.Join(state, "etcd.key"); cfg.Etcd.Key != want {
		t.Errorf("cfg.Etcd.Key = %v, want %v", cfg.Etcd.Key, want)
	}

	creds, err := rpc.LoadTLS(cfg.CA, cfg.Cert, cfg.Key)
	if err != nil {
		t.Fatalf("rpc.LoadTLS: %v", err)
	}
	if got := creds.Identity(); got != id {
		t.Errorf("creds.Identity = %v, want %v", got, id)
	}
	keys, err := gossip.ReadKeys(cfg.GossipKeys)
	if err != nil {
		t.Fatalf("gossip.ReadKeys: %v", err)
	}
	if !bytes.Equal(keys[0], g.trust.GetGossipKeys()[0]) {
		t.Errorf("gossip key = %v, want %v", keys[0], g.trust.GetGossipKeys()[0])
	}
}
