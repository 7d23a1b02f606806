//go:build e2e

package e2e

import (
	"crypto/rand"
	"strings"
	"testing"
)

const (
	staticPod = "/var/lib/rancher/k3s/agent/pod-manifests/vip.yaml"
	// addOwnFiles writes files that no Spec describes, and sumOwnFiles prints their checksums.
	addOwnFiles = "mkdir -p /etc/rancher/k3s /var/lib/rancher/k3s/agent/pod-manifests && echo '# mine' >" + staticPod +
		` && echo "configs: {home: {auth: {token: $(cat /etc/machine-id)}}}" >/etc/rancher/k3s/registries.yaml`
	sumOwnFiles = "sha256sum /etc/rancher/k3s/registries.yaml " + staticPod
)

var restoreBefore = []string{"k3s", "restore", "before", "--confirm", "homelab"}

// adoptWithAgentToken builds a server and a worker by hand, adopts both, and takes a snapshot. It returns the Spec.
func (l *lab) adoptWithAgentToken(serverFlags ...string) string {
	l.t.Helper()
	token := rand.Text()
	l.k3sByHand("control", 1, "sh -s - server --cluster-init --disable traefik --agent-token "+token+" "+strings.Join(serverFlags, " "))
	l.k3sByHand("worker", 2, "INSTALL_K3S_NAME=node sh -s - agent --kubelet-arg max-pods=99 --server https://"+l.net+".31:6443 --token "+token)

	spec := l.path("imported.yaml")
	l.mustSay(l.hlctl("import", "--all", "--write", "-f", spec), 0)
	for _, command := range []string{"guests adopt control", "guests adopt worker", "apply"} {
		l.mustSay(l.hlctl(append(strings.Fields(command), "-f", spec, "--yes")...), 0)
	}
	l.mustSay(l.hlctl("k3s", "snapshot", "--name", "before", "--yes"), 0)
	return spec
}

func (l *lab) mustWorkWithAgentToken(spec string) {
	l.t.Helper()
	l.mustChangeNothing(spec)
	l.restartTwice("control")
	l.inGuest("control", "grep -q ::node: /var/lib/rancher/k3s/server/agent-token")
	l.mustBeHealthy("control", "worker")
}

func TestRestoreKeepsStaticPodsAndLogins(t *testing.T) {
	runInParallel(t)
	const stages = "halt-stop clean-config clean-keep clean-place clean-install clean-retire clean-finish clean-forget clean-clean " +
		"restore-config restore-token restore-install restore-snapshot restore-restore join-config join-install"
	for _, stage := range sample(strings.Fields(stages), 1) {
		t.Run(stage, func(t *testing.T) {
			runInParallel(t)
			l := newSteadyLab(t, options{hosts: 1})
			spec := l.adoptWithAgentToken("--secrets-encryption")
			l.inGuest("control", addOwnFiles+" && systemctl stop k3s")
			l.inGuest("worker", addOwnFiles+" && rm /usr/local/bin/k3s-*.sh")
			sums := func() string { return l.shellOutput("control", sumOwnFiles) + l.shellOutput("worker", sumOwnFiles) }
			before := sums()

			step, call, _ := strings.Cut(stage, "-")
			reached := func(e eventDoc) bool {
				return strings.HasPrefix(e.Step, step+"/") && e.Call != nil && e.Call.Args[0] == call
			}
			first := l.killIn(stage, reached, l.aimAt("pve1", "agent"), restoreBefore...)
			l.awaitOnline("pve1")
			if first.exit != 0 {
				l.mustDo(0, restoreBefore...)
			}

			if after := sums(); after != before {
				t.Errorf("checksums = %q, want %q", after, before)
			}
			l.mustBeTakenOver()
			l.mustWorkWithAgentToken(spec)
		})
	}
}
