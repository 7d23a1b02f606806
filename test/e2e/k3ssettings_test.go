//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestK3sSettingsFollowTheSpec(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.applyChanges(withTimeout("unwellAfter", "3s"), withWorkerLabels(doc{"tier": "old", "dropped": "yes", "rack": "a"}))

	l.stage("labels survive a restart", labelsFollowTheSpec)
	l.stage("taints of a role", taintsFollowTheSpec)
	l.stage("firewall rules survive an update and an uninstall", firewallRulesSurvive)
	l.stage("a typo is rolled back or corrected", typoIsRolledBack)
}

func withWorkerLabels(labels doc) func(doc) {
	return func(d doc) { at(d, "guests", "k3s-2", "k3s")["labels"] = labels }
}

// k3s gives its Node the labels of its config.yaml at each start.
func labelsFollowTheSpec(l *lab) {
	l.applyChanges(withWorkerLabels(doc{"tier": "new", "rack": "a"}))
	l.mustDo(0, "guests", "restart", "k3s-2")

	expect.Contains(l.t, inOneLine(l.output("k3s-2", "cat /etc/rancher/k3s/config.yaml")), "node-label: - rack=a - tier=new node-name")
	l.mustChangeNothing(l.spec)
}

// A taint goes with its key, also after its effect has changed.
func taintsFollowTheSpec(l *lab) {
	const key = "CriticalAddonsOnly"
	with := func(effect string) string {
		return l.writeEditedSpec(l.spec, withK3sKeys(doc{"servers": doc{"taints": []string{key + "=true:" + effect}}}))
	}
	nodeOf := func(name string) string { return l.output("k3s-1", "k3s kubectl get node "+name+" -o json") }

	l.mustSettleInOneApply(with("NoExecute"), guestNames(2)...)
	expect.Contains(l.t, nodeOf("k3s-1"), key)
	expect.Absent(l.t, nodeOf("k3s-2"), key)

	l.mustApply(with("NoSchedule"), 0)
	l.mustApply(l.spec, 0)
	expect.Absent(l.t, nodeOf("k3s-1"), key)
}

// Pods keep their rules through an update of k3s, unless it switches off what wrote them. A guest keeps its network
// and its own rules when k3s is removed beside Cilium.
func firewallRulesSurvive(l *lab) {
	const own, rules = "-A INPUT -j OWN\n", "-A INPUT -j OWN\n-A INPUT -j KUBE-ROUTER-INPUT\n-A FORWARD -j FLANNEL-FWD\n"
	for _, guest := range guestNames(2) {
		l.inGuest(guest, "printf %s '"+rules+"' | iptables-restore")
	}

	starts := func(guest string) int {
		return strings.Count(l.output(guest, "journalctl -o cat | grep 'Starting k3s [sa]'"), "\n")
	}
	before := []int{starts("k3s-1"), starts("k3s-2")}

	l.applyChanges(withK3sKeys(doc{"config": doc{"kubelet-arg": []string{"max-pods=100"}}, "env": doc{"NO_PROXY": "a.example"}}))
	for i, guest := range guestNames(2) {
		expect.Equal(l.t, "rules of "+guest, l.output(guest, "iptables-save"), rules)
		expect.Equal(l.t, "starts of k3s in "+guest, starts(guest), before[i]+1)
	}

	l.applyChanges(withK3sKeys(doc{"config": doc{"disable-network-policy": true}}))
	if got := l.output("k3s-1", "iptables-save"); got != own {
		l.t.Errorf("without network policies:\n%s", got)
	}

	l.inGuest("k3s-2", "for l in cilium_host cilium_net cilium_vxlan; do ip link add $l type dummy; done; "+
		"for t in iptables ip6tables; do printf %s '"+own+"-A INPUT -j CILIUM_INPUT\n' | $t-restore; done")
	l.mustDo(0, "k3s", "remove", "k3s-2")
	l.changeSpec(func(d doc) { delete(at(d, "guests", "k3s-2"), "k3s") })
	if got := l.output("k3s-2", "iptables-save; ip6tables-save; ip link show cilium_host 2>&1 || :"); !strings.HasPrefix(got, own+own+"ip: Cannot find device") {
		l.t.Errorf("after the uninstall:\n%s", got)
	}
}

// With the typo, k3s reports ready to systemd, has a Ready Node, and exits a second later. The only server is rolled back
// completely. If the typo still remains on a node, the corrected Spec repairs that node.
func typoIsRolledBack(l *lab) {
	with := func(arg, proxy string) string {
		return l.writeEditedSpec(l.spec, func(d doc) {
			at(d, "k3s", "config")["kubelet-arg"] = []string{arg}
			at(d, "k3s")["env"] = doc{"NO_PROXY": proxy}
		})
	}
	files := func() string {
		return l.hlctl("exec", "k3s-1", "--", "sudo", "cat", "/etc/rancher/k3s/config.yaml", "/etc/default/k3s").stdout
	}

	before := files()
	l.mustReport(l.apply(with("max-pod=200", "b.example")), "unknown flag: --max-pod", "rolled back", "node is healthy")
	if now := files(); now != before {
		l.t.Fatalf("it had\n%s\nand has\n%s", before, now)
	}

	l.inGuest("k3s-1", "sed -i s/max-pods/max-pod/ /etc/rancher/k3s/config.yaml; systemctl stop k3s")
	corrected := with("max-pods=200", "b.example")
	l.mustApply(corrected, 0)
	l.mustBeHealthy(guestNames(2)...)
	l.mustChangeNothing(corrected)
}
