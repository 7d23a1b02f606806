//go:build e2e

package e2e

import (
	"crypto/tls"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// The servers share a virtual IP, which must follow them. k3s-3 has the volumes of its pods on a disk of their own.
func TestServersLeaveAndJoin(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	const device = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1"
	mount := doc{
		"fs_setup": []doc{{"device": device, "filesystem": "ext4", "partition": "auto", "overwrite": false}},
		"mounts":   [][]string{{device, k3s.StorageDir}},
	}
	l.applyChanges(withDataDisks("k3s-3"), withGuestKeys("k3s-3", doc{"cloudInit": mount}), withK3sKeys(doc{"endpoint": doc{"vip": l.net + ".250"}}))

	l.stage("the virtual IP leaves a dead server", virtualIPFailsOver)
	l.stage("rejoin keeps the volumes of pods", serverRejoins)
	l.stage("three servers become one, and then two", serversLeave)
}

// awaitVIPOwner waits until the API answers at the virtual IP, and returns the one of the servers that has it.
func (l *lab) awaitVIPOwner(servers ...string) string {
	l.t.Helper()
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	owner := -1
	l.eventually("the API answers at the virtual IP", func() (bool, string) {
		for range 10 { // a host without power closes no socket, so one answer may be luck
			resp, err := client.Get("https://" + l.net + ".250:6443/ping")
			if err != nil {
				return false, err.Error()
			}
			_ = resp.Body.Close()
		}
		owner = slices.IndexFunc(servers, l.hasVIP)
		return owner >= 0, "no server has the address"
	})
	return servers[owner]
}

func (l *lab) hasVIP(guest string) bool {
	return strings.Contains(l.shellOutput(guest, "ip addr"), l.net+".250/")
}

// kube-vip outlives k3s.
func virtualIPFailsOver(l *lab) {
	first := l.awaitVIPOwner(guestNames(3)...)
	l.inGuest(first, "systemctl stop k3s")
	second := l.awaitVIPOwner(l.guestsExcept(first)...)
	l.mustBegin(l.converge(l.spec), "restart/")
	l.mustBeHealthy(guestNames(3)...)

	host := l.confOf(second).host
	l.fault("host-off", host)
	l.awaitVIPOwner(l.guestsExcept(second)...)
	l.fault("host-on", host, "20m", "0s")
	l.mustBeHealthy(guestNames(3)...)
}

func serverRejoins(l *lab) {
	const volume = k3s.StorageDir + "/pvc-1"
	l.inGuest("k3s-3", "mkdir -p "+volume+" && echo rows >"+volume+"/data")
	before := l.etcdIDs()

	l.mustDo(0, "k3s", "rejoin", "k3s-3")
	l.mustAnswer("k3s-3", "mountpoint -q "+k3s.StorageDir+" && cat "+volume+"/data", "rows")
	for guest, id := range l.etcdIDs() {
		expect.Equal(l.t, guest+" is a new etcd member", id != before[guest], guest == "k3s-3")
	}
	l.mustChangeNothing(l.spec)
}

func serversLeave(l *lab) {
	owner := l.awaitVIPOwner(guestNames(3)...)
	rest := l.guestsExcept(owner)
	uid := l.uidOf(rest[0], owner)
	checkQuorum := l.watchQuorumOf(1, 2, 3)

	l.mustDo(0, "k3s", "remove", owner)
	l.awaitFinding("two-servers", "")
	l.inGuest(owner, "test ! -e /var/lib/rancher/k3s/server")
	expect.Equal(l.t, "the removed server has the virtual IP", l.hasVIP(owner), false)
	l.awaitVIPOwner(rest...)

	l.mustResume("halt", "k3s", "remove", rest[1])
	checkQuorum()
	l.mustBeClean(rest[0])

	l.mustDo(0, "k3s", "join", owner)
	l.mustBeClean(rest[0], owner)
	expect.Absent(l.t, l.uidOf(rest[0], owner), uid)
}

// awaitFinding waits until hlctl k3s status has a finding about a guest or a Node.
func (l *lab) awaitFinding(kind, name string) {
	l.t.Helper()
	type finding struct{ Kind, Guest, Name string }
	l.eventually("the finding "+kind, func() (bool, string) {
		r := l.hlctl("k3s", "status", "-o", "json")
		if r.exit != 0 {
			return false, r.String()
		}
		findings := decode[struct{ Findings []finding }](l, 0, r).Findings
		return slices.ContainsFunc(findings, func(f finding) bool { return f.Kind == kind && (f.Guest == name || f.Name == name) }), r.stdout
	})
}

// uidOf returns the uid of a Node, asked through a server.
func (l *lab) uidOf(server, node string) string {
	l.t.Helper()
	n := decode[struct {
		Metadata struct {
			UID string `json:"uid"`
		} `json:"metadata"`
	}](l, 0, l.hlctl("exec", server, "--", "sudo", "k3s", "kubectl", "get", "node", node, "-o", "json"))
	if n.Metadata.UID == "" {
		l.t.Fatalf("Node %s has no uid", node)
	}
	return n.Metadata.UID
}
