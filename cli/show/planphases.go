package show

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// phasesOf returns the phases of an update or a reboot that its first plan shows.
func phasesOf(p *homelabv1.Plan) []*homelabv1.Plan {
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

// showPhases prints the phases of an update or a reboot as one plan, with one summary.
func (pr Printer) showPhases(p *homelabv1.Plan) {
	phases := phasesOf(proto.CloneOf(p))
	if !pr.verbose {
		shortenRepeatedUpdates(phases)
	}

	var counted []*group
	for _, phase := range phases {
		all := groupByGuest(phase)
		if hasOnlyDownloads(phase.GetSteps()) && len(phase.GetNotes()) == 0 && !pr.verbose {
			pr.showDownloads(phase)
			continue
		}

		counted = append(counted, all...)
		blocks := pr.blocks(all)
		if len(blocks) == 0 {
			continue
		}
		pr.Printf("%s:\n", phase.GetTitle())
		for _, b := range blocks {
			pr.showBlock(b)
		}
		pr.Println()
	}

	sum := effectSummary(counted)
	if len(sum) == 0 {
		sum = []string{"nothing to do now"}
	}
	sum = append(sum, CountNotes(MergePhases(phases)).summaryParts()...)
	pr.Println(pr.Wrap(strings.Join(sum, ", ")+".", 0))
}

func (pr Printer) showDownloads(phase *homelabv1.Plan) {
	var machines []string
	for _, s := range phase.GetSteps() {
		machines = append(machines, subjectName(s.GetGuest(), s.GetHost(), nil))
	}
	pr.Printf("%s\n\n", pr.Wrap(phase.GetTitle()+": "+human.Enumerate(machines)+".", 2))
}

func isDownload(a homelabv1.Action) bool {
	return a == homelabv1.Action_ACTION_DOWNLOAD || a == homelabv1.Action_ACTION_HOST_DOWNLOAD
}

func isInstall(a homelabv1.Action) bool {
	return a == homelabv1.Action_ACTION_INSTALL || a == homelabv1.Action_ACTION_HOST_INSTALL
}

func hasOnlyDownloads(steps []*homelabv1.Step) bool {
	return len(steps) > 0 && !slices.ContainsFunc(steps, func(s *homelabv1.Step) bool { return !isDownload(s.GetAction()) })
}

// shortenRepeatedUpdates replaces a list of packages that an earlier phase has shown. A removal is always spelled out.
func shortenRepeatedUpdates(phases []*homelabv1.Plan) {
	shownFor := map[string]string{}
	for _, phase := range phases {
		earlier := maps.Clone(shownFor) // guests of one phase share a block
		for _, s := range phase.GetSteps() {
			if !isInstall(s.GetAction()) || len(s.GetPackages().GetNames()) == 0 || len(s.GetPackages().GetRemovals()) > 0 {
				continue
			}
			list := fmt.Sprint(s.GetReason(), s.GetPackages().GetNames())
			if machine := earlier[list]; machine != "" {
				s.Reason = "the same packages as " + machine
			} else {
				shownFor[list] = subjectName(s.GetGuest(), s.GetHost(), nil)
			}
		}
	}
}
