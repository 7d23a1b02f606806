//go:build e2e

package e2e

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/test/expect"
)

func TestTrustEndsWithARevocation(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 4})

	l.stage("a viewer plans until it is revoked", viewerPlansUntilRevoked)
	l.stage("an expired host returns after both rotations unless it is revoked", expiredHostReturnsUnlessRevoked)
	l.stage("a host that is removed while it is off stays out", removedHostStaysOut)
	l.stage("a revoked host stays out after restarts", revokedHostStaysOut)
}

// certificateOf returns the certificate that a daemon has on disk now.
func (l *lab) certificateOf(name string) *x509.Certificate {
	l.t.Helper()
	block, _ := pem.Decode([]byte(l.read("pki/" + name + ".pem")))
	cert, err := x509.ParseCertificate(block.Bytes)
	expect.NoError(l.t, "ParseCertificate", err)
	return cert
}

func (l *lab) serial(name string) string { return pki.Serial(l.certificateOf(name)) }

// awaitCertificate waits until the controller has recorded the certificate of a host.
func (l *lab) awaitCertificate(host string) {
	l.t.Helper()
	l.eventually("the certificate of "+host+" to be known", func() (bool, string) {
		r := l.hlctl("trust", "-o", "json")
		return strings.Contains(r.stdout, l.serial(host)), r.String()
	})
}

// hostState returns what hlctl hosts says of a host.
func (l *lab) hostState(host string) (string, result) {
	r := l.hlctl("hosts", "-o", "json")
	var hosts []struct{ Name, State string }
	if err := json.Unmarshal([]byte(r.stdout), &hosts); err != nil {
		return "", r
	}
	for _, h := range hosts {
		if h.Name == host {
			return h.State, r
		}
	}
	return "", r
}

func TestCertificateRenewalsInterruptNoCall(t *testing.T) {
	runInParallel(t)
	const life, renewals, callers = 6 * time.Second, 20, 4
	l := newLab(t, options{hosts: 1})
	l.awaitEnrolmentAddress("pve1")

	const config = "controllers/controller-1/controller.yaml"
	mustWrite(t, l.path(config), l.read(config)+"certificateLife: 6s\n")
	l.fault("controller-kill", "controller-1")
	l.fault("agent-kill", "pve1")
	l.issueShortCertificate(pki.RoleAgent, "pve1", life)
	l.issueShortCertificate(pki.RoleController, "controller-1", life)

	l.fault("controller-start", "controller-1")
	l.fault("agent-start", "pve1")
	l.awaitOnline("pve1")

	var over atomic.Bool
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for !over.Load() {
				if state, r := l.hostState("pve1"); state != "online" {
					t.Errorf("pve1 is %q: %s", state, r)
					return
				}
			}
		})
	}

	agent := map[string]bool{}
	controller := map[string]bool{}
	l.eventually("both to be renewed often enough", func() (bool, string) {
		agent[l.serial("pve1")] = true
		controller[l.serial("controller-1")] = true
		return t.Failed() || min(len(agent), len(controller)) > renewals, ""
	})
	over.Store(true)
	all.Wait()
}

func revokedHostStaysOut(l *lab) {
	t := l.t
	l.awaitCertificate("pve2")

	l.hlctl("trust", "revoke", "agent@pve2").mustExit(t, 0)

	lists := func(host string) (bool, string) {
		data, err := os.ReadFile(l.host(host, "..", "agent", "state", "revocations.pem"))
		if err != nil {
			return false, err.Error()
		}
		list, err := pki.ParseRevocations(data)
		return err == nil && list.Has(l.serial("pve2")), ""
	}
	l.eventually("pve1 to go by the list", func() (bool, string) { return lists("pve1") })
	l.eventually("pve2 to be spoken to no more", func() (bool, string) {
		state, r := l.hostState("pve2")
		return state != "online", r.String()
	})

	// Neither a restart nor waiting lets the revoked host back in.
	l.fault("controller-kill", "controller-1")
	l.fault("controller-start", "controller-1")
	l.fault("agent-kill", "pve2")
	l.fault("agent-start", "pve2")
	l.awaitOnline("pve1")
	if state, r := l.hostState("pve2"); state == "online" {
		t.Errorf("pve2 is back: %s", r)
	}
}

func removedHostStaysOut(l *lab) {
	t := l.t
	l.awaitState("pve4", "online")
	l.awaitCertificate("pve4")

	l.fault("host-off", "pve4")
	r := l.hlctl("hosts", "remove", "pve4", "--no-ssh", "--yes")
	r.mustExit(t, 0)
	r.wantStdout(t, "will only be locked out")
	// The Spec was not applied: nobody asks for it any more.
	if state, r := l.hostState("pve4"); state != "" {
		t.Errorf("pve4 is %s: %s", state, r)
	}
	if r := l.hlctl("status", "-o", "json"); !strings.Contains(r.stdout, `"paused": ""`) {
		t.Errorf("changes are paused still: %s", r)
	}

	l.fault("host-on", "pve4")
	l.eventually("the agent of pve4 to serve", func() (bool, string) {
		conn, err := net.DialTimeout("tcp", l.net+".4:8400", time.Second)
		if err != nil {
			return false, err.Error()
		}
		return conn.Close() == nil, ""
	})

	// The others have the new gossip key and go on without it.
	for range 3 {
		l.awaitOnline("pve1", "pve2")
		expect.Equal(t, "state of pve4", l.hosts()["pve4"].State, "")
	}
	if r := l.hlctl("hosts", "remove", "pve4", "--no-ssh", "--yes"); r.exit != 0 {
		t.Errorf("again: %s", r)
	}
}

func viewerPlansUntilRevoked(l *lab) {
	add := func(name string) (config string) {
		r := l.hlctl("trust", "add", name, "--out", l.path(name), "--root-cert", l.path("pki", "ca.pem"), "--root-key", l.path("pki", "ca.key"))
		l.mustSay(r, 0, "hlctl trust revoke viewer@"+name)
		return l.path(name, "hlctl.yaml")
	}

	unused := add("unused")
	l.mustSay(l.hlctl("trust", "revoke", "viewer@unused"), 0)
	l.mustSay(l.hlctl("--config", unused, "status"), 1, "hlctl trust add unused --role viewer")

	ci := add("ci")
	l.mustSay(l.hlctl("--config", ci, "plan", "-f", l.spec), 2, "k3s-1")
	l.mustSay(l.hlctl("--config", ci, "apply", "-f", l.spec, "--yes"), 1, "only admin may")
	l.mustSay(l.hlctl("trust", "revoke", "viewer@ci"), 0)
}
