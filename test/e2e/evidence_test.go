//go:build e2e

package e2e

import (
	"crypto/tls"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// k3s is ready for systemd, with a Ready Node, and ends a second later. The only server gets back all that
// it had. Where the typo stays in a member all the same, the corrected Spec repairs it.
func TestATypoInAKubeletFlagIsTakenBack(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})

	with := func(arg, proxy string) string {
		return l.hasty(l.spec, func(d doc) {
			at(d, "k3s", "config")["kubelet-arg"] = []string{arg}
			at(d, "k3s")["env"] = doc{"NO_PROXY": proxy}
		})
	}
	files := func() string {
		return l.hlctl("exec", "k3s-1", "--", "sudo", "cat", "/etc/rancher/k3s/config.yaml", "/etc/default/k3s").stdout
	}

	l.mustApply(with("max-pods=100", "a.example"), 0)
	before := files()
	l.mustTell(l.apply(with("max-pod=200", "b.example")), "unknown flag: --max-pod", "k3s was rolled back to its previous version and settings, and the node is healthy")
	if now := files(); now != before {
		t.Fatalf("it had\n%s\nand has\n%s", before, now)
	}

	l.inGuest("k3s-1", "sed -i s/max-pods/max-pod/ /etc/rancher/k3s/config.yaml; systemctl stop k3s")
	corrected := with("max-pods=200", "b.example")
	l.mustApply(corrected, 0)
	l.mustBeHealthy("k3s-1")
	l.mustChangeNothing(corrected)
}

// Nothing is stopped for a snapshot that cannot be restored, or a Spec that cannot be installed. One good
// copy is enough, and its Nodes have an older version.
func TestARestoreChecksFirstAndReadsAnOlderSnapshot(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec, func(d doc) { at(d, "k3s", "config")["etcd-s3"] = true })
	l.mustApply(spec, 0)
	l.tellEtcd("photos", "3000")
	l.mustDo(0, "k3s", "snapshot", "--name", "old")
	l.tellEtcd("photos", "none")

	const next = "v1.35.1+k3s1"
	raised := l.edited(spec, func(d doc) {
		at(d, "k3s")["version"], at(d, "k3s", "source")["binary"] = next, l.release(next)
	})

	flip := func(host, ext string, at int) {
		file := l.host(host, "..", "agent", "state", "snapshots", "old"+ext)
		data, err := os.ReadFile(file)
		if err == nil {
			data[at] ^= 1
			err = os.WriteFile(file, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	const inPassword = 80
	flip("pve1", ".db", 5000)
	flip("pve2", ".token", inPassword)
	r := l.hlctl("k3s", "restore", "old", "-f", raised, "--yes", "--confirm", "homelab")
	said := inOneLine(r.stderr)
	r.wantExit(t, 1)
	if want := "SHA-256 does not match"; !strings.Contains(said, want) {
		t.Errorf("output = %q, want it to contain %q\n%v", said, want, r)
	}
	if want := "cannot decrypt the snapshot"; !strings.Contains(said, want) {
		t.Errorf("output = %q, want it to contain %q\n%v", said, want, r)
	}
	l.mustBeHealthy(names(3)...)

	flip("pve2", ".token", inPassword)
	l.mustDo(0, "k3s", "restore", "old", "-f", raised, "--confirm", "homelab")
	l.mustHaveBeenTold("photos", "3000")
	if got := l.versions(); got != next {
		t.Errorf("the Nodes run %s", got)
	}

	l.inGuest("k3s-1", "systemctl stop k3s")
	l.inGuest("k3s-2", "systemctl stop k3s")
	l.inGuest("k3s-3", "systemctl stop k3s")
	dual := l.edited(raised, func(d doc) {
		at(d, "k3s", "config")["cluster-cidr"] = "10.42.0.0/16,fd00:42::/56"
		at(d, "k3s", "config")["service-cidr"] = "10.43.0.0/16,fd00:43::/112"
	})

	a := l.byName("apply", "-f", dual, "--new-cluster", "--confirm", "homelab")
	l.mustTell(a, "the guest has no IPv6 address")
	if strings.Contains(a.told(), "removed k3s") {
		t.Errorf("k3s was removed before that was found: %s", a)
	}
}

// k3s token rotate changes etcd and one server. The snapshot through another server gets the new token,
// and so do all members with the next apply.
func TestARotatedTokenReachesSnapshotsAndMembers(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	const token = "the-new-token"
	l.inGuest("k3s-3", "k3s token rotate --new-token="+token)
	l.mustDo(0, "k3s", "snapshot", "--name", "rotated")
	if kept, err := os.ReadFile(l.host("pve1", "..", "agent", "state", "snapshots", "rotated.token")); !strings.HasSuffix(string(kept), ":"+token+"\n") {
		t.Errorf("the snapshot is stored with a token that does not open it (%v)", err)
	}
	l.mustTell(l.byName("guests", "recreate", "k3s-3"), "the cluster token was rotated")
	if a := l.mustApply(spec, 0); strings.Contains(a.String(), token) {
		t.Errorf("the token is shown: %s", a)
	}
	for _, guest := range names(3) {
		if r := l.hlctl("exec", guest, "--", "sudo", "grep", "-q", token, "/etc/rancher/k3s/token"); r.exit != 0 {
			t.Errorf("%s would start with the old token", guest)
		}
	}
	l.mustChangeNothing(spec)
}

// kube-vip outlives k3s. The shared address leaves a server whose k3s is stopped, and one that leaves the
// cluster.
func TestTheSharedAddressLeavesAServerWithoutK3s(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	vip := l.net + ".250"
	l.mustApply(l.hasty(l.spec, func(d doc) { at(d, "k3s")["endpoint"] = doc{"vip": vip} }), 0)

	has := func(guest string) bool {
		return strings.Contains(l.hlctl("exec", guest, "--", "ip", "addr").stdout, vip+"/")
	}
	vipOwner := func(what string) (name string) {
		client := http.Client{Timeout: time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
		defer client.CloseIdleConnections()
		l.eventually(what, func() (bool, string) {
			resp, err := client.Get("https://" + vip + ":6443/ping")
			if err != nil {
				return false, err.Error()
			}
			for _, name = range names(3) {
				if has(name) {
					break
				}
			}
			return resp.Body.Close() == nil, ""
		})
		return name
	}

	first := vipOwner("the shared address answers")
	l.inGuest(first, "systemctl stop k3s")
	second := vipOwner("the shared address answers while k3s is stopped in " + first)
	l.inGuest(first, "systemctl start k3s")
	l.awaitHealthy(30*time.Second, names(3)...)

	l.mustDo(0, "k3s", "remove", second)
	if has(second) {
		t.Errorf("%s has left, and still has the shared address", second)
	}
	vipOwner("the shared address answers without " + second)
}
