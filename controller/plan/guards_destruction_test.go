package plan_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// asking begins with mixedStory and a command for one guest.
func asking(kind assess.OperationKind, guest string) func(*testing.T) *story {
	return changed(mixedStory, func(s *story) { s.ask(kind, guest) })
}

func TestVMIsRecreatedOnlyIfAllOfItCanReturn(t *testing.T) {
	checkPlanned(t, asking(assess.OpRecreate, "db"), "destroy/pve3/db", guardCases{
		"nothing is in the way":        allows(noEvent),
		"no VMID is free":              blocks("need a placeholder VM", func(s *story) { s.want.Spec.VMIDs = spec.VMIDRange{First: 201, Last: 206} }),
		"something is bound to the VM": blocks("a replication job", func(s *story) { s.vmOf("db").Bound = "a replication job has the VM" }),
		"the Spec names another VMID":  blocks("a VMID cannot change", func(s *story) { s.want.Spec.Guests["db"].VMID = 260 }),
		"a stranger has the guest's name": blocks("has the same name", func(s *story) {
			stranger := s.addVM("pve1", "db", 700)
			stranger.Name = "db"
			stranger.Mark = ""
		}),
		"a disk is a pending change": blocks("it is a pending change", func(s *story) {
			s.vmOf("db").Volumes = append(s.vmOf("db").Volumes, &homelabv1.Volume{Slot: "pending:scsi4", Volid: "local:206/vm-206-disk-7.raw"})
		}),
		"a data disk has the slot of the CD drive": blocks("has its CD drive in that slot", func(s *story) {
			s.want.Spec.Guests["db"].CDROM = s.want.Spec.Guests["db"].Image
			attachDisk(s.vmOf("db"), diskslot.CDROM, "local:206/vm-206-disk-7.raw")
		}),
		"a new data disk of the Spec is retained on another host": blocks("is in placeholder VM 250 on pve1", func(s *story) {
			db := s.want.Spec.Guests["db"]
			db.DataDisks = append(db.DataDisks, db.DataDisks[0])
			db.DataDisks[1].Slot = "scsi2"
			attachDisk(s.addVM("pve1", assess.PlaceholderName("db"), 250), "scsi2", "local:250/vm-250-disk-0.raw")
		}),
	})
}

func TestLostGuestIsNotCreatedWhileAnotherHostRetainsItsDisk(t *testing.T) {
	s := mixedStory(t)
	s.lose("db")
	attachDisk(s.addVM("pve1", assess.PlaceholderName("db"), 250), "scsi1", "local:250/vm-250-disk-0.raw")

	p := s.plan()
	expect.None(t, "steps", p.GetSteps())
	expect.Contains(t, render(p), "is in placeholder VM 250 on pve1")
	expect.Absent(t, render(p), "data disk scsi1 is missing")
}

func TestVMIsDeletedOnlyIfItsStoragesAreSeen(t *testing.T) {
	checkPlanned(t, asking(assess.OpDelete, "db"), "destroy/pve3/db", guardCases{
		"the storage is active": allows(noEvent),
		"the storage does not answer": blocks("whether storage local is active", func(s *story) {
			s.observation("pve3").Storages[0].Active = fact.Unknown("timeout")
		}),
		"the storages are unknown": blocks("the storages of pve3 are unknown", func(s *story) {
			s.observation("pve3").Storages = nil
			s.observation("pve3").StoragesKnown = fact.Unknown("timeout")
		}),
	})
}

func TestServerIsRecreatedOnlyIfItCanJoinAgain(t *testing.T) {
	checkPlanned(t, asking(assess.OpRecreate, "k3s-3"), "destroy/pve3/k3s-3", guardCases{
		"the clock is right": allows(noEvent),
		"the clock is wrong": blocks("the clock of pve3 is off", func(s *story) {
			seen := s.seen.Hosts["pve3"]
			seen.ClockOffset = time.Minute
			s.seen.Hosts["pve3"] = seen
		}),
	})
}

func TestServerIsNotDeletedWhileOnlyItHasTheNewToken(t *testing.T) {
	giveTokens := func(first, second string) func(*story) {
		return func(s *story) {
			s.editAnswers(func(k *homelabv1.K3SLook) { k.Etcd.TokenId = "new" })
			s.probeOf("k3s-1").K3S.TokenId = first
			s.probeOf("k3s-2").K3S.TokenId = second
			s.probeOf("k3s-3").K3S.TokenId = "new"
		}
	}
	checkPlanned(t, asking(assess.OpDelete, "k3s-3"), "destroy/pve3/k3s-3", guardCases{
		"another server has it":  allows(giveTokens("new", "old")),
		"no other server has it": blocks("the old token is still on k3s-1, k3s-2", giveTokens("old", "old")),
	})
}

func TestOneOfTwoServersIsRecreatedOnlyOnRequest(t *testing.T) {
	checkPlanned(t, twoServerStory, "destroy/pve2/k3s-2", guardCases{
		"a person asks for it": allows(func(s *story) { s.ask(assess.OpRecreate, "k3s-2") }),
		"an apply would repair it": blocks("only on explicit request", func(s *story) {
			s.editNode("k3s-2", func(n *homelabv1.Node) { n.Ready = fact.No("kubelet silent") })
			s.confirm("k3s-2")
		}),
	})
}

func TestStoppedNodeIsNotDestroyedUnlessTheSpecDeclaresIt(t *testing.T) {
	s := fromGolden("takeover-undeclared-recreate")(t)
	guest := s.want.Operation.NamedGuests()[0]
	installation := s.probeOf(guest).GetK3S().GetInstallation()
	s.editRecord(guest, func(r *records.Guest) { r.Installation = installation })
	s.stop(guest)

	p := s.plan()
	expect.None(t, "steps", p.GetSteps())
	expect.Contains(t, render(p), "the Spec does not say so")
}

func TestWorkerIsNotDeletedWhileAHostMayHideItsCluster(t *testing.T) {
	begin := changed(asking(assess.OpDelete, "k3s-4"), func(s *story) {
		s.stop("k3s-4")
		for _, server := range []string{"k3s-1", "k3s-2", "k3s-3"} {
			s.lose(server)
			delete(s.want.Guests, server)
		}
		s.stop("k3s-5")
		s.want.Cluster = nil
		for _, worker := range []string{"k3s-4", "k3s-5"} {
			s.editRecord(worker, func(r *records.Guest) { r.Joined = false })
		}
	})
	checkPlanned(t, begin, "destroy/pve1/k3s-4", guardCases{
		"all VMs are seen":   allows(noEvent),
		"a VM is unreadable": blocks("may still belong to one: VM 700", func(s *story) { s.addVM("pve3", "other", 700).Readable = fact.Unknown("timeout") }),
	})
}

func TestRetainedDiskIsDeletedByNameOnlyIfItsVMIsAtRest(t *testing.T) {
	checkPlanned(t, fromGolden("op-free-retained-disk"), "free/pve1/db/299", guardCases{
		"it is at rest":          allows(noEvent),
		"it is unreadable":       blocks("cannot be read", func(s *story) { s.vmAt("pve1", 299).Readable = fact.Unknown("timeout") }),
		"it is running":          blocks("is running", func(s *story) { s.vmAt("pve1", 299).Power = homelabv1.Power_POWER_RUNNING }),
		"it is locked":           blocks("locked", func(s *story) { s.vmAt("pve1", 299).Lock = "backup" }),
		"its host has no quorum": blocks("no quorum", func(s *story) { s.observation("pve1").Quorate = fact.No("1 of 2 votes") }),
		"its move was interrupted": blocks("to see how to reattach it", func(s *story) {
			removeDisk(s.vmAt("pve1", 299), "scsi0")
			s.observation("pve1").LeftoverVmids = []int32{299}
		}),
	})
}

func TestExpiredDiskIsDeletedOnlyByAPlanThatAPersonHasSeen(t *testing.T) {
	checkPlanned(t, fromGolden("retained-time-is-over"), "free/pve1/web/200", guardCases{
		"a person applies":            allows(noEvent),
		"a later phase was not shown": blocks("", func(s *story) { s.want.SkipsCleanup = true }),
		"heal runs":                   blocks("", func(s *story) { s.want.HealOnly = true }),
	})
}

func TestHealSaysNothingAboutAnExpiredDisk(t *testing.T) {
	s := fromGolden("retained-time-is-over")(t)
	attachDisk(s.vmAt("pve1", 200), "scsi5", "local:200/vm-200-disk-5.raw")
	expect.Contains(t, render(s.plan()), "also contains")

	s.want.HealOnly = true
	expect.Absent(t, render(s.plan()), "also contains")
}
