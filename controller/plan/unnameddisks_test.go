package plan_test

import (
	"slices"
	"testing"

	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/test/expect"
)

func TestDiskOfTheHostThatComesAfterThePlanStopsTheRecreation(t *testing.T) {
	s := loadGoldenStory(t, "recreate-returns-unnamed-disks")
	steps := s.plan().GetSteps()
	stepOf := func(a homelabv1.Action) *homelabv1.Step {
		return steps[slices.IndexFunc(steps, func(step *homelabv1.Step) bool { return step.GetAction() == a })]
	}
	destroy := stepOf(homelabv1.Action_ACTION_DESTROY)
	all := stepOf(homelabv1.Action_ACTION_DETACH).GetSlots()
	withoutHostDisk := xslices.Without(all, func(slot string) bool { return slot == "scsi2" })

	expect.Equal(t, "refused with all disks", decide.RecheckLoss(s.assess(), destroy, all).Blocks(), false)
	expect.Contains(t, decide.RecheckLoss(s.assess(), destroy, withoutHostDisk).Headline(), "did not list: disk scsi2")
}
