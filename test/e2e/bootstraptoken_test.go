//go:build e2e

package e2e

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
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
	l.applyChanges(withTimeout("soak", "1s"), withTimeout("join", "15s"), withTimeout("unwellAfter", "2s"),
		withK3sKeys(doc{"agents": doc{"labels": doc{"node-role.kubernetes.io/worker": "true"}}}))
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
			l.mustChangeNothing(l.spec) // the new Node has its labels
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

func TestWorkerNeverGetsTheServerToken(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.changeSpec(withTimeout("soak", "1s"), withK3sKeys(doc{"config": doc{"kube-apiserver-arg": []string{k3s.BootstrapTokensOff}}}))

	l.stage("a failed join names the setting", func(l *lab) {
		r := l.hlctl("apply", "-f", l.spec, "--yes")
		r.wantExit(l.t, 3)
		expect.Contains(l.t, inOneLine(r.stdout+r.stderr), "the server refuses the bootstrap token", k3s.BootstrapTokensOff)
		l.inGuest("k3s-2", "test ! -e "+k3s.TokenPath)

		l.changeSpec(func(d doc) { delete(at(d, "k3s", "config"), "kube-apiserver-arg") })
		l.converge(l.spec)
	})

	id := l.bootstrapTokenOf("k3s-2")
	serverToken := strings.TrimSpace(l.output("k3s-1", "cat "+k3s.ServerToken))
	for name, token := range map[string]string{
		"an altered file":                       "something-else",
		"the server token":                      serverToken,
		"its password with the user of workers": strings.Replace(serverToken, "::server:", "::node:", 1),
	} {
		l.stage(name, func(l *lab) {
			l.inGuest("k3s-2", "echo "+token+" >"+k3s.TokenPath)
			expect.Absent(l.t, l.mustApply(l.spec, 0).String(), "drain/", "restart")
			expect.Equal(l.t, "the worker's token", l.bootstrapTokenOf("k3s-2"), id)
		})
	}

	l.stage("a rotation", func(l *lab) {
		l.inGuest("k3s-2", "echo "+serverToken+" >"+k3s.TokenPath)
		l.inGuest("k3s-1", "k3s token rotate --new-token=other")
		l.mustApply(l.spec, 0)
		expect.Equal(l.t, "the worker's token", l.bootstrapTokenOf("k3s-2"), id)
		l.mustChangeNothing(l.spec)
	})

	l.stage("no recreation without a token", func(l *lab) {
		l.applyChanges(withK3sKeys(doc{"config": doc{"kube-apiserver-arg": []string{k3s.BootstrapTokensOff}}}))
		before := l.guestFingerprints("k3s-2")
		l.mustReport(l.runConfirmed("guests", "recreate", "k3s-2"), k3s.BootstrapTokensOff)
		l.mustHaveFingerprints(before, "k3s-2")
	})
}

func TestTakeoverMovesAWorkerToTheBootstrapToken(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	token := " --token " + rand.Text()
	l.k3sByHand("control", 1, "sh -s - server --cluster-init"+token)
	l.k3sByHand("worker", 2, "sh -s - agent --server https://"+l.net+".31:6443"+token)

	spec := l.path("imported.yaml")
	l.mustSay(l.hlctl("import", "--all", "--write", "-f", spec), 0)
	spec = l.writeEditedSpec(spec, func(d doc) { at(d, "defaults")["timeouts"] = doc{"join": "1m", "soak": "1s"} })
	l.mustDo(0, "guests", "adopt", "control", "-f", spec)
	l.mustDo(0, "guests", "adopt", "worker", "-f", spec)
	l.mustDo(0, "apply", "-f", spec)
	l.mustDo(0, "guests", "restart", "worker")
	expect.Absent(t, l.output("control", "k3s kubectl -n kube-system get secrets -l homelab/worker-token -o json"), "bootstrap-token-")

	l.mustDo(0, "apply", "-f", spec, "--take-over", "worker")
	l.inGuest("control", "k3s kubectl -n kube-system get secret bootstrap-token-"+l.bootstrapTokenOf("worker"))
	l.mustChangeNothing(spec)
}
