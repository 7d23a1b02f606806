package authority

import (
	"errors"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

// grantAs stores an admin with certificates, a session, an unused token and a used one.
func (r *testAuthority) grantAs(t *testing.T, name string, serials ...string) {
	t.Helper()
	by := "admin@" + name
	until := time.Now().Add(time.Hour)
	must(r.store.Sessions.Put(t.Context(), store.Session{ID: name, By: by, Expires: until}))
	err := errors.Join(
		r.store.Tokens.Put(t.Context(), store.Token{ID: name, By: by, Expires: until}),
		r.store.Tokens.Put(t.Context(), store.Token{ID: name + "-used", By: by, Expires: until, UsedBy: "key", At: time.Now()}),
	)
	for _, serial := range serials {
		err = errors.Join(err, r.store.Certificates.Put(t.Context(), store.Certificate{Serial: serial, Role: pki.RoleAdmin, Name: name, NotAfter: until}))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRevokingAdminRevokesSessionsAndTokens(t *testing.T) {
	t.Parallel()
	c := newFleet(t).startController()
	c.grantAs(t, "anna", "a1", "a2")
	c.grantAs(t, "bert", "b1", "b2")
	c.grantAs(t, "gone") // as if an earlier release had revoked it

	for _, step := range []struct {
		holder, serial, name string
		ends                 bool
	}{
		{holder: "admin@anna", name: "anna", ends: true},
		{serial: "b1", name: "bert"},
		{serial: "b2", name: "bert", ends: true},
		{holder: "admin@gone", name: "gone", ends: true},
	} {
		resp, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: step.holder, Serial: step.serial})
		listed := len(resp.GetSessions()) == 1 && len(resp.GetTokens()) == 2
		if err != nil {
			t.Fatalf("%+v: RevokeCertificate: %v", step, err)
		}
		if listed != step.ends {
			t.Errorf("%+v: response = %v, want its grants listed only if they end", step, resp)
		}
		if (resp.GetRemainingAdmin() == "") != step.ends {
			t.Errorf("%+v: remaining admin = %q, want one only if its grants stay", step, resp.GetRemainingAdmin())
		}

		if _, err := c.store.Sessions.Get(t.Context(), step.name); errors.Is(err, errdefs.ErrNotFound) != step.ends {
			t.Errorf("%+v: its session: %v", step, err)
		}
		if _, err := c.store.Tokens.Get(t.Context(), step.name); errors.Is(err, errdefs.ErrNotFound) != step.ends {
			t.Errorf("%+v: its token: %v", step, err)
		}
	}

	if _, err := c.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "admin@anna"}); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("with nothing left to end: %v", err)
	}
}
