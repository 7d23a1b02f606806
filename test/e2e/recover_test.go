//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// savedKeys copies the two keys that people save into a new folder, and returns the path of a configuration beside them.
func (l *lab) savedKeys() string {
	l.t.Helper()
	dir := l.t.TempDir()
	for from, to := range map[string]string{"ca.key": "root-ca.key", "fleet.key": "fleet.key"} {
		key, err := os.ReadFile(l.path("pki", from))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, to), key, 0o600)
		}
		if err != nil {
			l.t.Fatal(err)
		}
	}
	return filepath.Join(dir, "hlctl.yaml")
}

// mustSay wants an exit code, and each of the words in the output, wherever its lines are wrapped.
func (l *lab) mustSay(r result, exit int, words ...string) result {
	l.t.Helper()
	said := strings.Join(strings.Fields(r.stdout+" "+r.stderr), " ")
	if r.exit != exit || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(said, w) }) {
		l.t.Fatalf("exit %d and %q expected\n%s", exit, words, r)
	}
	return r
}

func (l *lab) awaitOnline(hosts ...string) {
	l.t.Helper()
	for _, name := range hosts {
		l.eventually(name+" to be online", func() (bool, string) {
			state, r := l.hostState(name)
			return state == "online", r.String()
		})
	}
}

// The rows of docs/guide/recovery.md about laptop, controller and addresses, one after the other.
func TestRecoverReplacesALostController(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{more: realNodeGrace})
	l.spec = l.writeEditedSpec(l.spec, oneServer)
	l.mustApply(l.spec, 0)
	l.mustSay(l.hlctl("backup", "create"), 0)

	oldConfig, all, spec := l.config, l.guestFingerprints(guestNames(3)...), l.mustSay(l.hlctl("spec"), 0).stdout
	mustBeAsItWas := func() {
		t.Helper()
		l.awaitOnline("pve1", "pve2", "pve3")
		l.mustSay(l.hlctl("runs"), 0, "apply")
		if now := l.hlctl("spec"); now.stdout != spec {
			t.Errorf("another Spec: %s", now)
		}
		l.mustChangeNothing(l.spec)
	}

	l.config = l.savedKeys()
	l.mustSay(l.hlctl("recover", "root@"+l.net+".2"), 0, "is running at "+l.net+".201:8401", "Nothing was changed there")
	mustBeAsItWas()

	printed := l.path("printed.yaml")
	mustWrite(t, printed, spec)
	if r := l.hlctl("plan", "-f", printed); r.exit != 0 {
		t.Errorf("the printed Spec is another one: %s", r)
	}

	// pve3 is off during the recovery, and knows only the old controller.
	l.fault("controller-kill", "controller-1")
	l.fault("agent-kill", "pve3")
	l.mustSay(l.hlctl("status"), 1, "hlctl recover root@HOST")
	h := newSSHHost(l, "spare", l.net+".220")
	sum := h.buildPackage()
	recoverOnSpare := func(more ...string) result {
		return l.hlctl(slices.Concat([]string{"recover", "--package", l.path("dist"), "--checksum", sum}, h.loginArgs(), more)...)
	}

	l.mustSay(recoverOnSpare("--yes"), 1, "no host agent of the fleet responds", "--hosts IP")
	l.mustSay(recoverOnSpare("--hosts", l.net+".1", "--yes", "--fleet-key", l.path("pki", "gossip.keys")), 1, "no backup can be read", "--no-backup")
	l.mustSay(recoverOnSpare("--hosts", l.net+".1"), 1, "with the backup of", "permanently locked out: controller-1", "confirm with --yes")
	l.mustSay(recoverOnSpare("--hosts", l.net+".1", "--yes"), 0, "may have a newer backup: pve3", "The controller spare is running at "+l.net+".220:8401")
	l.fault("agent-start", "pve3")
	mustBeAsItWas()
	l.mustSay(recoverOnSpare("--yes"), 0, "Nothing was changed there")

	// The old controller returns, and a person who missed the recovery uses it.
	l.fault("controller-start", "controller-1")
	l.eventually("the old controller is refused", func() (bool, string) {
		r := run(t, "hlctl", "--config", oldConfig, "hosts")
		return r.exit == 0 && !strings.Contains(r.stdout, "online"), r.String()
	})
	if r := run(t, "hlctl", "--config", oldConfig, "guests", "stop", "k3s-3", "--yes"); r.exit == 0 {
		t.Errorf("the old controller has acted: %s", r)
	}
	l.fault("controller-kill", "controller-1")

	h.stopDaemon("hl-controller.service")
	if err := os.Truncate(h.path("/var/lib/hl-controller/store/etcd/member/snap/db"), 20000); err != nil {
		t.Fatal(err)
	}
	l.mustSay(run(t, "hl-controller", "--config", h.path("/etc/homelab/controller.yaml")), 1, "is damaged", "hlctl recover root@"+l.net+".220")
	l.mustSay(recoverOnSpare("--yes"), 0, "the old controller's keys and store were moved to")
	mustBeAsItWas()

	h.has = []string{l.net + ".221"}
	h.stopDaemon("hl-controller.service")
	h.stopDaemon("hl-agent.service")
	l.mustSay(h.add("--checksum", sum), 0, "spare, now at "+l.net+".221:8401", "from "+l.net+".220 to "+l.net+".221", "spare is online")
	mustBeAsItWas()

	l.mustSay(recoverOnSpare("--yes", "--replace", "--no-backup"), 0, "without a backup", "hlctl apply -f homelab.yaml")
	l.awaitOnline("pve1", "pve2", "pve3")
	l.mustChangeNothing(l.spec)
	l.mustHaveFingerprints(all, guestNames(3)...)
}

// After a fire, the two keys and one off-site file are left.
func TestRecoverRestoresAClusterOnNewHosts(t *testing.T) {
	runInParallel(t)
	old := newLab(t, options{})
	old.mustApply(old.spec, 0)
	old.inGuest("k3s-1", "k3s kubectl label node k3s-1 photos=3000")
	old.mustDo(0, "k3s", "snapshot", "--name", "before")
	old.mustSay(old.hlctl("backup", "create"), 0)

	config := old.savedKeys()
	offSite := t.TempDir()
	if err := os.CopyFS(offSite, os.DirFS(old.path("controllers/controller-1/state/backups"))); err != nil {
		t.Fatal(err)
	}
	old.mustSay(run(t, "hl-lab", "down", "--dir", old.dir), 0)
	if err := os.RemoveAll(old.dir); err != nil {
		t.Fatal(err)
	}

	l := old
	l.up("--hosts", "3", "--learner-tick", "500ms")
	hosts := []string{"pve1", "pve2", "pve3"}
	l.fault("controller-kill", "controller-1")
	for _, name := range hosts {
		l.fault("agent-kill", name)
	}

	l.config = config
	l.mustSay(l.hlctl("recover", "root@"+l.net+".201", "--from", offSite, "--no-ssh", "--controller", "controller-1", "--yes"), 0, "--replace if pve2 is reinstalled")
	l.fault("controller-start", "controller-1", filepath.Join(filepath.Dir(config), "controller-controller-1"))
	l.eventually("the controller answers", func() (bool, string) {
		r := l.hlctl("version")
		return r.exit == 0, r.String()
	})
	for _, name := range hosts { // what hosts add --replace does over SSH
		token := decode[struct{ Token string }](l, 0, l.hlctl("token", "create", name, "--replace", "-o", "json")).Token
		l.mustSay(l.runPastedLine("echo "+token+" | hl-agent enrol --token - --controller "+l.net+".201:8402 --config "+l.path("hosts", name, "agent/agent.yaml")), 0)
		l.fault("agent-start", name)
	}

	l.awaitOnline(hosts...)
	l.mustReport(l.apply(l.spec), "hlctl k3s restore")
	l.mustDo(0, "k3s", "restore", "before", "-f", l.spec, "--confirm", "homelab")
	l.mustBeHealthy(guestNames(3)...)
	l.mustSay(l.hlctl("exec", "k3s-2", "--", "k3s", "kubectl", "get", "node", "k3s-1", "-o", "json"), 0, "photos", "3000")
	l.mustChangeNothing(l.spec)
}
