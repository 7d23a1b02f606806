package authority

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

func TestIssueAdmin(t *testing.T) {
	f := newFleet(t, "pve1")
	c := f.startController()
	path := func(name string) string { return filepath.Join(f.Dir, name) }
	cfg := Config{
		CA: path("ca.pem"), Cert: path("controller-1.pem"), Key: path("controller-1.key"),
		IssuingCA: path("its-ca.pem"), IssuingKey: path("its-ca.key"),
	}
	if _, err := IssueAdmin(cfg, "me", time.Now()); !errors.Is(err, errdefs.ErrUnsupported) {
		t.Errorf("without an issuing CA: %v", err)
	}

	if err := c.issuing.fullCA().Write(cfg.IssuingCA, cfg.IssuingKey); err != nil {
		t.Fatal(err)
	}
	if _, err := IssueAdmin(cfg, "../me", time.Now()); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("IssueAdmin with a path as name: got %v, want invalid", err)
	}

	pair, err := IssueAdmin(cfg, "me", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := pair.Write(path("me.pem"), path("me.key")); err != nil {
		t.Fatal(err)
	}

	trust, err := c.dial("me", f).Trust(t.Context(), &controllerv1.TrustRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range trust.GetCertificates() {
		if s.GetRole() == pki.RoleAdmin && s.GetName() == "me" {
			return
		}
	}
	t.Errorf("it is not shown: %v", trust)
}
