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
	"time"
)

const countedSpec = `apiVersion: homelab/v1
name: home
networks:
  lan: {range: %[1]s.20-%[1]s.49}
defaults: {memory: 1G, disk: 8G}
guests:
  server: {count: %[2]d, k3s: {role: server}}
  worker: {count: %[3]d, keep: 0, dataDisks: [{size: 1G}], k3s: {role: agent}}
`

// enrolAgain gives a host that was locked out a new certificate. created is the result of token create.
func (l *lab) enrolAgain(host string, created result) {
	l.t.Helper()
	token := decode[struct{ Token string }](l, 0, created).Token
	l.fault("agent-kill", host)
	l.mustSay(l.pasted("echo "+token+" | hl-agent enrol --token - --controller "+l.net+".201:8402 --config "+l.path("hosts", host, "agent/agent.yaml")), 0)
	l.fault("agent-start", host)
}

// etcdIDs returns the id of each member of the cluster. An agent has none.
func (l *lab) etcdIDs() map[string]string {
	ids := map[string]string{}
	for _, m := range l.members() {
		ids[m.Guest] = m.ID
	}
	return ids
}

func TestAClusterShrinksGrowsAndLosesAHost(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.path("short.yaml")
	write := func(servers, workers int, more string) {
		mustWrite(t, spec, fmt.Sprintf(countedSpec, l.net, servers, workers)+more)
	}

	write(3, 3, "  media: {}\n")
	l.mustApply(spec, 0)
	l.writeData("worker-2")
	l.writeData("worker-3")

	// The counts go down, and media leaves the Spec. The printed command confirms the deletions.
	write(1, 1, "")
	refused := l.mustSay(l.hlctl("apply", "-f", spec, "--yes"), 1, "the count of worker is now 1", "media is not in this Spec")
	_, command, _ := strings.Cut(refused.stderr, "\n")
	l.mustSay(l.pasted(command), 0, "4 done")
	l.mustChangeNothing(spec)
	if left := slices.Sorted(maps.Keys(l.etcdIDs())); !slices.Equal(left, []string{"server-1", "worker-1"}) {
		t.Fatalf("the cluster has %v", left)
	}

	names := func() (all []string) {
		for _, c := range l.confs() {
			all = append(all, c.name)
		}
		return all
	}
	all := names()
	if !slices.Contains(all, "media") {
		t.Errorf("VMs = %v, want media among them", all)
	}
	if want := "hl-kept-server-3"; !slices.Contains(all, want) {
		t.Errorf("VMs = %v, want %v among them", all, want)
	}
	if unwanted := "hl-kept-worker-3"; slices.Contains(all, unwanted) {
		t.Errorf("VMs = %v, want no %v", all, unwanted)
	}

	write(3, 3, "")
	l.mustDo(0, "apply", "-f", spec, "--prune", "--destroy", "media")
	l.mustHaveData("worker-2", "worker-3")
	if all := names(); slices.Contains(all, "media") {
		t.Errorf("after --prune: %v", all)
	}

	for name, g := range l.guests() {
		if strings.HasPrefix(name, "worker") && g.Host == l.confOf("server-3").host {
			l.replaceHostOf(spec, "server-3", name)
			return
		}
	}
	t.Fatal("the workers are not spread over the hosts")
}

// replaceHostOf removes the dead host of a server and a worker, and lets it come back after they were replaced.
func (l *lab) replaceHostOf(spec, server, worker string) {
	before := l.guests()
	old := []conf{l.confOf(server), l.confOf(worker)}
	host := before[server].Host

	l.fault("host-off", host)
	l.mustSay(l.hlctl("hosts", "remove", host, "--no-ssh", "--yes"), 0, "the next apply creates "+server+" on pve")
	l.eventually("the cluster to miss them", func() (bool, string) {
		r := l.hlctl("plan", "-f", spec)
		return strings.Contains(r.stdout, "2 to create"), r.String()
	})

	l.mustSay(l.hlctl("apply", "-f", spec, "--yes"), 1, "data disk scsi1 is replaced by an empty disk", "--yes --destroy "+worker)
	l.mustDo(0, "apply", "-f", spec, "--destroy", worker)
	l.mustChangeNothing(spec)
	for name, g := range l.guests() {
		was := before[name]
		if !slices.Equal(g.Addresses, was.Addresses) {
			l.t.Errorf("%s: Addresses = %v, want %v", name, g.Addresses, was.Addresses)
		}
		if (g.Host == was.Host) != (was.Host != host) {
			l.t.Errorf("%s: on %s, was on %s; want only the guests of %s moved", name, g.Host, was.Host, host)
		}
	}

	// While their successors are off, the old VMs have the addresses to themselves.
	ids := l.etcdIDs()
	l.mustDo(0, "guests", "stop", server, worker)
	l.fault("host-on", host)
	for i, refusal := range []string{"duplicate node name found", "Node password rejected"} {
		l.eventually("k3s to say: "+refusal, func() (bool, string) {
			text := l.journalOf(old[i])
			return strings.Contains(text, refusal), text[max(0, len(text)-2000):]
		})
	}

	for _, vm := range old {
		l.qm(host, "stop", vm.vmid)
	}
	l.enrolAgain(host, l.hlctl("token", "create", host, "--replace", "-o", "json"))
	l.online(time.Minute, host)

	l.mustTell(l.mustDo(0, "apply", "-f", spec, "--prune"), "old VM "+old[0].vmid+" on "+host+" has this guest's address", "old VM "+old[1].vmid+" on "+host+" has this guest's address")
	l.mustChangeNothing(spec)
	l.mustSay(l.hlctl("status"), 0, host+" still has the old VM of "+server, host+" still has the old VM of "+worker)
	if now := l.etcdIDs(); !maps.Equal(now, ids) {
		l.t.Errorf("members = %v, want %v", now, ids)
	}
	if got := l.confs(); !slices.Contains(got, old[0]) {
		l.t.Errorf("VMs = %v, want %v among them", got, old[0])
	}
	if got := l.confs(); !slices.Contains(got, old[1]) {
		l.t.Errorf("VMs = %v, want %v among them", got, old[1])
	}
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

// A count gets another name, fewer members, another image and larger disks, and then parts of that are taken back.
func TestARenamedCountKeepsItsDisksAndItsUndo(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.path("short.yaml")
	write := func(entry string) {
		head, _, _ := strings.Cut(fmt.Sprintf(countedSpec, l.net, 1, 0), "  worker:")
		mustWrite(t, spec, head+"  "+entry+", k3s: {role: agent}}\n")
	}

	const data, renamed = "dataDisks: [{size: 1G, mount: /data}]", "node: {was: worker, image: ubuntu-24.04, "
	write("worker: {count: 2, image: debian-13, " + data)
	l.mustApply(spec, 0)
	l.mustSay(l.hlctl("exec", "worker-2", "--", "sudo", "sh", "-c", "echo family >/data/photos"), 0)

	write(renamed + "count: 1, " + data)
	l.mustTell(l.mustDo(0, "apply", "-f", spec, "--destroy", "worker-2"), "the count of node is now 1")
	l.mustDo(0, "guests", "recreate", "node-1")
	l.mustDo(0, "guests", "undo", "node-1")
	l.mustSay(l.hlctl("exec", "node-1", "--", "hostname"), 0, "worker-1")
	l.mustChangeNothing(spec)

	write("worker: {count: 1, " + data)
	l.mustSay(l.hlctl("plan", "-f", spec), 3, "node-1 is no longer in the Spec, but still runs as node worker-1")

	write(renamed + "count: 2, dataDisks: [{size: 1G, mount: /cache}, {size: 2G, mount: /data}]")
	l.mustApply(spec, 0)
	l.mustSay(l.hlctl("exec", "node-2", "--", "cat", "/data/photos"), 0, "family")
	l.mustChangeNothing(spec)
}
