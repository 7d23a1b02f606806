//go:build kubernetes

package kubernetes

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// takeSnapshot takes an etcd snapshot, and returns the words of hlctl that restore it.
func (c *cluster) takeSnapshot() (restore string) {
	c.t.Helper()
	name := "at-" + time.Now().Format("0102-150405")
	c.hlctl(0, "k3s snapshot --yes --name "+name)
	return "k3s restore " + name + " --yes --confirm " + c.must("sed", "-n", "s/^name: //p", "homelab.yaml")
}

// mustBeAtRest checks that all Nodes are schedulable, and that nothing is left to do.
func (c *cluster) mustBeAtRest() {
	c.t.Helper()
	c.kubectl("wait --for=condition=Ready --timeout=1m nodes " + strings.Join(siteGuests(), " "))
	c.mustHaveNoCordon()
	c.await("Nodes without taints", func() error {
		if taints := c.kubectl("get nodes -o jsonpath={.items[*].spec.taints}"); taints != "" {
			return errors.New(taints)
		}
		return nil
	})
	c.hlctl(0, apply, "nothing to do")
	if status := c.must("hlctl", "status"); strings.Contains(status, "has not finished") {
		c.t.Errorf("want no unfinished command in the status:\n%s", status)
	}
}

func TestRejoinLosesNoWrite(t *testing.T) {
	c := useCluster(t)
	ledgers := c.deployLedgers("worker-1")
	c.mustKeepWrites(ledgers, func() { c.hlctl(0, "k3s rejoin worker-1 --yes") })
	c.mustHaveRunPreStop(ledgers)
	c.mustBeAtRest()
}

func TestStopLosesNoWrite(t *testing.T) {
	c := useCluster(t)
	ledgers := c.deployLedgers("worker-1")
	c.mustKeepWrites(ledgers, func() {
		c.hlctl(0, "guests stop worker-1 --yes")
		c.hlctl(0, "guests start worker-1 --yes")
	})
	c.mustHaveRunPreStop(ledgers)
	c.mustBeAtRest()
}

func TestNewMountLosesNoWrite(t *testing.T) {
	c := useCluster(t)
	spec := c.must("cat", "homelab.yaml")
	// In a kept cluster, some guests have their disk already.
	next := slices.IndexFunc(guests, func(guest string) bool { return strings.Contains(spec, guest+": {host") })
	if next < 0 {
		t.Skip("it needs a guest without a data disk")
	}
	guest := guests[next]
	ledgers := c.deployLedgers(guest)
	c.writeFile("homelab.yaml", strings.Replace(spec, guest+": {", guest+": {dataDisks: [{size: 1GiB, mount: "+volumesFolder+"}], ", 1))
	c.mustKeepWrites(ledgers, func() { c.hlctl(0, apply) })
	c.mustHaveRunPreStop(ledgers)
	c.mustInGuest(guest, "mountpoint "+volumesFolder)
	c.mustBeAtRest()
}

// The snapshot has an old password of worker-2. Its Secret can only be deleted once worker-1 runs the webhook again.
func TestRestoreWithAWebhookAndARecreatedWorkerLosesNoWrite(t *testing.T) {
	c := useCluster(t)
	ledgers := c.deployLedgers("worker-1", "server-2")
	c.deployWebhook("worker-1")
	restore := c.takeSnapshot()
	c.hlctl(0, "guests recreate worker-2 --yes")
	c.mustKeepWrites(ledgers, func() { c.hlctl(0, restore) })
	c.mustHaveRunPreStop(ledgers)
	c.awaitWebhook()
	c.mustBeAtRest()
}

// The pods of server-2 run on without their containerd. worker-2 cannot join until its old Secret is deleted, which
// needs the webhook, which needs worker-2.
func TestRestoreWithoutAnAPIAndPastABrokenWebhookLosesNoWrite(t *testing.T) {
	c := useCluster(t)
	ledgers := c.deployLedgers("worker-1", "server-2")
	c.deployWebhook("worker-2")
	restore := c.takeSnapshot()
	// It would hold up the recreation too. The snapshot brings it back.
	c.kubectl("delete validatingwebhookconfiguration policy")
	c.hlctl(0, "guests recreate worker-2 --yes")
	c.mustKeepWrites(ledgers, func() {
		for _, server := range []string{"server-1", "server-2", "server-3"} {
			c.mustInGuest(server, "systemctl stop k3s")
		}
		c.getPastWebhook(c.hlctl(3, restore, "secrets.test.invalid"))
	})
	c.mustHaveRunPreStop(ledgers)
	c.awaitWebhook()
	c.mustBeAtRest()
}
