package plan_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// twoSpecs returns the Specs lab and trial. Both have guests on pve1, only lab has one on pve2, and only trial on pve3.
func twoSpecs(t *testing.T, guests, hosts map[string]*homelabv1.Packages) (states []*assess.State) {
	t.Helper()
	for _, one := range []struct {
		name   string
		others []string
	}{{"lab", []string{"cp-3", "nas"}}, {"trial", []string{"cp-1", "cp-2", "w-1"}}} {
		s := loadGoldenStory(t, "upkeep-fleet")
		s.want.Spec.Name = one.name
		s.want.GuestsOfOtherSpecs = map[string]bool{}
		for _, name := range one.others {
			delete(s.want.Spec.Guests, name)
			s.want.GuestsOfOtherSpecs[name] = true
		}
		maps.Copy(s.want.Inspection.Guests, guests)
		for name, pk := range hosts {
			s.want.Inspection.Hosts[name].Packages = pk
		}
		states = append(states, assess.Of(s.want, s.seen, s.now))
	}
	return states
}

// stageText returns a stage's title, its guests, the hosts whose packages it is about, and whether it sends the reboot.
func stageText(stage plan.Stage) string {
	u := stage.Op.Maintenance
	text := fmt.Sprintf("%s %s: %s", stage.Spec.Name, stage.Op.Kind, u.Title)
	if len(stage.Op.Guests) > 0 {
		text += "; guests " + strings.Join(stage.Op.Guests, " ")
	}
	if len(u.Hosts) > 0 {
		text += "; hosts " + strings.Join(u.Hosts, " ")
	}
	if stage.Op.Is(assess.OpHostUpdate) && u.Reboot != nil && u.Reboot.Begins {
		text += "; reboots"
	}
	return text
}

func TestStagesOfTwoSpecs(t *testing.T) {
	type packages = map[string]*homelabv1.Packages
	yes := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}
	some := &homelabv1.Packages{Known: yes, Updates: 1}
	kernel := &homelabv1.Packages{Known: yes, Updates: 2, Kernel: "6.14"}
	pinned := &homelabv1.Packages{Known: yes, Updates: 2, Kernel: "6.14", KernelPinned: true}
	everyone := []string{"cp-1", "cp-2", "cp-3", "nas", "w-1"}
	hosts := []string{"pve1", "pve2", "pve3"}

	for _, c := range []struct {
		name          string
		ask           plan.MaintenanceRequest
		guests, hosts packages
		want          []string
	}{
		{
			name: "nothing to do", ask: plan.MaintenanceRequest{Guests: everyone, Hosts: hosts}, guests: nil,
			hosts: nil,
			want: []string{
				"lab update: Update the guests (Spec lab); guests cp-1 cp-2 w-1; hosts pve1 pve2 pve3",
				"trial update: Update the guests (Spec trial); guests cp-3 nas",
			},
		},
		{
			name: "only one Spec has updates, so there is one part",
			ask:  plan.MaintenanceRequest{Guests: everyone}, guests: packages{"nas": some}, hosts: nil,
			want: []string{
				"trial update: ; guests cp-3 nas",
			},
		},
		{
			name: "both download before either installs", ask: plan.MaintenanceRequest{Guests: everyone},
			guests: packages{"nas": some, "w-1": kernel}, hosts: nil,
			want: []string{
				"lab download: Download the updates (Spec lab); guests w-1",
				"trial download: Download the updates (Spec trial); guests nas",
				"lab update: Update the guests (Spec lab); guests cp-1 cp-2 w-1",
				"trial update: Update the guests (Spec trial); guests cp-3 nas",
			},
		},
		{
			name:   "a shared host installs once, and reboots after both have stopped",
			ask:    plan.MaintenanceRequest{Guests: everyone, Hosts: hosts},
			guests: packages{"nas": kernel, "cp-2": some}, hosts: packages{"pve1": kernel},
			want: []string{
				"lab download: Download the updates (Spec lab); guests cp-2; hosts pve1",
				"trial download: Download the updates (Spec trial); guests nas",
				"lab update: Update the guests (Spec lab); guests cp-2; hosts pve2 pve3",
				"lab host-turn: Install the updates on pve1 (Spec lab); guests cp-1 w-1; hosts pve1",
				"trial host-turn: Install the updates on pve1 (Spec trial); guests nas",
				"lab host-turn: Stop the guests of pve1 (Spec lab)",
				"trial host-turn: Reboot pve1 (Spec trial); reboots",
				"lab undrain: Wait for pve1 and its guests (Spec lab)",
				"trial undrain: Wait for pve1 and its guests (Spec trial)",
				"lab gate: Check the guests of pve1 (Spec lab); guests cp-1 w-1",
				"trial gate: Check the guests of pve1 (Spec trial); guests nas",
			},
		},
		{
			name: "hosts reboot in the given order, each with its own Specs",
			ask:  plan.MaintenanceRequest{Hosts: []string{"pve3", "pve1"}, Reboots: true}, guests: nil,
			hosts: nil,
			want: []string{
				"trial host-turn: Reboot pve3 (Spec trial); reboots",
				"trial undrain: Wait for pve3 and its guests (Spec trial)",
				"trial gate: Check the guests of pve3 (Spec trial); guests cp-3",
				"lab host-turn: Stop the guests of pve1 (Spec lab)",
				"trial host-turn: Reboot pve1 (Spec trial); reboots",
				"lab undrain: Wait for pve1 and its guests (Spec lab)",
				"trial undrain: Wait for pve1 and its guests (Spec trial)",
				"lab gate: Check the guests of pve1 (Spec lab); guests cp-1 w-1",
				"trial gate: Check the guests of pve1 (Spec trial); guests nas",
			},
		},
		{
			name: "a pinned kernel needs no reboot", ask: plan.MaintenanceRequest{Hosts: []string{"pve3"}},
			guests: nil, hosts: packages{"pve3": pinned},
			want: []string{
				"trial host-turn: ; hosts pve3",
			},
		},
		{
			name:   "with --no-restart no host goes down",
			ask:    plan.MaintenanceRequest{Guests: everyone, Hosts: hosts, NoRestart: true},
			guests: packages{"nas": kernel}, hosts: packages{"pve1": kernel},
			want: []string{
				"lab download: Download the updates (Spec lab); hosts pve1",
				"trial download: Download the updates (Spec trial); guests nas",
				"trial update: Update the guests (Spec trial); guests cp-3 nas; hosts pve2 pve3",
				"lab host-turn: Update pve1 (Spec lab); hosts pve1",
			},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got []string
			for _, stage := range plan.Stages(c.ask, twoSpecs(t, c.guests, c.hosts)) {
				got = append(got, stageText(stage))
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// The first Spec's stage finishes the installation, so the preview of the second, which still sees it, must not refuse the reboot.
func TestUnfinishedInstallationBlocksNeitherSpec(t *testing.T) {
	unfinished := &homelabv1.Packages{Known: &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}, Unfinished: true, RebootNeeded: "a new kernel",
		RunningKernel: "6.14.8-1-pve", NextKernel: "6.14.8-2-pve"}
	states := twoSpecs(t, nil, map[string]*homelabv1.Packages{"pve1": unfinished})
	s := loadGoldenStory(t, "upkeep-fleet")
	want := states[1].Desired
	want.Inspection.Hosts["pve1"].Busy = "an installation of packages on it is unfinished"
	want.Operation = plan.Stages(plan.MaintenanceRequest{Hosts: []string{"pve1"}}, states)[2].Op
	wantStepsAndText(t, plan.Make(want, s.seen, s.now), "", []string{"stop/pve1/nas", "reboot/pve1"}, "")
}
