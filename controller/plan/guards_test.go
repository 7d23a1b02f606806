package plan_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// The files guards_*_test.go test the conditions that decide whether something is destroyed or removed. Each table begins with one
// story and names one step. Each row changes the story, and says whether that step may still run.

// guardCase is an event, and its effect on a step.
type guardCase struct {
	happen  func(*story)
	allowed bool
	why     string // a part of the reason against the step; empty if the plan need not give a reason
}

type guardCases map[string]guardCase

func allows(happen func(*story)) guardCase { return guardCase{happen: happen, allowed: true} }

func blocks(why string, happen func(*story)) guardCase { return guardCase{happen: happen, why: why} }

func noEvent(*story) {}

// checkPlanned checks whether the plan has the step after each event.
func checkPlanned(t *testing.T, begin func(*testing.T) *story, step string, cases guardCases) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			s := begin(t)
			c.happen(s)

			p := s.plan()
			if planned := findStep(p, step) != nil; planned != c.allowed {
				t.Fatalf("the plan has %s = %t, want %t:\n%s", step, planned, c.allowed, render(p))
			}
			expect.Contains(t, render(p), c.why)
		})
	}
}

// checkRechecked plans the step, and checks whether it may still run after each event. A reason begins with "no: " or "unknown: ".
func checkRechecked(t *testing.T, begin func(*testing.T) *story, step string, cases guardCases) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			s := begin(t)
			planned := s.mustPlanStep(t, step)
			c.happen(s)

			got := s.recheck(planned)
			if (got == "") != c.allowed {
				t.Fatalf("reason against %s = %q, want allowed = %t", step, got, c.allowed)
			}
			expect.Contains(t, got, c.why)
		})
	}
}

// findStep returns the step with the id, or nil.
func findStep(p *homelabv1.Plan, id string) *homelabv1.Step {
	if i := slices.Index(stepIDs(p), id); i >= 0 {
		return p.GetSteps()[i]
	}
	return nil
}

func (s *story) mustPlanStep(t *testing.T, id string) *homelabv1.Step {
	t.Helper()
	p := s.plan()
	step := findStep(p, id)
	if step == nil {
		t.Fatalf("the plan has no step %s:\n%s", id, render(p))
	}
	return step
}

// recheck returns why the step must not run now, or "".
func (s *story) recheck(step *homelabv1.Step) string {
	return verdict(plan.RecheckStep(s.want, s.seen, step, s.now))
}

func verdict(f *homelabv1.Fact) string {
	switch {
	case fact.IsYes(f):
		return ""
	case fact.IsNo(f):
		return "no: " + f.GetReason()
	}
	return "unknown: " + f.GetReason()
}

func (s *story) assess() *assess.State { return assess.Of(s.want, s.seen, s.now) }

// fromGolden begins with the story of a golden plan.
func fromGolden(name string) func(*testing.T) *story {
	return func(t *testing.T) *story {
		t.Helper()
		archive, err := txtar.ParseFile("testdata/" + name + ".txtar")
		if err != nil {
			t.Fatal(err)
		}
		return parseStory(t, archive)
	}
}

// changed begins with another story, after an event.
func changed(begin func(*testing.T) *story, happen func(*story)) func(*testing.T) *story {
	return func(t *testing.T) *story {
		t.Helper()
		s := begin(t)
		happen(s)
		return s
	}
}

// storyOf returns the world as the controller knows it after an hour.
func storyOf(w *plantest.World) *story {
	w.PassTime(time.Hour)
	return &story{want: w.Desired(), seen: w.Observed(), now: w.Now, key: w.Key()}
}

// mixedFleet is threeServers with the workers k3s-4 and k3s-5, and the guest db outside the cluster. k3s-2 and db have a data disk.
func mixedFleet(t *testing.T) *plantest.World {
	t.Helper()
	w := threeServers(t)
	addGuest(w.Spec, "k3s-4", "pve1", 204, spec.RoleAgent)
	addGuest(w.Spec, "k3s-5", "pve2", 205, spec.RoleAgent)
	addGuest(w.Spec, "db", "pve3", 206, "").DataDisks = slices.Clone(w.Spec.Guests["k3s-2"].DataDisks)
	w.Spec.Guests["db"].Backup = true
	mustApply(t, w, w.Plan())
	w.PassTime(time.Hour)
	return w
}

func mixedStory(t *testing.T) *story {
	t.Helper()
	return storyOf(mixedFleet(t))
}

func twoServerStory(*testing.T) *story { return storyOf(healthyFleet()) }

// addGuest adds a guest with the settings of k3s-1. Without a role, the guest is outside the cluster.
func addGuest(sp *spec.Spec, name, host string, vmid int, role spec.Role) *spec.Guest {
	g := *sp.Guests["k3s-1"]
	g.Name = name
	g.Host = host
	g.VMID = vmid
	g.K3s = nil
	if role != "" {
		g.K3s = &spec.K3sNode{Role: role}
	}
	sp.Guests[name] = &g
	return &g
}

func (s *story) ask(kind assess.OperationKind, guests ...string) {
	s.want.Operation = &assess.Operation{Kind: kind, Guests: guests}
}

// confirm adds --destroy for the guests.
func (s *story) confirm(guests ...string) {
	s.want.Destroy = map[string]bool{}
	for _, name := range guests {
		s.want.Destroy[name] = true
	}
}

// drop removes guests from the Spec. No host agent probes such a guest.
func (s *story) drop(guests ...string) {
	for _, name := range guests {
		delete(s.want.Spec.Guests, name)
		delete(s.seen.Hosts[s.want.Guests[name].Host].Probes, name)
	}
}

func (s *story) editRecord(guest string, edit func(*records.Guest)) {
	r := s.want.Guests[guest]
	edit(&r)
	s.want.Guests[guest] = r
}

func (s *story) observation(host string) *homelabv1.Observation {
	return s.seen.Hosts[host].Observation
}

func (s *story) vmAt(host string, vmid int32) *homelabv1.VirtualMachine {
	vms := s.observation(host).GetVms()
	return vms[slices.IndexFunc(vms, func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == vmid })]
}

func (s *story) vmOf(guest string) *homelabv1.VirtualMachine {
	return s.vmAt(s.want.Guests[guest].Host, s.want.Guests[guest].VMID)
}

func (s *story) probeOf(guest string) *homelabv1.GuestLook {
	return s.seen.Hosts[s.want.Guests[guest].Host].Probes[guest]
}

// addVM adds a stopped VM whose marker has the name.
func (s *story) addVM(host, name string, vmid int32) *homelabv1.VirtualMachine {
	vm := &homelabv1.VirtualMachine{Vmid: vmid, Uuid: uuidOf(vmid), Readable: fact.Yes(""), Power: homelabv1.Power_POWER_STOPPED}
	vm.Mark = mark.Make(s.key, s.want.Fleet, name, vmid, vm.GetUuid(), 1)
	s.observation(host).Vms = append(s.observation(host).Vms, vm)
	return vm
}

// addIntent adds a creation that was interrupted.
func (s *story) addIntent(host, name string, vmid int32) {
	id := &homelabv1.Identity{Fleet: s.want.Fleet, Guest: name, Vmid: vmid, Uuid: uuidOf(vmid), Generation: 1}
	s.observation(host).Intents = append(s.observation(host).Intents, &homelabv1.Intent{Identity: id, Worker: fact.No("")})
}

func attachDisk(vm *homelabv1.VirtualMachine, slot, volid string) {
	storage, _, _ := strings.Cut(volid, ":")
	vm.Disks = append(slices.Clip(vm.Disks), &homelabv1.Disk{Slot: slot, Storage: storage, SizeBytes: 1 << 30})
	vm.Volumes = append(vm.Volumes, &homelabv1.Volume{Slot: slot, Volid: volid, SizeBytes: 1 << 30})
}

func removeDisk(vm *homelabv1.VirtualMachine, slot string) {
	inSlot := func(d *homelabv1.Disk) bool { return d.GetSlot() == slot }
	vm.Disks = slices.DeleteFunc(vm.Disks, inSlot)
	vm.Volumes = slices.DeleteFunc(vm.Volumes, func(v *homelabv1.Volume) bool { return v.GetSlot() == slot })
	vm.Drives = slices.DeleteFunc(vm.Drives, func(d *homelabv1.Drive) bool { return d.GetSlot() == slot })
	if hardware := vm.GetHardware(); hardware != nil {
		hardware.DataDisks = slices.DeleteFunc(hardware.DataDisks, inSlot)
	}
}

// stop switches off the VMs of the guests, and the cluster notices that.
func (s *story) stop(guests ...string) {
	for _, name := range guests {
		s.vmOf(name).Power = homelabv1.Power_POWER_STOPPED
		delete(s.seen.Hosts[s.want.Guests[name].Host].Probes, name)
		s.editNode(name, func(n *homelabv1.Node) { n.Ready = fact.No("kubelet silent") })
		s.editMember(name, func(e *homelabv1.EtcdMember) { e.Healthy = fact.No("connection refused") })
	}
}

// lose destroys a guest's VM with all its disks.
func (s *story) lose(guest string) {
	s.stop(guest)
	vmid := s.want.Guests[guest].VMID
	for _, h := range s.seen.Hosts {
		o := h.Observation
		o.Vms = slices.DeleteFunc(o.Vms, func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == vmid })
		o.ClusterVmids = slices.DeleteFunc(o.ClusterVmids, func(v *homelabv1.ClusterVmid) bool { return v.GetVmid() == vmid })
	}
}

// editAnswers changes what each server says about the cluster.
func (s *story) editAnswers(edit func(*homelabv1.K3SLook)) {
	for _, h := range s.seen.Hosts {
		for _, probe := range h.Probes {
			if k := probe.GetK3S(); fact.IsYes(k.GetNodes().GetKnown()) {
				edit(k)
			}
		}
	}
}

func (s *story) editNode(name string, edit func(*homelabv1.Node)) {
	s.editAnswers(func(k *homelabv1.K3SLook) {
		for _, n := range k.GetNodes().GetNodes() {
			if n.GetName() == name {
				edit(n)
			}
		}
	})
}

func (s *story) editMember(node string, edit func(*homelabv1.EtcdMember)) {
	s.editAnswers(func(k *homelabv1.K3SLook) {
		for _, e := range k.GetEtcd().GetMembers() {
			if strings.HasPrefix(e.GetName(), node+"-") {
				edit(e)
			}
		}
	})
}

func (s *story) removeNode(name string) {
	s.editAnswers(func(k *homelabv1.K3SLook) {
		k.Nodes.Nodes = slices.DeleteFunc(k.Nodes.Nodes, func(n *homelabv1.Node) bool { return n.GetName() == name })
	})
}

func (s *story) removeMember(node string) {
	s.editAnswers(func(k *homelabv1.K3SLook) {
		k.Etcd.Members = slices.DeleteFunc(k.Etcd.Members, func(e *homelabv1.EtcdMember) bool { return strings.HasPrefix(e.GetName(), node+"-") })
	})
}

// silenceCluster lets no server's API or etcd answer.
func (s *story) silenceCluster() {
	s.editAnswers(func(k *homelabv1.K3SLook) {
		k.Nodes = &homelabv1.NodesView{Known: fact.Unknown("timeout")}
		k.Etcd = &homelabv1.EtcdView{Known: fact.Unknown("timeout")}
	})
}
