package agent

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

// removeDataDisk removes the data disk from guest k3s-1's VM, as a detach does.
func (w *world) removeDataDisk() {
	w.setVM(201, "scsi1", "")
	w.setVM(201, "unused0", "")
}

func TestDestroyRefusesAVMThatCannotBeRecreated(t *testing.T) {
	for _, tc := range []struct {
		name, want string
		purge      bool // also refused when the guest is deleted permanently
		mutate     func(*world, *agentv1.RunRequest)
	}{
		{
			name: "it runs", want: "must be stopped before it can be destroyed", purge: true,
			mutate: func(w *world, _ *agentv1.RunRequest) { w.setState(memorytest.Running) },
		},
		{
			name: "power not known", want: "must be stopped before it can be destroyed", purge: true,
			mutate: func(w *world, _ *agentv1.RunRequest) { w.setFault(memorytest.ProcessUnknown) },
		},
		{
			name: "a data disk stands in it",
			want: "data disk scsi1 (local:201/vm-201-disk-1.raw) is still in VM 201", purge: true,
			mutate: func(w *world, _ *agentv1.RunRequest) {
				w.setVM(201, "scsi1", "local:1")
			},
		},
		{
			name: "its storage is gone", want: "volume tank:vm-201-disk-1: storage tank does not exist",
			purge: true,
			mutate: func(w *world, _ *agentv1.RunRequest) {
				w.setVM(201, "scsi2", "tank:vm-201-disk-1")
			},
		},
		{
			name: "a volume that the plan did not name",
			want: "data that the plan did not list: volume local:201/vm-201-disk-0.raw", purge: true,
			mutate: func(_ *world, r *agentv1.RunRequest) {
				r.Step.Loss = &homelabv1.Loss{}
			},
		},
		{
			name: "no room", want: "storage local: ", purge: false,
			mutate: func(w *world, _ *agentv1.RunRequest) {
				w.change(func() { w.host.SetUsedBytes(memorytest.LocalBytes - 1000) })
			},
		},
		{
			name: "protected", want: "its protection is on", purge: true,
			mutate: func(w *world, _ *agentv1.RunRequest) { w.setVM(201, "protection", "1") },
		},
		{
			name: "VMs that cannot be listed", want: "cannot be listed", purge: true,
			mutate: func(w *world, _ *agentv1.RunRequest) { w.host.Unreadable = true },
		},
		{
			name: "no image", want: "image other is not on storage local", purge: false,
			mutate: func(_ *world, r *agentv1.RunRequest) { r.Want.Image.Name = "other" },
		},
		{
			name: "no bridge", want: "bridge vmbr9 does not exist", purge: false,
			mutate: func(_ *world, r *agentv1.RunRequest) { r.Want.Hardware.Nics[0].Bridge = "vmbr9" },
		},
		{
			name: "no device", want: "PCI device 0000:b3:00.0 is not known to exist", purge: false,
			mutate: func(_ *world, r *agentv1.RunRequest) { r.Want.Hardware.Pci = []string{"0000:b3:00.0"} },
		},
		{
			name: "no storage for the system disk", want: "storage tank does not exist", purge: false,
			mutate: func(_ *world, r *agentv1.RunRequest) { r.Want.Hardware.SystemDisk.Storage = "tank" },
		},
		{
			name: "no storage for the data disk", want: "storage tank does not exist", purge: false,
			mutate: func(_ *world, r *agentv1.RunRequest) { r.DataDisks[0].Storage = "tank" },
		},
		{
			name: "no storage for the user-data", want: "storage tank does not exist", purge: false,
			mutate: func(_ *world, r *agentv1.RunRequest) { r.Want.SnippetsStorage = "tank" },
		},
		{
			name: "no memory", want: "memory: 20 GiB needed, the host has 16 GiB", purge: false,
			mutate: func(_ *world, req *agentv1.RunRequest) { req.Want.Hardware.MemoryBytes = 20 << 30 },
		},
		{
			name: "no word of how it is made", want: "does not say how guest k3s-1 is created again",
			purge: false, mutate: func(_ *world, r *agentv1.RunRequest) { r.Want.Hardware = nil },
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, purge := range []bool{false, true} {
				w := newDataWorld(t)
				w.removeDataDisk()
				req := w.recreateRequest(destroyStep)
				req.Purge = purge
				tc.mutate(w, req)
				vm := w.vm(201)
				volumes := w.volumes(201)

				s, err := w.runStep(req)
				if purge && !tc.purge {
					if err != nil {
						t.Fatalf("one that goes for good: %v", err)
					}
					if w.vm(201) != nil {
						t.Errorf("one that goes for good: VM 201 = %v, want none", w.vm(201))
					}
					continue
				}
				expect.ErrorText(t, "destroy", err, tc.want)
				expect.None(t, "calls", s.calls())
				if !proto.Equal(w.vm(201), vm) {
					t.Errorf("afterwards: VM 201 = %v, want %v", w.vm(201), vm)
				}
				if !slices.Equal(w.volumes(201), volumes) {
					t.Errorf("afterwards: volumes of VM 201 = %v, want %v", w.volumes(201), volumes)
				}
				expect.None(t, "afterwards: intents", w.svc.intents.List())
			}
		})
	}
}

// The memory of a VM that starts with its host is counted even while the VM is stopped.
func TestMemoryOfDestroyedVMIsAvailableToReplacement(t *testing.T) {
	w := newDataWorld(t)
	w.removeDataDisk()
	w.writeConfig(300, "memory: 12288\nonboot: 1\n")
	w.setVM(201, "onboot", "1")
	w.setVM(201, "memory", "4096")
	if _, err := w.runStep(w.recreateRequest(destroyStep)); err != nil {
		t.Error(err)
	}
}

func TestDestroyFreesLeftoverVolumesByName(t *testing.T) {
	w := newDataWorld(t)
	w.removeDataDisk()
	w.writeFile("var/lib/vz/snippets/hl-home-k3s-1-1.yaml", "host key")
	w.writeFile("var/lib/vz/snippets/hl-home-k3s-1-2.yaml", "the next one's")

	w.killAt(memorytest.VolumesLeft, "qm destroy 201")
	_, err := w.runStep(w.recreateRequest(destroyStep))
	if !errors.Is(err, errKilled) {
		t.Fatalf("destroy: got %v, want errKilled", err)
	}
	if w.vm(201) != nil {
		t.Fatalf("VM 201 = %v, want none", w.vm(201))
	}
	if len(w.volumes(201)) != 2 {
		t.Fatalf("volumes of VM 201 = %v, want 2 of them", w.volumes(201))
	}

	w.site.AtBoundary = nil
	w.relaunch()
	open := w.svc.intents.List()
	if len(open) != 1 {
		t.Fatalf("intents = %v, want 1", open)
	}
	if !open[0].GetDestroying() {
		t.Fatal("open[0] destroying = false, want true")
	}
	if got, want := open[0].GetVolumesBefore(), []string{foreignVolume}; !slices.Equal(got, want) {
		t.Fatalf("open[0] volumes before = %q, want %q", got, want)
	}
	_, err = w.runStep(w.recreateRequest(createStep))
	expect.ErrorOf(t, "a create over what is left", err, errdefs.ErrRefused, "leftovers of the interrupted deletion")

	// Repeating the step finishes the work, as a rollback would.
	s, err := w.runStep(w.recreateRequest(destroyStep))
	if err != nil {
		t.Fatalf("destroy: %v", err)
	}
	if want := []string{foreignVolume}; !slices.Equal(w.volumes(201), want) {
		t.Errorf("volumes of VM 201 = %q, want %q", w.volumes(201), want)
	}
	expect.None(t, "intents", w.svc.intents.List())
	if got, want := s.calls(), []string{"pvesm free", "snippet remove"}; !slices.Equal(got, want) {
		t.Errorf("calls = %q, want %q", got, want)
	}
	left, _ := os.ReadDir(filepath.Join(w.root, "var/lib/vz/snippets"))
	if len(left) != 1 {
		t.Fatalf("snippets = %v, want 1", left)
	}
	if got, want := left[0].Name(), "hl-home-k3s-1-2.yaml"; got != want {
		t.Errorf("left[0] name = %q, want %q", got, want)
	}
}

// The rollback spares both a VM that turns out to be intact, and another VM that has taken the VMID since.
func TestRollbackOfDestroyNeverDestroysVM(t *testing.T) {
	begun := func(t *testing.T) *world {
		w := newDataWorld(t)
		if err := w.svc.intents.Write(&homelabv1.Intent{Identity: w.want().GetIdentity(), Step: "destroy/pve1/k3s-1", Destroying: true}); err != nil {
			t.Fatal(err)
		}
		return w
	}

	w := begun(t)
	volumes := w.volumes(201)
	_, err := w.runStep(w.recreateRequest(rollbackStep))
	expect.ErrorOf(t, "rollback", err, errdefs.ErrRefused, "VM 201 is complete")

	// Once the VM runs again, the intent is obsolete, and would mislead a later step.
	start := w.recreateRequest(startStep)
	start.Want.Identity = w.want().GetIdentity()
	_, err = w.runStep(start)
	if err != nil {
		t.Fatalf("after a start: %v", err)
	}
	expect.None(t, "after a start: intents", w.svc.intents.List())

	for name, modify := range map[string]func(*world){
		"a container": func(w *world) {
			w.removeConfig(201)
			w.host.OtherGuests = []*homelabv1.ClusterVmid{{Vmid: 201, Type: "lxc", Node: "pve1"}}
		},
		"our VM on another node": func(w *world) {
			w.removeConfig(201)
			w.host.OtherGuests = []*homelabv1.ClusterVmid{{Vmid: 201, Type: "qemu", Node: "pve2", Mark: w.want().GetIdentity().GetMark()}}
		},
		"somebody else's VM": func(w *world) { w.setUUID("other") },
		"somebody else's half-built VM": func(w *world) {
			w.writeConfig(201, "lock: create\n")
		},
	} {
		w := begun(t)
		modify(w)
		s, err := w.runStep(w.recreateRequest(rollbackStep))
		if err != nil {
			t.Fatalf("%s: rollback: %v", name, err)
		}
		if s.result.GetChanged() {
			t.Errorf("%s: changed = true, want false", name)
		}
		if !slices.Equal(w.volumes(201), volumes) {
			t.Errorf("%s: volumes of VM 201 = %v, want %v", name, w.volumes(201), volumes)
		}
		if len(w.driver.calls) != 0 {
			t.Errorf("%s: driver's calls = %v, want none", name, w.driver.calls)
		}
		if got := w.svc.intents.List(); len(got) != 0 {
			t.Errorf("%s: intents = %v, want none", name, got)
		}
	}

	// Nothing is decided while the state is unknown.
	w = begun(t)
	w.removeConfig(201)
	w.host.Unreadable = true
	_, err = w.runStep(w.recreateRequest(rollbackStep))
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("unseen: got %v, want ErrUnavailable", err)
	}
	if got := w.svc.intents.List(); len(got) != 1 {
		t.Errorf("unseen: intents = %v, want 1", got)
	}
}

func TestDestroyRefusesVMThatMovedAway(t *testing.T) {
	for _, a := range []homelabv1.Action{destroyStep, stopStep} {
		w := newDataWorld(t)
		w.removeConfig(201)
		w.host.OtherGuests = []*homelabv1.ClusterVmid{{Vmid: 201, Type: "qemu", Node: "pve2"}}
		_, err := w.runStep(w.recreateRequest(a))
		expect.ErrorOf(t, a.String(), err, errdefs.ErrRefused, "in use on host pve2")
	}
}

func TestDisksMoveOnlyWhenAllAreAccountedFor(t *testing.T) {
	placeholderVM := func(w *world, slots ...string) {
		w.addVM(w.placeholder(), "hl-holder-k3s-1")
		for _, slot := range slots {
			w.setVM(290, slot, "local:1")
		}
	}

	for _, tc := range []struct {
		name, want string
		mutate     func(*world, *agentv1.RunRequest)
	}{
		{"neither has it", "data disk scsi2 is neither in the guest nor in its placeholder VM", func(_ *world, r *agentv1.RunRequest) {
			r.DataDisks = append(r.DataDisks, &homelabv1.Disk{Slot: "scsi2", Storage: "local"})
		}},
		{"both have it", "have a disk scsi1, so none is moved", func(w *world, _ *agentv1.RunRequest) { placeholderVM(w, "scsi1") }},
		{"the VM runs", "VM 201 is running", func(w *world, _ *agentv1.RunRequest) { w.setState(memorytest.Running) }},
		{"its storage is gone", "storage tank does not exist", func(w *world, _ *agentv1.RunRequest) { w.setVM(201, "scsi1", "tank:vm-201-disk-1") }},
		{"somebody else's VM at the holder's VMID", "VM 290 (router) is not guest holder@k3s-1", func(w *world, _ *agentv1.RunRequest) {
			w.writeConfig(290, "name: router\n")
		}},
		{"somebody else's half-built VM there", "incomplete and was not created by this host agent", func(w *world, _ *agentv1.RunRequest) {
			w.writeConfig(290, "lock: create\n")
		}},
		{"a container at the holder's VMID", "VMID 290 is in use on host pve2 (lxc)", func(w *world, _ *agentv1.RunRequest) {
			w.host.OtherGuests = []*homelabv1.ClusterVmid{{Vmid: 290, Type: "lxc", Node: "pve2"}}
		}},
		{"the system disk", `"scsi0" is not the slot of a data disk`, func(_ *world, r *agentv1.RunRequest) { r.DataDisks[0].Slot = "scsi0" }},
		{"the guest's own VM as its holder", "the placeholder VM is the guest's own VM", func(_ *world, r *agentv1.RunRequest) { r.Holder.Vmid = 201 }},
		{"another guest's holder", "not a placeholder VM of guest k3s-1", func(_ *world, r *agentv1.RunRequest) { r.Holder.Guest = "holder@k3s-2" }},
		{"not a placeholder VM", "belongs to home", func(_ *world, r *agentv1.RunRequest) { r.Holder = nil }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newDataWorld(t)
			req := w.recreateRequest(detachStep)
			tc.mutate(w, req)
			s, err := w.runStep(req)
			expect.ErrorText(t, "detach", err, tc.want)
			expect.None(t, "driver's calls", w.driver.calls)
			expect.None(t, "calls", s.calls())
			expect.None(t, "intents", w.svc.intents.List())
		})
	}

	t.Run("a holder with more stays", func(t *testing.T) {
		w := newDataWorld(t)
		w.removeDataDisk()
		w.setVM(201, "description", w.nextGeneration().GetMark())
		placeholderVM(w, "scsi1", "unused0")
		s, err := w.runStep(w.recreateRequest(attachStep))
		if err != nil {
			t.Fatalf("attach: %v", err)
		}
		if w.vm(290) == nil {
			t.Error("VM 290 is missing")
		}
		expect.Contains(t, s.result.GetText(), "placeholder VM 290 was not removed, because it has local:290/vm-290-disk-1.raw")
		if w.host.VMs[201].Disks["scsi1"] == nil {
			t.Error("disk scsi1 of VM 201 is missing")
		}
		if slices.Contains(w.driver.calls, "qm destroy 290") {
			t.Errorf("driver's calls = %q, want it without destroy", w.driver.calls)
		}
	})

	t.Run("a holder with an unlisted volume stays", func(t *testing.T) {
		w := newDataWorld(t)
		w.setVM(201, "description", w.nextGeneration().GetMark())
		placeholderVM(w)
		w.addVolumes("local:290/vm-290-disk-0.raw")
		_, err := w.runStep(w.recreateRequest(attachStep))
		if err != nil {
			t.Fatalf("attach: %v", err)
		}
		if w.vm(290) == nil {
			t.Error("VM 290 is missing")
		}
	})

	t.Run("an attach without its disk", func(t *testing.T) {
		w := newDataWorld(t)
		w.removeDataDisk()
		w.setVM(201, "description", w.nextGeneration().GetMark())
		placeholderVM(w)
		_, err := w.runStep(w.recreateRequest(attachStep))
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("attach: got %v, want ErrRefused", err)
		}
		if w.vm(290) == nil {
			t.Error("VM 290 is missing")
		}
		expect.None(t, "driver's calls", w.driver.calls)
	})
}

func TestOrphansAreOursOnlyByAnOpenIntent(t *testing.T) {
	w := newDataWorld(t)
	w.addVolumes("local:300/vm-300-disk-0.raw")
	w.addVolumes("local:301/vm-301-disk-0.raw")
	w.addVolumes("local:302/before.raw", "local:302/vm-302-disk-0.raw")
	w.host.OtherGuests = []*homelabv1.ClusterVmid{{Vmid: 301, Type: "lxc", Node: "pve1"}}
	for _, vmid := range []int32{201, 301, 302} {
		id := w.want().GetIdentity()
		id.Vmid = vmid
		if err := w.svc.intents.Write(&homelabv1.Intent{Identity: id, Step: "destroy/pve1/k3s-1", Destroying: true, VolumesBefore: []string{"local:302/before.raw"}}); err != nil {
			t.Fatal(err)
		}
	}

	guestProbe := func() map[string]*homelabv1.Orphan {
		r, err := w.svc.Orphans(t.Context(), &agentv1.OrphansRequest{})
		if err != nil {
			t.Fatalf("Orphans: %v", err)
		}
		if got := r.GetKnown(); !fact.IsYes(got) {
			t.Fatalf("known = %v, want yes", got)
		}
		out := map[string]*homelabv1.Orphan{}
		for _, o := range r.GetOrphans() {
			if got := o.GetHost(); got != "pve1" {
				t.Errorf("host = %q, want pve1", got)
			}
			out[o.GetVolid()] = o
		}
		return out
	}

	got := guestProbe()
	if len(got) != 5 {
		t.Errorf("orphans = %v, want 5 of them", got)
	}
	for volid, why := range map[string]string{
		foreignVolume: "VMID 201 is in use", "local:300/vm-300-disk-0.raw": "no unfinished step of homelab", "local:301/vm-301-disk-0.raw": "VMID 301 is in use", "local:302/before.raw": "existed before",
	} {
		o := got[volid]
		if got := o.GetOurs(); !fact.IsNo(got) {
			t.Errorf("%s: ours = %v, want no", volid, got)
		}
		if got := o.GetOurs().GetReason(); !strings.Contains(got, why) {
			t.Errorf("%s: ours reason = %q, want it to contain %q", volid, got, why)
		}
		if got := o.GetGuest(); got != "" {
			t.Errorf("%s: guest = %q, want none", volid, got)
		}
	}
	o := got["local:302/vm-302-disk-0.raw"]
	if got := o.GetOurs(); !fact.IsYes(got) {
		t.Errorf("ours = %v, want yes", got)
	}
	if got := o.GetGuest(); got != "k3s-1" {
		t.Errorf("ours: guest = %q, want k3s-1", got)
	}

	w.host.Unreadable = true
	r, err := w.svc.Orphans(t.Context(), &agentv1.OrphansRequest{})
	if err != nil || !fact.IsUnknown(r.GetKnown()) || len(r.GetOrphans()) > 0 {
		t.Errorf("unseen: Orphans = %v, %v, want an unknown and empty list", r, err)
	}
}

// A user has removed a half-built VM, and then asks to free its leftover volumes.
func TestNamedLeftoversAreFreed(t *testing.T) {
	w := newWorld(t)
	write := func() {
		if err := w.svc.intents.Write(&homelabv1.Intent{Identity: w.want().GetIdentity(), Step: "create/pve1/k3s-1", VolumesBefore: []string{foreignVolume}}); err != nil {
			t.Fatal(err)
		}
		w.addVolumes(foreignVolume, "local:201/vm-201-disk-0.raw")
	}

	write()
	w.host.OtherGuests = []*homelabv1.ClusterVmid{{Vmid: 201, Type: "lxc", Node: "pve2"}}
	req := w.request(rollbackStep)
	req.Named = true
	_, err := w.runStep(req)
	if !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a container has the VMID: got %v, want ErrRefused", err)
	}
	if len(w.volumes(201)) != 2 {
		t.Errorf("a container has the VMID: volumes of VM 201 = %v, want 2 of them", w.volumes(201))
	}

	w.host.OtherGuests = nil
	_, err = w.runStep(req)
	if err != nil {
		t.Fatalf("rollback: %v", err)
	}
	if want := []string{foreignVolume}; !slices.Equal(w.volumes(201), want) {
		t.Errorf("volumes of VM 201 = %q, want %q", w.volumes(201), want)
	}
	expect.None(t, "intents", w.svc.intents.List())
}

// The destruction of the placeholder VM was interrupted, and then the guest is recreated again.
func TestDetachRemovesTheRemainsOfAnEarlierPlaceholder(t *testing.T) {
	for _, leftStub := range []bool{false, true} {
		w := newDataWorld(t)
		earlier := w.placeholder()
		earlier.Uuid = "of the one before"
		if err := w.svc.intents.Write(&homelabv1.Intent{Identity: earlier, Step: "attach/pve1/k3s-1", Destroying: true}); err != nil {
			t.Fatal(err)
		}
		if leftStub {
			w.writeConfig(290, "lock: destroyed\n")
		}

		_, err := w.runStep(w.recreateRequest(detachStep))
		if err != nil {
			t.Fatalf("detach: %v", err)
		}
		if got := w.dataOf(290); got != diskContent {
			t.Errorf("content of the data disk = %v, want %v", got, diskContent)
		}
		expect.None(t, "intents", w.svc.intents.List())
	}
}

func TestStepWithoutAListOfLossesDestroysNothing(t *testing.T) {
	w := newDataWorld(t)
	w.removeDataDisk()
	req := w.recreateRequest(destroyStep)

	err := w.svc.Run(req, &stream{ctx: t.Context()})
	expect.Error(t, err, errdefs.ErrRefused, "data that the plan did not list: volume local:201/vm-201-disk-0.raw")
	expect.Equal(t, "the VM exists", w.vm(201) != nil, true)
}

func TestVMDoesNotStartWithItsHostWhileItsDisksAreAway(t *testing.T) {
	w := newDataWorld(t)
	w.setVM(201, "onboot", "1")

	for _, tc := range []struct {
		action homelabv1.Action
		onboot bool
	}{{detachStep, false}, {attachStep, true}} {
		req := w.recreateRequest(tc.action)
		req.Want.Identity = w.want().GetIdentity()
		req.Step.Onboot = new(tc.onboot)
		if _, err := w.runStep(req); err != nil {
			t.Fatalf("%s: %v", tc.action, err)
		}
		if got := w.vm(201).GetOnboot(); got != tc.onboot {
			t.Errorf("onboot after %s = %t, want %t", tc.action, got, tc.onboot)
		}
	}
}

func TestRefusedDetachKeepsOnbootOnlyIfNoDiskHasLeft(t *testing.T) {
	for refused, onboot := range map[string]bool{"scsi1": true, "scsi2": false} {
		w := newDataWorld(t)
		w.setVM(201, "onboot", "1")
		w.setVM(201, "scsi2", "local:20")
		w.driver.refusedSlot = refused
		req := w.recreateRequest(detachStep)
		req.DataDisks = append(req.DataDisks, &homelabv1.Disk{Slot: "scsi2", Storage: "local"})
		req.Step.Onboot = new(false)

		_, err := w.runStep(req)
		expect.ErrorOf(t, "detach", err, errdefs.ErrRefused, refused)
		expect.Equal(t, "onboot after the refusal of "+refused, w.vm(201).GetOnboot(), onboot)
	}
}
