package agent

import (
	"compress/gzip"
	"errors"
	"fmt"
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
	"github.com/homeiac/homelab/test/expect"
)

const (
	saveStep    = homelabv1.Action_ACTION_SAVE
	stopStep    = homelabv1.Action_ACTION_STOP
	detachStep  = homelabv1.Action_ACTION_DETACH
	destroyStep = homelabv1.Action_ACTION_DESTROY
	attachStep  = homelabv1.Action_ACTION_ATTACH
	resetStep   = homelabv1.Action_ACTION_RESET
	resumeStep  = homelabv1.Action_ACTION_RESUME
	adoptStep   = homelabv1.Action_ACTION_ADOPT
)

// nextGeneration returns the identity of guest k3s-1's next generation.
func (w *world) nextGeneration() *homelabv1.Identity {
	id := w.want().GetIdentity()
	id.Generation = 2
	id.Mark = "hl1:home:k3s-1:2:bcde"
	return id
}

// placeholder returns the identity of guest k3s-1's placeholder VM.
func (w *world) placeholder() *homelabv1.Identity {
	return &homelabv1.Identity{Fleet: "home", Guest: "holder@k3s-1", Generation: 1, Vmid: 290, Uuid: "99999999-2222-4333-8444-555555555555", Mark: "hl1:home:holder@k3s-1:1:cdef"}
}

// recreateRequest returns a step of the recreation of guest k3s-1, which has a data disk in scsi1.
func (w *world) recreateRequest(action homelabv1.Action) *agentv1.RunRequest {
	req := w.request(action)
	req.DataDisks = []*homelabv1.Disk{{Slot: "scsi1", Storage: "local", SizeBytes: 20 << 30}}
	switch action {
	case detachStep, attachStep:
		req.Holder, req.Step.HolderVmid = w.placeholder(), w.placeholder().GetVmid()
	}
	switch action {
	case createStep, attachStep, startStep:
		req.Want.Identity = w.nextGeneration()
	}
	return req
}

const (
	diskContent   = "all photos"
	foreignVolume = "local:201/vm-201-disk-9.raw"
)

// newDataWorld returns a world with guest k3s-1's image and its stopped VM, which has a data disk. A foreign volume has the same VMID.
func newDataWorld(t *testing.T) *world {
	w := newWorld(t)
	w.mustRun(fetchStep)
	w.addVolumes(foreignVolume)
	vm := w.addVM(w.want().GetIdentity(), "k3s-1")
	w.setVM(201, "scsi0", "local:10")
	w.setVM(201, "scsi1", "local:20")
	w.change(func() { vm.Disks["scsi1"].Content = diskContent })
	return w
}

// checkData fails the test unless the data is in exactly one VM, and the foreign volume still exists.
func (w *world) checkData(when string) {
	w.t.Helper()
	inGuest := w.dataOf(201) == diskContent
	inPlaceholder := w.dataOf(290) == diskContent
	if inGuest == inPlaceholder {
		w.t.Fatalf("%s: the data is in the guest: %t, and in the placeholder: %t", when, inGuest, inPlaceholder)
	}
	if !slices.Contains(w.volumes(201), foreignVolume) {
		w.t.Fatalf("%s: somebody else's volume is gone", when)
	}
}

// nextRequests returns the steps that the planner would plan for guest k3s-1 now, or none if the recreation is complete.
func (w *world) nextRequests() []*agentv1.RunRequest {
	vm := w.vm(201)
	intent := w.svc.intents.Get(201)
	reqs := func(actions ...homelabv1.Action) (out []*agentv1.RunRequest) {
		for _, a := range actions {
			out = append(out, w.recreateRequest(a))
		}
		return out
	}
	switch {
	case vm == nil && intent != nil:
		return reqs(rollbackStep)
	case vm == nil:
		return reqs(createStep, attachStep, startStep)
	case vm.GetHalfBuilt():
		return reqs(rollbackStep)
	case vm.GetMark() == w.want().GetIdentity().GetMark():
		return reqs(saveStep, stopStep, detachStep, destroyStep, createStep, attachStep, startStep)
	case vm.GetPower() != homelabv1.Power_POWER_RUNNING || intent != nil || w.vm(290) != nil:
		return reqs(createStep, attachStep, startStep)
	}
	return nil
}

// converge recreates the guest. Whenever a step is interrupted, it kills the agent and plans again.
func (w *world) converge() {
	w.t.Helper()
	for range 12 {
		steps := w.nextRequests()
		if len(steps) == 0 {
			return
		}

		w.run++
		for _, req := range steps {
			req.Fence.Run = w.run
			_, err := w.runStep(req)
			w.checkData(req.GetStep().GetId())
			if wasKilled(err) {
				w.relaunch()
				break
			}
			if err != nil {
				w.t.Fatalf("%s: step: %v", req.GetStep().GetId(), err)
			}
		}
	}
	w.t.Fatalf("it does not converge: VM 201 is %v, intents %v", w.vm(201), w.svc.intents.List())
}

// The guest must not be left stopped for a reason that was known in advance.
func TestSaveRefusesAVMThatDestroyWouldRefuse(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*world)
		kind   errdefs.Kind
	}{
		{"replication job", func(w *world) { w.driver.destroyErr = errdefs.Errorf(errdefs.ErrRefused, "pvesr delete 201-0") }, errdefs.ErrRefused},
		{"its storage cannot be listed", func(w *world) { w.host.Unlisted = map[string]string{"local": "pvesr delete 201-0"} }, errdefs.ErrUnavailable},
		{"a driver without the check", func(w *world) { w.driver.destroyErr = errdefs.Errorf(errdefs.ErrUnsupported, "unknown method") }, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newDataWorld(t)
			c.change(w)
			_, err := w.runStep(w.recreateRequest(saveStep))
			if c.kind == "" && err == nil {
				return
			}
			expect.ErrorOf(t, "save", err, c.kind, "pvesr delete 201-0")
			if c.name == "replication job" && !slices.Equal(w.driver.checked.GetMoveSlots(), []string{"scsi1"}) {
				t.Errorf("checked: %v", w.driver.checked)
			}
		})
	}
}

// TestMissingHookScriptIsRefusedBeforeStop: Proxmox would not create the new VM.
func TestMissingHookScriptIsRefusedBeforeStop(t *testing.T) {
	w := newDataWorld(t)
	req := w.recreateRequest(saveStep)
	req.Want.Clone = homelabv1.CloneKind_CLONE_KIND_IMPORT
	req.Want.Hardware.Hookscript = "local:snippets/gone.sh"
	_, err := w.runStep(req)
	expect.ErrorOf(t, "save", err, errdefs.ErrRefused, "gone.sh")
}

// All hosts share one storage.cfg, so it can list storages that this host lacks.
func TestStorageAbsentFromHostBlocksNothing(t *testing.T) {
	w := newDataWorld(t)
	w.host.Unlisted = map[string]string{"local-lvm": "no such volume group 'pve'"}
	w.converge()
	vm := w.vm(201)
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("power = %v, want running", got)
	}
	if w.vm(290) != nil {
		t.Errorf("VM 290 = %v, want none", w.vm(290))
	}
}

// The test interrupts the recreation at each boundary of each call, kills the agent there, and plans again. It then does the
// same with two interruptions.
func TestInterruptedRecreateConvergesWithoutDataLoss(t *testing.T) {
	run := func(t *testing.T, cuts ...int) (boundaries int) {
		w := newDataWorld(t)
		var at []string
		w.site.AtBoundary = func(where memorytest.Boundary, command string) error {
			boundaries++
			at = append(at, fmt.Sprint(where, " ", command))
			if slices.Contains(cuts, boundaries) {
				return errKilled
			}
			return nil
		}

		w.converge()
		vm := w.vm(201)
		if got, want := vm.GetMark(), w.nextGeneration().GetMark(); got != want {
			t.Errorf("cut at %v of %q: mark = %v, want %v", cuts, at, got, want)
		}
		if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
			t.Errorf("cut at %v of %q: power = %v, want running", cuts, at, got)
		}
		if got := w.dataOf(201); got != diskContent {
			t.Errorf("cut at %v of %q: content of the data disk = %v, want %v", cuts, at, got, diskContent)
		}
		if w.vm(290) != nil {
			t.Errorf("cut at %v of %q: VM 290 = %v, want none", cuts, at, w.vm(290))
		}
		if len(w.volumes(290)) != 0 {
			t.Errorf("cut at %v of %q: volumes of VM 290 = %v, want none", cuts, at, w.volumes(290))
		}
		if len(w.volumes(201)) != 3 {
			t.Errorf("cut at %v of %q: volumes of VM 201 = %v, want 3 of them", cuts, at, w.volumes(201))
		}
		if got := w.svc.intents.List(); len(got) != 0 {
			t.Errorf("cut at %v of %q: intents = %v, want none", cuts, at, got)
		}
		return boundaries
	}

	n := run(t)
	if n < 12 {
		t.Fatalf("only %d boundaries", n)
	}
	for first := 1; first <= n; first++ {
		t.Run(fmt.Sprint(first), func(t *testing.T) {
			run(t, first)
			for second := first + 1; second <= n+6; second += 3 {
				run(t, first, second)
			}
		})
	}
}

func TestRecreateStepsAreIdempotent(t *testing.T) {
	w := newDataWorld(t)
	var learned *agentv1.Learned
	for _, a := range []homelabv1.Action{saveStep, stopStep, detachStep, destroyStep, createStep, attachStep, startStep} {
		s, err := w.runStep(w.recreateRequest(a))
		if err != nil {
			t.Fatalf("%s: step: %v", a, err)
		}
		if a == saveStep && string(s.result.GetLearned().GetConfig()) != w.host.VMs[201].Config() {
			t.Errorf("saved %q", s.result.GetLearned().GetConfig())
		}
		if a == detachStep {
			learned = s.result.GetLearned()
		}

		again, err := w.runStep(w.recreateRequest(a))
		if err != nil {
			t.Fatalf("%s again: %v", a, err)
		}
		if got, want := again.result.GetChanged(), a == createStep; got != want {
			t.Errorf("%s again: changed = %v, want %v", a, got, want)
		}
		if got := again.calls(); len(got) != 0 {
			t.Errorf("%s again: calls = %v, want none", a, got)
		}
	}

	h := learned.GetHeld()
	if len(h) != 1 {
		t.Fatalf("disks in the placeholder = %v, want 1", h)
	}
	if got := h[0].GetSlot(); got != "scsi1" {
		t.Errorf("slot = %q, want scsi1", got)
	}
	if got := h[0].GetStorage(); got != "local" {
		t.Errorf("storage = %q, want local", got)
	}
	if got := h[0].GetSizeBytes(); got != 20<<30 {
		t.Errorf("size bytes = %v, want %v", got, 20<<30)
	}
	if w.vm(290) != nil {
		t.Error("the empty holder is still there")
	}
	file := filepath.Join(w.cfg.State, "saved", "k3s-1-1-201.conf")
	st, err := os.Stat(file)
	if err != nil {
		t.Fatalf("Stat: %v", err)
	}
	if got := st.Mode().Perm(); got != 0o600 {
		t.Errorf("mode = %#o, want %#o", got, 0o600)
	}

	// The step still reports what it saved after the VM is destroyed.
	s, err := w.runStep(w.recreateRequest(saveStep))
	if !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("save of the new VM: got %v, want ErrRefused", err)
	}
	if s.result != nil {
		t.Errorf("save of the new VM: result = %v, want none", s.result)
	}

	w.removeConfig(201)
	s, err = w.runStep(w.recreateRequest(saveStep))
	if err != nil {
		t.Fatalf("save: %v", err)
	}
	if got := s.result.GetLearned().GetConfig(); len(got) == 0 {
		t.Errorf("config = %v, want some", got)
	}
}

// No step changes the configuration or the volumes of a foreign VM.
func TestForeignVMAtVMIDIsLeftAlone(t *testing.T) {
	for _, destroying := range []bool{false, true} {
		for _, a := range []homelabv1.Action{saveStep, stopStep, detachStep, destroyStep, rollbackStep, createStep, attachStep, startStep, resetStep, resumeStep, adoptStep} {
			for name, modify := range map[string]func(*world){
				"another": func(w *world) {
					w.setUUID("other")
					w.setVM(201, "description", "")
				},
				"a clone of it":    func(w *world) { w.setUUID("other") },
				"another creation": func(w *world) { w.setVM(201, "description", "hl1:home:k3s-1:7:abcd") },
			} {
				w := newDataWorld(t)
				if destroying {
					if err := w.svc.intents.Write(&homelabv1.Intent{Identity: w.want().GetIdentity(), Step: "destroy/pve1/k3s-1", Destroying: true}); err != nil {
						t.Fatal(err)
					}
				}
				modify(w)
				vm := w.vm(201)
				volumes := w.volumes(201)

				req := w.recreateRequest(a)
				req.Named = true
				req.Purge = true
				req.Force = true
				s, err := w.runStep(req)
				if err == nil && a != rollbackStep {
					t.Errorf("%s with %s: got %v, want a refusal", a, name, s.result)
				}
				if err != nil && !errors.Is(err, errdefs.ErrRefused) {
					t.Errorf("%s with %s: got %v, want ErrRefused", a, name, err)
				}
				if !proto.Equal(w.vm(201), vm) {
					t.Errorf("%v with %v: VM 201 = %v, want %v", a, name, w.vm(201), vm)
				}
				if !slices.Equal(w.volumes(201), volumes) {
					t.Errorf("%v with %v: volumes of VM 201 = %v, want %v", a, name, w.volumes(201), volumes)
				}
				if len(w.driver.calls) != 0 {
					t.Errorf("%v with %v: driver's calls = %v, want none", a, name, w.driver.calls)
				}
				if w.vm(290) != nil {
					t.Errorf("%v with %v: VM 290 = %v, want none", a, name, w.vm(290))
				}
			}
		}
	}
}

func TestUnreadyHostIsNotChanged(t *testing.T) {
	for _, a := range []homelabv1.Action{stopStep, detachStep, destroyStep, attachStep, resetStep, resumeStep, adoptStep} {
		w := newDataWorld(t)
		switch a {
		case stopStep, resetStep:
			w.setState(memorytest.Running)
		case resumeStep:
			w.setState(memorytest.Paused)
		case adoptStep:
			w.setVM(201, "description", "")
		case attachStep:
			w.removeDataDisk()
			w.setVM(201, "description", w.nextGeneration().GetMark())
			w.addVM(w.placeholder(), "hl-holder-k3s-1")
			w.setVM(290, "scsi1", "local:20")
		case destroyStep:
			w.removeDataDisk()
		}

		w.writeFile("etc/pve/.members", `{"nodename": "pve1","version": 4,"cluster": {"name": "home","version": 3,"nodes": 2,"quorate": 0},"nodelist": {}}`)
		s, err := w.runStep(w.recreateRequest(a))
		expect.ErrorOf(t, a.String(), err, errdefs.ErrRefused, "no quorum")
		if got := s.calls(); len(got) != 0 {
			t.Errorf("%s: calls = %v, want none", a, got)
		}
		if len(w.driver.calls) != 0 {
			t.Errorf("%s: driver's calls = %v, want none", a, w.driver.calls)
		}
		if got := w.svc.intents.List(); len(got) != 0 {
			t.Errorf("%s: intents = %v, want none", a, got)
		}
	}
}

func TestGuestIsUntouchedIfImageCannotBeUnpacked(t *testing.T) {
	w := newDataWorld(t)
	packed := new(strings.Builder)
	z := gzip.NewWriter(packed)
	noise := make([]byte, 1<<20)
	copy(noise, imageFile())
	for i := 1 << 16; i < len(noise); i++ {
		noise[i] = byte(i * i >> 7)
	}
	if _, err := z.Write(noise); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	w.writeFile("../files/noble.img", packed.String()[:packed.Len()/2]) // like a truncated download

	fetch := w.request(fetchStep)
	fetch.Step.Newest = true
	fetched, err := w.runStep(fetch)
	if err != nil {
		t.Fatal(err)
	}

	digest := fetched.result.GetLearned().GetImageSha256()
	for _, a := range []homelabv1.Action{saveStep, stopStep, detachStep, destroyStep} {
		req := w.recreateRequest(a)
		req.Want.Image.Sha256 = digest
		req.Want.Clone = homelabv1.CloneKind_CLONE_KIND_IMPORT
		s, err := w.runStep(req)
		if a == stopStep || a == detachStep {
			if err != nil {
				t.Fatal(err)
			}
			continue
		}
		expect.ErrorOf(t, a.String(), err, errdefs.ErrRefused, "cannot be unpacked")
		if got := s.calls(); len(got) > 0 {
			t.Errorf("%s: calls = %v, want none", a, got)
		}
	}
	if w.vm(201) == nil {
		t.Error("it was destroyed")
	}
}
