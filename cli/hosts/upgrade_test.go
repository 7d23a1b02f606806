package hosts

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/test/expect"
)

// The changes that an upgrade and a rollback make on a host.
const (
	installNew = "install homelab_1.3.0_amd64.deb"
	installOld = "install homelab_1.2.0_amd64.deb"
)

// newUpgradeRig returns a fleet of three, with the controller on the first, and hlctl with a
// package of version 1.3.0.
func newUpgradeRig(t *testing.T) (*hostsRig, []*onhosttest.Host) {
	t.Helper()
	r := newHostsRig(t)
	hosts := []*onhosttest.Host{r.StartEnrolledHost("pve1", "1.2.0"), r.StartEnrolledHost("pve2", "1.2.0"), r.StartEnrolledHost("pve3", "1.2.0")}
	hosts[0].InstallController("controller-1")
	if err := os.Mkdir(r.Path("packages"), 0o700); err != nil {
		t.Fatal(err)
	}
	r.Write("packages/homelab_1.3.0_amd64.deb", onhosttest.Deb("1.3.0"))
	return r, hosts
}

// upgrade runs hosts upgrade with the SSH addresses of the hosts, and with args.
func (r *hostsRig) upgrade(ctx context.Context, hosts []*onhosttest.Host, args ...string) clitest.Result {
	args = append([]string{"hosts", "upgrade", "--from", r.Path("packages"), "--checksum", onhost.SHA256([]byte(onhosttest.Deb("1.3.0")))}, args...)
	for _, m := range hosts {
		args = append(args, "--ssh", clitest.SSHFlagValue(m))
	}
	return r.RunWith(ctx, strings.NewReader(""), nil, args...)
}

// makeUnhealthyAfterUpgrade makes the hosts unhealthy with version 1.3.0. It shortens the timeout, also for the healthy hosts.
func (r *hostsRig) makeUnhealthyAfterUpgrade(hosts ...*onhosttest.Host) {
	r.ready.timeout = time.Second
	for _, m := range hosts {
		m.BrokenVersions["1.3.0"] = true
	}
}

func TestHostsAreUpgradedOneAfterTheOtherWithTheControllerFirst(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	*hosts[0].Units[onhost.ControllerService] = onhosttest.Unit{}
	hosts[2].InstallController("controller-1")
	var order []string
	for _, m := range hosts {
		m.Before = func(argv []string) {
			if !slices.Contains(argv, "--install") {
				return
			}
			order = append(order, m.Hostname)
			r.Mu.Lock()
			defer r.Mu.Unlock()
			if !strings.Contains(r.Paused, "hlctl hosts upgrade of pve3, pve1, pve2 to 1.3.0") {
				t.Errorf("%s is upgraded, so runs can start: %q", m.Hostname, r.Paused)
			}
		}
	}

	got := r.upgrade(t.Context(), hosts)
	clitest.Succeeds(t, got)
	if diff := cmp.Diff([]string{"pve3", "pve1", "pve2"}, order); diff != "" {
		t.Errorf("order (-want +got):\n%s", diff)
	}
	r.wantNoPause()
	wantChanges(t, hosts, installNew, installNew, installNew)

	got = r.upgrade(t.Context(), hosts)
	clitest.Succeeds(t, got)
	clitest.Lacks(t, got.Out, "are paused")
	wantChanges(t, hosts, "", "", "")
}

func TestUpgradeRollsBackAnUnreadyHostAndTouchesNoOther(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	r.makeUnhealthyAfterUpgrade(hosts[1])
	got := r.upgrade(t.Context(), hosts)
	clitest.Fails(t, got, "rolled back to 1.2.0; the host agent responds")
	wantChanges(t, hosts, installNew, installNew+", "+installOld, "")
	r.wantNoPause()

	got = r.upgrade(t.Context(), hosts, "-o", "json")
	var docs []upgradeDoc
	clitest.Fails(t, got)
	clitest.Decode(t, got, &docs)
	if len(docs) != 3 {
		t.Fatalf("hosts = %v, want 3", len(docs))
	}
	if docs[1].Result != resultReverted {
		t.Errorf("second result = %v, want %v", docs[1].Result, resultReverted)
	}
	if docs[2].Result != resultUntouched {
		t.Errorf("third result = %v, want %v", docs[2].Result, resultUntouched)
	}
}

func TestUpgradeRollsBackAControllerThatDoesNotComeBack(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	r.makeUnhealthyAfterUpgrade(hosts[0])
	clitest.Fails(t, r.upgrade(t.Context(), hosts, "pve1"), "controller controller-1 has version v1.2.0, not devel",
		"rolled back to 1.2.0, and the host is online")
}

func TestPackageThatDpkgRefusesChangesNothing(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[1].Fails["dpkg --install "+onhost.PackagePath("1.3.0")] = "dpkg: error: the archive is damaged"
	clitest.Fails(t, r.upgrade(t.Context(), hosts), "the host still has 1.2.0: ", "the archive is damaged", "not upgraded: pve3")
	wantChanges(t, hosts, installNew, "", "")
	r.wantNoPause()
}

func TestUpgradeAsksIfItCannotRollBack(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	delete(hosts[2].Files, onhost.PackagePath("1.2.0"))
	hosts[1].Files[onhost.PackagePath("1.2.0")] = onhosttest.Deb("1.1.0") // not the version in the file's name
	clitest.Fails(t, r.upgrade(t.Context(), hosts), "on pve2 and pve3, the installed package is not in /var/cache/homelab", "--no-way-back")
	wantChanges(t, hosts, "", "", "")
	r.wantNoPause()

	r.makeUnhealthyAfterUpgrade(hosts[2])
	got := r.upgrade(t.Context(), hosts, "--no-way-back")
	clitest.Fails(t, got, "the host has no old package to roll back to")
	wantChanges(t, hosts, installNew, installNew, installNew)
}

func TestUpgradeChangesNoHostDuringARun(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	r.Fleet.Run = 7
	clitest.Fails(t, r.upgrade(t.Context(), hosts), "nothing was done: run 7 is still running; repeat this command when it has finished")

	// A run that starts after the hosts were inspected, and before the pause.
	r.Fleet.Run = 0
	hosts[2].Before = func([]string) {
		r.Mu.Lock()
		defer r.Mu.Unlock()
		r.Fleet.Run = 8
	}
	got := r.upgrade(t.Context(), hosts)
	clitest.Fails(t, got, "nothing was done: run 8 is still running")
	r.wantNoPause()
	wantChanges(t, hosts, "", "", "")
}

func TestUpgradeKeepsTheUsersPause(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	r.Paused = "moving house (by admin@laptop since 2026-03-01 14:00)"
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts, "pve1"))
	if !strings.HasPrefix(r.Paused, "moving house") {
		t.Errorf("pause = %q, want the user's own", r.Paused)
	}

	r.Paused = "hlctl hosts upgrade of pve1 to 1.3.0 (by admin@desk since 2026-03-01 14:00); end it with: hlctl resume"
	clitest.Fails(t, r.upgrade(t.Context(), hosts), "another hlctl hosts command is running, or was interrupted")
	wantChanges(t, hosts[1:2], "")
}

func TestUpgradeStopsWhenSomebodyEndsItsPause(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[1].Before = func(argv []string) {
		if slices.Contains(argv, "--install") {
			_, _ = r.Resume(t.Context(), &controllerv1.ResumeRequest{})
		}
	}

	clitest.Fails(t, r.upgrade(t.Context(), hosts), "somebody resumed changes (hlctl resume), so runs can start\n  not upgraded: pve3")
	wantChanges(t, hosts, installNew, installNew, "")
}

func TestCtrlCStopsAnUpgradeAfterTheCurrentHost(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	ctx, stop := context.WithCancel(t.Context())
	hosts[1].Before = func(argv []string) {
		if slices.Contains(argv, "--install") {
			stop()
		}
	}

	got := r.upgrade(ctx, hosts)
	clitest.Fails(t, got, "interrupted: finishing the upgrade of pve2 first", "not upgraded: pve3")
	clitest.Contains(t, got.Out, "online with the new version after")
	wantChanges(t, hosts, installNew, installNew, "")
	r.wantNoPause()
}

func TestUpgradeReconnectsDuringDpkg(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	cut := false
	hosts[1].Before = func(argv []string) {
		if slices.Contains(argv, "--install") && !cut {
			cut = true
			hosts[1].CloseConnections()
		}
	}
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts), "connecting again")
}

func TestUpgradeSkipsAnUnreachableHost(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[1].Stop()
	got := r.upgrade(t.Context(), hosts)
	clitest.Wants(t, got, 3)
	clitest.Contains(t, got.Out, "pve2 was skipped: ssh to 127.0.0.1:")
	clitest.Contains(t, got.Out, "Not managed until upgraded: pve2.")
	clitest.Fails(t, r.upgrade(t.Context(), hosts[1:2], "pve2"))
	wantChanges(t, hosts, installNew, "", installNew)
}

func TestHostOfAnotherArchitectureIsSkippedUntouched(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[1].Arch = "arm64"
	got := r.upgrade(t.Context(), hosts)
	clitest.Wants(t, got, 3)
	clitest.Contains(t, got.Out, "pve2 was skipped: the host's architecture is arm64")
	wantChanges(t, hosts[1:2], "")
}

func TestUpgradeDowngradesOnlyOnRequest(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[2].InstallAgent("1.4.0")
	got := r.upgrade(t.Context(), hosts)
	clitest.Fails(t, got, "host pve3: the installed package 1.4.0 is newer than package 1.3.0")
	wantChanges(t, hosts, "", "", "")

	clitest.Succeeds(t, r.upgrade(t.Context(), hosts, "--downgrade"))
	wantChanges(t, hosts[2:], installNew)
}

func TestPauseReportsAFailedResume(t *testing.T) {
	r, _ := newUpgradeRig(t)
	r.ResumeFails = true
	ctx, stop := context.WithCancel(t.Context())
	stop()
	env := r.Env(strings.NewReader(""), io.Discard, io.Discard)
	env.Config = r.Path("hlctl.yaml")
	wait := r.ready
	wait.release = 10 * time.Millisecond

	h, err := pauseRuns(t.Context(), env, wait, "upgrade of pve1")
	if err != nil {
		t.Fatal(err)
	}
	err = h.end(ctx, nil)
	if err == nil {
		t.Fatal("end succeeded, want an error")
	}
	clitest.Contains(t, err.Error(), "all changes are still PAUSED", "hlctl resume")
}

func TestUpgradeRefusesAHostWithAnotherName(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	clitest.Fails(t, r.upgrade(t.Context(), nil, "pve2", "--ssh", hosts[2].Target()), "is not pve2: its /etc/homelab/agent.yaml has the name pve3")
	if did := clitest.ChangesOn(hosts); strings.Join(did, "") != "" {
		t.Errorf("done: %v", did)
	}
}

func TestUpgradeRemovesTheIssuingKeyThatTheHostHas(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[0].Files[onhost.ControllerState+"/"+onhost.IssuingKey] = "installed"
	folder := r.Path("controller-controller-1")
	expect.NoError(t, "Mkdir", os.Mkdir(folder, 0o700))

	for _, key := range []string{"another", "installed"} {
		r.Write("controller-controller-1/"+onhost.IssuingKey, key)
		clitest.Succeeds(t, r.upgrade(t.Context(), hosts))

		_, err := os.Stat(folder)
		expect.Equal(t, "the folder with the key "+key+" exists", err == nil, key == "another")
	}
}
