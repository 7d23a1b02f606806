//go:build e2e

package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/test/expect"
)

// rotateCA runs hlctl trust rotate-ca with the lab's files.
func (l *lab) rotateCA(args ...string) result {
	l.t.Helper()
	return l.hlctl(append([]string{
		"trust", "rotate-ca", "--root-cert", l.path("pki", "ca.pem"), "--root-key", l.path("pki", "ca.key"), "--fleet-key", l.path("pki", "fleet.key"),
	}, args...)...)
}

// rootsOf returns the roots in a file.
func (l *lab) rootsOf(elem ...string) []*x509.Certificate {
	l.t.Helper()
	data, err := os.ReadFile(l.path(elem...))
	if err != nil {
		l.t.Fatal(err)
	}
	roots, err := pki.ParseRoots(data, "homelab")
	if err != nil {
		l.t.Fatal(err)
	}
	return roots
}

func pveNames(n int) []string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprintf("pve%d", i+1))
	}
	return all
}

// issueShortCertificate gives a daemon that is not running a certificate of its controller's issuing CA.
func (l *lab) issueShortCertificate(role, name string, life time.Duration) {
	l.t.Helper()
	dir := l.path("pki", "controller-1")
	ca, err := pki.LoadCA(dir+"/issuing-ca.pem", dir+"/issuing-ca.key", nil)
	if err != nil {
		l.t.Fatal(err)
	}
	pair, err := ca.Issue(pki.Identity{Role: role, Name: name}, life, time.Now())
	if err == nil {
		err = pair.Write(l.path("pki", name+".pem"), l.path("pki", name+".key"))
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) certificateExpiry(name string) time.Time { return l.certificateOf(name).NotAfter }

// expireCertificate makes a certificate from issueShortCertificate expire now. Its serial and its key stay the same.
func (l *lab) expireCertificate(name string) {
	l.t.Helper()
	ca, err := tls.LoadX509KeyPair(l.path("pki/controller-1/issuing-ca.pem"), l.path("pki/controller-1/issuing-ca.key"))
	expect.NoError(l.t, "load the issuing CA", err)

	cert := l.certificateOf(name)
	cert.NotAfter = time.Now()
	block, chain := pem.Decode([]byte(l.read("pki/" + name + ".pem")))
	block.Bytes, err = x509.CreateCertificate(rand.Reader, cert, ca.Leaf, cert.PublicKey, ca.PrivateKey)
	expect.NoError(l.t, "sign the certificate", err)
	mustWrite(l.t, l.path("pki", name+".pem"), string(pem.EncodeToMemory(block))+string(chain))
}

// awaitEnrolmentAddress waits until hosts know where to renew their certificates. A lab issues the first certificates itself,
// so its hosts do not know that yet when the lab is ready.
func (l *lab) awaitEnrolmentAddress(hosts ...string) {
	l.t.Helper()
	for _, host := range hosts {
		l.eventually(host+" to be told where certificates are renewed", func() (bool, string) {
			data, _ := os.ReadFile(l.host(host, "..", "agent", "state", "controllers.json"))
			return strings.Contains(string(data), "8402"), string(data)
		})
	}
}

func TestTrustRotationKeepsHostsAndGuests(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{})
	spec := l.writeEditedSpec(l.spec, oneServer)
	l.startApply(l.config, spec, nil).wait().mustExit(t, 0)

	l.awaitEnrolmentAddress(pveNames(3)...)
	old := l.rootsOf("pki", "ca.pem")[0]
	l.mustBeHealthy(guestNames(3)...)
	guests := l.guests()

	l.fault("host-off", "pve3")
	r := l.rotateCA("-o", "json")
	r.mustExit(t, 0)

	var doc struct {
		Root    struct{ SHA256 string }
		Holders []struct{ Holder, State string }
		Kept    []string
		Dropped bool
	}
	if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil {
		t.Fatal(err)
	}

	states := map[string]string{}
	for _, h := range doc.Holders {
		states[h.Holder] = h.State
	}
	for who, want := range map[string]string{
		"agent@pve1": "renewed", "agent@pve2": "renewed", "agent@pve3": "off",
		"controller@controller-1": "renewed", "admin@admin": "renewed",
	} {
		if states[who] != want {
			t.Errorf("%s is %q, want %q", who, states[who], want)
		}
	}
	if !doc.Dropped {
		t.Errorf("doc.Dropped = false, want true\n%s", r)
	}
	if len(doc.Kept) != 2 {
		t.Errorf("doc.Kept = %v, want 2 of them\n%s", doc.Kept, r)
	}

	for _, file := range [][]string{{"pki", "trusted.pem"}, {"controllers", "controller-1", "ca.pem"}, {"hosts", "pve1", "agent", "ca.pem"}} {
		if roots := l.rootsOf(file...); len(roots) != 1 || pki.RootHash(roots[0]) != doc.Root.SHA256 {
			t.Errorf("%s has %d roots, want only the new one", file, len(roots))
		}
	}
	if roots := l.rootsOf("hosts", "pve3", "agent", "ca.pem"); len(roots) != 1 || !roots[0].Equal(old) {
		t.Errorf("pve3 has %d roots, want only the old one while it is off", len(roots))
	}
	l.awaitOnline(pveNames(2)...)

	// The old root's key no longer grants access.
	stolen, err := pki.LoadCA(doc.Kept[1], doc.Kept[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := stolen.Issue(pki.Identity{Role: pki.RoleAdmin, Name: "thief"}, time.Hour, time.Now())
	if err == nil {
		err = pair.Write(l.path("thief.pem"), l.path("thief.key"))
	}
	if err != nil {
		t.Fatal(err)
	}

	text, err := os.ReadFile(l.config)
	if err == nil {
		err = os.WriteFile(l.path("thief.yaml"), []byte(strings.ReplaceAll(string(text), "pki/admin.", "thief.")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	r = run(t, "hlctl", "--config", l.path("thief.yaml"), "version")
	r.wantExit(t, 1)
	r.wantStderr(t, "refuses the certificate")

	l.fault("host-on", "pve3")
	l.awaitOnline("pve3")
	if roots := l.rootsOf("hosts", "pve3", "agent", "ca.pem"); len(roots) != 1 || pki.RootHash(roots[0]) != doc.Root.SHA256 {
		t.Errorf("pve3 has %d roots, want only the new one", len(roots))
	}

	// Its guest is started, and that is all: each is known by its mark.
	l.eventually("the apply to have nothing to wait for", func() (bool, string) {
		a := l.apply(spec)
		return a.exit == 0, a.String()
	})
	l.mustBeHealthy(guestNames(3)...)
	l.mustChangeNothing(spec)
	for name, g := range l.guests() {
		was := guests[name]
		if g.UUID != was.UUID {
			t.Errorf("%s: UUID = %v, want %v", name, g.UUID, was.UUID)
		}
		if *g.VMID != *was.VMID {
			t.Errorf("%s: VMID = %v, want %v", name, *g.VMID, *was.VMID)
		}
	}

	// And once more, with a host that is added afterwards.
	l.rotateCA().mustExit(t, 0)
	l.up("--hosts", "4")
	l.awaitOnline(pveNames(4)...)
	l.mustChangeNothing(spec)
}

func expiredHostReturnsUnlessRevoked(l *lab) {
	t := l.t
	l.awaitEnrolmentAddress(l.hostNames()...)

	for _, host := range []string{"pve2", "pve3"} {
		l.fault("agent-kill", host)
		l.issueShortCertificate(pki.RoleAgent, host, 24*time.Hour)
		l.fault("agent-start", host)
	}
	l.awaitOnline(pveNames(3)...)
	l.awaitCertificate("pve2")
	l.awaitCertificate("pve3")

	gone := l.serial("pve3")
	for _, host := range []string{"pve2", "pve3"} {
		l.fault("host-off", host)
		l.expireCertificate(host)
	}
	for _, r := range []result{l.hlctl("trust", "revoke", "agent@pve3"), l.hlctl("trust", "rotate-gossip"), l.rotateCA()} {
		r.mustExit(t, 0)
	}

	keys := func(host string) string { return l.read("hosts/" + host + "/agent/gossip.keys") }
	if keys("pve1") == keys("pve2") {
		t.Fatal("pve2 was told the gossip's key although it is off")
	}

	for _, host := range []string{"pve2", "pve3"} {
		l.fault("host-on", host)
	}
	l.awaitOnline("pve2")
	if keys("pve1") != keys("pve2") {
		t.Error("pve2 has another gossip key than pve1, want the same")
	}
	if !l.certificateExpiry("pve2").After(time.Now()) {
		t.Error("the certificate of pve2 has expired, want it renewed")
	}

	// The one that was removed has asked too, and got nothing.
	l.eventually("pve3 to be refused", func() (bool, string) {
		r := l.hlctl("audit")
		return strings.Contains(inOneLine(r.stdout), "as agent@pve3"), r.String()
	})
	if state, r := l.hostState("pve3"); state == "online" {
		t.Errorf("pve3 is back: %s", r)
	}
	expect.Equal(t, "serial of pve3", l.serial("pve3"), gone)
	if keys("pve3") == keys("pve1") {
		t.Error("the revoked pve3 has the new gossip key")
	}
	if !l.certificateExpiry("pve3").Before(time.Now()) {
		t.Error("the revoked pve3 has a valid certificate")
	}
}
