package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
)

const (
	haltStep    = homelabv1.Action_ACTION_HALT
	cleanStep   = homelabv1.Action_ACTION_CLEAN
	restoreStep = homelabv1.Action_ACTION_RESTORE

	// ownFiles are files of the user, in the folders of k3s.
	ownFiles = "/etc/rancher/k3s/registries.yaml /etc/rancher/k3s/unheard-of " +
		"/var/lib/rancher/k3s/agent/pod-manifests/vip.yaml /var/lib/rancher/k3s/agent/etc/containerd/config.toml.tmpl " +
		"/var/lib/rancher/k3s/agent/etc/kubelet.conf.d/90-own.conf /var/lib/rancher/k3s/server/manifests/traefik.yaml.skip " +
		"/var/lib/rancher/k3s/server/db/snapshots/own /var/lib/rancher/k3s/server/audit.yaml /var/lib/kubelet/seccomp/own.json"

	// restartTwice fails for a server whose tokens differ from the cluster's.
	restartTwice = "systemctl restart k3s && systemctl restart k3s"
)

// newLabWithGuest returns a lab with one guest, which has booted.
func newLabWithGuest(t *testing.T) *lab {
	t.Helper()
	l := newLab(t, 1)
	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
		l.mustRun(1, a)
	}
	return l
}

func (l *lab) takeSnapshot() *homelabv1.Snapshot {
	l.t.Helper()
	return l.mustRun(1, snapshotStep, func(r *agentv1.RunRequest) { r.Through = l.guest(1) }).result.GetLearned().GetSnapshot()
}

// asRestore returns a modifier that turns a request into a step of a restore.
func (l *lab) asRestore(snap *homelabv1.Snapshot) func(*agentv1.RunRequest) {
	l.run++
	return func(r *agentv1.RunRequest) {
		r.Step.KeepsInstallation = true
		r.Step.KeepsData = true
		r.Snapshot = &homelabv1.Snapshot{Name: snap.GetName(), Sha256: snap.GetSha256()}
		r.Restoration = fmt.Sprint("r", l.run)
		r.K3S = &homelabv1.K3SWant{
			Role: homelabv1.Role_ROLE_SERVER, Version: release, ClusterInit: true, Script: filepath.Join(l.dir, "files/install.sh"),
		}
	}
}

func TestRestoreReplacesOnlyTheStateOfAForeignServer(t *testing.T) {
	t.Parallel()
	l := newLabWithGuest(t)
	l.runInGuest(1, "for f in "+ownFiles+"; do mkdir -p ${f%/*} && echo '# mine' >$f; done; sha256sum "+ownFiles+" >/root/sums")
	l.runInGuest(1, "echo "+sh.Quote(string(labk3s.InstallScript))+" | INSTALL_K3S_VERSION="+release+
		" sh -s - server --cluster-init --agent-token agent-zebra --etcd-s3-secret-key okapi")
	l.runInGuest(1, "mkdir -p /var/lib/kubelet/pods/old && echo GOGC=77 >>/etc/systemd/system/k3s.service.env")
	restoring := l.asRestore(l.takeSnapshot())

	l.mustRun(1, haltStep, restoring)
	l.mustRun(1, cleanStep, restoring)
	l.runInGuest(1, "! systemctl start k3s && test ! -e /var/lib/kubelet/pods && test -d "+k3s.OldServerDir+"/db/etcd")
	l.mustRun(1, restoreStep, restoring)

	l.runInGuest(1, restartTwice)
	l.runInGuest(1, `[ "$(sha256sum `+ownFiles+`)" = "$(cat /root/sums)" ]`)
	l.runInGuest(1, "grep ::node:agent-zebra /var/lib/rancher/k3s/server/agent-token")
	l.runInGuest(1, "grep okapi "+k3s.ConfigPath+" && grep -r GOGC /etc/default /etc/systemd/system")
}

func TestRestoreOfAReleasedSnapshotKeepsThePresentAgentToken(t *testing.T) {
	t.Parallel()
	const (
		dropIn  = k3s.ConfigPath + ".d/own.yaml"
		envFile = "/etc/systemd/system/k3s.service.env"
	)
	l := newLabWithGuest(t)
	l.runInGuest(1, "mkdir -p "+filepath.Dir(dropIn)+` && printf 'agent-token: zebra\ndebug: true\n' >`+dropIn)
	l.mustRun(1, initStep)
	l.runInGuest(1, `printf 'GOGC=77\nK3S_URL=https://`+l.subnet+`.102:6443\n' >`+envFile)
	snap := l.takeSnapshot()
	if err := os.Remove(strings.TrimSuffix(snap.GetPath(), ".db") + ".agent-token"); err != nil {
		t.Fatal(err)
	}

	restoring := l.asRestore(snap)
	l.mustRun(1, haltStep, restoring)
	l.mustRun(1, cleanStep, restoring)
	saved, err := l.agents[0].Credentials(t.Context(), &agentv1.CredentialsRequest{Want: l.guest(1), Kind: agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_AGENT_TOKEN})
	if err != nil {
		t.Fatal(err)
	}
	l.mustRun(1, restoreStep, restoring, func(r *agentv1.RunRequest) { r.AgentToken = saved.GetSecret() })

	l.runInGuest(1, restartTwice)
	l.runInGuest(1, "grep ::node:zebra /var/lib/rancher/k3s/server/agent-token")
	l.runInGuest(1, `[ "$(cat `+dropIn+`)" = "debug: true" ] && [ "$(cat `+envFile+`)" = GOGC=77 ]`)
	l.runInGuest(1, "grep zebra "+k3s.ReplacedDir+dropIn)
}

func TestRestoreDropsAnAgentTokenThatTheSnapshotLacks(t *testing.T) {
	t.Parallel()
	l := newLabWithGuest(t)
	l.mustRun(1, initStep)
	restoring := l.asRestore(l.takeSnapshot())
	l.runInGuest(1, "echo 'agent-token: zebra' >>"+k3s.ConfigPath)

	l.mustRun(1, haltStep, restoring)
	l.mustRun(1, cleanStep, restoring)
	l.mustRun(1, restoreStep, restoring, func(r *agentv1.RunRequest) { r.AgentToken = []byte("K10" + strings.Repeat("ab", 32) + "::node:zebra") })
	l.runInGuest(1, restartTwice+" && ! grep -r zebra /etc/rancher")
}

func TestServerThatRestartedDuringATokenRotationIsRepaired(t *testing.T) {
	t.Parallel()
	l := newLabWithGuest(t)
	l.mustRun(1, initStep)
	l.runInGuest(1, "k3s token rotate --new-token=other && ! systemctl restart k3s")

	l.run++
	l.mustRun(1, joinStep, l.joinThroughFirstServer(), func(r *agentv1.RunRequest) { r.K3S.TokenId = k3s.TokenID(k3s.NewSecret("other")) })
	l.runInGuest(1, restartTwice)

	// An earlier release has only written the new token.
	l.runInGuest(1, "echo old >/var/lib/rancher/k3s/server/cred/passwd && ! systemctl restart k3s")
	l.mustRun(1, homelabv1.Action_ACTION_RESTART)
	l.runInGuest(1, restartTwice)
}
