package plan_test

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/test/expect"
)

func TestConnectedCopyOfAGuestIsAProblem(t *testing.T) {
	const startsAtBoot, runs = "qm set 150 --onboot 0", "qm stop 150; qm set 150 --onboot 0"
	for name, tc := range map[string]struct {
		change func(*plantest.World, *plantest.VM)
		fix    string
	}{
		"starts at boot": {func(*plantest.World, *plantest.VM) {}, startsAtBoot},
		"runs": {func(_ *plantest.World, vm *plantest.VM) {
			vm.OnBoot = false
			vm.Power = homelabv1.Power_POWER_RUNNING
		}, runs},
		"is retired, under an earlier name, and runs": {func(w *plantest.World, vm *plantest.VM) {
			vm.Mark = w.Mark(mark.RetiredName("earlier"), 150, vm.UUID, 1)
			vm.Power = homelabv1.Power_POWER_RUNNING
		}, runs},
		"stays off":     {func(_ *plantest.World, vm *plantest.VM) { vm.OnBoot = false }, ""},
		"is a template": {func(_ *plantest.World, vm *plantest.VM) { vm.Template = true }, ""},
		"has no link":   {func(_ *plantest.World, vm *plantest.VM) { vm.Hardware.Nics[0].Options["link_down"] = "1" }, ""},
		"is of another fleet": {func(_ *plantest.World, vm *plantest.VM) {
			vm.Mark = strings.Replace(vm.Mark, plantest.Fleet, "other", 1)
		}, ""},
		"is all that is left": {func(w *plantest.World, _ *plantest.VM) { loseVM(w, "worker-1") }, ""},
	} {
		w := applyFirstPlan(t, newQuickStart(t, 1))
		worker := w.Nodes["worker-1"].VM
		trial := &plantest.VM{
			VMID: 150, Name: worker.Name, UUID: worker.UUID, Mark: worker.Mark, Power: homelabv1.Power_POWER_STOPPED, OnBoot: true,
			Hardware: &homelabv1.Hardware{Nics: []*homelabv1.Nic{{Bridge: "vmbr0", Options: map[string]string{}}}},
		}
		w.Hosts["pve1"].VMs[150] = trial
		tc.change(w, trial)

		fix := ""
		for _, p := range problemsOf(w.Desired(), w.Observed(), w.Now) {
			if p.Kind == problem.GuestCopy {
				fix = p.Fix.Line()
				expect.Equal(t, name+": critical", p.Severity == problem.Critical, tc.fix == runs)
			}
		}
		expect.Equal(t, name+": fix", fix, tc.fix)
	}
}
