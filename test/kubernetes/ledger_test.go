//go:build kubernetes

package kubernetes

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const volumesFolder = "/var/lib/rancher/k3s/storage"

// ledger is an application with one replica on a local volume. It acknowledges writes from memory, and stores them only
// after the STOPSIGNAL of its image. That image is in no registry, and in no archive that k3s reads.
type ledger struct {
	Kind    string // of its workload
	Node    string
	Port    int
	Flush   time.Duration // from the signal to its end
	PreStop string        // a handler that records its run
	address string        // of its Node
}

func (l ledger) Name() string   { return strings.ToLower(l.Kind) + "-" + l.Node }
func (l ledger) Folder() string { return volumesFolder + "/pvc-" + l.Name() }
func (l ledger) url() string    { return fmt.Sprintf("http://%s:%d/", l.address, l.Port) }

// deployLedgers gives each Node a ledger that a drain evicts, one that it leaves, and a pod that stands for their storage.
func (c *cluster) deployLedgers(nodes ...string) (all []ledger) {
	c.t.Helper()
	const archive = "/run/site/shared/ledger.tar"
	c.script("app-image.sh", "ledger", "SIGUSR1", archive)

	// Files of pods would protect the system disks from later tests.
	c.t.Cleanup(func() {
		for _, l := range all {
			c.mustInGuest(l.Node, "rm -rf "+l.Folder())
		}
	})
	c.removeAtEnd("ledger")

	for _, node := range nodes {
		address := c.must("hlctl", "guests", "ip", node)
		ledgers := []ledger{
			{Kind: "Deployment", Node: node, Port: 8081, Flush: 5 * time.Second, PreStop: "{exec: {command: [/app, -record=preStop]}}", address: address},
			// It needs more than Kubernetes's default grace period.
			{Kind: "DaemonSet", Node: node, Port: 8082, Flush: 35 * time.Second, PreStop: "{httpGet: {path: /preStop, port: http}}", address: address},
		}

		c.mustInGuest(node, "k3s ctr images import "+archive+" && install -D /dev/null /var/log/events/log")
		for _, l := range ledgers {
			c.mustInGuest(node, "mkdir -p "+l.Folder())
		}
		c.applyTemplate("ledgers.yaml", map[string]any{"Node": node, "Ledgers": ledgers})
		all = append(all, ledgers...)
	}

	for _, l := range all {
		c.awaitAnswer(l.url())
	}
	c.kubectl("wait pods -l app=ledger --for=condition=Ready --timeout=3m")
	return all
}

// mustKeepWrites writes to the ledgers throughout a change. Each must end before its storage, run again, and have all
// writes that it has acknowledged.
func (c *cluster) mustKeepWrites(ledgers []ledger, change func()) {
	c.t.Helper()
	var clients []func() string
	for _, l := range ledgers {
		clients = append(clients, c.startClient(l.url()+"write"))
	}
	change()
	for _, l := range ledgers {
		c.mustHaveRecorded(l.Node, l.Kind+":flushed", "storage:ended")
	}
	for i, l := range ledgers {
		c.mustHaveWrites(l, clients[i]())
		c.kubectl("rollout status --timeout=3m " + l.Kind + "/" + l.Name())
		c.kubectl("rollout status --timeout=3m DaemonSet/storage-" + l.Node)
	}
}

func (c *cluster) mustHaveWrites(l ledger, answers string) {
	c.t.Helper()
	entries := c.awaitAnswer(l.url())
	var acknowledged, lost int
	for line := range strings.Lines(answers) {
		entry, ok := strings.CutPrefix(strings.TrimSpace(line), "ok ")
		if !ok {
			continue
		}
		acknowledged++
		if !strings.Contains(entries, entry) {
			lost++
		}
	}
	c.t.Logf("%s has lost %d of %d acknowledged writes", l.Name(), lost, acknowledged)
	if lost > 0 || acknowledged == 0 {
		c.t.Fail()
	}
}

func (c *cluster) mustHaveRunPreStop(ledgers []ledger) {
	c.t.Helper()
	for _, l := range ledgers {
		c.mustHaveRecorded(l.Node, l.Kind+":preStop", l.Kind+":flushed")
	}
}

// mustHaveRecorded checks that the pods of a Node have recorded two events in this order.
func (c *cluster) mustHaveRecorded(node, first, second string) {
	c.t.Helper()
	events := strings.Fields(c.mustInGuest(node, "cat /var/log/events/log"))
	if at := slices.Index(events, first); at < 0 || slices.Index(events, second) < at {
		c.t.Errorf("the pods of %s have recorded %v; want %s before %s", node, events, first, second)
	}
}
