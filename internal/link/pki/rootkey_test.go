package pki

import (
	"crypto/x509"
	"testing"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// chainOf returns the chain of a new certificate of a CA.
func chainOf(ca *CA, role string) []*x509.Certificate {
	return CertificatesIn(must(ca.Issue(Identity{Role: role, Name: "one"}, time.Hour, time.Now())).Cert)
}

func TestRetiredCAKeepsAgentsAndLosesController(t *testing.T) {
	now := time.Now()
	root := must(NewCA("home", time.Hour, now))
	old := must(root.NewIssuingCA("pve1", time.Hour, now))
	replacement := must(root.NewIssuingCA("pve1", time.Hour, now))
	list := must(replacement.SignRevocations(1, map[string]time.Time{RetirementEntry(old.Certificate()): now}, now))
	for role, refused := range map[string]bool{RoleController: true, RoleAgent: false, RoleAdmin: false} {
		if err := list.CheckNotRevoked(chainOf(old, role)); (err != nil) != refused {
			t.Errorf("%s of the old CA: %v", role, err)
		}
	}
	if err := list.CheckNotRevoked(chainOf(replacement, RoleController)); err != nil {
		t.Error(err)
	}
	if must(old.SignRevocations(2, nil, now)).Verify(Pool([]*x509.Certificate{root.Certificate()}), "home", list) == nil {
		t.Error("the old controller can end its own retirement")
	}
}

func TestRootKeyAloneSignsForItsFleet(t *testing.T) {
	now := time.Now()
	root := must(NewCA("home", time.Hour, now))
	other := must(NewCA("home", time.Hour, now))
	shown := chainOf(must(root.NewIssuingCA("pve1", time.Hour, now)), RoleAgent)

	if other.Key().SubstituteRoot(shown, time.Hour, now) != nil {
		t.Error("SubstituteRoot accepts the key of another root")
	}
	if other.Key().FindRoot([]*x509.Certificate{root.Certificate()}) != nil {
		t.Error("FindRoot accepts the key of another root")
	}

	substitute := root.Key().SubstituteRoot(shown, time.Hour, now)
	if err := CheckChainsToRoot(shown[0], shown[1:], Pool([]*x509.Certificate{substitute.Certificate()}), now); err != nil {
		t.Errorf("the substitute does not trust the agent: %v", err)
	}
	if err := CheckChainsToRoot(chainOf(substitute, RoleAdmin)[0], nil, Pool([]*x509.Certificate{root.Certificate()}), now); err != nil {
		t.Errorf("the fleet does not trust the substitute: %v", err)
	}
}
