package agent

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

const (
	fetchStep    = homelabv1.Action_ACTION_FETCH
	rollbackStep = homelabv1.Action_ACTION_ROLLBACK
	createStep   = homelabv1.Action_ACTION_CREATE
	startStep    = homelabv1.Action_ACTION_START
	bootStep     = homelabv1.Action_ACTION_BOOT
)

func TestFetchCreateAndStartAreIdempotent(t *testing.T) {
	w := newWorld(t)
	s := w.mustRun(fetchStep)
	if got, want := s.calls(), []string{"image fetch"}; !slices.Equal(got, want) {
		t.Errorf("fetch: calls = %q, want %q", got, want)
	}
	if !s.result.GetChanged() {
		t.Error("fetch: changed = false, want true")
	}
	if s.result.GetLearned().GetImageSha256() == "" {
		t.Error("fetch: image sha256 is missing")
	}

	s = w.mustRun(createStep)
	if got, want := s.calls(), []string{"snippet write", "qm create", "qm disk"}; !slices.Equal(got, want) {
		t.Errorf("create: calls = %q, want %q", got, want)
	}
	l := s.result.GetLearned()
	if got, want := l.GetMacs(), []string{"BC:24:11:00:00:01"}; !slices.Equal(got, want) {
		t.Errorf("MACs = %q, want %q", got, want)
	}
	if got := l.GetHostKeys(); len(got) != 1 {
		t.Errorf("host keys = %v, want 1", got)
	}
	if got := l.GetVolumes(); len(got) != 1 {
		t.Errorf("volumes = %v, want 1", got)
	}

	snippet := filepath.Join(w.root, "var/lib/vz/snippets/hl-home-k3s-1-1.yaml")
	st, err := os.Stat(snippet)
	if err != nil {
		t.Fatalf("snippet: %v", err)
	}
	if got := st.Mode().Perm(); got != 0o600 {
		t.Errorf("snippet: mode = %#o, want %#o", got, 0o600)
	}
	text, _ := os.ReadFile(snippet)
	if !strings.Contains(string(text), w.svc.guests.Keys.AgentLine()) {
		t.Error("the agent's key is not in the user-data")
	}
	if len(w.svc.intents.List()) != 0 {
		t.Error("the intent is still open")
	}

	s = w.mustRun(startStep)
	if got, want := s.calls(), []string{"qm start"}; !slices.Equal(got, want) {
		t.Errorf("start: calls = %q, want %q", got, want)
	}
	for _, e := range s.events {
		if got := e.GetHost(); got != "pve1" {
			t.Errorf("event: host = %q, want pve1", got)
		}
		if got := e.GetGuest(); got != "k3s-1" {
			t.Errorf("event: guest = %q, want k3s-1", got)
		}
		if got := e.GetRun(); got != 1 {
			t.Errorf("event: run = %v, want 1", got)
		}
		if e.GetStep() == "" {
			t.Error("event: step is missing")
		}
		if e.GetTime() == nil {
			t.Error("event: time is missing")
		}
	}

	// Existing user-data is not rewritten, even if its content would now differ.
	again := w.request(createStep)
	again.Want.AuthorizedKeys = append(again.Want.AuthorizedKeys, "ssh-ed25519 BBBB new")
	for _, req := range []*agentv1.RunRequest{w.request(fetchStep), again, w.request(startStep)} {
		s, err := w.runStep(req)
		if err != nil {
			t.Fatalf("%s again: %v", req.GetStep().GetId(), err)
		}
		if got := s.calls(); len(got) != 0 {
			t.Errorf("%s again: calls = %v, want none", req.GetStep().GetId(), got)
		}
	}
}

func TestCreateChecksPreconditionsBeforeAnyChange(t *testing.T) {
	for _, tc := range []struct {
		name   string
		want   string
		mutate func(*world, *homelabv1.GuestWant)
	}{
		{"no such bridge", "bridge vmbr25gbe does not exist; the host has vmbr0 (up)", func(_ *world, g *homelabv1.GuestWant) { g.Hardware.Nics[0].Bridge = "vmbr25gbe" }},
		{"bridge down", "bridge vmbr0 is down", func(w *world, _ *homelabv1.GuestWant) { w.writeFile("sys/class/net/vmbr0/operstate", "down\n") }},
		{"trunks", "bridge vmbr0 is not VLAN-aware", func(_ *world, g *homelabv1.GuestWant) { g.Hardware.Nics[0].Options = map[string]string{"trunks": "30"} }},
		{"MTU", `bridge vmbr0 has MTU 1500, but network "lan" needs 9000`, func(_ *world, g *homelabv1.GuestWant) { g.Hardware.Nics[0].Mtu = 9000 }},
		{"memory", "memory: 20 GiB needed, the host has 16 GiB", func(_ *world, want *homelabv1.GuestWant) { want.Hardware.MemoryBytes = 20 << 30 }},
		{"CPUs", "CPUs: 3 needed, the host has 2", func(_ *world, g *homelabv1.GuestWant) { g.Hardware.Cpus = 3 }},
		{"no such storage", "storage tank does not exist; the host has local", func(_ *world, g *homelabv1.GuestWant) { g.Hardware.SystemDisk.Storage = "tank" }},
		{"content", "storage local does not allow the content type snippets", func(w *world, _ *homelabv1.GuestWant) {
			w.writeFile("etc/pve/storage.cfg", "dir: local\n\tpath /var/lib/vz\n\tcontent images\n")
		}},
		{"PCI", "PCI device 0000:b3:00.0 is not known to exist", func(_ *world, g *homelabv1.GuestWant) { g.Hardware.Pci = []string{"0000:b3:00.0,pcie=1"} }},
		{"image", "image other is not on storage local", func(_ *world, g *homelabv1.GuestWant) { g.Image.Name = "other" }},
		{"VMID of a container", "VMID 201 is in use on host pve2 (lxc)", func(w *world, _ *homelabv1.GuestWant) {
			w.host.OtherGuests = []*homelabv1.ClusterVmid{{Vmid: 201, Type: "lxc", Node: "pve2"}}
		}},
		{"VMID of somebody else's VM", "VM 201 (router) is not guest k3s-1", func(w *world, _ *homelabv1.GuestWant) {
			w.writeConfig(201, "name: router\n")
		}},
		{"a clone of ours", "VM 201 (k3s-1) is not guest k3s-1", func(w *world, g *homelabv1.GuestWant) {
			w.addVM(g.GetIdentity(), "k3s-1")
			w.setUUID("other")
		}},
		{"half-built", "VM 201 is incomplete", func(w *world, _ *homelabv1.GuestWant) {
			w.writeConfig(201, "lock: create\n")
		}},
		{"VMs that cannot be listed", "cannot be listed", func(w *world, _ *homelabv1.GuestWant) { w.host.Unreadable = true }},
		{"no quorum", "no quorum", func(w *world, _ *homelabv1.GuestWant) {
			w.writeFile("etc/pve/.members", `{"nodename":"pve1","cluster":{"name":"home","quorate":0},"nodelist":{}}`)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newWorld(t)
			w.mustRun(fetchStep)
			req := w.request(createStep)
			tc.mutate(w, req.GetWant())

			s, err := w.runStep(req)
			expect.ErrorText(t, "create", err, tc.want)
			if k := errdefs.KindOf(err); k != errdefs.ErrRefused && k != errdefs.ErrUnavailable {
				t.Errorf("kind %q", k)
			}
			expect.None(t, "afterwards: calls", s.calls())
			expect.None(t, "afterwards: driver's calls", w.driver.calls)
			expect.None(t, "afterwards: intents", w.svc.intents.List())
			if _, err := os.Stat(filepath.Join(w.root, "var/lib/vz/snippets")); !os.IsNotExist(err) {
				t.Error("a snippet was written")
			}
		})
	}
}

var errKilled = errdefs.Errorf(errdefs.ErrUnavailable, "the driver exited during the call")

// wasKilled reports whether a step failed with errKilled. It compares text, because the error for a half-built VM has no kind.
func wasKilled(err error) bool { return err != nil && strings.Contains(err.Error(), errKilled.Error()) }

// TestInterruptedCreateConverges interrupts a create at each of its boundaries, while a foreign volume with that VMID exists.
// It then kills the agent, and does what the planner would do next.
func TestInterruptedCreateConverges(t *testing.T) {
	const foreign = "local:201/vm-201-disk-9.raw"
	for _, where := range []memorytest.Boundary{memorytest.BeforeCommand, memorytest.HalfCreated, memorytest.AfterCommand} {
		t.Run(string(where), func(t *testing.T) {
			w := newWorld(t)
			w.addVolumes(foreign)
			w.mustRun(fetchStep)
			w.killAt(where, "qm create 201")

			// A half-built VM must be rolled back before the create is retried.
			_, err := w.runStep(w.request(createStep))
			if !wasKilled(err) {
				t.Fatalf("create: got %v, want the kill", err)
			}
			if errors.Is(err, errdefs.ErrUnavailable) == (where == memorytest.HalfCreated) {
				t.Fatalf("create: got %v, want ErrUnavailable if and only if the VM is not half-built", err)
			}

			w.site.AtBoundary = nil
			w.relaunch()
			w.run++
			open := w.svc.intents.List()
			if len(open) != 1 {
				t.Fatalf("after the kill: intents = %v, want 1", open)
			}
			if got, want := open[0].GetVolumesBefore(), []string{foreign}; !slices.Equal(got, want) {
				t.Fatalf("after the kill: open[0] volumes before = %q, want %q", got, want)
			}
			if got, want := open[0].GetIdentity().GetUuid(), w.want().GetIdentity().GetUuid(); got != want {
				t.Fatalf("after the kill: identity uuid = %v, want %v", got, want)
			}
			o, err := w.svc.Observe(t.Context(), &agentv1.ObserveRequest{})
			if err != nil {
				t.Fatalf("Observe: %v", err)
			}
			if got := o.GetObservation().GetIntents()[0].GetWorker(); !fact.IsNo(got) {
				t.Errorf("intents[0] worker = %v, want no", got)
			}

			if vm := w.vm(201); vm == nil || vm.GetHalfBuilt() {
				w.mustRun(rollbackStep)
				if want := []string{foreign}; !slices.Equal(w.volumes(201), want) {
					t.Errorf("after the rollback: volumes of VM 201 = %q, want %q", w.volumes(201), want)
				}
				if w.vm(201) != nil {
					t.Errorf("after the rollback: VM 201 = %v, want none", w.vm(201))
				}
			}

			w.mustRun(createStep)
			vm := w.vm(201)
			if vm.GetHalfBuilt() {
				t.Error("in the end: half built = true, want false")
			}
			if got, want := vm.GetUuid(), w.want().GetIdentity().GetUuid(); got != want {
				t.Errorf("in the end: uuid = %v, want %v", got, want)
			}
			if len(w.volumes(201)) != 2 {
				t.Errorf("left: volumes of VM 201 = %v, want 2 of them", w.volumes(201))
			}
			expect.None(t, "left: intents", w.svc.intents.List())
		})
	}
}

func TestRollbackNeedsAnIntent(t *testing.T) {
	w := newWorld(t)
	w.writeConfig(201, "lock: create\n")
	s, err := w.runStep(w.request(rollbackStep))
	if !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("rollback: got %v, want ErrRefused", err)
	}
	if w.vm(201) == nil {
		t.Error("VM 201 is missing")
	}
	expect.None(t, "calls", s.calls())

	// The rollback must not undo another guest's unfinished create.
	if err := w.svc.intents.Write(&homelabv1.Intent{Identity: &homelabv1.Identity{Fleet: "home", Guest: "k3s-9", Vmid: 201}}); err != nil {
		t.Fatal(err)
	}
	_, err = w.runStep(w.request(rollbackStep))
	if !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("rollback: got %v, want ErrRefused", err)
	}
	if w.vm(201) == nil {
		t.Error("VM 201 is missing")
	}
	if _, err := w.runStep(w.request(createStep)); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("create: got %v, want ErrRefused", err)
	}
}

func TestRefusedCreateLeavesNothingBehind(t *testing.T) {
	w := newWorld(t)
	w.mustRun(fetchStep)
	w.site.AtBoundary = func(memorytest.Boundary, string) error {
		return errdefs.Errorf(errdefs.ErrRefused, "storage local: 10 GiB needed, 1 GiB available")
	}

	_, err := w.runStep(w.request(createStep))
	expect.ErrorOf(t, "create", err, errdefs.ErrRefused, "storage local: 10 GiB needed")
	if left, _ := os.ReadDir(filepath.Join(w.root, "var/lib/vz/snippets")); len(left) != 0 {
		t.Errorf("snippets: left = %v, want none", left)
	}
	if len(w.svc.intents.List()) != 0 {
		t.Error("the intent is still open")
	}
}

func TestDamagedIntentPreventsAgentStart(t *testing.T) {
	w := newWorld(t)
	w.stop()
	w.writeFile("../state/intents/201.json", "{")
	if _, err := step.OpenIntents(filepath.Join(w.cfg.State, "intents")); err == nil {
		t.Error("a proof of ownership was dropped without a message")
	}
}

// A user has removed the half-built VM and reused the VMID. The present volumes are not ours, although they did not exist when
// the create began.
func TestRollbackFreesOnlyVolumesOfHalfBuiltVM(t *testing.T) {
	const foreign = "local:201/vm-201-disk-0.raw"
	w := newWorld(t)
	if err := w.svc.intents.Write(&homelabv1.Intent{Identity: w.want().GetIdentity(), Step: "create/pve1/k3s-1"}); err != nil {
		t.Fatal(err)
	}
	w.addVolumes(foreign)

	s := w.mustRun(rollbackStep)
	if want := []string{foreign}; !slices.Equal(w.volumes(201), want) {
		t.Errorf("volumes of VM 201 = %q, want %q", w.volumes(201), want)
	}
	expect.None(t, "calls", s.calls())
	expect.Contains(t, s.result.GetText(), foreign)
	if s.result.GetChanged() {
		t.Error("changed = true, want false")
	}
	expect.None(t, "intents", w.svc.intents.List())
}

// The rollback is interrupted after the VM is destroyed, and before its volumes are freed.
func TestInterruptedRollbackResumes(t *testing.T) {
	w := newWorld(t)
	intent := &homelabv1.Intent{Identity: w.want().GetIdentity(), Step: "create/pve1/k3s-1", VolumesBefore: []string{foreignVolume}}
	if err := w.svc.intents.Write(intent); err != nil {
		t.Fatal(err)
	}
	w.writeConfig(201, "lock: create\n")
	w.addVolumes(foreignVolume, "local:201/vm-201-disk-0.raw")

	w.killAt(memorytest.AfterCommand, "qm destroy 201")
	_, err := w.runStep(w.request(rollbackStep))
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Fatalf("rollback: got %v, want ErrUnavailable", err)
	}
	if w.vm(201) != nil {
		t.Fatalf("VM 201 = %v, want none", w.vm(201))
	}

	w.site.AtBoundary = nil
	w.relaunch()
	w.mustRun(rollbackStep)
	if want := []string{foreignVolume}; !slices.Equal(w.volumes(201), want) {
		t.Errorf("volumes of VM 201 = %q, want %q", w.volumes(201), want)
	}
	expect.None(t, "intents", w.svc.intents.List())
}
