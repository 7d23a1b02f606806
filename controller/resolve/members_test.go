package resolve_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestMembersThatGetMoreMemoryMustFitTogether(t *testing.T) {
	f := newFleet(t, 1)
	f.Hosts["pve1"].MemoryBytes = 32 << 30
	text := head + lan + "guests:\n  vm: {count: 3, memory: %s}\n"
	f.apply(fmt.Sprintf(text, "4G"))
	for memory, want := range map[string]int{"8G": 3, "12G": 2, "20G": 1} {
		f.Spec, _ = f.resolve(fmt.Sprintf(text, memory))
		grown, refused := 0, 0
		p := f.Plan()
		for _, s := range p.GetSteps() {
			if s.GetAction() == homelabv1.Action_ACTION_STOP {
				grown++
			}
		}
		for _, n := range p.GetNotes() {
			if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED && strings.Contains(n.GetText(), "needed, pve1 has") {
				refused++
				t.Log(n.GetText())
			}
		}
		if grown != want || refused != 3-want {
			t.Errorf("%s each on a host with 32G: %d grow and %d are refused, want %d and %d", memory, grown, refused, want, 3-want)
		}
	}
}

func TestTheWayPastTheSafetyLimitStaysShortInALargeCount(t *testing.T) {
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
	p, _ := f.Ask(assess.Operation{Kind: assess.OpRecreate, Guest: "worker-7"})
	const want = "stop the others with hlctl guests stop, then: hlctl guests recreate worker-7"
	if len(p.GetSteps()) > 0 || !strings.Contains(fmt.Sprint(p.GetNotes()), want) {
		t.Errorf("%d steps and the notes %v, want none and %q", len(p.GetSteps()), p.GetNotes(), want)
	}
}

func TestMembersThatGetADataDiskMustFitTogether(t *testing.T) {
	f := newFleet(t, 1)
	text := head + lan + "guests:\n  vm: {count: 3%s}\n"
	f.apply(fmt.Sprintf(text, ""))
	for _, s := range f.Hosts["pve1"].Storages {
		s.Provisioning, s.FreeBytes = homelabv1.Provisioning_PROVISIONING_THICK, 100<<30
	}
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
