//go:build e2e

package e2e

import (
	"fmt"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// mustUse checks that a node's k3s uses the given node address and server, and that its VM was not recreated.
func (l *lab) mustUse(guest, own, server string, before vmIdentity) {
	l.t.Helper()
	config := l.hlctl("exec", guest, "--", "sudo", "cat", "/etc/rancher/k3s/config.yaml").stdout
	expect.Contains(l.t, config, "node-ip: "+l.net+own+"\n", server)
	before.mustBeUnchanged(l, guest)
}

func (l *lab) staticAddress(suffix string) doc {
	return doc{"networks": []doc{{"network": "lan", "ip": l.net + suffix + "/24"}}}
}

// k3s and etcd follow the new addresses, and no VM is recreated.
func TestAddressOfAServerChanges(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	dhcp := doc{"networks": []string{"lan"}}
	l.changeSpec(withGuestKeys("k3s-4", doc{"host": "pve3", "k3s": doc{"role": "agent"}}), withGuestKeys("k3s-4", l.staticAddress(".104")))
	l.applyChanges(withGuestKeys("k3s-2", dhcp), withGuestKeys("k3s-3", dhcp), withTimeout("unwellAfter", "3s"))

	l.stage("in the Spec, despite a kill", func(l *lab) {
		server := l.identityOf("k3s-1")
		worker := l.identityOf("k3s-4")
		l.changeSpec(withGuestKeys("k3s-1", l.staticAddress(".111")))
		l.killWhen(l.spec, "join", startOfStep("join/pve1/k3s-1"), l.aimAt("pve1", "agent", "controller"))
		l.converge(l.spec)

		l.mustBeHealthy(guestNames(4)...)
		l.mustHave("k3s-1", "ip="+l.net+".111/24")
		l.mustUse("k3s-1", ".111", "cluster-init: true", server)
		l.mustUse("k3s-4", ".104", "server: https://"+l.net, worker)
	})

	l.stage("by two new leases, which cost the quorum", func(l *lab) {
		second := l.identityOf("k3s-2")
		third := l.identityOf("k3s-3")
		for _, n := range []string{"2", "3"} {
			l.fault("dhcp-lease", "k3s-"+n, l.net+".19"+n)
			l.qm("pve"+n, "reboot", "20"+n)
		}
		l.converge(l.spec)

		l.mustBeHealthy(guestNames(4)...)
		l.mustUse("k3s-2", ".192", "", second)
		l.mustUse("k3s-3", ".193", "", third)
		l.mustChangeNothing(l.spec)
	})
}

// Another router gives all guests other leases, also the only server of their cluster.
func TestAddressOfEveryNodeChanges(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	spec := l.writeEditedSpec(l.withShortTimeouts(l.spec), func(d doc) {
		for _, guest := range guestNames(2) {
			at(d, "guests", guest)["networks"] = []string{"lan"}
		}
	})
	l.mustApply(spec, 0)
	server := l.identityOf("k3s-1")
	agent := l.identityOf("k3s-2")
	for i, guest := range guestNames(2) {
		l.fault("dhcp-lease", guest, fmt.Sprintf("%s.%d", l.net, 191+i))
		l.qm(fmt.Sprintf("pve%d", i+1), "reboot", fmt.Sprint(201+i))
	}
	l.converge(spec)
	l.mustBeHealthy(guestNames(2)...)
	l.mustUse("k3s-1", ".191", "cluster-init: true", server)
	l.mustUse("k3s-2", ".192", "server: https://"+l.net+".191:6443", agent)
	l.mustChangeNothing(spec)
}
