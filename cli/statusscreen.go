package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// statusScreen prints one status for people.
type statusScreen struct {
	term     *terminal.Terminal
	status   *controllerv1.StatusResponse
	problems problem.List
}

func (sc statusScreen) show() {
	resp := sc.status
	enabled := 0
	online := 0
	for _, h := range resp.GetHosts() {
		if hosts.State(h) == "disabled" {
			continue
		}
		enabled++
		if hosts.State(h) == "online" {
			online++
		}
	}

	name := resp.GetFleet()
	several := len(resp.GetOtherSpecs()) > 0
	if spec := resp.GetSpec(); several {
		name = fmt.Sprintf("%s, %d Specs", name, len(problem.Specs(resp)))
	} else if spec != "" && (spec != name || resp.GetSpecState().GetOneOfSeveral()) {
		name = human.Join(", ", name, "Spec "+spec)
	}
	if name != "" {
		name += "   "
	}

	guests := terminal.Plural(len(problem.AllGuests(resp)), "guest", "guests")
	headline := fmt.Sprintf("%s%d of %s online, %s", name, online, terminal.Plural(enabled, "host", "hosts"), guests)
	if c := resp.GetCluster(); c.GetVoters() > 0 && !several {
		separator := ", "
		if len(headline+separator+serversText(c)) > sc.term.Columns {
			separator = ",\n" + strings.Repeat(" ", len(name))
		}
		headline += separator + serversText(c)
	}
	sc.term.Println(headline)

	if resp.GetRun() != 0 {
		sc.term.Printf("%s run %d is in progress   hlctl runs follow\n", sc.term.Paint(terminal.Yellow, "-"), resp.GetRun())
	}
	if doubt := problem.WhyNotHealthy(resp, sc.problems); doubt != "" {
		sc.term.Printf("%s %s\n", sc.term.Paint(terminal.Dim, "-"), sc.term.Wrap(doubt, 2))
	}
	showProblems(sc.term, sc.problems)
	sc.showOverview()
	sc.showFleet()
	sc.showRetainedDisks()

	if text := problem.PendingReleases(resp); text != "" {
		sc.term.Printf("\n%s\n", sc.term.Wrap(text+". homelab does not install a new major release: make a backup, then upgrade manually.", 0))
	}
	for _, s := range problem.Specs(resp) {
		sc.showWindow(s)
		sc.showNewerRelease(s, "patch", s.GetCluster().GetNewerPatch(), s.GetCluster().GetUpgradeObstacle())
		sc.showNewerRelease(s, "minor version", s.GetCluster().GetNextMinor(), s.GetCluster().GetNextMinorObstacle())
	}
}

// showOverview says whether the applications run, are backed up, and are current.
func (sc statusScreen) showOverview() {
	specs := problem.Specs(sc.status)
	updates, fix := problem.PendingUpdates(sc.status)
	switch {
	case updates != "":
		updates += ". " + fix.String()
	case len(problem.AllGuests(sc.status)) == 0:
		return
	default:
		updates = problem.NoUpdatesText(sc.status)
	}

	backups := words.Backups(specs, sc.term.Now())
	for _, gap := range problem.BackupGaps(sc.status) {
		backups += "\n" + gap.Text() + "\n" + gap.Fix.String()
	}

	const indent = len("applications  ")
	sc.term.Println()
	for _, row := range []struct{ label, text string }{
		{"applications", words.Applications(specs)}, {"backups", backups}, {"updates", updates},
	} {
		if row.text != "" {
			sc.term.Printf("%-*s%s\n", indent, row.label, sc.term.Wrap(row.text, indent))
		}
	}
}

// showNewerRelease names a release of k3s, unless version is empty. obstacle says why it cannot be installed yet.
func (sc statusScreen) showNewerRelease(s *controllerv1.StatusResponse, kind, version, obstacle string) {
	if version == "" {
		return
	}
	text := "k3s has a newer " + kind + ". " + remediation.Upgrade.To("To install it", version).ForSpec(problem.NameAmongSeveral(s)).String()
	if obstacle != "" {
		text = sc.term.Wrap("k3s has a newer "+kind+", "+version+", which cannot be installed yet: "+obstacle, 0)
	}
	sc.term.Printf("\n%s\n", text)
}

// showRetainedDisks sums up the retained system disks.
func (sc statusScreen) showRetainedDisks() {
	disks := 0
	size := int64(0)
	for _, s := range problem.Specs(sc.status) {
		if s.GetSpecState().GetDestroyed() {
			continue // showDestroyedSpecs counts its disks
		}
		for _, k := range s.GetKept() {
			disks++
			size += k.GetSizeBytes()
		}
	}
	if disks > 0 {
		sc.term.Printf("\n%s retained (%s). %v\n", terminal.Plural(disks, "old system disk is", "old system disks are"), human.Size(size), remediation.Orphans.To("For details"))
	}
}

// fixesText formats the planner's fixes. Without any, it points to the status.
func fixesText(fixes []*homelabv1.WayOut) string {
	if len(fixes) == 0 {
		return remediation.Status.To("see").String()
	}
	var lines []string
	for _, w := range remediation.FromProtos(fixes) {
		lines = append(lines, w.Explained().String())
	}
	return strings.Join(lines, "\n")
}

func (sc statusScreen) showFleet() {
	resp := sc.status
	var rows [][]terminal.Cell
	for _, h := range resp.GetHosts() {
		state := hosts.State(h)
		o := h.GetObservation()
		cpu := ""
		memory := ""
		since := ""
		if o.GetMemoryBytes() > 0 {
			memory = terminal.FormatUsage(o.GetMemoryUsedBytes(), o.GetMemoryBytes())
		}
		if o != nil && o.GetCpuLoad() >= 0 {
			cpu = fmt.Sprintf("%.0f%%", o.GetCpuLoad()*100)
		}
		if t := hosts.UnhealthySince(h); !t.IsZero() {
			since = terminal.FormatCompactDuration(sc.term.Now().Sub(t))
		} else if h.GetOnlineSince() != nil && state == "online" {
			since = terminal.FormatCompactDuration(sc.term.Now().Sub(h.GetOnlineSince().AsTime()))
		}
		if !problem.IsReachable(h) {
			// The figures are outdated.
			cpu = ""
			memory = ""
		}

		rows = append(rows, []terminal.Cell{
			terminal.Plain(h.GetName()), {Text: words.HostState(state), Colour: hosts.Colours[state]}, terminal.Plain(since),
			terminal.Plain(cpu), terminal.Plain(memory), terminal.Plain(guestNamesText(resp, h.GetName())),
		})
	}
	if len(rows) == 0 {
		return
	}

	sc.term.Println()
	sc.term.PrintTable([]string{"HOST", "STATE", "SINCE", "CPU", "MEMORY", "GUESTS"}, rows)
	if len(allGuests(resp)) > 0 {
		sc.term.Println()
		showSpecs(sc.term, resp, (*controllerv1.GuestStatus).GetDropped) // the problems explain the others
	}
}

func guestNamesText(resp *controllerv1.StatusResponse, host string) string {
	var names []string
	for _, g := range problem.AllGuests(resp) {
		if g.GetHost() == host {
			names = append(names, g.GetName())
		}
	}
	slices.Sort(names)

	const shown = 3
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
