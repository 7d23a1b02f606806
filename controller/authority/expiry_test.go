package authority

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/link/pki"
)

func TestOverdueCertificates(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	cert := func(role, name, serial string, life, left time.Duration) store.Certificate {
		end := now.Add(left)
		return store.Certificate{Role: role, Name: name, Serial: serial, NotBefore: end.Add(-life - time.Hour), NotAfter: end}
	}
	got := overdueCertificates([]store.Certificate{
		cert(pki.RoleAdmin, "day", "1", day, 5*time.Hour), cert(pki.RoleAdmin, "day-old", "2", day, 3*time.Hour),
		cert(pki.RoleAdmin, "gone", "3", 365*day, -day), cert(pki.RoleAdmin, "month", "4", 365*day, 30*day), cert(pki.RoleAdmin, "soon", "5", 365*day, 13*day),
		cert(pki.RoleAdmin, "twice", "6", 365*day, 13*day), cert(pki.RoleAdmin, "twice", "7", 365*day, 300*day),
		cert(pki.RoleAgent, "expired", "8", 90*day, -day), cert(pki.RoleAgent, "fresh", "9", 90*day, 80*day), cert(pki.RoleAgent, "late", "a", 90*day, 14*day),
		cert(pki.RoleAgent, "renewing", "b", 90*day, 16*day), cert(pki.RoleAgent, "revoked", "c", 90*day, day),
		cert(pki.RoleController, "c1", "d", 90*day, 80*day), cert(pki.RoleController, "c1", "e", 90*day, day), cert(pki.RoleViewer, "tv", "f", 365*day, day),
	}, func(serial string) bool { return serial == "c" }, now)
	var names []string
	for _, i := range got {
		names = append(names, i.Role+"@"+i.Name)
	}
	if want := []string{"admin@day-old", "admin@soon", "agent@expired", "agent@late", "viewer@tv"}; !slices.Equal(names, want) {
		t.Errorf("%q, want %q", names, want)
	}
}

func TestExpiringCertificates(t *testing.T) {
	f := newFleet(t, "pve1")
	clk := &clock{t: time.Now().Add(-time.Hour)}
	f.useTwoLevelPKI(clk)
	still := &clock{t: clk.now()}
	f.tune = func(a *Authority) { a.creds.Now = still.now } // else it may renew its own certificate before it is asked
	c := f.startController()

	told := func() []string {
		all, err := c.ExpiringCertificates(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var roles []string
		for _, e := range all {
			roles = append(roles, e.GetRole()+"@"+e.GetName())
		}
		return roles
	}

	// The root and the certificates that it signed expire in a year and an hour.
	if got := told(); slices.ContainsFunc(got, func(s string) bool { return !strings.HasPrefix(s, "agent@") }) {
		t.Errorf("expiring = %q, want only agents", got)
	}

	clk.add(30 * 24 * time.Hour)
	want := []string{"root@homelab CA of fleet lab", "issuing@homelab issuing CA of controller-1 of fleet lab", "controller@controller-1"}
	got := slices.DeleteFunc(told(), func(s string) bool { return strings.HasPrefix(s, "agent@") })
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
