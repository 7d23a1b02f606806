package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// newHostPathStory returns a crashed worker with a hostPath in the folder. Its data disk is at /data.
func newHostPathStory(t *testing.T, folder string) *story {
	s := newVolumeStory(t, volumeScene{})
	s.want.Check.HostPaths = []records.HostPath{{Workload: "apps/ha", Node: "worker", Path: folder}}
	return s
}

func TestHostPathOnTheSystemDiskPreventsARecreation(t *testing.T) {
	for name, c := range map[string]struct {
		folder             string
		unknown, recreates bool
	}{
		"on the system disk": {folder: "/opt/ha"},
		"on the data disk":   {folder: "/data/ha", recreates: true},
		"a failed reading":   {folder: "/data/ha", unknown: true},
	} {
		for _, heal := range []bool{false, true} {
			s := newHostPathStory(t, c.folder)
			s.want.Check.DataUnknown = c.unknown
			s.want.HealOnly = heal

			expect.Equal(t, fmt.Sprint(name, ", heal ", heal), strings.Contains(render(s.plan()), "destroy/pve1/worker"), c.recreates)
		}
	}
}

func TestHostPathIsDestroyedOnlyByName(t *testing.T) {
	s := newHostPathStory(t, "/opt/ha")
	s.want.Spec.Guests["worker"].Keep = 0
	s.want.Operation = &assess.Operation{Kind: assess.OpRecreate, Guest: "worker"}

	expect.Contains(t, render(s.plan()), "to be confirmed by name: worker", "(/opt/ha of apps/ha); this data is destroyed too")
}

func TestRetainedDiskRecordsItsHostPath(t *testing.T) {
	s := newHostPathStory(t, "/opt/ha")
	s.want.Spec.Guests["worker"].Keep = 7 * day
	s.want.Operation = &assess.Operation{Kind: assess.OpRecreate, Guest: "worker"}

	p := s.plan()
	expect.Contains(t, render(p), "destroy/pve1/worker", "(/opt/ha of apps/ha)", "does not expire")
	isRecorded := slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return len(s.GetKept().GetClaims()) == 1 })
	expect.Equal(t, "a step records the folder", isRecorded, true)
}

func TestPlanWarnsOfAnEmptyHostPathOnlyIfThePodMayMove(t *testing.T) {
	drain := func(restarts bool) *homelabv1.Step {
		return &homelabv1.Step{Action: homelabv1.Action_ACTION_DRAIN, Guest: "worker", Node: "worker", Restarts: restarts}
	}
	host := &homelabv1.HostDrain{Guests: []string{"worker"}}
	reboot := &homelabv1.Step{Action: homelabv1.Action_ACTION_REBOOT}

	for name, c := range map[string]struct {
		plan         *homelabv1.Plan
		stays, warns bool
	}{
		"a restart":      {plan: &homelabv1.Plan{Steps: []*homelabv1.Step{drain(true)}}, stays: true},
		"a reboot":       {plan: &homelabv1.Plan{Steps: []*homelabv1.Step{drain(true), reboot}, Drain: host}, stays: true},
		"a drained host": {plan: &homelabv1.Plan{Steps: []*homelabv1.Step{drain(true)}, Drain: host}, stays: true, warns: true},
		"a recreation":   {plan: &homelabv1.Plan{Steps: []*homelabv1.Step{drain(false)}}, warns: true},
	} {
		plan.AddImpacts(c.plan, []*homelabv1.Impact{{HostPaths: []*homelabv1.HostPathData{{Name: "apps/ha", Path: "/opt/ha"}}}})

		expect.Equal(t, name+" keeps the pod", plan.Outages(c.plan)[0].Message().GetRestarts(), c.stays)
		expect.Equal(t, name+" warns", len(c.plan.GetNotes()) > 0, c.warns)
	}
}

func TestFolderWithAHostPathIsNotUnclaimed(t *testing.T) {
	const folder = k3s.StorageDir + "/adguard"
	for hostPath, want := range map[string]int{folder: 0, folder + "/conf": 0, "/opt/ha": 1} {
		s := newHostPathStory(t, hostPath)
		s.seen.Hosts["pve1"].Probes["worker"] = &homelabv1.GuestLook{
			Identity: &homelabv1.Identity{Uuid: s.want.Guests["worker"].UUID}, VolumeFolders: &homelabv1.VolumeFolders{WithFiles: []string{folder}},
		}

		st := s.assess()
		expect.Equal(t, hostPath, len(st.UnclaimedFolders(st.Guest("worker"))), want)
	}
}
