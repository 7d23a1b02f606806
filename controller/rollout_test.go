package controller

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// bootsSince returns a function that counts the boots of each guest from now on.
func (f *cliFleet) bootsSince() func() []int {
	var before []int
	f.eachVM(func(vm *fakeVM) { before = append(before, vm.system.boots) })
	return func() (boots []int) {
		f.eachVM(func(vm *fakeVM) { boots = append(boots, vm.system.boots-before[len(boots)]) })
		return boots
	}
}

// refuseStep makes the step with that id fail. The empty id ends that.
func (f *cliFleet) refuseStep(id string) {
	around := func(s *homelabv1.Step, do func() error) error {
		if s.GetId() == id {
			return errdefs.Errorf(errdefs.ErrRefused, "exit 1")
		}
		return do()
	}
	f.around.Store(&around)
}

func (f *cliFleet) mustFailInPart(line string) {
	f.T.Helper()
	if code, out := f.hlctl(f.T.Context(), strings.Fields(line)...); code != 3 {
		f.T.Fatalf("exit code = %d, want 3\n%s", code, out)
	}
}

func TestUpdateStopsAtTheFirstFailedInstallation(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 3)
	f.offerKernel("k3s-1", "k3s-2", "k3s-3")
	boots := f.bootsSince()

	f.refuseStep("install/pve2/k3s-2")
	f.mustFailInPart("update --yes")
	expect.DeepEqual(t, "boots", boots(), []int{1, 0, 0})
	f.withLock(func() { expect.Absent(t, fmt.Sprint(f.steps), "install/pve3/k3s-3") })

	f.refuseStep("")
	f.mustRun("update --yes")
	expect.DeepEqual(t, "boots", boots(), []int{1, 1, 1})
}

func TestUpdateChangesNoHostIfTheLastOneIsRefused(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 3)
	f.offerKernel("pve1", "pve2", "pve3", "k3s-1")
	f.withLock(func() {
		f.agents["pve3"].system.removals = []string{"proxmox-ve"}
		f.steps = nil
	})

	code, out := f.hlctl(t.Context(), "update", "--hosts", "--yes")
	expect.Equal(t, "refused", code != 0, true)
	expect.Contains(t, out, "proxmox-ve")
	f.withLock(func() { expect.None(t, "steps", f.steps) })
}

func TestVerifyFailureProtectsTheOtherGuests(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 3)
	f.editSpecFile("  user: ubuntu\n", "  user: ubuntu\n  verify: [test -e /dev/dri]\n")
	f.mustRun("apply -f homelab.yaml --yes")
	boots := f.bootsSince()

	f.refuseStep("verify/pve1/k3s-1")
	f.mustFailInPart("guests restart k3s-1 k3s-2 k3s-3 --yes")
	expect.Contains(t, fmt.Sprint(f.c.problems(t)), "verify-failed:k3s-1")
	f.mustFailInPart("apply -f homelab.yaml --yes")
	f.mustFailInPart("guests restart k3s-2 k3s-3 --yes")
	expect.DeepEqual(t, "boots", boots(), []int{1, 0, 0})

	f.refuseStep("")
	f.mustRun("guests restart k3s-2 k3s-3 --yes")
	expect.DeepEqual(t, "boots", boots(), []int{1, 1, 1})
	expect.Absent(t, fmt.Sprint(f.c.problems(t)), "verify-failed")
}

func (f *cliFleet) editSpecFile(from, to string) {
	f.Write("homelab.yaml", bytes.Replace(must(os.ReadFile(f.Path("homelab.yaml"))), []byte(from), []byte(to), 1))
}

func TestRecreateFinishesAnUpgradeThatBeganByHand(t *testing.T) {
	t.Parallel()
	const next = "v1.35.1+k3s1"
	f := newCLIFleet(t, 3)
	f.withLock(func() {
		f.Nodes["k3s-1"].Version = next
		f.Nodes["k3s-2"].Version = next
	})
	_, out := f.hlctl(t.Context(), "apply", "-f", "homelab.yaml", "--yes")
	expect.Contains(t, out, "--back")

	f.editSpecFile("v1.35.0+k3s1", next)
	f.mustRun("apply -f homelab.yaml --yes --no-restart")
	f.mustRun("guests recreate k3s-3 --yes")
	f.withLock(func() { expect.Equal(t, "version", f.Nodes["k3s-3"].GetVersion(), next) })
}

func TestApplyThatLeavesWorkIsPartial(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 4)
	f.mustRun("guests stop k3s-4 --yes")
	f.editSpecFile("v1.35.0+k3s1", "v1.35.1+k3s1")
	f.withLock(func() {
		for _, server := range []string{"k3s-1", "k3s-2", "k3s-3"} {
			f.Nodes[server].Version = "v1.35.1+k3s1"
		}
	})

	code, out := f.hlctl(t.Context(), "apply", "-f", "homelab.yaml", "--yes")
	expect.Equal(t, "exit code of\n"+out, code, 3)
	expect.Contains(t, out, "some work needs another apply")

	f.mustRun("apply -f homelab.yaml --yes")
	f.mustRun("plan -f homelab.yaml")
}
