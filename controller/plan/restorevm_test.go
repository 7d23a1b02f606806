package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

// backUpAll gives each guest's VM a backup on a NAS.
func backUpAll(w *plantest.World) {
	w.AddBackupStorage()
	for _, name := range w.Spec.GuestNames() {
		r := w.Records[name]
		a := &homelabv1.Archive{
			Volid: fmt.Sprintf("nas:backup/%d.vma", r.VMID), Vmid: r.VMID, At: timestamppb.New(w.Now), Uuid: r.UUID,
			Mark: w.Mark(name, r.VMID, r.UUID, r.Generation), Disks: map[string]string{"scsi0": "local"},
		}
		for _, d := range r.DataDisks {
			a.Disks[d.Slot] = d.Storage
		}
		w.Archives = append(w.Archives, a)
	}
}

// afterLossOf begins with mixedFleet, in which the guests have lost their VMs an hour after the backups.
func afterLossOf(guests ...string) func(*testing.T) *story {
	return func(t *testing.T) *story {
		t.Helper()
		w := mixedFleet(t)
		backUpAll(w)
		s := storyOf(w)
		for _, name := range guests {
			s.lose(name)
		}
		return s
	}
}

func (s *story) editLists(edit func(*records.ArchiveList)) {
	for key, list := range s.want.Archives {
		edit(&list)
		s.want.Archives[key] = list
	}
}

// archiveOf returns the archive of a VMID, which all lists share.
func (s *story) archiveOf(vmid int32) (found *homelabv1.Archive) {
	s.editLists(func(list *records.ArchiveList) {
		found = list.Archives[slices.IndexFunc(list.Archives, func(a *homelabv1.Archive) bool { return a.GetVmid() == vmid })]
	})
	return found
}

func (s *story) deleteArchives() {
	s.editLists(func(list *records.ArchiveList) { list.Archives = nil })
}

// forgetAfterRecovery deletes the record of a guest, as if the controller had been recovered without it.
func (s *story) forgetAfterRecovery(guest string) {
	delete(s.want.Guests, guest)
	s.want.Unaccounted = map[string]bool{guest: true}
}

func (s *story) addClaim(node string) {
	s.editAnswers(func(k *homelabv1.K3SLook) {
		k.Nodes.LocalVolumes = append(k.Nodes.LocalVolumes, &homelabv1.LocalVolume{Node: node, Claim: "apps/photos", Name: "pvc-1", Path: photosFolder})
	})
}

// markRestored makes a guest's VM one that Proxmox has just restored.
func (s *story) markRestored(vm *homelabv1.VirtualMachine) {
	vm.LastRestore = timestamppb.New(s.now)
	vm.LastStop = &homelabv1.Task{Type: parse.RestoreTask, Ended: vm.GetLastRestore()}
}

func withAccess(settings ...string) func(*story) {
	return func(s *story) { s.archiveOf(206).HostAccess = settings }
}

func TestLostVMIsRestoredOnlyWithProof(t *testing.T) {
	checkPlanned(t, afterLossOf("db"), "restore_vm/pve3/db", guardCases{
		"the VM is gone":      {happen: noEvent, allowed: true, why: "VM 206 on local, from the backup of 2026-11-22 16:02 (1 h ago) on nas"},
		"without records":     allows(func(s *story) { s.forgetAfterRecovery("db") }),
		"an older generation": allows(func(s *story) { s.editRecord("db", func(r *records.Guest) { r.Generation = 3 }) }),
		"during a recreation": allows(func(s *story) { s.editRecord("db", func(r *records.Guest) { r.Recreating = true }) }),
		"during a recreation, with an empty placeholder VM": allows(func(s *story) {
			s.editRecord("db", func(r *records.Guest) { r.Recreating = true })
			s.addVM("pve3", assess.PlaceholderName("db"), 230)
		}),
		"a device of the Spec": allows(func(s *story) {
			withAccess("usb0: host=1a86:7523", "args: -S")(s)
			s.want.Spec.Guests["db"].USB = []string{"1a86:7523"}
			s.want.Spec.Guests["db"].Options = map[string]string{"args": "-S"}
		}),

		"--destroy":        blocks("the guest gets an empty VM, although it has the backup", func(s *story) { s.confirm("db") }),
		"heal":             blocks("", func(s *story) { s.want.HealOnly = true }),
		"it was deleted":   blocks("", func(s *story) { s.editRecord("db", func(r *records.Guest) { r.Deleted = true }) }),
		"it was destroyed": blocks("create/pve3/db", func(s *story) { delete(s.want.Guests, "db") }),
		"a recreation had no disk to keep": blocks("", func(s *story) {
			s.editRecord("db", func(r *records.Guest) {
				r.Recreating = true
				r.Found = &homelabv1.Hardware{}
			})
		}),
		"its disks are retained": blocks("", func(s *story) { s.addVM("pve3", assess.PlaceholderName("db"), 230) }),
		"a disk may be left":     blocks("an orphaned volume with VMID 206", func(s *story) { s.observation("pve3").LeftoverVmids = []int32{206} }),
		"a disk may be left, without records": blocks("an orphaned volume with VMID 206", func(s *story) {
			s.forgetAfterRecovery("db")
			s.observation("pve3").LeftoverVmids = []int32{206}
		}),
		"a host is off": blocks("cannot be checked", func(s *story) {
			s.observation("pve1").PveNodes = nil
			s.observation("pve3").PveNodes = nil
			s.seen.Hosts["pve2"] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_SILENT}
		}),

		"args":                   blocks("access to the host that the Spec does not (args)", withAccess("args: -S")),
		"a hook script":          blocks("(hookscript)", withAccess("hookscript: nas:snippets/a.sh")),
		"devices":                blocks("(hostpci0, usb0)", withAccess("hostpci0: 0000:00:02.0", "usb0: mapping=stick")),
		"a foreign disk":         blocks("(scsi5)", withAccess("scsi5: local:vm-100-disk-0")),
		"an unused volume":       blocks("(unused0)", withAccess("unused0: local:vm-100-disk-0,backup=0")),
		"no disk at all":         blocks("is missing and would be replaced", func(s *story) { s.archiveOf(206).Disks = nil }),
		"its address is in use":  blocks("another machine (MAC 02:00:00:00:00:01) answers", takeAddressOfDB),
		"no marker":              blocks("qmrestore nas:backup/206.vma 206", func(s *story) { s.archiveOf(206).Mark = "" }),
		"another fleet's marker": blocks("is missing and would be replaced", func(s *story) { s.archiveOf(206).Mark = s.archiveOf(205).GetMark() }),
		"no system disk":         blocks("it has no system disk", func(s *story) { delete(s.archiveOf(206).Disks, "scsi0") }),
		"a newer archive is unreadable": blocks("nas:backup/b.vma could not be read", func(s *story) {
			newer := &homelabv1.Archive{Volid: "nas:backup/b.vma", Vmid: 206, At: timestamppb.New(s.now), Unreadable: "timeout"}
			s.editLists(func(list *records.ArchiveList) { list.Archives = append(slices.Clip(list.Archives), newer) })
		}),
		"the NAS is off":  blocks("pve3 cannot read that storage", func(s *story) { s.editLists(func(list *records.ArchiveList) { list.Failure = "timeout" }) }),
		"it does not fit": blocks("it needs at least 8 TiB on local", func(s *story) { s.archiveOf(206).Bytes = 8 << 40 }),
	})
}

func TestOnlyANodeWithDataIsRestored(t *testing.T) {
	checkPlanned(t, afterLossOf("k3s-4"), "restore_vm/pve1/k3s-4", guardCases{
		"no data":    blocks("create/pve1/k3s-4", noEvent),
		"a claim":    allows(func(s *story) { s.addClaim("k3s-4") }),
		"a hostPath": allows(addHostPath),
		"no record":  allows(func(s *story) { s.forgetAfterRecovery("k3s-4") }),
		"no record, and Kubernetes does not answer": allows(func(s *story) {
			s.forgetAfterRecovery("k3s-4")
			s.silenceCluster()
		}),
		"no record, and the Node is Ready": blocks("may be running on a host that homelab does not know", func(s *story) {
			s.forgetAfterRecovery("k3s-4")
			s.addClaim("k3s-4")
			s.editNode("k3s-4", func(n *homelabv1.Node) { n.Ready = fact.Yes("") })
		}),
		"a snapshot is being restored": blocks("the cluster that is being replaced", func(s *story) {
			s.addClaim("k3s-4")
			s.want.DiscardedFor = "night"
		}),
	})

	checkPlanned(t, afterLossOf("k3s-1"), "restore_vm/pve1/k3s-1", guardCases{
		"other servers run": blocks("create/pve1/k3s-1", noEvent),
		"all servers are lost": allows(func(s *story) {
			s.lose("k3s-2")
			s.lose("k3s-3")
		}),
	})
}

func TestEmptyVMNeedsANameAfterAnySignOfData(t *testing.T) {
	withoutArchives := changed(afterLossOf("db", "k3s-4"), (*story).deleteArchives)
	checkPlanned(t, withoutArchives, "create/pve1/k3s-4", guardCases{
		"no sign":    allows(noEvent),
		"a claim":    blocks("its node has the files of apps/photos", func(s *story) { s.addClaim("k3s-4") }),
		"a hostPath": blocks("/opt/ha", addHostPath),
		"a claim, and --destroy": allows(func(s *story) {
			s.addClaim("k3s-4")
			s.confirm("k3s-4")
		}),
	})

	checkPlanned(t, changed(withoutArchives, func(s *story) { s.forgetAfterRecovery("db") }), "create/pve3/db", guardCases{
		"no sign":            {happen: noEvent, allowed: true, why: "no storage has a backup of the guests"},
		"a restored sibling": blocks("lost together with k3s-5", func(s *story) { s.vmOf("k3s-5").LastRestore = timestamppb.New(s.now) }),
		"the NAS is off":     blocks("may have a backup", func(s *story) { s.editLists(func(list *records.ArchiveList) { list.Failure = "timeout" }) }),
		"an old listing":     blocks("has not been listed yet", func(s *story) { s.editLists(func(list *records.ArchiveList) { list.NewestOfAll = false }) }),
	})
}

func TestRestoredVMKeepsAFreeVMIDAndGetsAStorageThatExists(t *testing.T) {
	s := afterLossOf("db")(t)
	s.forgetAfterRecovery("db")
	s.want.Spec.Guests["db"].VMID = 0
	s.archiveOf(206).Disks["scsi1"] = "gone"
	step := s.mustPlanStep(t, "restore_vm/pve3/db")
	expect.Equal(t, "VMID", step.GetVmid(), 206)
	expect.Equal(t, "storages", fmt.Sprint(step.GetVmRestore().GetStorages(), step.GetVmRestore().GetMovesDisks()), "[local] true")
	expect.Equal(t, "steps", len(s.plan().GetSteps()), 1)

	s.addVM("pve3", "theirs", 206).Uuid = uuidOf(999)
	expect.Equal(t, "VMID beside another VM", s.mustPlanStep(t, "restore_vm/pve3/db").GetVmid(), 200)
}

func TestRestoredServersDoNotOutvoteASurvivor(t *testing.T) {
	expect.Equal(t, "stays off at boot", afterLossOf("k3s-2")(t).mustPlanStep(t, "restore_vm/pve2/k3s-2").GetVmRestore().GetStaysOff(), true)

	restore := func(s *story, guests ...string) {
		s.stop(guests...)
		for _, name := range guests {
			s.markRestored(s.vmOf(name))
		}
		s.silenceCluster()
	}
	checkPlanned(t, mixedStory, "start/pve1/k3s-1", guardCases{
		"two of three": blocks("could outvote k3s-3", func(s *story) { restore(s, "k3s-1", "k3s-2") }),
		"all":          allows(func(s *story) { restore(s, "k3s-1", "k3s-2", "k3s-3") }),
		"one, while another is off": allows(func(s *story) {
			restore(s, "k3s-1")
			s.stop("k3s-2")
		}),
		"guests start for both": blocks("could outvote k3s-3", func(s *story) {
			restore(s, "k3s-1", "k3s-2")
			s.ask(assess.OpStart, "k3s-1", "k3s-2")
		}),
		"guests start for one": allows(func(s *story) {
			restore(s, "k3s-1", "k3s-2")
			s.ask(assess.OpStart, "k3s-1")
		}),
		"two of three, without records": blocks("could outvote k3s-3", func(s *story) {
			restore(s, "k3s-1", "k3s-2")
			s.stop("k3s-3")
			s.editRecord("k3s-1", func(r *records.Guest) { r.TrackedSinceCreation = false })
			s.ask(assess.OpTakeBack)
		}),
	})

	s := mixedStory(t)
	restore(s, "k3s-1", "k3s-2")
	expect.Absent(t, render(s.plan()), "guests start")
	s.want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: &homelabv1.Snapshot{Name: "night", K3SVersion: s.want.Spec.K3s.Version}}
	if p := s.plan(); !p.GetForgetsCluster() {
		t.Errorf("k3s restore is refused:\n%s", render(p))
	}
}

func TestCopyThatIsOlderThanTheBackupIsTakenBackOnlyByName(t *testing.T) {
	withCopy := func(t *testing.T) *story {
		t.Helper()
		w := mixedFleet(t)
		backUpAll(w)
		s := storyOf(w)
		s.stop("db")
		s.vmOf("db").Vmid = 101
		s.vmAt("pve3", 101).LastRestore = timestamppb.New(s.now.Add(-day))
		for _, h := range s.seen.Hosts {
			h.Observation.ClusterVmids = slices.DeleteFunc(h.Observation.ClusterVmids, func(v *homelabv1.ClusterVmid) bool { return v.GetVmid() == 206 })
		}
		return s
	}
	checkPlanned(t, withCopy, "adopt/pve3/db", guardCases{
		"an old trial":       blocks("may lack the data in the backup", noEvent),
		"an unknown restore": blocks("may lack the data in the backup", func(s *story) { s.vmAt("pve3", 101).LastRestore = nil }),
		"a new restore":      allows(func(s *story) { s.markRestored(s.vmAt("pve3", 101)) }),
		"guests adopt":       allows(func(s *story) { s.want.Operation = &assess.Operation{Kind: assess.OpAdopt, Guest: "db", VMID: 101} }),
	})

	s := withCopy(t)
	problems := problemsOf(s.want, s.seen, s.now)
	conflict := problems[slices.IndexFunc(problems, func(p problem.Problem) bool { return p.Kind == problem.GuestConflict })]
	expect.Contains(t, conflict.Fix.String(), "to restore that backup")
}

func TestNoPlanCreatesAnEmptyVMBesideABackupWithoutItsName(t *testing.T) {
	t.Parallel()
	restores := 0
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		w := drawFleet(t)
		backUpAll(w)
		w.PassTime(time.Hour)
		if rapid.IntRange(0, 4).Draw(t, "the NAS is off") == 0 {
			w.ListingFails = "timeout"
		}

		withData := map[string]bool{}
		for i, name := range w.Spec.GuestNames() {
			if r := w.Records[name]; rapid.Bool().Draw(t, "lost") {
				withData[name] = len(r.DataDisks) > 0 && !(&assess.Guest{Record: &r}).HadNoData()
				delete(w.Hosts[r.Host].VMs, r.VMID)
			}
			if rapid.IntRange(0, 4).Draw(t, "tampered") == 0 {
				w.Archives[i].HostAccess = []string{"args: -S"}
			}
		}

		s := storyOf(w)
		if rapid.Bool().Draw(t, "without records") {
			s.want.Cluster = nil
			s.want.Unaccounted = map[string]bool{}
			for name := range withData {
				delete(s.want.Guests, name)
				s.want.Unaccounted[name] = true
			}
		}
		s.want.HealOnly = rapid.IntRange(0, 4).Draw(t, "heal") == 0
		s.want.Operation = rapid.SampledFrom([]*assess.Operation{
			nil, nil, {Kind: assess.OpTakeBack}, {Kind: assess.OpForgetCluster}, {Kind: assess.OpRecreateOutdated},
			{Kind: assess.OpRestore, Snapshot: &homelabv1.Snapshot{Name: "night", K3SVersion: w.Spec.K3s.Version}},
		}).Draw(t, "operation")

		phases := []*homelabv1.Plan{s.plan()}
		if phases[0].GetForgetsCluster() {
			want, seen := plan.SecondPhase(s.assess(), s.seen, phases[0])
			phases = append(phases, plan.Make(want, seen, s.now))
		}
		for _, p := range phases {
			for _, step := range p.GetSteps() {
				name := step.GetGuest()
				switch step.GetAction() {
				case homelabv1.Action_ACTION_CREATE:
					if withData[name] && !slices.Contains(p.GetByName(), name) {
						t.Fatalf("%s gets an empty VM without its name:\n%s", name, render(p))
					}
				case homelabv1.Action_ACTION_RESTORE_VM:
					restores++
					if s.want.HealOnly || len(step.GetVmRestore().GetHostAccess()) > 0 {
						t.Fatalf("%s is restored by heal, or from a tampered archive:\n%s", name, render(p))
					}
				default:
				}
			}
		}
	})
	if restores == 0 {
		t.Error("no plan has restored a VM")
	}
}

func TestVMOfARemovedHostIsRestoredElsewhere(t *testing.T) {
	removed := changed(afterLossOf(), func(s *story) {
		s.stop("k3s-3")
		s.want.Removed = map[string]bool{"pve3": true}
		s.seen.Hosts["pve3"] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_SILENT}
		for _, host := range []string{"pve1", "pve2"} {
			for _, node := range s.observation(host).GetPveNodes() {
				node.Online = node.GetName() != "pve3"
			}
		}
		s.want.Spec.Guests["db"].Host = "pve1"
		s.want.Spec.Guests["db"].VMID = 0
	})
	checkPlanned(t, removed, "restore_vm/pve1/db", guardCases{
		"its disks were on that host": {happen: noEvent, allowed: true, why: "must not be started again"},
		"its disks are shared":        blocks("is still on the shared storage", func(s *story) { s.observation("pve1").GetStorages()[0].Shared = true }),
	})
}

func TestRestoreOfTheOnlyServersVMBesideAWorkerWarnsOfReplicatedWorkloads(t *testing.T) {
	for _, lost := range [][]string{{"k3s-1"}, {"k3s-3"}, {"k3s-1", "k3s-3"}} {
		w := twoServers()
		delete(w.Spec.Guests, "k3s-2")
		mustApply(t, w, w.Plan())
		w.PassTime(time.Hour)
		backUpAll(w)

		s := storyOf(w)
		s.want.Check.Replicated = []string{"apps/db"}
		s.addClaim("k3s-3")
		for _, name := range lost {
			s.lose(name)
		}

		text := fmt.Sprint(s.plan())
		expect.Contains(t, text, "restore_vm/")
		warns := strings.Contains(text, "earlier primary, and lose writes: apps/db")
		expect.Equal(t, fmt.Sprint("a warning after the loss of ", lost), warns, slices.Equal(lost, []string{"k3s-1"}))
	}
}
