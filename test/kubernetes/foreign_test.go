//go:build kubernetes

package kubernetes

import (
	"errors"
	"strings"
	"testing"
)

const (
	// foreignMark is a file in a site whose cluster was built without homelab.
	foreignMark       = "foreign"
	foreignToken      = "token-of-another-tool"
	foreignAgentToken = "agent-" + foreignToken
)

// foreignVM is a VM that homelab did not create. Its address ends in its VMID.
type foreignVM struct{ name, host, vmid string }

// The Nodes have the names in guests, so the Node of control-3 is server-3.
var foreignVMs = []foreignVM{
	{"server-1", "pve1", "101"},
	{"server-2", "pve2", "102"},
	{"control-3", "pve3", "103"},
	{"worker-1", "pve1", "104"},
	{"worker-2", "pve2", "105"},
}

// ssh returns the command with which the VM's owner runs a command as root.
func (vm foreignVM) ssh(command string) []string {
	const client = "ssh -F none -i lab/pki/id_ed25519 -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
	return append(strings.Fields(client), "debian@10.77.0."+vm.vmid, "sudo "+command)
}

// useForeignCluster builds a cluster without homelab, or returns the one that an earlier run has kept.
func useForeignCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t}
	t.Cleanup(c.describeFailure)
	switch {
	case siteHas(foreignMark):
		c.restartDaemons()
	case siteHas("homelab.yaml"):
		t.Skip("the test needs empty containers, and the site has a cluster")
	default:
		c.writeFile(foreignMark, "")
		c.startLab()
		c.buildForeign()
	}
	return c
}

func (c *cluster) buildForeign() {
	c.t.Helper()
	for _, vm := range foreignVMs {
		c.script("foreign-vm.sh", vm.name, vm.host, vm.vmid)
	}

	for _, vm := range foreignVMs {
		c.awaitFirstBoot(vm)
		c.must(vm.ssh("sh -eu /run/site/shared/scripts/foreign-k3s.sh " + foreignToken + " " + foreignAgentToken)...)
	}

	c.script("client.sh", foreignToken)
	kubeconfig := c.must(foreignVMs[0].ssh("k3s kubectl config view --raw --flatten")...)
	c.writeFile("kubeconfig", strings.Replace(kubeconfig, "127.0.0.1", "10.77.0.101", 1))
	for _, node := range guests {
		c.kubectl("wait --timeout=3m --for=create node/" + node)
	}
	c.kubectl("wait --timeout=3m --for=condition=Ready nodes --all")
	c.kubectl(`wait --timeout=3m --for=jsonpath={.metadata.annotations.k3s\.io/node-args} nodes --all`)
}

func (c *cluster) awaitFirstBoot(vm foreignVM) {
	c.await("the first boot of "+vm.name, func() error {
		if r := c.try(vm.ssh("test -e /var/lib/cloud/instance/boot-finished")...); r.exit != 0 {
			return errors.New(r.String())
		}
		return nil
	})
}
