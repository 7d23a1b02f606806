//go:build e2e

package e2e

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

const deleteWorkerToken = "k3s kubectl -n kube-system delete secrets -l homelab/worker-token"

// bootstrapTokenOf returns the id of a worker's token, or "" if that is no bootstrap token.
func (l *lab) bootstrapTokenOf(guest string) string {
	l.t.Helper()
	return k3s.BootstrapTokenID(k3s.NewSecret(l.output(guest, "cat "+k3s.TokenPath)))
}

// mustGetNewToken deletes the workers' token, and wants k3s-2 to have one that works after a change, without a boot.
func (l *lab) mustGetNewToken(change func()) {
	l.t.Helper()
	const readBoot = "cat /proc/sys/kernel/random/boot_id"
	before := l.bootstrapTokenOf("k3s-2")
	boot := l.output("k3s-2", readBoot)

	l.inGuest("k3s-1", deleteWorkerToken)
	change()

	l.mustBeHealthy("k3s-1", "k3s-2")
	id := l.bootstrapTokenOf("k3s-2")
	if id == "" || id == before {
		l.t.Fatalf("the worker's bootstrap token is %q, want another than %q", id, before)
	}
	l.inGuest("k3s-1", "k3s kubectl -n kube-system get secret bootstrap-token-"+id)
	expect.Equal(l.t, "the worker's boot", l.output("k3s-2", readBoot), boot)
}

func TestWorkerGetsANewBootstrapTokenWhenItsSecretIsGone(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 2})
	l.applyChanges(withTimeout("soak", "1s"), withTimeout("join", "15s"), withTimeout("unwellAfter", "2s"))
	const restartWorker = "systemctl restart --no-block k3s-agent"

	l.stage("a healthy worker is not restarted", func(l *lab) {
		l.mustGetNewToken(func() { expect.Absent(l.t, l.mustApply(l.spec, 0).String(), "drain/", "restart") })
		l.mustChangeNothing(l.spec)
	})
	l.stage("a restore of a snapshot without the Secret", func(l *lab) {
		l.mustGetNewToken(func() {
			l.mustDo(0, "k3s", "snapshot", "--name", "before")
			l.mustDo(0, restoreBefore...)
		})
	})
	l.stage("apply repairs a worker that is refused", func(l *lab) {
		l.mustGetNewToken(func() {
			l.inGuest("k3s-2", restartWorker)
			l.awaitHealth("k3s-2", "unwell")
			l.mustApply(l.spec, 0)
		})
	})
	l.stage("apply repairs a worker whose Node is gone too", func(l *lab) {
		l.mustGetNewToken(func() {
			l.inGuest("k3s-2", restartWorker)
			l.inGuest("k3s-1", "k3s kubectl delete node k3s-2")
			l.awaitHealth("k3s-2", "unwell")
			l.converge(l.spec)
		})
	})
	l.stage("automatic repair", func(l *lab) {
		l.applyChanges(func(d doc) { d["heal"] = "auto" })
		l.mustGetNewToken(func() {
			l.inGuest("k3s-2", restartWorker)
			l.awaitHealth("k3s-2", "unwell")
			l.awaitHealth("k3s-2", "healthy")
		})
	})
}

func TestWorkerJoinsWithTheServerTokenIfTheClusterRefusesBootstrapTokens(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.changeSpec(withK3sKeys(doc{"config": doc{"kube-apiserver-arg": []string{"enable-bootstrap-token-auth=false"}}}))

	r := l.hlctl("apply", "-f", l.spec, "--yes")
	r.wantExit(t, 0)
	expect.Contains(t, strings.Join(strings.Fields(r.stdout+r.stderr), " "), "this worker gets the server token", "the server refuses the bootstrap token")
	l.inGuest("k3s-2", "grep -q ::server: "+k3s.TokenPath)
	l.mustChangeNothing(l.spec)
}

func TestTakeoverKeepsAWorkersBootstrapToken(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	token, secret := k3s.NewWorkerToken(rand.Text())
	l.k3sByHand("control", 1, "sh -s - server --cluster-init && echo "+sh.Quote(secret.Reveal())+" | sudo k3s kubectl create -f -")
	l.k3sByHand("worker", 2, "sh -s - agent --server https://"+l.net+".31:6443 --token "+token.Reveal())

	spec := l.path("imported.yaml")
	l.mustSay(l.hlctl("import", "--all", "--write", "-f", spec), 0)
	spec = l.writeEditedSpec(spec, func(d doc) { at(d, "defaults")["timeouts"] = doc{"join": "1m", "soak": "1s"} })
	l.mustDo(0, "guests", "adopt", "control", "-f", spec)
	l.mustDo(0, "guests", "adopt", "worker", "-f", spec)
	l.mustDo(0, "apply", "-f", spec, "--take-over", "worker")

	expect.Equal(t, "the worker's token", l.bootstrapTokenOf("worker"), k3s.BootstrapTokenID(token))
	l.mustChangeNothing(spec)
}
