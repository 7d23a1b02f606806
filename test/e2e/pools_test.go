//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const everydaySpec = `apiVersion: homelab/v1
name: homelab
networks: {lan: {range: %[1]s.60-%[1]s.69}} # outside DHCP
defaults: {memory: 1G, disk: 8G, cloudInit: {packages: [%[2]s]}, timeouts: {soak: 1s}}
guests:
  server: {count: 1, memory: 2G, k3s: {role: server}}
  worker: {count: 2, cpus: 1, k3s: {role: agent}}
  nas: {hosts: [pve1]}
`

// specFile writes a Spec, and returns the name of its file.
func (l *lab) specFile(text string) string {
	l.t.Helper()
	if err := os.WriteFile(l.path("own.yaml"), []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
	return l.path("own.yaml")
}

func (l *lab) withPackages(names string) string {
	l.t.Helper()
	return l.specFile(fmt.Sprintf(everydaySpec, l.net, names))
}

func TestPoolsAreRepairedChangedAndRestored(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 1})

	l.stage("one command repairs a failed first apply", oneCommandEndsAFailedFirstApply)
	l.stage("packages reach running guests", packagesReachRunningGuests)
	l.stage("a pending change is reverted", pendingChangeIsReverted)
	l.stage("a removed key keeps its value", removedKeyKeepsItsValue)
	l.stage("the resolved Spec changes no guest", resolvedSpecChangesNoGuest)
	l.stage("a pool stands for its guests", poolsStandForTheirGuests)
	l.stage("a forced restart tries no shutdown", hungGuestRestartsAtOnce)
	l.stage("a failed reset fails the restore", restoreNeedsAResetThatK3sConfirms)
}

func oneCommandEndsAFailedFirstApply(l *lab) {
	const confirmed = "--destroy nas --destroy server-1 --destroy worker-1 --destroy worker-2"
	l.mustApply(l.withPackages("nfs-comon"), 3)

	corrected := l.withPackages("nfs-common")
	l.mustSay(l.hlctl("plan", "-f", corrected), 1, "hlctl apply "+confirmed+" -f "+corrected)
	l.mustSay(l.hlctl("apply", "-f", corrected, "--yes"), 1, "hlctl apply "+confirmed)
	l.mustSay(l.hlctl("status"), 0, "hlctl apply "+confirmed)

	l.mustSay(l.hlctl(strings.Fields("apply --yes "+confirmed)...), 0, "4 to recreate")
	l.mustBeHealthy("nas", "server-1", "worker-1", "worker-2")
	l.mustChangeNothing(corrected)
}

func packagesReachRunningGuests(l *lab) {
	l.mustSay(l.hlctl("apply", "--yes", "-f", l.withPackages("nfs-common, socta")), 3, "Unable to locate package socta")

	spec := l.withPackages("nfs-common, socat")
	l.mustSay(l.hlctl("apply", "--yes", "-f", spec), 0, "install socat live", "4 to change.")
	l.mustSay(l.hlctl("exec", "--all", "--", "grep", "socat", "/var/lib/dpkg/status"), 0, "nas: Package: socat", "worker-2: Package: socat")
	l.mustChangeNothing(spec)
	l.mustSay(l.hlctl("guests", "recreate", "--outdated", "--dry-run"), 0, "Nothing to do")
}

func pendingChangeIsReverted(l *lab) {
	l.qm("pve1", "set", "200", "--memory", "512", "--sockets", "2")
	l.mustSay(l.hlctl("apply", "--yes"), 0, "512 MiB (pending) -> 1 GiB live", "1 to change, 3 unchanged.")
	if pending := l.qm("pve1", "pending", "200"); strings.Contains(pending, "\nnew ") {
		l.t.Errorf("a change is still pending:\n%s", pending)
	}
}

func removedKeyKeepsItsValue(l *lab) {
	without := l.specFile(strings.Replace(l.hlctl("spec").stdout, "cpus: 1, ", "", 1))
	l.mustSay(l.hlctl("plan", "-f", without), 0, "The current value stays in effect; for the default, set cpus: 2")
}

func resolvedSpecChangesNoGuest(l *lab) {
	resolved := l.mustSay(l.hlctl("spec", "--resolved"), 0, "# outside DHCP", "range:", "count: 2", "hosts: [pve1]", "vmid: 200", "mac:", "can contain secrets")
	l.mustChangeNothing(l.specFile(resolved.stdout))
	if again := l.hlctl("spec", "--resolved").stdout; again != resolved.stdout {
		l.t.Errorf("resolving it again gives:\n%s\nwant:\n%s", again, resolved.stdout)
	}
}

func poolsStandForTheirGuests(l *lab) {
	const failInFirst = `echo hello; [ "$(hostname)" = worker-2 ] && exit 1; exit 7`
	l.mustSay(l.hlctl("exec", "worker", "--", "sh", "-c", failInFirst), 7, "worker-1: hello worker-2: hello")
	l.mustSay(l.hlctl("guests", "restart", "worker", "--dry-run"), 2, "2 to restart")
	l.mustSay(l.hlctl("guests", "delete", "worker-1", "--yes", "--destroy", "worker"), 1, "--destroy worker-1")
	l.mustSay(l.hlctl("guests", "delete", "worker-1", "--dry-run"), 2, "with these: guests: worker-2:")
	l.mustSay(run(l.t, "hlctl", "__complete", "--config", l.config, "guests", "stop", "worker-1", "w"), 0, "worker worker-2 :4")
}

func hungGuestRestartsAtOnce(l *lab) {
	l.fault("guest-hang", "nas")
	if r := l.mustSay(l.hlctl("guests", "restart", "nas", "--force", "--yes", "-o", "json"), 0, "without a shutdown"); strings.Contains(r.stdout, `"shutdown"`) {
		l.t.Errorf("a forced restart has tried a shutdown: %s", r)
	}
}

func restoreNeedsAResetThatK3sConfirms(l *lab) {
	const obstacle = "/var/lib/hl-lab-reset-fails"
	restore := []string{"k3s", "restore", "good", "--yes", "--confirm", "homelab"}
	l.mustDo(0, "k3s", "snapshot", "--name", "good")

	l.inGuest("server-1", "touch "+obstacle)
	if r := l.mustSay(l.hlctl(restore...), 3, "Shutdown request received"); strings.Contains(r.stdout, "The cluster was restored") {
		l.t.Errorf("a failed reset counts as a restore: %s", r)
	}

	l.inGuest("server-1", "rm "+obstacle)
	l.mustSay(l.hlctl(restore...), 0, "The cluster was restored from snapshot good")
	l.mustSay(l.hlctl("backup", "create"), 0, "snapshot etcd-homelab-server-1")
}
