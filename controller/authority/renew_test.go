package authority

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// credentialsExpiringAt returns credentials for a name in the fleet, with a certificate of the given lifetime.
func (f *fleet) credentialsExpiringAt(role, name string, now time.Time, life time.Duration) *rpc.Credentials {
	f.T.Helper()
	pair := must(must(f.CA.NewIssuingCA("c9", 3*365*24*time.Hour, now)).Issue(pki.Identity{Role: role, Name: name}, life, now))
	if err := pair.Write(filepath.Join(f.Dir, name+".pem"), filepath.Join(f.Dir, name+".key")); err != nil {
		f.T.Fatal(err)
	}
	return f.Creds(name)
}

func renew(t *testing.T, at string, creds *rpc.Credentials) (*trustv1.RenewResponse, error) {
	t.Helper()
	conn := must(rpc.DialEnrol(at, nil, creds))
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	return trustv1.NewEnrolServiceClient(conn).Renew(ctx, &trustv1.RenewRequest{})
}

func TestExpiredCertificateIsRenewedForAYearAndForThatCallOnly(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	now := time.Now()
	const day = 24 * time.Hour

	for _, r := range []struct {
		name, role string
		issued     time.Duration // before now
		life       time.Duration
		kind       errdefs.Kind
	}{
		{name: "in time", role: pki.RoleAgent, issued: time.Minute, life: time.Hour, kind: ""},
		{name: "expired", role: pki.RoleAgent, issued: 100 * day, life: 90 * day, kind: ""},
		{name: "expired long ago", role: pki.RoleAgent, issued: 500 * day, life: 90 * day, kind: errdefs.ErrDenied},
		{name: "of a person", role: pki.RoleAdmin, issued: time.Minute, life: time.Hour, kind: errdefs.ErrDenied},
		{name: "of a viewer", role: pki.RoleViewer, issued: time.Minute, life: time.Hour, kind: errdefs.ErrDenied},
	} {
		t.Run(r.name, func(t *testing.T) {
			creds := f.credentialsExpiringAt(r.role, "pve8", now.Add(-r.issued), r.life)
			resp, err := renew(t, c.enrolAddress, creds)
			if errdefs.KindOf(err) != r.kind {
				t.Fatalf("Renew = %v, want kind %q", err, r.kind)
			}
			if err != nil {
				return
			}

			// The main port accepts the certificate only while it is valid.
			conn := must(rpc.Dial(rpc.Target{Address: c.address, Role: pki.RoleController, Credentials: creds}))
			_, err = trustv1.NewTrustServiceClient(conn).Present(t.Context(), &trustv1.PresentRequest{})
			if errors.Is(err, errdefs.ErrDenied) != (r.life < r.issued) {
				t.Errorf("the main port: %v", err)
			}
			_ = conn.Close()

			key := creds.Leaf().PublicKey
			if err := creds.SetCertificate(resp.GetCertificate()); err != nil {
				t.Fatal(err)
			}
			if !creds.NotAfter().After(now) {
				t.Errorf("valid until %s, want a time after %s", creds.NotAfter(), now)
			}
			if got, want := keyHash(creds.Leaf().PublicKey), keyHash(key); got != want {
				t.Errorf("key hash = %v, want %v", got, want)
			}
			if got := creds.Identity().Name; got != "pve8" {
				t.Errorf("creds.Identity.Name = %q, want pve8", got)
			}
			if len(resp.GetTrust().GetGossipKeys()) == 0 {
				t.Error("resp.Trust.GossipKeys is empty, want at least one")
			}
			if len(resp.GetTrust().GetRoots()) == 0 {
				t.Error("resp.Trust.Roots is empty, want at least one")
			}
		})
	}
}

func TestRevokedCertificateIsNotRenewed(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	creds := f.credentialsExpiringAt(pki.RoleAgent, "pve8", time.Now(), time.Hour)
	resp, err := renew(t, c.enrolAddress, creds)
	if err != nil {
		t.Fatal(err)
	}

	old := pki.Serial(creds.Leaf())
	c.revokeNow(t, old)
	_, err = renew(t, c.enrolAddress, creds)
	expect.Error(t, err, errdefs.ErrDenied, "revoked")

	// Revoking by user also revokes the renewed certificate.
	if err := creds.SetCertificate(resp.GetCertificate()); err != nil {
		t.Fatal(err)
	}
	got, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "agent@pve8"})
	if err != nil {
		t.Fatalf("RevokeCertificate: %v", err)
	}
	if len(got.GetSerials()) != 1 {
		t.Fatalf("got.Serials = %v, want one", got.GetSerials())
	}

	if _, err := renew(t, c.enrolAddress, creds); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("the renewed one: %v", err)
	}
	if _, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "agent@pve8"}); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("again: %v", err)
	}
}

func TestForeignCertificateIsNotRenewed(t *testing.T) {
	f := newFleet(t, "pve1")
	other := newFleet(t, "pve1")
	c := f.startController()
	other.credentialsExpiringAt(pki.RoleAgent, "pve8", time.Now(), time.Hour)
	// The caller trusts our root, but has a certificate from another root with the same fleet name.
	creds := must(rpc.LoadTLS(filepath.Join(f.Dir, "ca.pem"), filepath.Join(other.Dir, "pve8.pem"), filepath.Join(other.Dir, "pve8.key")))
	if _, err := renew(t, c.enrolAddress, creds); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("Renew = %v, want denied", err)
	}
}

// A certificate with 6 s of life, by a clock that only moves when all callers have
// made a call since it moved last.
func TestCertificateIsRenewedTwentyTimesUnderFourCallersWithoutAFailure(t *testing.T) {
	const life, renewals, callers = 6 * time.Second, 20, 4
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now()}
	f.now = clk.now
	f.tune = func(a *Authority) { a.cfg.CertificateLife = 24 * time.Hour } // the controller's own certificate is not renewed
	c := f.startController()
	c.cfg.CertificateLife = life

	server := f.credentialsExpiringAt(pki.RoleAgent, "pve8", clk.now(), life)
	server.Now = clk.now
	ctx, cancel := context.WithCancel(context.Background())
	s := must(rpc.Listen(ctx, rpc.ServerConfig{
		Address: "127.0.0.1:0", Credentials: server, Grace: time.Millisecond,
		Allow: rpc.Allow{trustv1.TrustService_Present_FullMethodName: {pki.RoleController}},
	}, c.Register))
	var all sync.WaitGroup
	all.Go(func() { _ = s.Run(ctx) })
	defer all.Wait()
	defer cancel()

	var made [callers]atomic.Int64
	moved := make(chan struct{}, 1000)
	failed := make(chan error, callers)
	client := f.Creds("controller-1")
	client.Now = clk.now
	for i := range callers {
		all.Go(func() {
			reused := must(rpc.Dial(rpc.Target{Address: s.Addr().String(), Role: pki.RoleAgent, Name: "pve8", Credentials: client, Log: c.log}))
			defer reused.Close()
			for ctx.Err() == nil {
				// Half of the callers connect anew each time.
				conn := reused
				if i%2 == 0 {
					conn = must(rpc.Dial(rpc.Target{Address: s.Addr().String(), Role: pki.RoleAgent, Name: "pve8", Credentials: client, Log: c.log}))
				}
				_, err := trustv1.NewTrustServiceClient(conn).Present(ctx, &trustv1.PresentRequest{})
				if conn != reused {
					_ = conn.Close()
				}
				if err != nil && ctx.Err() == nil {
					failed <- fmt.Errorf("caller %d: %w", i, err)
					return
				}
				made[i].Add(1)
				select {
				case moved <- struct{}{}:
				default:
				}
			}
		})
	}

	serials := map[string]bool{}
	count := 0
	renewal := &rpc.Renewal{
		Credentials: server, Log: c.log,
		Renew: func(context.Context) error {
			resp, err := renew(t, c.enrolAddress, server)
			if err == nil {
				err = server.SetCertificate(resp.GetCertificate())
			}
			if err != nil {
				t.Error(err)
				return err
			}
			serials[pki.Serial(server.Leaf())] = true
			count++
			return nil
		},
		Wait: func(_ context.Context, d time.Duration) bool {
			if count == renewals || t.Failed() {
				return false
			}

			// Each caller has begun and ended a call since the clock moved.
			var before [callers]int64
			for i := range before {
				before[i] = made[i].Load()
			}
			for i := range before {
				for made[i].Load() < before[i]+2 {
					select {
					case <-moved:
					case err := <-failed:
						t.Error(err)
						return false
					}
				}
			}

			clk.add(d)
			return true
		},
	}

	if err := renewal.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(serials) != renewals {
		t.Errorf("got %d certificates, want %d", len(serials), renewals)
	}
	select {
	case err := <-failed:
		t.Error(err)
	default:
	}
	if n := must(os.ReadFile(filepath.Join(f.Dir, "pve8.key"))); len(n) == 0 {
		t.Error("the key is gone")
	}
}
