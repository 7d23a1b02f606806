//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// Every guest has the policy recreate, and none may be recreated.
func TestOutageDestroysNothing(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	l.applyChanges(withDataDisks("k3s-1"))
	l.writeData("k3s-1")
	cluster := l.openEtcd("k3s-1")
	uids := cluster.nodeUIDs(cluster.clientFor(2))
	members := l.awaitHealthyNodes()
	vms := l.guestFingerprints(guestNames(3)...)

	l.stage("the API is down, and then the quorum is lost", outageOfTheCluster)
	l.stage("a host reboots", outageOfAHost)
	l.stage("all hosts lose power", outageOfAllHosts)

	l.mustHaveFingerprints(vms, guestNames(3)...)
	l.mustBeClean(guestNames(3)...)
	expect.DeepEqual(t, "etcd members", l.awaitHealthyNodes(), members)
	expect.DeepEqual(t, "Node UIDs", cluster.nodeUIDs(cluster.clientFor(2)), uids)
}

func outageOfAHost(l *lab) {
	l.fault("host-off", "pve1")
	l.mustTimeOut(l.net + ".101:2222")
	l.mustTimeOut(l.net + ".101:6443")
	l.awaitState("pve1", "silent")
	l.awaitHealthyAfterElection("k3s-2", "k3s-3")
	l.mustRefuse(l.spec, "k3s-1", "unreachable since")
	expect.Equal(l.t, "etcd members", len(l.k3sNodes()), 3)

	l.fault("host-on", "pve1", "0s", "1h")
	l.awaitOnline("pve1")
	l.mustHavePower("k3s-1", "stopped")
	p, _ := l.plan(l.spec)
	expect.Absent(l.t, fmt.Sprint(p.Steps), "destroy/")

	l.qm("pve1", "start", "201") // as Proxmox does after its delay
	l.applyUntilHealthy(l.spec)
	l.mustBeHealthy(guestNames(3)...)
}

func outageOfTheCluster(l *lab) {
	l.fault("guest-stop", "k3s-3")
	for _, server := range guestNames(2) {
		l.fault("k3s-silent", server)
	}
	l.mustRefuse(l.spec, "k3s-3", "stopped", "k3s API")
	l.hlctl("k3s", "members").wantExit(l.t, 3)
	l.mustSay(l.hlctl("k3s", "status"), 3, "k3s API")
	for _, server := range guestNames(2) {
		l.fault("k3s-silent", server, "off")
	}

	l.fault("guest-stop", "k3s-2")
	l.mustTouchNothing(l.mustDo(3, "guests", "recreate", "k3s-2", "--destroy", "k3s-2"))
	expect.Absent(l.t, fmt.Sprint(l.mustApply(l.spec, 0).steps()), "stop/", "destroy/")
	l.mustBeHealthy(guestNames(3)...)
}

// The hosts come back in another order, and Proxmox starts no guest.
func outageOfAllHosts(l *lab) {
	for _, host := range l.hostNames() {
		l.fault("host-off", host)
	}
	for _, host := range []string{"pve3", "pve1", "pve2"} {
		l.fault("host-on", host, "2h", "1h")
	}
	l.awaitOnline(l.hostNames()...)

	l.mustSettleInOneApply(l.spec, guestNames(3)...)
}

// mustTimeOut dials and wants no response: neither a connection nor a refusal.
func (l *lab) mustTimeOut(address string) {
	l.t.Helper()
	conn, err := net.DialTimeout("tcp", address, 700*time.Millisecond)
	if err == nil {
		_ = conn.Close()
		l.t.Errorf("%s of a host that is off takes connections", address)
		return
	}
	var timeout net.Error
	if !errors.As(err, &timeout) || !timeout.Timeout() || errors.Is(err, syscall.ECONNREFUSED) {
		l.t.Errorf("%s of a host that is off: %v; want a timeout", address, err)
	}
}

// applyUntilHealthy applies until all guests are healthy. Guests start with their host, and an apply may report their state
// as unknown until their kubelet reports again. No step may fail.
func (l *lab) applyUntilHealthy(spec string) {
	l.t.Helper()
	l.eventually("apply completes what came back", func() (bool, string) {
		a := l.apply(spec)
		if a.summary == nil || a.summary.Failed+a.summary.Refused > 0 {
			l.t.Fatalf("want a summary without failures or refusals\n%s", a)
		}
		return a.exit == 0, a.String()
	})
}
