package cli

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/test/expect"
)

// newRigWithOtherVersion returns a fleet whose controller has another version than hlctl.
func newRigWithOtherVersion(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	scenes["fleet"](r.Fake)
	r.Release = "v1.2.0-3-g185ad63"
	return r
}

var otherVersionAdvice = []string{"v1.2.0-3-g185ad63", "devel", "hlctl hosts upgrade", "git checkout 185ad63 && make install"}

func TestCommandsRefuseAControllerWithAnotherVersion(t *testing.T) {
	r := newRigWithOtherVersion(t)
	for _, command := range []string{
		"plan", "apply --yes", "guests", "guests restart k3s-1 --yes", "status -o json", "k3s status", "images", "volumes", "runs", "runs follow",
		"update --yes", "backup create", "token create pve9", "trust rotate-gossip", "notify ls", "kubeconfig", "dashboard --no-browser",
	} {
		got := r.Run(strings.Fields(command)...)
		clitest.Fails(t, got, otherVersionAdvice...)
		expect.Equal(t, "output of "+command, got.Out, "")
	}
	expect.Equal(t, "plans", len(r.PlanRequests), 0)
}

func TestFrozenCommandsWorkWithAnotherVersion(t *testing.T) {
	r := newRigWithOtherVersion(t)
	for _, command := range []string{"version", "pause", "resume", "trust", "trust revoke agent@pve4"} {
		clitest.Succeeds(t, r.Run(strings.Fields(command)...))
	}
	clitest.Lacks(t, r.Run("spec").Err, "nothing was done")
}

func TestOnlyHostsAreShownWithAnotherVersion(t *testing.T) {
	r := newRigWithOtherVersion(t)
	for command, code := range map[string]int{"hosts": 0, "status": 1, "doctor": 3} {
		got := r.Run(command)
		said := strings.Join(strings.Fields(got.Out+got.Err), " ")
		expect.Equal(t, "exit code of "+command, got.Code, code)
		clitest.Contains(t, said, append(otherVersionAdvice, "pve1 online")...)
		clitest.Lacks(t, said, "k3s-1", "hlctl plan", "hlctl hosts add")
	}
}
