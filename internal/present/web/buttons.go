package web

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/present/phases"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

// button carries out the first step of a fix.
type button struct {
	link
	// Question is set if the button dismisses its problem. The user must answer it first.
	Question string
	// IsExternal is true for a page of Proxmox.
	IsExternal bool
}

// lastResorts are the commands that give something up: a warning, a system disk, or the latest state of the cluster.
var lastResorts = []remediation.Command{remediation.Resume, remediation.Recreate, remediation.Snapshots, remediation.Restore}

// buttonsFor returns a button for each fix of a problem, or nil if that fix can only be typed. The first button is always a cure: a last
// resort gets no button while the recommended fix needs a terminal.
func (r *report) buttonsFor(p problem.Problem) []*button {
	var all []*button
	for i, fix := range p.Fixes() {
		b := r.buttonFor(p, fix)
		isLastResort := slices.Contains(lastResorts, fix.Command) && !resumesWork(p, fix)
		if i > 0 && all[0] == nil && isLastResort {
			b = nil
		}
		all = append(all, b)
	}
	return all
}

// resumesWork reports whether a fix ends a pause, or allows another repair. Any other use of hlctl resume dismisses a problem.
func resumesWork(p problem.Problem, fix remediation.Fix) bool {
	return fix.Command == remediation.Resume && (p.Kind == problem.Paused || p.Kind == problem.RepairSuspended)
}

func (r *report) buttonFor(p problem.Problem, fix remediation.Fix) *button {
	switch {
	case fix.Command == remediation.Resume:
		return r.resumeButton(p, fix)
	case fix.Command == remediation.Snapshots:
		return &button{Text: labelOf(fix, "Choose a snapshot"), Href: withSpecParam("/snapshots", fix.Spec)}
	case p.Kind == problem.VMBackupsStopped:
		return r.backupJobButton(p.Subject.Host)
	}

	a, ok := selectionOf(fix)
	if !ok {
		return nil
	}
	return &button{Text: labelOf(fix, a.text()), Href: a.planPage()}
}

// failedGoals returns the run in which the goal of each Spec has failed, or 0.
func (r *report) failedGoals() (runs []int64) {
	for _, s := range problem.Specs(r.StatusResponse) {
		runs = append(runs, s.GetSpecState().GetFailedGoal().GetRun())
	}
	return runs
}

// planOfFailedGoal returns the page that plans what a failed request has left, or "".
func (r *report) planOfFailedGoal(request phases.Phases) string {
	for _, s := range problem.Specs(r.StatusResponse) {
		goal := s.GetSpecState().GetFailedGoal()
		fixes := remediation.FromProtos(goal.GetWaysOut())
		if len(fixes) == 0 || !request.Has(goal.GetRun()) {
			continue
		}
		if a, ok := selectionOf(fixes[0].ForSpec(problem.NameAmongSeveral(s))); ok {
			return a.planPage()
		}
	}
	return ""
}

// backupJobButton leads to Proxmox, because the job and its storage can only be repaired there.
func (r *report) backupJobButton(host string) *button {
	h := r.hosts[host]
	page := proxmoxPage(h, "node/"+cmp.Or(h.GetObservation().GetNodeName(), host))
	if page == "" {
		return nil
	}
	return &button{Text: "Check the job in Proxmox", Href: page, IsExternal: true}
}

// resumeButton returns nil if hlctl resume would now act on another problem, or if the dashboard has no question for this one.
func (r *report) resumeButton(p problem.Problem, fix remediation.Fix) *button {
	b := &button{Text: labelOf(fix, "Dismiss the warning"), Post: "/resume?problem=" + url.QueryEscape(string(p.ID()))}
	if names := fix.Names(); len(names) > 0 {
		b.Guest = names[0]
	}

	switch {
	case resumesWork(p, fix):
	case p.Kind == problem.GoalFailed && r.GetPaused() == "":
		b.Question = "The remaining work will not be done, and the warnings about all failed commands end. Leave the work unfinished?"
	case p.Kind == problem.VMBackupsStopped && r.guest(b.Guest).GetParked() == "":
		b.Question = "This makes no backup. The warning ends, although the data of " + b.Guest + " is no longer backed up. Have you ended these backups on purpose?"
	default:
		return nil
	}
	return b
}

// purposeClause matches the part of a purpose that says what the command does: "fix the cause; to run the commands again".
var purposeClause = regexp.MustCompile(`(?:^|[;,] )to (\w)([^;]*)$`)

// labelOf returns the purpose of a fix as an order, or else the fallback.
func labelOf(fix remediation.Fix, fallback string) string {
	m := purposeClause.FindStringSubmatch(fix.Purpose)
	if m == nil {
		return fallback
	}
	return strings.ToUpper(m[1]) + m[2]
}

// selectionOf returns the operation that does the same as the first step of a fix, if the dashboard has one.
func selectionOf(fix remediation.Fix) (selection, bool) {
	do := operationOf(fix.Command)
	names := fix.Names()
	switch {
	case fix.Command == remediation.Update && len(fix.Args) == 0:
		do = "update"
	case fix.Command == remediation.Update && slices.Equal(fix.Args, []string{"--hosts"}):
		do = "update-hosts"
	case do == "", len(names) < len(fix.Args): // no page has its flags
		return selection{}, false
	}

	query := url.Values{"do": {do}, string(operations[do].target): names}
	if fix.Spec != remediation.AllSpecs {
		query.Set("spec", fix.Spec)
	}
	a, err := parseSelection(query)
	return a, err == nil
}
