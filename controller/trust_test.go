package controller

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/enrol"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/test/expect"
)

// revoke revokes a certificate.
func (r *testController) revoke(t *testing.T, serial string) {
	t.Helper()
	if _, err := r.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Serial: serial}); err != nil {
		t.Fatal(err)
	}
}

// createToken makes a token for a host.
func (r *testController) createToken(t *testing.T, host string) *controllerv1.CreateTokenResponse {
	t.Helper()
	resp, err := r.client.CreateToken(t.Context(), &controllerv1.CreateTokenRequest{Name: host})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// The revocation closes the caller's connection in the middle of the call.
func TestSelfRevocationCompletesAndIsAudited(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.installIssuingCA()
	c := f.startController()
	if _, err := c.client.Trust(t.Context(), &controllerv1.TrustRequest{}); err != nil {
		t.Fatal(err)
	}

	_, _ = c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "admin@admin-1"})
	if !c.creds.Revocations().Has(f.Serial("admin-1")) {
		t.Error("it was not taken back")
	}

	for deadline := time.Now().Add(2 * time.Minute); ; {
		acts := must(c.Store.Audit.Latest(t.Context(), 1, time.Time{}, ""))
		if len(acts) == 1 && acts[0].Result == store.ResultRunning && time.Now().Before(deadline) {
			continue
		}
		if len(acts) != 1 || acts[0].Result != store.ResultOK {
			t.Errorf("audit = %+v, want one successful entry", acts)
		}
		return
	}
}

func TestAuditRecordsAcceptedAndRefusedEnrolments(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.installIssuingCA()
	c := f.startController()
	token := c.createToken(t, "pve7")
	enrol := func() error {
		key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		_, err := fleettest.Enrol(t.Context(), token.GetEnrol(), key, token.GetToken(), nil)
		return err
	}

	if err := enrol(); err != nil {
		t.Fatal(err)
	}
	for range 3 { // logged once a minute
		if err := enrol(); !errors.Is(err, errdefs.ErrDenied) {
			t.Fatal(err)
		}
	}

	resp, err := c.client.ListAudit(t.Context(), &controllerv1.ListAuditRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var told []string
	for _, e := range resp.GetEntries() {
		told = append(told, strings.Join([]string{e.GetWho(), e.GetMethod(), e.GetResult()}, " "))
		if strings.Contains(e.String(), token.GetToken()) {
			t.Error("the audit holds the token")
		}
	}

	want := []string{"stranger at 127.0.0.1 enrol denied", "agent@pve7 enrol ok", "admin@admin-1 createtoken ok"} // the latest first
	if !slices.Equal(told, want) {
		t.Errorf("%q, want %q", told, want)
	}
}

func TestAdditionalControllerEnrolsWithItsOwnTokenAndKeys(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.installIssuingCA()
	token := f.startController().createToken(t, "pve7").GetToken()
	dir := t.TempDir()
	var endpoints []string
	e := enrol.Request{Controller: "127.0.0.1:1", Token: token, Config: filepath.Join(dir, "c.yaml"), State: dir, Out: io.Discard}
	err := Enrol(t.Context(), e, endpoints)
	expect.Error(t, err, errdefs.ErrInvalid, "agent@pve7")

	id := pki.Identity{Fleet: fleetName, Role: pki.RoleController, Name: "c2"}
	mine := must(pki.NewToken(id, strings.Repeat("00", 32)))
	e.Token = mine.Text()
	err = Enrol(t.Context(), e, endpoints)
	expect.Error(t, err, errdefs.ErrInvalid, "--etcd-endpoints")

	// Without the keys that no controller hands out, Enrol sends no request.
	endpoints = []string{"https://192.0.2.1:2379"}
	err = Enrol(t.Context(), e, endpoints)
	expect.Error(t, err, errdefs.ErrInvalid, "fleet.key")
}
