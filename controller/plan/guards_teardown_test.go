package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/test/expect"
)

func protectDB(s *story) { s.vmOf("db").Protection = true }

// addRenamed adds a guest without a VM, which has the settings of db and names a former name.
func addRenamed(s *story, was string) {
	g := *s.want.Spec.Guests["db"]
	g.Name = "app"
	g.VMID = 0
	g.Was = was
	s.want.Spec.Guests["app"] = &g
}

func TestDestroySparesOnlyAnAdoptedGuestThatIsNotNamed(t *testing.T) {
	begin := changed(mixedStory, func(s *story) {
		s.vmOf("db").Mark = mark.Make(s.key, s.want.Fleet, "db", 206, s.vmOf("db").GetUuid(), 0)
		s.editRecord("db", func(r *records.Guest) { r.Generation = 0 })
		s.ask(assess.OpDestroy)
	})
	checkPlanned(t, begin, "destroy/pve3/db", guardCases{
		"the guest is not named": blocks("the guest was adopted", noEvent),
		"the guest is named":     allows(func(s *story) { s.confirm("db") }),
	})
	checkPlanned(t, begin, "destroy/pve1/k3s-1", guardCases{"the guest does not need the cluster": allows(noEvent)})
}

func TestTeardownKeepsTheOldSystemDiskOfAGuestThatStays(t *testing.T) {
	checkPlanned(t, fromGolden("op-destroy-all"), "free/pve1/db/299", guardCases{
		"the guest is destroyed": allows(noEvent),
		"the guest is protected": blocks("", protectDB),
		"another guest once had its name": blocks("", func(s *story) {
			protectDB(s)
			addRenamed(s, "db")
		}),
		"its VM awaits a rename": blocks("", func(s *story) {
			addRenamed(s, "db")
			s.drop("db")
		}),
	})
}

func TestTeardownKeepsDataDisksUnderTheFormerNameOfAGuestThatStays(t *testing.T) {
	begin := changed(fromGolden("op-destroy-all"), func(s *story) { s.want.Spec.Guests["db"].Was = "gone" })
	checkPlanned(t, begin, "free/pve1/gone/210", guardCases{
		"the guest is destroyed": allows(noEvent),
		"the guest is protected": blocks("", protectDB),
	})
}

func TestTeardownRollsBackOnlyCreationsThatNoSpecNeeds(t *testing.T) {
	begin := changed(fromGolden("op-destroy-all"), func(s *story) { s.addIntent("pve1", "app", 220) })
	checkPlanned(t, begin, "rollback/pve1/app", guardCases{
		"the guest is in no Spec":    allows(noEvent),
		"another Spec has the guest": blocks("", func(s *story) { s.want.GuestsOfOtherSpecs = map[string]bool{"app": true} }),
		"the guest's host is disabled": blocks("", func(s *story) {
			addRenamed(s, "")
			s.want.Spec.Guests["app"].Host = "pve3"
			s.want.Spec.Hosts["pve3"].Enabled = false
		}),
	})
}

func TestTeardownRemovesOnlyHostKeysThatNoVMNeeds(t *testing.T) {
	shareSnippets := func(s *story) { s.observation("pve1").Storages[0].Shared = true }
	for name, c := range map[string]struct {
		happen func(*story)
		want   []string
	}{
		"all guests are gone":  {noEvent, []string{"lab_db_1", "lab_db_2", "lab_gone_1"}},
		"a guest is protected": {protectDB, []string{"lab_gone_1"}},
		"a dropped guest has a VM": {func(s *story) {
			s.addVM("pve1", "gone", 220)
			s.want.Guests["gone"] = records.Guest{Name: "gone", Host: "pve1", VMID: 220, UUID: uuidOf(220), Generation: 1, TrackedSinceCreation: true}
		}, []string{"lab_db_1", "lab_db_2"}},
		"a key is of another fleet": {func(s *story) { s.observation("pve1").HostKeys = []string{"other_db_1"} }, nil},
		"a VM is unreadable": {func(s *story) {
			s.observation("pve1").Vms = append(s.observation("pve1").Vms, &homelabv1.VirtualMachine{Vmid: 300, Readable: fact.Unknown("timeout")})
		}, []string{"lab_db_1"}},
		"a VM on another host uses a shared snippet": {shareSnippets, []string{"lab_db_1", "lab_gone_1"}},
		"a host that shares the snippets is unreachable": {func(s *story) {
			shareSnippets(s)
			s.observation("pve1").PveNodes = nil
			s.observation("pve2").PveNodes = nil
			s.seen.Hosts["pve3"] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_SILENT}
		}, []string{"lab_db_1"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := fromGolden("op-destroy-all")(t)
			c.happen(s)
			expect.DeepEqual(t, "removed keys", findStep(s.plan(), "sweep/pve1").GetSweptKeys(), c.want)
		})
	}
}
