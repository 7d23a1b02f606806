//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

func TestVolumesAndNodeSettingsAreNeverLostSilently(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.mustApply(l.spec, 0)

	l.stage("lost volumes are reported", lostVolumesAreReported)
	l.stage("a reinstallation keeps everything", reinstallationKeepsEverything)
}

// problemsAsJSON returns the problems of the status. Its other parts also name the claims that have no backup.
func (l *lab) problemsAsJSON() string {
	l.t.Helper()
	var status struct{ Problems json.RawMessage }
	expect.NoError(l.t, "json.Unmarshal", json.Unmarshal([]byte(l.hlctl("status", "-o", "json").stdout), &status))
	return string(status.Problems)
}

// addVolume creates the claim apps/NAME, with the file data in its folder on a node.
func (l *lab) addVolume(server, node, name, folder string) {
	l.addVolumeIn("apps", server, node, name, folder)
}

// addVolumeIn is addVolume for any namespace.
func (l *lab) addVolumeIn(namespace, server, node, name, folder string) {
	affinity := "{required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [" + node + "]}]}]}}"
	volume := fmt.Sprintf("{apiVersion: v1, kind: PersistentVolume, metadata: {name: pvc-%s}, spec: {claimRef: {namespace: %s, name: %s}, local: {path: %s}, nodeAffinity: %s}}",
		name, namespace, name, folder, affinity)
	l.inGuest(node, fmt.Sprintf("mkdir -p %s && echo rows >%[1]s/data", folder))
	l.inGuest(server, "echo '"+volume+"' | k3s kubectl create -f -")
}

func TestVolumesComeBackFromProxmoxBackups(t *testing.T) {
	const folder = k3s.StorageDir + "/pvc-photos"

	runInParallel(t)
	l := newLab(t, options{more: []string{"--layout", "lvm"}})
	l.shareStorage()
	g := newGuideReader(l)
	g.must("mkdir -p .config/homelab; cp ../hlctl.yaml .config/homelab")
	g.save(`# homelab.yaml
apiVersion: homelab/v1
name: home
networks: {lan: {range: 192.0.2.20-192.0.2.49}}
guests:
  server: {host: pve1, vmid: 201, sshKeys: &keys [.ssh/id_ed25519.pub], k3s: {role: server}}
  worker: {host: pve3, vmid: 202, sshKeys: *keys, k3s: {role: agent}, dataDisks: [{slot: scsi1, size: 1GiB, mount: ` + k3s.StorageDir + `}]}
`)
	g.typeAndSee("hlctl apply -f homelab.yaml", "")
	l.addVolume("server", "worker", "photos", folder)

	const ssh = "ssh root@192.0.2.1"
	sshInLab := "ssh -F .ssh/config root@" + l.net + "."
	g.here = strings.NewReplacer(ssh, sshInLab)
	parts := partsOfPage(t, "volumes.md")
	// The later procedures need a real provisioner, so the tests on real Kubernetes type them.
	parts = parts[:slices.Index(parts, guidePart{heading: "Get one application's files back"})]
	g.followParts(parts, map[string]func(){"Get a volume back after its host is lost": func() {
		l.fault("host-off", "pve3")
		l.awaitState("pve3", "silent")
		l.awaitNodeNotReady() // a VM whose node is still Ready does not count as lost
	}})
	l.mustAnswer("worker", "cat "+folder+"/data", "rows")

	l.stage("the only server keeps its own data", func(l *lab) {
		l.fault("vzdump", "server")
		l.fault("qmrestore", "server")
		l.mustDo(0, "apply", "-f", g.dir+"/homelab.yaml")
		l.mustSay(l.hlctl("exec", "server", "--", "k3s", "kubectl", "get", "pv", "-o", "json"), 0, "pvc-photos")
	})
	l.stage("a recreation keeps the options of the guest agent", func(l *lab) {
		l.mustDo(0, "guests", "stop", "worker")
		l.qm("pve1", "set", "202", "--agent", "enabled=1,freeze-fs-on-backup=0")
		l.mustDo(0, "guests", "recreate", "worker")
		expect.Contains(l.t, l.qm("pve1", "config", "202"), "freeze-fs")
	})
	l.stage("the cloud-init drive of an earlier release follows the system disk, and is then ejected", func(l *lab) {
		l.qm("pve1", "set", "202", "--scsi30", "local:cloudinit")
		l.mustSay(l.hlctl("plan", "-f", g.dir+"/homelab.yaml"), 0)
		expect.Contains(l.t, l.hlctl("doctor").stdout, "Proxmox backups of worker")

		l.qm("pve1", "disk", "move", "202", "scsi0", "nas", "--delete", "1")
		l.mustDo(0, "guests", "restart", "worker")
		expect.Contains(l.t, l.read("calls.jsonl"), "nas:cloudinit")
		expect.Absent(l.t, l.hlctl("doctor").stdout, "Proxmox backups of")
	})
	l.stage("a data disk that outlived its VM is reused", func(l *lab) {
		orphanedDiskIsReused(&reader{l: l, dir: g.dir, timeout: g.timeout})
		l.mustAnswer("worker", "cat "+folder+"/data", "rows")
		l.mustSay(l.hlctl("volumes"), 0, "apps/photos")
		expect.Absent(l.t, l.problemsAsJSON(), "apps/photos")
		l.mustChangeNothing(g.dir + "/homelab.yaml")
	})
	l.stage("a deleted ISO file fails doctor", func(l *lab) {
		iso := l.host("pve1", "var/lib/vz/template/iso/a.iso")
		mustWrite(l.t, iso, "CD001")
		l.qm("pve1", "set", "202", "--scsi5", "local:iso/a.iso,media=cdrom")
		expect.NoError(l.t, "Remove", os.Remove(iso))
		l.mustSay(l.hlctl("doctor", "-o", "json"), 3, "guest-cannot-start:worker", `"check": "volumes"`)
	})
}

// awaitNodeNotReady waits until Kubernetes has noticed that a node of the guest server's cluster is gone.
func (l *lab) awaitNodeNotReady() {
	l.t.Helper()
	l.eventually("the old node is NotReady", func() (bool, string) {
		nodes := l.hlctl("exec", "server", "--", "k3s", "kubectl", "get", "nodes").stdout
		return strings.Contains(nodes, "NotReady"), nodes
	})
}

// orphanedDiskIsReused destroys the VM of worker except for its data disk, and types the steps of the reference.
func orphanedDiskIsReused(r *reader) {
	const section = "Reuse an orphaned data disk"
	l := r.l

	l.mustDo(0, "guests", "stop", "worker")
	_, disk, _ := strings.Cut(l.qm("pve1", "config", "202"), "\nscsi1: ")
	volume, _, _ := strings.Cut(disk, ",")
	r.must("sed -i /^scsi1:/d ../pmxcfs/nodes/pve1/qemu-server/202.conf")
	l.qm("pve1", "destroy", "202")
	l.awaitNodeNotReady()
	l.mustSay(l.hlctl("orphans"), 0, volume, "guests.md#reuse-an-orphaned-data-disk")

	parts := partsOfPage(l.t, "../reference/guests.md")
	heading := slices.Index(parts, guidePart{heading: section})
	if heading < 0 {
		l.t.Fatalf("the reference has no heading %q", section)
	}

	r.must(`printf '#!/bin/sh\nexec hl-lab qm --dir %s pve1 "$@"\n' ` + l.dir + ` >path/qm; chmod +x path/qm`)
	here := strings.NewReplacer("&&\n", "&& ", "VOLUME", volume, "worker-1", "worker", "201", "202")
	for line := range strings.Lines(here.Replace(parts[heading+1].code)) {
		r.typeAndSee(strings.TrimSpace(line), "")
	}
}

func lostVolumesAreReported(l *lab) {
	l.addVolume("k3s-1", "k3s-2", "early", "/var/lib/rancher/k3s/storage/pvc-early")
	l.mustDo(0, "k3s", "snapshot", "--name", "between")
	l.addVolume("k3s-1", "k3s-2", "late", "/srv/late")

	restore := l.hlctl("k3s", "restore", "between", "--yes", "--confirm", "homelab")
	l.mustSay(restore, 0, "apps/late: the files remain in k3s-2, at /srv/late")
	if strings.Contains(restore.stdout, "apps/early") {
		l.t.Errorf("it names a claim that the snapshot has: %v", restore)
	}

	l.mustSay(l.hlctl("status"), 0, "/srv/late (was apps/late)")
	l.inGuest("k3s-2", "rm -r /srv/late")
	expect.Absent(l.t, l.problemsAsJSON(), "apps/")

	l.inGuest("k3s-1", `echo '{kind: Deployment, metadata: {name: db, namespace: apps},
  spec: {template: {spec: {volumes: [{persistentVolumeClaim: {claimName: early}}]}}}}' | k3s kubectl create -f -`)
	l.inGuest("k3s-1", "k3s kubectl -n apps annotate deployment db lab.homelab/crash=true") // the lab's pods would start without their volumes
	l.mustReport(l.mustDo(0, "guests", "recreate", "k3s-2", "--destroy", "k3s-2"), "local volumes are removed: apps/db", "PersistentVolumeClaim apps/early loses its volume")
	l.mustSay(l.hlctl("status"), 0, "Claim apps/early cannot reach its files", "on the old system disk: hlctl guests undo k3s-2")

	l.inGuest("k3s-1", "k3s kubectl -n apps delete pvc early --wait=false")
	expect.Absent(l.t, l.problemsAsJSON(), "apps/early")
	l.inGuest("k3s-1", "k3s kubectl -n apps delete deployment db")
}

// keptFiles stand for a volume, an image, an archive and a static pod.
const keptFiles = k3s.StorageDir + "/pvc-1/photo /var/lib/rancher/k3s/agent/containerd/blob " + k3s.ImagesDir + "/app.tar " + staticPod

// Each point is a command in a guest. The agent that has sent it is killed, and the command never runs.
func reinstallationKeepsEverything(l *lab) {
	l.inGuest("k3s-2", "for f in "+keptFiles+"; do mkdir -p ${f%/*} && echo mine >$f; done")
	l.inGuest("k3s-1", "k3s kubectl label node k3s-2 zigbee=stick && k3s kubectl taint node k3s-2 only=cameras:NoSchedule && k3s kubectl cordon k3s-2 && "+
		"k3s kubectl annotate node k3s-2 node.longhorn.io/default-node-tags=ssd")
	const show = "cat " + keptFiles + " " + k3s.NodePass
	before := l.shellOutput("k3s-2", show)
	l.runPodOn("k3s-2", "db", 0)
	l.runPodOn("k3s-2", "csi", 1_000_000_000)

	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	restore := []string{"k3s", "restore", "before", "-f", l.spec, "--confirm", "homelab"}
	rejoin := []string{"k3s", "rejoin", "k3s-2"}

	for _, point := range sample([]struct {
		guest, host, tool, args string
		command                 []string
	}{
		{guest: "k3s-2", host: "pve2", tool: "k3s", args: "crictl stop", command: restore},
		{guest: "k3s-2", host: "pve2", tool: "rm", args: "agent/server-ca.crt", command: rejoin},
		{guest: "k3s-2", host: "pve2", tool: "mv", args: "k3s-agent.service.env /var/lib/hl/k3s-unit", command: rejoin},
		{guest: "k3s-2", host: "pve2", tool: "rm", args: "agent/client-ca.crt", command: rejoin},
		{guest: "k3s-2", host: "pve2", tool: "mv", args: "k3s-agent.service.env /etc/systemd", command: rejoin},
		{guest: "k3s-1", host: "pve1", tool: "mv", args: "hl-partial-server/tls", command: restore},
		{guest: "k3s-1", host: "pve1", tool: "mv", args: "hl-old-server", command: restore},
		{guest: "k3s-1", host: "pve1", tool: "k3s", args: "kubectl taint", command: rejoin},
	}, 2) {
		l.hangOnce(point.guest, point.tool, point.args)
		ended := make(chan result, 1)
		go func() { ended <- l.hlctl(append(point.command, "--yes")...) }()
		l.eventually("the run reaches "+point.args, func() (bool, string) {
			return l.hlctl("exec", point.guest, "--", "rmdir", "/run/hangs").exit == 0, ""
		})

		l.fault("agent-kill", point.host)
		l.fault("agent-start", point.host)
		if first := <-ended; first.exit != 0 {
			l.t.Log(first)
			l.mustDo(0, point.command...)
		}

		if after := l.shellOutput("k3s-2", show); after != before {
			l.t.Fatalf("at %s: %q became %q", point.args, before, after)
		}
		l.mustBeTheSameNode(point.args)
	}

	ends := l.shellOutput("k3s-2", "grep default_ /var/log/ended-containers")
	if want := "stopped default_db\nstopped default_csi\n"; !strings.HasPrefix(ends, want) {
		l.t.Errorf("ends = %q, want it to begin with %q", ends, want)
	}
	expect.Absent(l.t, ends, "killed")

	l.mustReport(l.mustDo(0, "guests", "recreate", "k3s-2", "--destroy", "k3s-2"), "zigbee=stick")
	l.mustBeTheSameNode("a recreation")
	l.mustDo(0, restore...) // the snapshot has the old VM's password
	l.mustChangeNothing(l.spec)
}

// runPodOn creates a pod, and waits for its container.
func (l *lab) runPodOn(node, name string, priority int) {
	l.inGuest("k3s-1", fmt.Sprintf("echo '{kind: Pod, metadata: {name: %s}, spec: {nodeName: %s, priority: %d}}' | k3s kubectl create -f -", name, node, priority))
	l.eventually(name+" runs", func() (bool, string) {
		containers := l.shellOutput(node, "k3s crictl ps -o json")
		return strings.Contains(containers, "default_"+name), containers
	})
}

// hangOnce makes the next call of a tool with those arguments create /run/hangs, and hang.
func (l *lab) hangOnce(guest, tool, args string) {
	wrapper := fmt.Sprintf(`#!/bin/sh
PATH=/usr/local/bin:/usr/bin:/usr/sbin
case "$*" in *%q*) rm /usr/local/sbin/%s; mkdir /run/hangs; sleep 600 ;; esac
exec %[2]s "$@"`, args, tool)
	l.inGuest(guest, fmt.Sprintf("mkdir -p /usr/local/sbin && cd /usr/local/sbin && echo %s >%s && chmod +x %[2]s", sh.Quote(wrapper), tool))
}

func (l *lab) mustBeTheSameNode(after string) {
	l.t.Helper()
	nodes, err := k3s.ParseNodes([]byte(l.shellOutput("k3s-1", k3s.NodesScript)))
	if err != nil {
		l.t.Fatalf("after %s: k3s.ParseNodes: %v", after, err)
	}
	if len(nodes) != 2 {
		l.t.Fatalf("after %s: nodes = %v, want 2 of them", after, nodes)
	}
	node := fmt.Sprintf("%+v", nodes[1])
	for _, want := range []string{"zigbee=stick", "only=cameras:NoSchedule", "CordonedBy:kubectl", "default-node-tags=ssd"} {
		if !strings.Contains(node, want) {
			l.t.Fatalf("after %s: Node = %q, want it to contain %q", after, node, want)
		}
		if got := strings.Join(nodes[1].Taints, " "); strings.Contains(got, k3s.ReturningKey) {
			l.t.Fatalf("after %s: taints = %q, want it not to contain %q", after, got, k3s.ReturningKey)
		}
	}
}
