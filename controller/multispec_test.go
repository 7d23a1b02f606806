package controller

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// plainSpec returns a Spec on three hosts whose guests NAME-1 to NAME-n have data disks, and form no cluster. Their VMIDs and
// addresses begin after first.
func plainSpec(name string, first, n int) []byte {
	base := string(fleettest.Spec(3))
	text := strings.Replace(base[:strings.Index(base, "\nguests:")], "\nname: lab", "\nname: "+name, 1) + "\nguests:\n"
	for i := 1; i <= n; i++ {
		text += fmt.Sprintf("  %s-%d: {host: pve%[2]d, vmid: %d, networks: [{network: lan, ip: 10.0.0.%[3]d/24}], dataDisks: [{slot: scsi1, storage: disks, size: 1GiB}]}\n", name, i, first+i)
	}
	return []byte(text)
}

// twoSpecs returns a fleet with the Specs home and trial, of which trial is the default.
func twoSpecs(t *testing.T) (*fakeFleet, *testController) {
	t.Helper()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), plainSpec("home", 210, 3), "", true).mustBeComplete(t)
	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: plainSpec("trial", 220, 3), Yes: true, NewSpec: "trial"}).mustBeComplete(t)
	return f, c
}

// describeSpecResources describes the VMs, disks and records of a Spec whose guests begin with its name.
func describeSpecResources(t *testing.T, f *fakeFleet, c *testController, name string) string {
	t.Helper()
	one := must(c.Specs(t.Context())).ByName(name)
	if one == nil {
		return ""
	}
	lines := []string{string(one.Text), string(one.Choices), fmt.Sprint(must(c.Store.Images.All(t.Context(), one.ID)))}
	for guest, rec := range must(c.Store.Guests.All(t.Context())) {
		if strings.HasPrefix(guest, name) {
			lines = append(lines, fmt.Sprint(guest, rec.Host, rec.VMID, rec.UUID, rec.Generation, rec.MACs, rec.Placeholder, rec.Deleted))
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for host, a := range f.agents {
		for id, vm := range a.vms {
			if strings.Contains(vm.id.GetGuest(), name) {
				lines = append(lines, fmt.Sprint(host, id, vm.id.GetMark(), vm.power, vm.started, vm.disks))
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// randomCommand returns a random request for a Spec, with everything confirmed that either Spec has.
func randomCommand(r *rand.Rand, name string, first int) *controllerv1.ApplyRequest {
	req := &controllerv1.ApplyRequest{Yes: true, NewSpec: name, Destroy: []string{"home", "trial"}}
	for i := 1; i <= 3; i++ {
		req.Destroy = append(req.Destroy, fmt.Sprint("home-", i), fmt.Sprint("trial-", i))
	}
	kinds := []controllerv1.OperationKind{
		opRecreate, opDelete, opStop, opStart, opDestroy, controllerv1.OperationKind_OPERATION_KIND_UNDO, controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL,
		controllerv1.OperationKind_OPERATION_KIND_CLEAR_ORPHANS, controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES, controllerv1.OperationKind_OPERATION_KIND_FREE,
	}
	if i := r.IntN(len(kinds) + 6); i < len(kinds) { // the guest and the VM may be those of the other Spec
		req.Operation = &controllerv1.Operation{Kind: kinds[i], DataDisks: r.IntN(2) == 0, Vmid: []int32{200, 201, 202, 298, 299}[r.IntN(5)]}
		if !slices.Contains(kinds[6:], kinds[i]) && kinds[i] != opDestroy {
			req.Operation.Guest = req.GetDestroy()[2+r.IntN(6)]
		}
		return req
	}
	req.Spec, req.Prune = plainSpec(name, first, 1+r.IntN(3)), r.IntN(2) == 0
	return req
}

func TestCommandForOneSpecNeverChangesAnother(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			f, c := twoSpecs(t)
			r := rand.New(rand.NewPCG(seed, 43))
			names := []string{"home", "trial"}
			done := 0

			for range 40 {
				i := r.IntN(2)
				name, other := names[i], names[1-i]
				before := describeSpecResources(t, f, c, other)
				req := randomCommand(r, name, 210+10*i)
				wasDestroyed := before != "" && must(c.Specs(t.Context())).ByName(other).Destroyed

				o := c.sendApply(rpc.WithSpec(t.Context(), name), req)
				done += int(min(o.summary.GetDone(), 1))
				after := describeSpecResources(t, f, c, other)
				if forgotten := wasDestroyed && after == ""; after != before && !forgotten {
					t.Fatalf("%v for %s: %v\n%s", req.GetOperation(), name, stepIDs(o), cmp.Diff(before, after))
				}
			}

			if done < 10 {
				t.Errorf("only %d commands did something", done)
			}
		})
	}
}

func TestEverySpecIsWatchedAndAGuestsNameFindsItsSpec(t *testing.T) {
	t.Parallel()
	f, c := twoSpecs(t)
	f.mu.Lock()
	f.powerOff(f.agents["pve2"].vms[212])
	f.mu.Unlock()
	if ids := c.problems(t); !slices.Equal(ids, []string{"guest-stopped:home-2"}) {
		t.Errorf("problems %v", ids)
	}

	only := must(c.client.Status(rpc.WithSpec(t.Context(), "home"), &controllerv1.StatusRequest{}))
	if only.GetSpec() != "home" {
		t.Errorf("status of home: only.Spec = %q, want home", only.GetSpec())
	}
	if got := len(only.GetOtherSpecs()) + len(only.GetDropped()); got > 0 {
		t.Errorf("status of home: other Specs and dropped guests = %v, want 0", got)
	}
	if got := only.GetGuests()[0].GetHealth(); got != controllerv1.Health_HEALTH_HEALTHY {
		t.Errorf("status of home: only.Guests[0].Health = %v, want HEALTH_HEALTHY", got)
	}

	c.runOperation(t, opStart, "home-2").mustBeComplete(t)
	if name := must(c.LastSpec(t.Context())).Name; name != "trial" {
		t.Errorf("the default became %s", name)
	}

	for text, says := range map[string]string{"trial-1:": "Spec home already has home-1", "vmid: 221": "another guest of homelab: home-1", "ip: 10.0.0.221/": "home-1 of Spec home"} {
		taken := strings.NewReplacer("trial", "home", "221", "211").Replace(text)
		c.runOperation(t, opDelete, "trial-1", "trial-1")
		o := c.apply(t.Context(), bytes.Replace(plainSpec("trial", 220, 3), []byte(text), []byte(taken), 1), "", true)
		if all := fmt.Sprint(o.err, o.plan.GetNotes()); !strings.Contains(all, says) {
			t.Errorf("%s: error and notes = %q, want it to contain %q", taken, all, says)
		}
		if len(o.plan.GetSteps()) > 0 {
			t.Errorf("%s: plan.Steps = %v, want none", taken, o.plan.GetSteps())
		}
	}
}

func TestProtectListOfASpecAppliesToAll(t *testing.T) {
	t.Parallel()
	_, c := twoSpecs(t)
	c.apply(t.Context(), append(plainSpec("home", 210, 3), "protect: [221, 224]\n"...), "", true)
	for _, o := range []outcome{c.runOperation(t, opDelete, "trial-1", "trial-1"), c.apply(t.Context(), bytes.Replace(plainSpec("trial", 220, 4), []byte("pve4"), []byte("pve1"), 1), "", true)} {
		all := fmt.Sprint(o.err, o.plan.GetNotes())
		expect.Contains(t, all, "is in the protect list of Spec home")
		if len(o.plan.GetSteps()) > 0 {
			t.Errorf("plan.Steps = %v, want none", o.plan.GetSteps())
		}
	}
}

func TestDrainAndUndrainCoverAllSpecs(t *testing.T) {
	t.Parallel()
	f, c := twoSpecs(t)
	onPve1 := func(kind controllerv1.OperationKind) *controllerv1.ApplyRequest {
		return &controllerv1.ApplyRequest{Yes: true, Operation: &controllerv1.Operation{Kind: kind, Host: "pve1"}}
	}
	running := func() (n int) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, vm := range f.agents["pve1"].vms {
			if vm.power == homelabv1.Power_POWER_RUNNING {
				n++
			}
		}
		return n
	}

	c.sendApply(t.Context(), onPve1(controllerv1.OperationKind_OPERATION_KIND_DRAIN)).mustBeComplete(t)
	if got := running(); got != 0 {
		t.Fatalf("running = %v, want 0", got)
	}
	if got := c.problems(t); len(got) > 0 {
		t.Fatalf("problems = %v, want none", got)
	}

	c.sendApply(t.Context(), onPve1(controllerv1.OperationKind_OPERATION_KIND_UNDRAIN)).mustBeComplete(t)
	drains := must(c.Store.Drains.All(t.Context()))
	if got := running(); got != 2 {
		t.Errorf("running = %v, want 2", got)
	}
	if len(drains) > 0 {
		t.Errorf("drains = %v, want none", drains)
	}
	if f.hasRunStep("destroy") {
		t.Error("the destroy step was sent, want none")
	}
}

func TestAfterTheLossOfTheRecordsEachSpecGetsItsGuestsBack(t *testing.T) {
	t.Parallel()
	f, c := twoSpecs(t)
	c.kill()
	if err := os.RemoveAll(f.Path("state/store")); err != nil {
		t.Fatal(err)
	}
	c = f.startController()

	for i, name := range []string{"home", "trial"} { // --prune leaves the guests that the file lacks: 3 of trial, then 1
		all := []string{"trial-1", "trial-2", "trial-3"}
		o := c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: plainSpec(name, 210+10*i, 3-i), Yes: true, NewSpec: name, Prune: true, Destroy: all})
		o.mustPlanNothing(t)
		if o.summary.GetRefused() > 0 {
			t.Fatalf("%s: refused = %v, want 0", name, o.summary.GetRefused())
		}
		if want := int32(3 - 2*i); o.summary.GetSkipped() != want {
			t.Fatalf("%s: skipped = %v, want %v", name, o.summary.GetSkipped(), want)
		}
	}
	c.runOperation(t, opDelete, "trial-3", "trial-3").mustBeComplete(t)
}

func TestDestroyedSpecYieldsAndIsForgottenAtTheNextApply(t *testing.T) {
	t.Parallel()
	_, c := twoSpecs(t)
	c.runOperation(t, controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL, "", "trial").mustBeComplete(t)
	c.sendApply(t.Context(), stopAll()).mustBeComplete(t)
	set := must(c.Specs(t.Context()))
	if set.Default.Name != "home" {
		t.Fatalf("set.Default.Name = %q, want home\n%d", set.Default.Name, len(set.All))
	}
	if set.ByName("trial") == nil {
		t.Fatal("Spec trial is forgotten, want it stored until the next apply")
	}

	c.apply(t.Context(), plainSpec("home", 210, 3), "", true)
	set = must(c.Specs(t.Context()))
	if len(set.All) != 1 {
		t.Errorf("set.All = %v, want one", set.All)
	}
	if set.Default.Name != "home" {
		t.Errorf("set.Default.Name = %q, want home", set.Default.Name)
	}
}

func TestNewGuestLeavesTheMemoryThatAnotherSpecNeedsAfterAPowerCut(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	large := func(name string, first int) []byte {
		return bytes.Replace(plainSpec(name, first, 1), []byte("memory: 2GiB"), []byte("memory: 40GiB"), 1)
	}

	c.apply(t.Context(), large("home", 210), "", true).mustBeComplete(t)
	f.mu.Lock()
	f.powerOff(f.agents["pve1"].vms[211])
	f.mu.Unlock()

	o := c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: large("trial", 220), Yes: true, NewSpec: "trial"})
	notes := fmt.Sprint(o.plan.GetNotes())
	expect.Contains(t, notes, "40 GiB for stopped guests of other Specs")
	if got := must(c.Specs(t.Context())).All; len(got) != 1 {
		t.Errorf("stored Specs = %v, want one", got)
	}
}

func TestRunIsRefusedIfAnotherSpecHasTakenAGuestsNameSinceItsCheck(t *testing.T) {
	t.Parallel()
	f, c := twoSpecs(t)
	const web = "  web: {host: pve1, vmid: 230, networks: [{network: lan, ip: 10.0.0.230/24}]"
	var once sync.Once
	f.channels = func(string, string) (string, error) { // it is asked after the check, and before the run
		once.Do(func() { c.apply(t.Context(), append(plainSpec("home", 210, 3), web+"}\n"...), "", true) })
		return "v1.35.0+k3s1", nil
	}

	o := c.apply(t.Context(), append(plainSpec("trial", 220, 3), web+", k3s: {role: server}}\nk3s: {version: stable}\n"...), "", true)
	expect.Error(t, o.err, errdefs.ErrRefused, "Spec home already has web")
	if owner := must(c.Specs(t.Context())).Owner("web"); owner == nil || owner.Name != "home" {
		t.Error("web does not belong to home")
	}
}
