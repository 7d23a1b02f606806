package hosts

import (
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func controllerRuns(h *onhosttest.Host) bool { return h.Daemon(onhost.ControllerService).Version != "" }

func TestControllerIsUpgradedBeforeAHostThatIsNamedAlone(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts, "pve3"), "Not managed until upgraded: pve2.")
	wantChanges(t, hosts, installNew, "", installNew)

	hosts[0].Stop() // once the controller matches, its host is not needed
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts[1:2], "pve2"))
	wantChanges(t, hosts, "", installNew, "")
}

func TestControllerOnADisabledHostIsUpgraded(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	r.Fleet.Hosts[0].State = homelabv1.HostState_HOST_STATE_DISABLED
	r.Fleet.Hosts[2].State = homelabv1.HostState_HOST_STATE_DISABLED
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts), "pve3 was skipped: the host is disabled")
	wantChanges(t, hosts, installNew, installNew, "")
}

func TestNoHostIsUpgradedUnlessTheControllerCanBe(t *testing.T) {
	for why, hinder := range map[string]func(*onhosttest.Host){
		"could not log in":      (*onhosttest.Host).Stop,
		"architecture is arm64": func(h *onhosttest.Host) { h.Arch = "arm64" },
	} {
		r, hosts := newUpgradeRig(t)
		hinder(hosts[0])
		clitest.Fails(t, r.upgrade(t.Context(), hosts), "controller-1 at 127.0.0.1 has version v1.2.0, and must be upgraded first", why)
		wantChanges(t, hosts, "", "", "")
	}
}

func TestOtherControllersAreStoppedUntilTheirTurn(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[2].InstallController("controller-2")
	hosts[0].Before = func(argv []string) {
		if slices.Contains(argv, "--install") && controllerRuns(hosts[2]) {
			t.Error("controller-2 runs while controller-1 gets another version")
		}
	}

	clitest.Succeeds(t, r.upgrade(t.Context(), hosts))
	wantChanges(t, hosts, installNew, installNew, "stop, "+installNew)
	expect.Equal(t, "controller-2 runs", controllerRuns(hosts[2]), true)
}

func TestOtherControllersStartAgainAfterARollback(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[2].InstallController("controller-2")
	r.makeUnhealthyAfterUpgrade(hosts[0])

	clitest.Fails(t, r.upgrade(t.Context(), hosts), "rolled back to 1.2.0, and the host is online")
	expect.Equal(t, "controller-2 runs", controllerRuns(hosts[2]), true)
	r.wantNoPause()
}

func TestRolledBackControllerDoesNotRunBesideAnUpgradedOne(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[2].InstallController("controller-2")
	r.makeUnhealthyAfterUpgrade(hosts[2])

	clitest.Fails(t, r.upgrade(t.Context(), hosts), "controller controller-2 stays stopped until pve3 is upgraded")
	expect.Equal(t, "controller-2 runs", controllerRuns(hosts[2]), false)

	clear(hosts[2].BrokenVersions)
	r.ready = longTimeouts
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts))
	expect.Equal(t, "controller-2 runs", controllerRuns(hosts[2]), true)
}

func TestUpgradeStartsAControllerThatAnInterruptionLeftStopped(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[2].InstallController("controller-2")
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts))

	hosts[2].Units[onhost.ControllerService].Active = false
	clitest.Succeeds(t, r.upgrade(t.Context(), hosts))
	expect.Equal(t, "controller-2 runs", controllerRuns(hosts[2]), true)
}

func TestUpgradeEndsItsPauseIfTheNewControllerWordsItDifferently(t *testing.T) {
	r, hosts := newUpgradeRig(t)
	hosts[0].Before = func(argv []string) {
		r.Mu.Lock()
		defer r.Mu.Unlock()
		if slices.Contains(argv, "--install") {
			r.Paused = strings.Replace(r.Paused, "hlctl resume", "hlctl resume!", 1)
		}
	}

	clitest.Succeeds(t, r.upgrade(t.Context(), hosts))
	r.wantNoPause()
}

func TestAddAndRemoveRefuseAControllerWithAnotherVersion(t *testing.T) {
	a, h := newAddRigWithHost(t)
	a.Release = "v1.2.0"
	clitest.Fails(t, a.add(h), "the controller has version v1.2.0", "hlctl hosts upgrade")
	expect.Equal(t, "commands on the new host", len(h.Calls), 0)

	r, hosts := newUpgradeRig(t)
	clitest.Fails(t, r.Run("hosts", "remove", "pve2", "--yes", "--ssh", hosts[1].Target()), "the controller has version v1.2.0")
	expect.Equal(t, "commands on the host to remove", len(hosts[1].Calls), 0)
}
