package agent

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/sys/wait"
	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
)

// The sweeps run real steps with one fault at each call in turn. No single fault may change a step's outcome. make sweep runs all points.

const (
	updateStep   = homelabv1.Action_ACTION_UPDATE
	takeoverStep = homelabv1.Action_ACTION_TAKEOVER

	writeData = "k3s kubectl label node k3s-1 --overwrite data=precious"
	hasData   = "k3s kubectl get nodes -o json | grep -q precious"
	runsK3s   = "systemctl is-active k3s && systemctl is-enabled k3s"
	isHalted  = "! systemctl is-active k3s && ! systemctl is-enabled k3s"
	hasJoined = "grep member " + markerPath + " && test ! -e /var/lib/hl/k3s-unit"
	isForeign = "grep -e --cluster-init /etc/systemd/system/k3s.service && test ! -e " + k3s.OriginalDir
)

// newQuickLab returns a lab whose guests have booted, and whose k3s starts without delay.
func newQuickLab(t *testing.T, guests int) *lab {
	t.Helper()
	l := newLab(t, guests)
	quick := map[string]any{"k3sStartMs": 0}
	if guests == 1 {
		quick["electionMs"] = 500
	}
	l.writeSettings(quick)

	for n := 1; n <= guests; n++ {
		for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
			l.mustRun(n, a)
		}
	}
	return l
}

// startCluster makes all guests servers, and returns how they join.
func (l *lab) startCluster() (through func(*agentv1.RunRequest)) {
	l.t.Helper()
	l.mustRun(1, initStep)
	l.mustSucceedInGuest(1, writeData)

	through = l.joinThroughFirstServer()
	for n := 2; n <= len(l.agents); n++ {
		l.mustRun(n, joinStep, through)
	}
	return through
}

// wantServers fails unless the cluster has its data, and exactly that many Nodes and healthy etcd members.
func (l *lab) wantServers(want int) {
	l.t.Helper()
	var cluster *homelabv1.K3SLook
	isHealthy := func() bool {
		cluster = l.probeGuest(1).GetK3S()
		for _, m := range cluster.GetEtcd().GetMembers() {
			if m.GetLearner() || !fact.IsYes(m.GetHealthy()) {
				return false
			}
		}
		return len(cluster.GetEtcd().GetMembers()) == want && len(cluster.GetNodes().GetNodes()) == want
	}

	if !wait.Until(l.t.Context(), time.Second, wait.UnreachableTimeout, isHealthy) { // an observation has short timeouts
		l.t.Fatalf("etcd = %v and Nodes = %v, want %d healthy servers", cluster.GetEtcd(), cluster.GetNodes(), want)
	}
	l.mustSucceedInGuest(1, hasData)
}

// asServer adds the k3s of a server to a request.
func (l *lab) asServer(r *agentv1.RunRequest) {
	r.K3S = &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_SERVER, Version: release, Script: filepath.Join(l.dir, "files/install.sh")}
}

func keepingInstallation(r *agentv1.RunRequest) { r.Step.KeepsInstallation = true }

func TestSweepRejoin(t *testing.T) {
	t.Parallel()
	runSweep(t, 3, 3, func(l *sweptLab) func() {
		through := l.startCluster()
		return func() {
			ref := l.nodeRef(3)
			ref.Needed = 2
			l.mustRunWithFault("halt", 3, haltStep)
			l.mustSucceedInGuest(3, isHalted)

			l.mustRunWithFault("leave", 1, leaveStep, l.aboutGuest(3, ref))
			l.wantServers(2)

			l.mustRunWithFault("clean", 3, cleanStep, l.asServer, keepingInstallation)
			l.mustSucceedInGuest(3, "test ! -e "+k3s.EtcdMember)

			l.mustRunWithFault("join", 3, joinStep, through)
			l.mustSucceedInGuest(3, runsK3s, hasJoined)
			l.wantServers(3)
		}
	})
}

func TestSweepHaltOfOneOfTwoServers(t *testing.T) {
	t.Parallel()
	runSweep(t, 2, 3, func(l *sweptLab) func() {
		through := l.startCluster()
		return func() {
			ref := l.nodeRef(2)
			l.mustRunWithFault("leave and halt", 2, haltStep, func(r *agentv1.RunRequest) { r.Step.LeavesFirst = true })
			l.mustSucceedInGuest(2, isHalted)

			if err := l.tryLeave(new(injector), 2, ref); err != nil {
				l.t.Fatalf("leave: %v", err)
			}
			l.wantServers(1)

			l.mustRun(2, cleanStep, l.asServer, keepingInstallation)
			l.mustRun(2, joinStep, through)
		}
	})
}

// asUpdate turns a request into an update to a version, with its images and one setting.
func (l *lab) asUpdate(version, key, value string) func(*agentv1.RunRequest) {
	l.write("files/k3s-next", labk3s.StandInBinary(version))
	l.write("files/images.tar", []byte(version))
	return func(r *agentv1.RunRequest) {
		l.asServer(r)
		r.K3S.Version = version
		r.K3S.Binary = filepath.Join(l.dir, "files/k3s-next")
		r.K3S.Images = filepath.Join(l.dir, "files/images.tar")
		r.K3S.ConfigYaml = key + ": " + value
		r.Step.Changes = []*homelabv1.Change{{Setting: "k3s.config." + key, To: value}}
	}
}

func runsVersion(version string) string {
	return "k3s --version | grep -F " + version + " && k3s kubectl get nodes -o json | grep -qF " + version
}

func TestSweepUpdate(t *testing.T) {
	t.Parallel()
	runSweep(t, 1, 2, func(l *sweptLab) func() {
		l.startCluster()
		return func() {
			version := fmt.Sprintf("v1.35.%d+k3s1", l.run)
			folder := fmt.Sprint("/snapshots-", l.run)
			l.mustRunWithFault("update", 1, updateStep, l.asUpdate(version, "etcd-snapshot-dir", folder))
			l.mustSucceedInGuest(1, runsK3s, hasData, runsVersion(version), "! "+k3s.HasRollbackScript,
				"grep "+folder+" "+k3s.ConfigPath, "grep -F "+version+" "+k3s.ImagesDir+"/images.tar")
		}
	})
}

// wantRollback fails unless a step reports a successful rollback.
func (l *lab) wantRollback(err error) {
	l.t.Helper()
	if errdefs.KindOf(err) != errdefs.ErrRefused || !strings.Contains(err.Error(), "and the node is healthy") {
		l.t.Fatalf("got %v, want a rollback to a healthy node", err)
	}
}

func TestSweepRollbackOfAnUpdate(t *testing.T) {
	t.Parallel()
	runSweep(t, 1, 2, func(l *sweptLab) func() {
		l.startCluster()
		l.after = "script" // TestSweepUpdate has the earlier calls
		return func() {
			l.wantRollback(l.runWithFault("failing update", 1, updateStep, l.asUpdate("v1.35.1+k3s1", "flannel-iface", "absent")))
			l.mustSucceedInGuest(1, runsK3s, hasData, runsVersion(release), "! "+k3s.HasRollbackScript, "! grep absent "+k3s.ConfigPath)
		}
	})
}

// installForeign starts a cluster as a user does, with the install script.
func (l *lab) installForeign() {
	l.t.Helper()
	l.mustSucceedInGuest(1, "echo "+sh.Quote(string(labk3s.InstallScript))+" | INSTALL_K3S_VERSION="+release+" sh -s - server --cluster-init", writeData)
}

func TestSweepTakeover(t *testing.T) {
	t.Parallel()
	runSweep(t, 1, 2, func(l *sweptLab) func() {
		l.installForeign()
		return func() {
			l.mustRunWithFault("takeover", 1, takeoverStep, l.asServer)
			l.mustSucceedInGuest(1, runsK3s, hasData, hasJoined, "grep cluster-init "+k3s.ConfigPath, "! grep cluster-init /etc/systemd/system/k3s.service")

			// The saved files must be those of the old installation.
			l.mustSucceedInGuest(1, "cd "+k3s.OriginalDir+" && mv managed moving", k3s.RollBackTakeover.Script(k3s.Server), isForeign, "rm "+markerPath)
		}
	})
}

func TestSweepRollbackOfATakeover(t *testing.T) {
	t.Parallel()
	runSweep(t, 1, 2, func(l *sweptLab) func() {
		l.installForeign()
		l.write("files/install.sh", []byte("#!/bin/sh\necho broken >/etc/systemd/system/k3s.service; exit 1\n"))
		l.after = "place" // TestSweepTakeover has the earlier calls
		return func() {
			l.wantRollback(l.runWithFault("failing takeover", 1, takeoverStep, l.asServer))
			l.mustSucceedInGuest(1, runsK3s, hasData, isForeign)
		}
	})
}

func TestSweepRestore(t *testing.T) {
	t.Parallel()
	runSweep(t, 1, 2, func(l *sweptLab) func() {
		l.startCluster()
		snap := l.takeSnapshot()
		return func() {
			l.mustSucceedInGuest(1, "k3s kubectl label node k3s-1 --overwrite data=damaged", "rm -rf "+k3s.OldServerDir)
			restoring := l.asRestore(snap)
			l.mustRun(1, haltStep, restoring)

			l.mustRunWithFault("save and clean", 1, cleanStep, restoring)
			l.mustSucceedInGuest(1, "test -d "+k3s.OldServerDir+"/db/etcd/member")

			l.mustRunWithFault("restore", 1, restoreStep, restoring)
			l.mustSucceedInGuest(1, runsK3s, hasData, hasJoined)
		}
	})
}
