package outline

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// PhasesOf returns the phases of an update or a reboot that its first plan shows.
func PhasesOf(p *homelabv1.Plan) []*homelabv1.Plan {
	return append([]*homelabv1.Plan{p}, p.GetNext().GetParts()...)
}

// MergePhases returns the steps, notes, decisions and impacts of several phases as one plan.
func MergePhases(phases []*homelabv1.Plan) *homelabv1.Plan {
	all := new(homelabv1.Plan)
	for _, p := range phases {
		all.Steps = append(all.Steps, p.GetSteps()...)
		all.Notes = append(all.Notes, p.GetNotes()...)
		all.Decisions = append(all.Decisions, p.GetDecisions()...)
		all.Impacts = append(all.Impacts, p.GetImpacts()...)
	}
	return all
}

// describeStages describes the phases of an update or a reboot, with one summary.
func (o describer) describeStages(p *homelabv1.Plan) (sections []Section) {
	phases := PhasesOf(proto.CloneOf(p))
	if !o.verbose {
		shortenRepeatedUpdates(phases)
	}

	var counted []*group
	for _, phase := range phases {
		if HasOnlyDownloads(phase.GetSteps()) && len(phase.GetNotes()) == 0 && !o.verbose {
			sections = append(sections, Section{IsStage: true, Sentences: []string{describeDownloads(phase)}})
			continue
		}

		all := groupByGuest(phase)
		counted = append(counted, all...)
		if entries := o.entries(all); len(entries) > 0 {
			sections = append(sections, Section{IsStage: true, Title: phase.GetTitle(), Entries: entries})
		}
	}

	sum := effectSummary(counted)
	if len(sum) == 0 {
		sum = []string{"nothing to do now"}
	}
	sum = append(sum, CountNotes(MergePhases(phases)).summaryParts()...)
	return append(sections, Section{IsStage: true, Summary: strings.Join(sum, ", ") + "."})
}

func describeDownloads(phase *homelabv1.Plan) string {
	var machines []string
	for _, s := range phase.GetSteps() {
		machines = append(machines, SubjectName(s.GetGuest(), s.GetHost(), nil))
	}
	return phase.GetTitle() + ": " + human.Enumerate(machines) + "."
}

// IsDownload reports whether an action downloads the updates of a guest or a host.
func IsDownload(a homelabv1.Action) bool {
	return a == homelabv1.Action_ACTION_DOWNLOAD || a == homelabv1.Action_ACTION_HOST_DOWNLOAD
}

// IsInstall reports whether an action installs the updates of a guest or a host.
func IsInstall(a homelabv1.Action) bool {
	return a == homelabv1.Action_ACTION_INSTALL || a == homelabv1.Action_ACTION_HOST_INSTALL
}

// HasOnlyDownloads reports whether there are steps, and all of them download updates.
func HasOnlyDownloads(steps []*homelabv1.Step) bool {
	return len(steps) > 0 && !slices.ContainsFunc(steps, func(s *homelabv1.Step) bool { return !IsDownload(s.GetAction()) })
}

// shortenRepeatedUpdates replaces a list of packages that an earlier phase has shown. A removal is always spelled out.
func shortenRepeatedUpdates(phases []*homelabv1.Plan) {
	shownFor := map[string]string{}
	for _, phase := range phases {
		earlier := maps.Clone(shownFor) // guests of one phase share a block
		for _, s := range phase.GetSteps() {
			if !IsInstall(s.GetAction()) || len(s.GetPackages().GetNames()) == 0 || len(s.GetPackages().GetRemovals()) > 0 {
				continue
			}
			list := fmt.Sprint(s.GetReason(), s.GetPackages().GetNames())
			if machine := earlier[list]; machine != "" {
				s.Reason = "the same packages as " + machine
			} else {
				shownFor[list] = SubjectName(s.GetGuest(), s.GetHost(), nil)
			}
		}
	}
}
