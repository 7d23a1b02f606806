//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

// keptFiles stand for a volume, an image, an archive and a static pod.
const keptFiles = k3s.StorageDir + "/pvc-1/photo /var/lib/rancher/k3s/agent/containerd/blob " + k3s.ImagesDir + "/app.tar " + staticPod

// Each point is a command in a guest. The agent that has sent it is killed, and the command never runs.
func TestAReinstallationKeepsEverythingWhereverTheAgentIsKilled(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 2})
	spec := l.hasty(l.spec, oneServer)
	l.mustApply(spec, 0)

	l.inGuest("k3s-2", "for f in "+keptFiles+"; do mkdir -p ${f%/*} && echo mine >$f; done")
	l.inGuest("k3s-1", "k3s kubectl label node k3s-2 zigbee=stick && k3s kubectl taint node k3s-2 only=cameras:NoSchedule && k3s kubectl cordon k3s-2 && "+
		"k3s kubectl annotate node k3s-2 node.longhorn.io/default-node-tags=ssd")
	const show = "cat " + keptFiles + " " + k3s.NodePass
	before := l.shellOutput("k3s-2", show)
	l.runPodOn("k3s-2", "db", 0)
	l.runPodOn("k3s-2", "csi", 1_000_000_000)

	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	restore := []string{"k3s", "restore", "before", "-f", spec, "--confirm", "homelab"}
	rejoin := []string{"k3s", "rejoin", "k3s-2"}

	for _, point := range []struct {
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
	} {
		l.hangOnce(point.guest, point.tool, point.args)
		ended := make(chan result, 1)
		go func() { ended <- l.hlctl(append(point.command, "--yes")...) }()
		l.eventually("the run reaches "+point.args, func() (bool, string) {
			return l.hlctl("exec", point.guest, "--", "rmdir", "/run/hangs").exit == 0, ""
		})

		l.fault("agent-kill", point.host)
		l.fault("agent-start", point.host)
		if first := <-ended; first.exit != 0 {
			t.Log(first)
			l.mustDo(0, point.command...)
		}

		if after := l.shellOutput("k3s-2", show); after != before {
			t.Fatalf("at %s: %q became %q", point.args, before, after)
		}
		l.mustBeTheSameNode(point.args)
	}

	ends := l.shellOutput("k3s-2", "grep default_ /var/log/ended-containers")
	if want := "stopped default_db\nstopped default_csi\n"; !strings.HasPrefix(ends, want) {
		t.Errorf("ends = %q, want it to begin with %q", ends, want)
	}
	expect.Absent(t, ends, "killed")

	l.mustTell(l.mustDo(0, "guests", "recreate", "k3s-2", "--destroy", "k3s-2"), "zigbee=stick")
	l.mustBeTheSameNode("a recreation")
	l.mustDo(0, restore...) // the snapshot has the old VM's password
	l.mustChangeNothing(spec)
}

func (l *lab) shellOutput(guest, script string) string {
	return l.hlctl("exec", guest, "--", "sh", "-c", script).stdout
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
