//go:build e2e

package e2e

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const countedSpec = `apiVersion: homelab/v1
name: home
networks:
  lan: {range: %[1]s.20-%[1]s.49}
defaults: {memory: 1G, disk: 8G, timeouts: {soak: 1s}}
guests:
  server: {host: pve1, k3s: {role: server}}
  %[2]s, k3s: {role: agent}}
`

// writeCount writes a Spec with a server, an entry for workers that lacks its role and closing brace, and more guests.
func (l *lab) writeCount(workers string, more ...string) {
	mustWrite(l.t, l.spec, fmt.Sprintf(countedSpec, l.net, workers)+strings.Join(more, ""))
}

const (
	countedDisk  = "dataDisks: [{size: 1G, mount: /data}]"
	renamedCount = "node: {was: worker, image: ubuntu-24.04, "
)

func TestCountShrinksGrowsAndLosesAHost(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2, standalone: true})
	l.writeCount("worker: {count: 2, image: debian-13, "+countedDisk, "  media: {state: stopped, keep: 0}\n")
	l.mustApply(l.spec, 0)
	l.inGuest("worker-2", "echo family >/data/photos")

	l.stage("a lower count with a new name", countShrinks)
	l.stage("an undo across the rename", countKeepsItsUndo)
	l.stage("a higher count with larger disks", countGrows)
	l.stage("a host is removed and comes back", countLosesAHost)
}

func countShrinks(l *lab) {
	l.writeCount(renamedCount + "count: 1, " + countedDisk)
	refused := l.mustSay(l.hlctl("apply", "-f", l.spec, "--yes"), 1, "count of node", "media", "--destroy worker-2")
	_, command, _ := strings.Cut(refused.stderr, "\n")
	l.runPastedLine(command).mustExit(l.t, 0)

	expect.DeepEqual(l.t, "nodes", slices.Sorted(maps.Keys(l.etcdIDs())), []string{"node-1", "server"})
	l.confOf("media")
	l.confOf("hl-kept-worker-2")
}

func countKeepsItsUndo(l *lab) {
	l.mustDo(0, "guests", "recreate", "node-1")
	l.mustDo(0, "guests", "undo", "node-1")
	l.mustAnswer("node-1", "hostname", "worker-1")
	l.mustChangeNothing(l.spec)

	l.writeCount("worker: {count: 1, " + countedDisk)
	l.mustSay(l.hlctl("plan", "-f", l.spec), 3, "still runs as node worker-1")
}

func countGrows(l *lab) {
	l.writeCount(renamedCount + "count: 2, dataDisks: [{size: 1G, mount: /cache}, {size: 2G, mount: /data}]")
	l.mustDo(0, "apply", "-f", l.spec, "--prune", "--destroy", "media")

	l.mustAnswer("node-2", "cat /data/photos", "family")
	expect.Equal(l.t, "media has a VM or a retained disk", l.hasVMNamed("media") || l.hasVMNamed("hl-kept-media"), false)
	l.mustChangeNothing(l.spec)
}

func countLosesAHost(l *lab) {
	l.mustDo(0, "guests", "recreate", "node-1") // k3s rejects an old VM only if its replacement has the same node name
	old := l.confOf("node-1")
	if old.host != "pve2" {
		old = l.confOf("node-2")
	}
	worker := old.name
	before := l.guests()

	l.fault("host-off", "pve2")
	l.mustSay(l.hlctl("hosts", "remove", "pve2", "--no-ssh", "--yes"), 0, worker+" on pve1")
	l.awaitSteps()
	l.mustSay(l.hlctl("apply", "-f", l.spec, "--yes"), 1, "empty disk", "--destroy "+worker)
	l.mustDo(0, "apply", "-f", l.spec, "--destroy", worker)
	now := l.awaitHealth(worker, "healthy")
	expect.Equal(l.t, "host", now.Host, "pve1")
	expect.DeepEqual(l.t, "addresses", now.Addresses, before[worker].Addresses)

	// While its replacement is off, the old VM has the address to itself.
	l.mustDo(0, "guests", "stop", worker)
	l.fault("host-on", "pve2")
	l.eventually("k3s rejects the old VM", func() (bool, string) {
		text := l.journalOf(old)
		return strings.Contains(text, "Node password rejected"), text[max(0, len(text)-2000):]
	})
	l.qm("pve2", "stop", old.vmid)

	l.enrolAgain("pve2", l.hlctl("token", "create", "pve2", "--replace", "-o", "json"))
	l.awaitOnline("pve2")
	l.mustReport(l.mustDo(0, "apply", "-f", l.spec, "--prune"), "old VM "+old.vmid)
	l.awaitStatus("old VM of " + worker)
	expect.Equal(l.t, "the old VM is unchanged", slices.Contains(l.confs(), old), true)
}

// enrolAgain gives a host that was locked out a new certificate. created is the result of token create.
func (l *lab) enrolAgain(host string, created result) {
	l.t.Helper()
	token := decode[struct{ Token string }](l, 0, created).Token
	l.fault("agent-kill", host)
	l.mustSay(l.runPastedLine("echo "+token+" | hl-agent enrol --token - --controller "+l.net+".201:8402 --config "+l.path("hosts", host, "agent/agent.yaml")), 0)
	l.fault("agent-start", host)
}

// etcdIDs returns the id of each etcd member of the cluster. An agent has none.
func (l *lab) etcdIDs() map[string]string {
	ids := map[string]string{}
	for _, m := range l.awaitHealthyNodes() {
		ids[m.Guest] = m.ID
	}
	return ids
}

// journalOf returns the journal of a VM that homelab does not manage.
func (l *lab) journalOf(vm conf) string {
	var text []byte
	l.walk(func(path string, _ fs.FileInfo) {
		if strings.Contains(path, "vm-"+vm.vmid+"-disk") && filepath.Base(path) == "journal.jsonl" {
			text, _ = os.ReadFile(path)
		}
	})
	return string(text)
}
