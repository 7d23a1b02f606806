package plan_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/test/expect"
)

const csiVolume = "local:9999/vm-9999-pvc-1.raw"

func TestRestoredVMIsNotTakenBackWhileAPlaceholderHasNewerDisks(t *testing.T) {
	begin := func(t *testing.T) *story { return newRenumberedStory(t).story }
	checkPlanned(t, begin, "adopt/pve1/worker", guardCases{
		"the placeholder VM is empty": allows(func(s *story) { s.addVM("pve1", assess.PlaceholderName("worker"), 250) }),
		"the placeholder VM has the data disk": blocks("newer disks", func(s *story) {
			attachDisk(s.addVM("pve1", assess.PlaceholderName("worker"), 250), "scsi1", "local:250/vm-250-disk-0.raw")
		}),
	})
}

func TestLostGuestGetsAnEmptyDiskOnlyIfTheOldOneIsProvenLost(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.lose("db")
		s.want.Spec.Guests["db"].Host = "pve1"
		s.confirm("db")
	})
	container := func(s *story, host, volid string) {
		ct := &homelabv1.ClusterVmid{Vmid: 700, Node: host, Type: "lxc", Container: &homelabv1.ContainerConfig{Volumes: []string{volid}}}
		s.observation("pve3").ClusterVmids = append(s.observation("pve3").ClusterVmids, ct)
	}

	checkPlanned(t, begin, "create/pve1/db", guardCases{
		"the disk is nowhere": allows(noEvent),
		"the old host's storages are unknown": blocks("on a host that cannot be checked", func(s *story) {
			s.observation("pve3").StoragesKnown = fact.Unknown("timeout")
		}),
		"the old host is not in the Spec": blocks("", func(s *story) {
			s.editRecord("db", func(r *records.Guest) { r.Host = "pve9" })
		}),
		"the old storage is in the Spec, but not in Proxmox": blocks("which is not active on pve3", func(s *story) {
			s.observation("pve3").Storages = nil
		}),
		"a container has a volume of its own": allows(func(s *story) { container(s, "pve3", "local:700/vm-700-disk-0.raw") }),
		"a container on another host has the disk on shared storage": blocks("container 700 on pve2", func(s *story) {
			s.observation("pve3").Storages = append(s.observation("pve3").Storages, &homelabv1.Storage{Name: "nas", Shared: true, Active: fact.Yes("")})
			container(s, "pve2", "nas:206/vm-206-disk-1.raw")
		}),
		"a copy has the guest's former name": blocks("it is a copy of this guest", func(s *story) {
			s.want.Spec.Guests["db"].Was = "old"
			s.addVM("pve2", "old", 700).Uuid = uuidOf(701)
		}),
	})
}

func TestVolumeOfAnInterruptedCreationIsNotTheLostDisk(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.lose("db")
		s.observation("pve3").LeftoverVmids = []int32{206}
		s.confirm("db")
	})
	checkPlanned(t, begin, "create/pve3/db", guardCases{
		"nothing explains the volume":  blocks("", noEvent),
		"the creation was interrupted": allows(func(s *story) { s.addIntent("pve3", "db", 206) }),
	})
}

func TestVMGetsAnEmptyDiskOnlyIfTheOldOneIsProvenLost(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		removeDisk(s.vmOf("db"), "scsi1")
		s.confirm("db")
	})
	checkPlanned(t, begin, "change/pve3/db", guardCases{
		"the disk is nowhere":                    allows(noEvent),
		"a Kubernetes volume is in another slot": allows(func(s *story) { attachDisk(s.vmOf("db"), "scsi5", csiVolume) }),
		"the VM's own volume is in another slot": blocks("(scsi5)", func(s *story) { attachDisk(s.vmOf("db"), "scsi5", "local:206/vm-206-disk-1.raw") }),
		"only the preview asks for names": blocks("to give up its files", func(s *story) {
			s.confirm()
			s.want.AsksForNames = true
		}),
	})
}

func TestDiskInAPlaceholderOnAnotherHostIsNotOfferedAsLost(t *testing.T) {
	s := mixedStory(t)
	removeDisk(s.vmOf("db"), "scsi1")
	attachDisk(s.addVM("pve1", assess.PlaceholderName("db"), 250), "scsi1", "local:250/vm-250-disk-0.raw")

	p := s.plan()
	expect.None(t, "steps", p.GetSteps())
	expect.Contains(t, render(p), "is in placeholder VM 250 on pve1")
	expect.Absent(t, render(p), "--destroy db")
}

func TestSpecsNameDoesNotConfirmTheEmptyDiskOfAGuestWithThatName(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.lose("db")
		s.want.AsksForNames = true
	})
	checkPlanned(t, begin, "create/pve3/db", guardCases{
		"the names differ":    allows(noEvent),
		"the names are equal": blocks("to give up its files", func(s *story) { s.want.Spec.Name = "db" }),
		"in a rehearsal": allows(func(s *story) {
			s.want.Spec.Name = "db"
			s.want.OutageAssumed = true
		}),
	})
}

func TestRecreationIsRefusedOnlyIfADataDiskIsInDoubt(t *testing.T) {
	retain := func(s *story, slot string) {
		attachDisk(s.addVM("pve3", assess.PlaceholderName("db"), 250), slot, "local:250/vm-250-disk-0.raw")
	}
	checkPlanned(t, changed(mixedStory, func(s *story) { s.ask(assess.OpRecreate, "db") }), "destroy/pve3/db", guardCases{
		"the data disk exists twice": blocks("exists in both", func(s *story) { retain(s, "scsi1") }),
		"a Kubernetes volume has the slot of the data disk": allows(func(s *story) {
			removeDisk(s.vmOf("db"), "scsi1")
			attachDisk(s.vmOf("db"), "scsi1", csiVolume)
		}),
		"a Kubernetes volume has the slot of a disk that left the Spec": allows(func(s *story) {
			retain(s, "scsi2")
			attachDisk(s.vmOf("db"), "scsi2", csiVolume)
		}),
		"a user's disk has the slot of a disk that left the Spec": allows(func(s *story) {
			retain(s, "scsi2")
			attachDisk(s.vmOf("db"), "scsi2", "local:206/vm-206-disk-7.raw")
		}),
	})
}

// retainAs gives the VM with a retained system disk of web another marker.
func retainAs(s *story, vmid, generation int32, k mark.RetainedDisk) {
	k.Guest = "web"
	k.UUID = uuidOf(251)
	s.vmAt("pve1", vmid).Mark = mark.Make(s.key, s.want.Fleet, k.Name(), vmid, uuidOf(vmid), generation)
}

func TestSystemDiskThatNeverWorkedIsDestroyedOnlyBesideAnOlderDisk(t *testing.T) {
	for name, c := range map[string]struct {
		happen   func(*story)
		retained bool
	}{
		"an older disk is retained":  {noEvent, false},
		"the older disk has expired": {func(s *story) { retainAs(s, 200, 1, mark.RetainedDisk{Until: s.now.Add(-day)}) }, true},
		"the other disk is newer":    {func(s *story) { retainAs(s, 200, 3, mark.RetainedDisk{Until: s.now.Add(day)}) }, true},
		"the older disk is gone":     {func(s *story) { removeDisk(s.vmAt("pve1", 200), "scsi0") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := fromGolden("op-undo")(t)
			s.editRecord("web", func(r *records.Guest) { r.ReadyAt = time.Time{} })
			s.ask(assess.OpRecreate, "web")
			c.happen(s)
			expect.Equal(t, "the disk is retained", s.mustPlanStep(t, "destroy/pve1/web").GetKept() != nil, c.retained)
		})
	}
}

func TestInterruptedUndoSkipsOnlyTheDiskThatItDetached(t *testing.T) {
	for detachedTo, want := range map[int32]int32{201: 200, 299: 201} { // VM 299 no longer exists
		s := fromGolden("op-undo-cut-off")(t)
		s.editRecord("web", func(r *records.Guest) {
			r.RollbackDiskVM = records.RollbackDiskVM{VMID: detachedTo, UUID: uuidOf(detachedTo)}
		})
		expect.Equal(t, "VM of the attached disk", s.mustPlanStep(t, "attach/pve1/web").GetHolderVmid(), want)
	}
}

// renameWeb renames the guest web to site. Its retained disks keep the former name.
func renameWeb(s *story) {
	g := s.want.Spec.Guests["web"]
	g.Name = "site"
	g.Was = "web"
	s.want.Spec.Guests["site"] = g
	s.drop("web")

	s.vmOf("web").Mark = mark.Make(s.key, s.want.Fleet, "site", 251, uuidOf(251), 3)
	s.want.Guests["site"] = s.want.Guests["web"]
	delete(s.want.Guests, "web")
}

func TestExpiredDiskIsDeletedOnlyIfNothingNeedsIt(t *testing.T) {
	checkPlanned(t, fromGolden("retained-time-is-over"), "free/pve1/web/200", guardCases{
		"nothing needs it":       allows(noEvent),
		"its VM is locked":       blocks("", func(s *story) { s.vmAt("pve1", 200).Lock = "backup" }),
		"its VM is running":      blocks("", func(s *story) { s.vmAt("pve1", 200).Power = homelabv1.Power_POWER_RUNNING }),
		"its host has no quorum": blocks("", func(s *story) { s.observation("pve1").Quorate = fact.No("1 of 2 votes") }),
		"the guest has no disk":  blocks("", func(s *story) { removeDisk(s.vmOf("web"), "scsi0") }),
		"the guest is unreadable": blocks("", func(s *story) {
			s.observation("pve1").Vms[0] = &homelabv1.VirtualMachine{Vmid: 251, Readable: fact.Unknown("timeout")}
		}),
		"another Spec has the guest": blocks("", func(s *story) {
			s.drop("web")
			s.want.GuestsOfOtherSpecs = map[string]bool{"web": true}
		}),
		"its move was interrupted": blocks("", func(s *story) {
			removeDisk(s.vmAt("pve1", 200), "scsi0")
			s.observation("pve1").LeftoverVmids = []int32{200}
		}),
		"the renamed guest has a disk": allows(renameWeb),
		"the renamed guest has no VM": allows(func(s *story) {
			renameWeb(s)
			s.lose("site")
		}),
		"the renamed guest has no disk": blocks("", func(s *story) {
			renameWeb(s)
			removeDisk(s.vmOf("site"), "scsi0")
		}),
	})
}

func TestUnreadableVMIsNotTakenToLackItsSystemDisk(t *testing.T) {
	s := fromGolden("op-undo-cut-off")(t)
	s.vmOf("web").Readable = fact.Unknown("timeout")
	st := s.assess()
	expect.Equal(t, "the system disk is missing", st.MissingSystemDisk(st.Guest("web")) != nil, false)
}

// SavedAt is the time of the last recreation. A disk that an undo detached was in use after that.
func TestDiskThatAnUndoDetachedMayHaveVolumesFromAfterTheRecreation(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		k := mark.RetainedDisk{Guest: "k3s-4", Until: s.now.Add(-day), UUID: uuidOf(204), WasK3sNode: true}
		attachDisk(s.addVM("pve1", k.Name(), 250), "scsi0", "local:250/vm-250-disk-0.raw")
		s.editRecord("k3s-4", func(r *records.Guest) {
			r.SavedAt = s.now.Add(-10 * day)
			r.RollbackDiskVM = records.RollbackDiskVM{VMID: 250, UUID: uuidOf(250)}
		})
		s.editAnswers(func(k *homelabv1.K3SLook) {
			k.Nodes.LocalVolumes = []*homelabv1.LocalVolume{
				{Name: "pvc-1", Node: "k3s-4", Claim: "apps/photos", Path: photosFolder, Created: timestamppb.New(s.now.Add(-9 * day))},
			}
		})
	})
	checkPlanned(t, begin, "free/pve1/k3s-4/250", guardCases{
		"the recreation detached the disk": allows(noEvent),
		"an undo detached the disk": blocks("may have the only copy of apps/photos", func(s *story) {
			s.editRecord("k3s-4", func(r *records.Guest) { r.RollbackDiskVM.ByUndo = true })
		}),
	})
}

func TestRetainedDiskIsDeletedOnlyOnTheNamedHost(t *testing.T) {
	checkPlanned(t, fromGolden("op-free-retained-disk"), "free/pve1/db/299", guardCases{
		"its host":     allows(func(s *story) { s.want.Operation.Host = "pve1" }),
		"another host": blocks("no reachable host has a VM 299", func(s *story) { s.want.Operation.Host = "pve2" }),
	})
}

func TestPlaceholderIsClearedOnlyIfItIsKnownToBeEmptyAndUnused(t *testing.T) {
	checkPlanned(t, fromGolden("op-clear-empty-placeholder"), "free/pve1/empty/211", guardCases{
		"it is empty":                  allows(noEvent),
		"it is unreadable":             blocks("", func(s *story) { s.vmAt("pve1", 211).Readable = fact.Unknown("timeout") }),
		"another Spec has its guest":   blocks("", func(s *story) { s.want.GuestsOfOtherSpecs = map[string]bool{"empty": true} }),
		"its creation was interrupted": blocks("", func(s *story) { s.addIntent("pve1", assess.PlaceholderName("empty"), 211) }),
	})
}

func TestVMWithoutAUUIDIsNotOfferedForDeletion(t *testing.T) {
	for want, vm := range map[string]*homelabv1.VirtualMachine{
		"the configuration of VM 251 cannot be read: timeout":  {Vmid: 251, Readable: fact.Unknown("timeout")},
		"VM 251 (photos) on pve1 is not a guest of this fleet": {Vmid: 251, Name: "photos", Readable: fact.Yes("")},
	} {
		s := fromGolden("retained-time-is-over")(t)
		s.observation("pve1").Vms[0] = vm

		text := render(s.plan())
		expect.Contains(t, text, want)
		expect.Absent(t, text, "guests delete", "create/")
	}
}
