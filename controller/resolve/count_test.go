package resolve_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestNodesThatGetMoreMemoryMustFitTogether(t *testing.T) {
	f := newFleet(t, 1)
	f.Hosts["pve1"].MemoryBytes = 32 << 30
	text := head + lan + "guests:\n  vm: {count: 3, memory: %s}\n"
	f.apply(fmt.Sprintf(text, "4G"))

	for memory, want := range map[string]int{"8G": 3, "12G": 2, "20G": 1} {
		f.Spec, _ = f.resolve(fmt.Sprintf(text, memory))
		p := f.Plan()
		grown := stepsOf(p, homelabv1.Action_ACTION_STOP)
		refused := 0
		for _, text := range notesOf(p, homelabv1.NoteKind_NOTE_KIND_REFUSED) {
			if strings.Contains(text, "needed, but pve1 has") {
				refused++
				t.Log(text)
			}
		}
		expect.Equal(t, "guests that grow to "+memory, grown, want)
		expect.Equal(t, "guests that are refused "+memory, refused, 3-want)
	}
}

func TestNewGuestWaitsForTheGuestThatMakesRoom(t *testing.T) {
	f := newFleet(t, 1)
	f.Hosts["pve1"].MemoryBytes = 16 << 30
	text := head + lan + "guests:\n  vm: {count: %d, memory: %s}\n"
	f.apply(fmt.Sprintf(text, 1, "12G"))
	f.Spec, _ = f.resolve(fmt.Sprintf(text, 2, "6G"))

	postponed := f.PlanWith(func(want *assess.Desired) { want.NoRestart = true })
	expect.Equal(t, "creations with --no-restart", stepsOf(postponed, homelabv1.Action_ACTION_CREATE), 0)

	expect.Contains(t, stepsBeforeCreation(f.Plan()), "boot/pve1/vm-1")
}

// An adopted VM keeps its size unless its own entry sets one, also through a restart.
func TestAdoptedGuestMakesNoRoomForADefault(t *testing.T) {
	f := newFleet(t, 1)
	f.Hosts["pve1"].MemoryBytes = 16 << 30
	f.apply(head + lan + "guests:\n  old: {memory: 12G}\n")

	rec := f.Records["old"]
	rec.Generation = 0
	f.Records["old"] = rec
	vm := f.Hosts["pve1"].VMs[rec.VMID]
	vm.Generation = 0
	vm.Mark = f.Mark("old", vm.VMID, vm.UUID, 0)

	text := head + lan + "defaults: {memory: 2G}\nguests:\n  old: {cpus: 4}\n  new: {memory: 6G%s}\n"
	_, r := f.resolve(fmt.Sprintf(text, ""))
	expect.Contains(t, questionsAndNotes(r), "6 GiB of memory needed")

	f.Spec, _ = f.mustResolve(fmt.Sprintf(text, ", host: pve1"))
	p := f.Plan()
	expect.Equal(t, "restarts", stepsOf(p, homelabv1.Action_ACTION_STOP), 1)
	expect.Equal(t, "creations", stepsOf(p, homelabv1.Action_ACTION_CREATE), 0)

	f.loseRecords()
	_, r = f.resolve("hosts: {pve1: {}}\n" + fmt.Sprintf(text, ""))
	expect.Contains(t, questionsAndNotes(r), "6 GiB of memory needed")
}

func TestNewGuestGetsTheMemoryThatIsPendingForAnother(t *testing.T) {
	f := newFleet(t, 1)
	f.Hosts["pve1"].MemoryBytes = 16 << 30
	text := head + lan + "guests:\n  vm: {count: %d, memory: %s}\n"
	f.apply(fmt.Sprintf(text, 1, "12G"))

	vm := f.vm("vm-1")
	vm.Hardware.MemoryBytes = 6 << 30
	vm.Pending = []string{"memory"}

	f.Spec, _ = f.mustResolve(fmt.Sprintf(text, 2, "6G"))
	expect.Contains(t, stepsBeforeCreation(f.Plan()), "boot/pve1/vm-1")
}

// With memory hotplug, the new size is set between the stop and the start.
func TestNewGuestGetsTheMemoryOfAGuestWithHotplug(t *testing.T) {
	f := newFleet(t, 1)
	f.Hosts["pve1"].MemoryBytes = 16 << 30
	text := head + lan + "guests:\n  vm: {count: %d, memory: %s, options: {hotplug: memory, numa: 1}}\n"
	f.apply(fmt.Sprintf(text, 1, "12G"))

	f.Spec, _ = f.mustResolve(fmt.Sprintf(text, 2, "6G"))
	expect.Contains(t, stepsBeforeCreation(f.Plan()), "boot/pve1/vm-1")
}

func stepsBeforeCreation(p *homelabv1.Plan) string {
	var before []string
	for _, s := range p.GetSteps() {
		if s.GetAction() == homelabv1.Action_ACTION_CREATE {
			before = append(before, s.GetAfter()...)
		}
	}
	return fmt.Sprint(before)
}

func TestFixForSafetyLimitStaysShortInLargeCount(t *testing.T) {
	f := newFleet(t, 3)
	for _, h := range f.Hosts {
		h.MemoryBytes = 256 << 30
	}
	f.apply(head + "networks: {lan: {range: 192.0.2.20-192.0.2.200}}\n" + servers + "  worker: {count: 70, memory: 2G, disk: 4G, k3s: {role: agent}}\n")
	for _, h := range f.Hosts {
		for _, vm := range h.VMs {
			if vm.Agent {
				vm.ShutDown()
			}
		}
	}

	p, _ := f.RunOperation(assess.Operation{Kind: assess.OpRecreate, Guest: "worker-7"})
	const want = "stop each of the other unhealthy guests: hlctl guests stop NAME"
	expect.None(t, "steps", p.GetSteps())
	expect.Contains(t, fmt.Sprint(p.GetNotes()), want)
}

func TestNodesThatGetADataDiskMustFitTogether(t *testing.T) {
	f := newFleet(t, 1)
	text := head + lan + "guests:\n  vm: {count: 3%s}\n"
	f.apply(fmt.Sprintf(text, ""))
	f.setThickStorage("pve1", 100)
	for size, want := range map[string]int{"30G": 3, "40G": 2, "60G": 1} {
		f.Spec, _ = f.resolve(fmt.Sprintf(text, ", dataDisks: [{size: "+size+"}]"))
		changed := map[string]bool{}
		p := f.Plan()
		for _, s := range p.GetSteps() {
			changed[s.GetGuest()] = true
		}
		if len(changed) != want {
			t.Errorf("%s each with 100G free: %d get the disk, want %d; notes: %v", size, len(changed), want, p.GetNotes())
		}
	}
}

// notesOf returns the texts of a plan's notes of one kind.
func notesOf(p *homelabv1.Plan, kind homelabv1.NoteKind) (texts []string) {
	for _, n := range p.GetNotes() {
		if n.GetKind() == kind {
			texts = append(texts, n.GetText())
		}
	}
	return texts
}

// stepsOf returns how many steps of a plan have the action.
func stepsOf(p *homelabv1.Plan, do homelabv1.Action) (n int) {
	for _, s := range p.GetSteps() {
		if s.GetAction() == do {
			n++
		}
	}
	return n
}

// setThickStorage gives a host thick storage with so many GiB free.
func (f *fleet) setThickStorage(host string, free int64) {
	for _, s := range f.Hosts[host].Storages {
		s.Provisioning = homelabv1.Provisioning_PROVISIONING_THICK
		s.FreeBytes = free << 30
	}
}

func TestRefusalForRoomNamesTheDiskThatGrows(t *testing.T) {
	const text = head + lan + "guests:\n  vm: {count: 3, clone: full, %s}\n"
	for _, c := range []struct {
		keys, key string
		grow      int
	}{
		{"disk: 50G", "", 3},
		{"disk: 60G", ".disk ", 2},
		{"disk: 20G, dataDisks: [{size: 60G}]", ".dataDisks ", 1},
		{"disk: 30G, dataDisks: [{size: 30G}]", ".dataDisks ", 3}, // the third gets only the larger system disk
	} {
		f := newFleet(t, 1)
		f.apply(fmt.Sprintf(text, "disk: 20G"))
		f.setThickStorage("pve1", 100)

		f.Spec, _ = f.resolve(fmt.Sprintf(text, c.keys))
		p := f.Plan()
		refused := notesOf(p, homelabv1.NoteKind_NOTE_KIND_REFUSED)
		expect.Equal(t, c.keys+": guests that grow", stepsOf(p, homelabv1.Action_ACTION_CHANGE), c.grow)
		expect.Equal(t, c.keys+": has refusals", len(refused) > 0, c.key != "")
		for _, refusal := range refused {
			expect.Contains(t, refusal, c.key)
		}
	}
}

func TestNodesThatMoveAndGrowMustFitTogetherOnTheNewHost(t *testing.T) {
	const text = head + lan + "guests:\n  vm: {count: 3, %s}\n"
	for keys, want := range map[string]int{
		"memory: 8G, disk: 20G": 3, "memory: 12G, disk: 20G": 2, "memory: 20G, disk: 20G": 1,
		"memory: 4G, disk: 40G": 2, "memory: 4G, disk: 120G": 0,
	} {
		f := newFleet(t, 2)
		f.Hosts["pve1"].MemoryBytes = 256 << 30
		f.Hosts["pve2"].MemoryBytes = 32 << 30
		f.apply(fmt.Sprintf(text, "host: pve1, memory: 4G, disk: 20G"))
		f.setThickStorage("pve2", 100)
		f.Spec, _ = f.resolve(fmt.Sprintf(text, "host: pve2, "+keys))
		if p := f.Plan(); stepsOf(p, homelabv1.Action_ACTION_MIGRATE) != want {
			t.Errorf("%s: %d move to a host with 32G and 100G, want %d; notes: %v", keys, stepsOf(p, homelabv1.Action_ACTION_MIGRATE), want, p.GetNotes())
		}
	}
}

func TestGuestThatOutgrowsItsHostGrowsAfterItsMove(t *testing.T) {
	const text = head + lan + "guests:\n  vm: {%s}\n"
	for _, keys := range []string{"memory: 40G, disk: 20G", "memory: 4G, disk: 200G", "memory: 4G, disk: 20G, dataDisks: [{size: 200G, mount: /data}]"} {
		f := newFleet(t, 2)
		f.Hosts["pve1"].MemoryBytes = 32 << 30
		f.Hosts["pve2"].MemoryBytes = 256 << 30
		f.apply(fmt.Sprintf(text, "host: pve1, memory: 4G, disk: 20G"))
		f.setThickStorage("pve1", 100)

		moved := fmt.Sprintf(text, "host: pve2, "+keys)
		f.Spec, _ = f.resolve(moved)
		p := f.Plan()
		skipped := notesOf(p, homelabv1.NoteKind_NOTE_KIND_SKIPPED)
		if len(skipped) != 1 || !strings.Contains(skipped[0], "is postponed until the guest is on pve2") {
			t.Errorf("%s: skipped = %q, want one change that is left until the move", keys, skipped)
		}
		expect.None(t, keys+": refusals", notesOf(p, homelabv1.NoteKind_NOTE_KIND_REFUSED))

		f.apply(moved)
		f.apply(moved)
		p = f.Plan()
		expect.None(t, keys+": steps after two applies", p.GetSteps())
		if len(notesOf(p, homelabv1.NoteKind_NOTE_KIND_UNCHANGED)) != len(p.GetNotes()) {
			t.Errorf("%s: notes after two applies = %v, want only unchanged guests", keys, p.GetNotes())
		}
	}
}

func TestNodeGetsAMountAndMovesInOneApply(t *testing.T) {
	f := newFleet(t, 2)
	const text = head + lan + "guests:\n  vm: {host: %s, dataDisks: [{size: 10G%s}]}\n"
	f.apply(fmt.Sprintf(text, "pve1", ""))
	f.apply(fmt.Sprintf(text, "pve2", ", mount: /data"))
	for _, vm := range f.Hosts["pve2"].VMs {
		if vm.Guest == "vm" && vm.Mounts["scsi1"] == "/data" && len(f.Plan().GetSteps()) == 0 {
			return
		}
	}
	t.Errorf("it is not on pve2 with its mount; the next plan is %v", f.Plan())
}

func TestNodesStayWhileTheirReplacementIsRefused(t *testing.T) {
	const big = "  big: {count: 1, memory: 1T, k3s: {role: agent}}\n"
	for _, c := range []struct {
		name, guests string
		deleted      int
	}{
		{"it fits nowhere", big, 0},
		{"its host lacks the memory", "  big: {host: pve1, memory: 1T, k3s: {role: agent}}\n", 0},
		{"count 0", big + "  worker: {count: 0, k3s: {role: agent}}\n", 0},
		{"a lower count makes room", big + "  worker: {count: 2, k3s: {role: agent}}\n", 1},
		{"it is no member", "  big: {memory: 1T}\n", 3},
		{"it fits", "  big: {count: 1, k3s: {role: agent}}\n", 3},
	} {
		f := newFleet(t, 3)
		f.apply(sevenLines)
		sp, r := f.resolve(head + lan + servers + c.guests)
		f.Dropped = f.Spec.Guests
		f.Spec = sp
		p := f.PlanWith(func(w *assess.Desired) {
			w.Prune = true
			w.Delete = r.Surplus
		})

		advised := strings.Contains(fmt.Sprint(p.GetNotes()), "to delete the guest now: hlctl guests delete worker-1")
		expect.Equal(t, c.name+": deleted guests", len(p.GetByName()), c.deleted)
		expect.Equal(t, c.name+": advises a deletion", advised, c.deleted == 0)
	}
}
