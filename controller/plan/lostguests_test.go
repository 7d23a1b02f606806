package plan_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func addHostPath(s *story) {
	s.want.Check.HostPaths = []records.HostPath{{Workload: "apps/ha", Node: "k3s-4", Path: "/opt/ha"}}
}

func takeAddressOfDB(s *story) {
	s.want.Answering = map[netip.Addr]string{s.want.Spec.Guests["db"].NICs[0].Address.Addr(): "02:00:00:00:00:01"}
}

func excludeDataDiskOfDB(s *story) { s.want.Spec.Guests["db"].DataDisks[0].Backup = spec.BackupExclude }

// restoredWithout begins with mixedFleet, in which Proxmox has restored the guests from backups that lack a disk.
func restoredWithout(slot string, guests ...string) func(*testing.T) *story {
	return changed(mixedStory, func(s *story) {
		s.stop(guests...)
		isLost := func(d *homelabv1.Disk) bool { return d.GetSlot() == slot }
		for _, name := range guests {
			vm := s.vmOf(name)
			s.markRestored(vm)
			vm.Disks = slices.DeleteFunc(vm.Disks, isLost)
			vm.Volumes = slices.DeleteFunc(vm.Volumes, func(v *homelabv1.Volume) bool { return v.GetSlot() == slot })
			vm.Hardware.DataDisks = slices.DeleteFunc(vm.Hardware.DataDisks, isLost)
		}
	})
}

func TestGuestOutsideTheClusterAlwaysHasData(t *testing.T) {
	plain := changed(afterLossOf("db"), func(s *story) {
		s.want.Spec.Guests["db"].DataDisks = nil
		s.editRecord("db", func(r *records.Guest) { r.DataDisks = nil })
	})
	plain(t).mustPlanStep(t, "restore_vm/pve3/db")

	checkPlanned(t, plain, "create/pve3/db", guardCases{
		"no archive":          allows((*story).deleteArchives),
		"--destroy":           allows(func(s *story) { s.confirm("db") }),
		"a forbidden archive": blocks("--destroy db", withAccess("args: -S")),
		"the NAS is off": blocks("may have a backup", func(s *story) {
			s.deleteArchives()
			s.editLists(func(list *records.ArchiveList) { list.Failure = "timeout" })
		}),
		"--destroy, at an address in use": blocks("another machine", func(s *story) {
			s.confirm("db")
			takeAddressOfDB(s)
		}),
	})
}

func TestExcludedDiskDoesNotPreventARestore(t *testing.T) {
	lost := changed(afterLossOf("db"), func(s *story) {
		excludeDataDiskOfDB(s)
		delete(s.archiveOf(206).Disks, "scsi1")
		withAccess("scsi1: local:vm-206-disk-1,backup=0,size=8G")(s)
	})
	checkPlanned(t, lost, "restore_vm/pve3/db", guardCases{
		"the disk is lost":   {happen: noEvent, allowed: true, why: "data disk scsi1 is excluded from backups, and comes back empty"},
		"the disk is intact": blocks("qmrestore nas:backup/206.vma 206", func(s *story) { s.observation("pve3").LeftoverVmids = []int32{206} }),
	})
	expect.None(t, "access that the host agent accepts", lost(t).mustPlanStep(t, "restore_vm/pve3/db").GetVmRestore().GetHostAccess())
}

func TestExcludedDataDiskOfARestoredVMComesBackEmpty(t *testing.T) {
	restored := changed(restoredWithout("scsi1", "db"), excludeDataDiskOfDB)
	checkPlanned(t, restored, "change/pve3/db", guardCases{
		"it is lost": {happen: noEvent, allowed: true, why: "comes back empty"},
		"without records": allows(func(s *story) {
			s.editRecord("db", func(r *records.Guest) {
				*r = records.Guest{Name: r.Name, Host: r.Host, VMID: r.VMID, UUID: r.UUID, Generation: r.Generation}
			})
			s.stop("k3s-1", "k3s-2", "k3s-3")
			s.ask(assess.OpTakeBack)
		}),

		"the Spec includes it": blocks("--destroy db", func(s *story) { s.want.Spec.Guests["db"].DataDisks[0].Backup = "" }),
		"it was not restored":  blocks("--destroy db", func(s *story) { s.vmOf("db").LastStop = nil }),
		"it may exist":         blocks("an orphaned volume", func(s *story) { s.observation("pve3").LeftoverVmids = []int32{206} }),
	})
	expect.None(t, "names to confirm", restored(t).plan().GetByName())
}

func TestExcludedSystemDiskIsMadeFromTheImage(t *testing.T) {
	exclude := func(s *story) {
		for _, name := range []string{"db", "k3s-4", "k3s-5"} {
			s.want.Spec.Guests[name].DiskBackup = spec.BackupExclude
		}
	}
	s := changed(afterLossOf("db"), exclude)(t)
	delete(s.archiveOf(206).Disks, "scsi0")
	s.mustPlanStep(t, "restore_vm/pve3/db")
	expect.DeepEqual(t, "announced recreations", goal.PostponedGuests(s.plan()), []string{"db"})

	restored := changed(restoredWithout("scsi0", "db", "k3s-4", "k3s-5"), exclude)
	checkPlanned(t, restored, "create/pve3/db", guardCases{
		"beyond the safety limit": allows(noEvent),
		"heal":                    blocks("", func(s *story) { s.want.HealOnly = true }),
		"the Spec includes it":    blocks("lacks the system disk", func(s *story) { s.want.Spec.Guests["db"].DiskBackup = "" }),
		"its address is in use":   blocks("another machine", takeAddressOfDB),
	})

	s = restored(t)
	s.stop("k3s-1", "k3s-2", "k3s-3")
	s.silenceCluster()
	expect.DeepEqual(t, "nodes that wait for the servers", goal.PostponedGuests(s.plan()), []string{"k3s-4", "k3s-5"})
}

func TestRestoredVMDoesNotStartAtAnAddressInUse(t *testing.T) {
	checkPlanned(t, restoredWithout("", "db"), "start/pve3/db", guardCases{
		"nobody answers":    allows(noEvent),
		"a machine answers": blocks("another machine", takeAddressOfDB),
	})
}
