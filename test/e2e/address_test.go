//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// mustUse wants k3s of a member to use an address of its own and a server, and its VM to be the one that it was.
func (l *lab) mustUse(guest, own, server string, before portrait) {
	l.t.Helper()
	config := l.hlctl("exec", guest, "--", "sudo", "cat", "/etc/rancher/k3s/config.yaml").stdout
	expect.Contains(l.t, config, "node-ip: "+l.net+own+"\n", server)
	if now := l.portrait(guest); fmt.Sprint(now) != fmt.Sprint(before) {
		l.t.Errorf("%s is %v, was %v", guest, now, before)
	}
}

// The Spec gives a server and a guest outside of the cluster another address, and all another gateway: they are
// restarted, k3s and etcd follow, also where agent and controller are killed meanwhile, and the agent that joined
// through that server finds it again. Then the DHCP server gives both other servers another lease, so that etcd has no quorum.
// No VM is recreated.
func TestAMemberGetsAnotherAddress(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 4})
	static := func(host string) []doc { return []doc{{"network": "lan", "ip": l.net + "." + host + "/24"}} }
	spec := l.edited(l.hasty(l.spec), func(d doc) {
		at(d, "guests", "k3s-2")["networks"] = []string{"lan"}
		at(d, "guests", "k3s-3")["networks"] = []string{"lan"}
		at(d, "guests")["web"] = doc{"host": "pve3", "networks": static("120")}
	})

	l.mustApply(spec, 0)
	first := l.portrait("k3s-1")
	second := l.portrait("k3s-2")
	third := l.portrait("k3s-3")
	agent := l.portrait("k3s-4")

	spec = l.edited(spec, func(d doc) {
		at(d, "guests", "k3s-1")["networks"], at(d, "guests", "web")["networks"] = static("111"), static("121")
		at(d, "networks", "lan")["gateway"] = l.net + ".2"
	})
	const join = "join/pve1/k3s-1"
	l.killWhen(spec, join, func(e eventDoc) bool { return e.Step == join && e.Kind == "step-started" },
		func(*applying) func(eventDoc) {
			agent := l.killer(l.agentPID("pve1"))
			controller := l.killer(l.controllerPID("controller-1"))
			return func(eventDoc) { agent(); controller() }
		})

	l.convergeWithin(spec, time.Minute, "agent and controller killed at "+join)
	l.mustBeHealthy(append(names(4), "web")...)
	for guest, ip := range map[string]string{"k3s-1": "111", "k3s-4": "104", "web": "121"} {
		l.mustHave(guest, "ip="+l.net+"."+ip+"/24", "gw="+l.net+".2")
	}
	if r := l.hlctl("exec", "web", "--", "ip", "-j", "addr"); !strings.Contains(r.stdout, l.net+".121") {
		t.Errorf("web has another address: %s", r)
	}
	l.mustUse("k3s-1", ".111", "cluster-init: true", first)
	l.mustUse("k3s-4", ".104", "server: https://"+l.net, agent)
	l.mustChangeNothing(spec)

	for _, n := range []string{"2", "3"} {
		l.fault("dhcp-lease", "k3s-"+n, l.net+".19"+n)
		l.qm("pve"+n, "reboot", "20"+n)
	}
	l.convergeWithin(spec, time.Minute, "other leases for two servers")
	l.mustBeHealthy(append(names(4), "web")...)
	l.mustUse("k3s-2", ".192", "", second)
	l.mustUse("k3s-3", ".193", "", third)
	l.mustChangeNothing(spec)
}

// Another router gives all guests other leases, also the only server of their cluster.
func TestAWholeClusterGetsOtherLeases(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 2})
	spec := l.edited(l.hasty(l.spec), func(d doc) {
		for _, guest := range names(2) {
			at(d, "guests", guest)["networks"] = []string{"lan"}
		}
	})
	l.mustApply(spec, 0)
	server := l.portrait("k3s-1")
	agent := l.portrait("k3s-2")
	for i, guest := range names(2) {
		l.fault("dhcp-lease", guest, fmt.Sprintf("%s.%d", l.net, 191+i))
		l.qm(fmt.Sprintf("pve%d", i+1), "reboot", fmt.Sprint(201+i))
	}
	l.convergeWithin(spec, time.Minute, "other leases")
	l.mustBeHealthy(names(2)...)
	l.mustUse("k3s-1", ".191", "cluster-init: true", server)
	l.mustUse("k3s-2", ".192", "server: https://"+l.net+".191:6443", agent)
	l.mustChangeNothing(spec)
}
