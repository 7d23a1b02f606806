package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	facts "github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/pki"
)

// statusScreen prints one status for people.
type statusScreen struct {
	term   *terminal.Terminal
	status *controllerv1.StatusResponse
}

func (sc statusScreen) show() {
	resp := sc.status
	enabled, online := 0, 0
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
	if spec := resp.GetSpec(); spec != "" && spec != name {
		name = "fleet " + name + ", Spec " + spec
	}
	if name == "" {
		name = "No Spec was applied yet"
	}
	fmt.Fprintf(sc.term.Out, "%s   %d of %s online, %s", name, online, terminal.Plural(enabled, "host", "hosts"), terminal.Plural(len(resp.GetGuests()), "guest", "guests"))
	if c := resp.GetCluster(); c != nil {
		fmt.Fprint(sc.term.Out, ", "+votersText(c))
	}
	fmt.Fprintln(sc.term.Out)
	if resp.GetRun() != 0 {
		fmt.Fprintf(sc.term.Out, "%s run %d is running   hlctl runs follow\n", sc.term.Paint(terminal.Yellow, "-"), resp.GetRun())
	}
	if resp.GetPaused() != "" {
		showProblem(sc.term, "paused: "+withNext(resp.GetPaused(), "hlctl resume"), "")
	}
	sc.showTroubles()
	sc.showEnding()
	sc.showOutdated()
	sc.showFleet()
	sc.showKept()
}

// showKept prints the old system disks, their sizes, and the command that restores each.
func (sc statusScreen) showKept() {
	disks := sc.status.GetKept()
	var rows [][]terminal.Cell
	for i, k := range disks {
		back := "hlctl guests undo " + k.GetGuest()
		if i+1 < len(disks) && disks[i+1].GetGuest() == k.GetGuest() {
			back = "undo takes the newer one"
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(k.GetGuest()), terminal.Plain(k.GetHost()), terminal.Plain(fmt.Sprint(k.GetVmid())),
			terminal.Plain(human.Size(k.GetSizeBytes()) + " on " + k.GetStorage()), terminal.Plain(terminal.Day(terminal.Time(k.GetUntil()), false)),
			terminal.Plain(back),
		})
	}
	if len(rows) > 0 {
		fmt.Fprintln(sc.term.Out)
		sc.term.Table([]string{"OLD DISK OF", "HOST", "VMID", "SIZE", "KEPT UNTIL", "TO GET IT BACK"}, rows)
	}
}

// showOutdated prints how many guests were created from an older image. Standby guests do not count.
func (sc statusScreen) showOutdated() {
	n := 0
	for _, g := range sc.status.GetGuests() {
		if g.GetOutdated() && g.GetHealth() != controllerv1.Health_HEALTH_STANDBY {
			n++
		}
	}
	if n > 0 {
		fmt.Fprintf(sc.term.Out, "%s %s created from an older image   hlctl guests recreate --outdated\n", sc.term.Paint(terminal.Yellow, "-"), terminal.Plural(n, "guest", "guests"))
	}
}

// showEnding prints one line for each kind of certificate that should have been renewed, with the remedy.
func (sc statusScreen) showEnding() {
	resp := sc.status
	silent := map[string]bool{}
	for _, h := range resp.GetHosts() {
		silent[h.GetName()] = !hosts.Answers(h)
	}
	kinds := []struct{ what, do string }{
		{"CA expires", "hlctl trust rotate-ca"},
		{"personal certificate expires", client.RenewHint},
		{"certificate not renewed", "on the host: journalctl -u hl-agent -u hl-controller"},
		{"certificate not renewed while off", "renewed when the host is back; if the host is gone for good: hlctl trust revoke agent@HOST"},
	}
	list := make([][]string, len(kinds))
	for _, s := range resp.GetEnding() {
		kind, name := 1, s.GetRole()+"@"+s.GetName()
		switch role := s.GetRole(); {
		case role == "root" || role == "issuing":
			kind, name = 0, s.GetName()
		case role == pki.RoleAgent && silent[s.GetName()]:
			kind = 3
		case role == pki.RoleAgent || role == pki.RoleController:
			kind = 2
		}
		list[kind] = append(list[kind], name+" "+terminal.Day(terminal.Time(s.GetNotAfter()), false))
	}
	for i, kind := range kinds {
		if len(list[i]) > 0 {
			showProblem(sc.term, kind.what+": "+strings.Join(list[i], ", "), kind.do)
		}
	}
}

// showTroubles prints one line for each problem. Hosts come first, each with the guests that cannot be seen because
// of it.
func (sc statusScreen) showTroubles() {
	resp := sc.status
	dark := map[string]bool{}
	for _, h := range resp.GetHosts() {
		state := hosts.State(h)
		if text := hosts.DrainedText(h, sc.term.Now()); text != "" {
			fmt.Fprintf(sc.term.Out, "%s %s %s\n", sc.term.Paint(terminal.Yellow, "-"), h.GetName(), text)
			if !h.GetDrained().GetBack() {
				dark[h.GetName()] = true
				continue
			}
		}
		if state == "online" || state == "disabled" {
			continue
		}
		dark[h.GetName()] = !hosts.Answers(h)
		text := h.GetName() + " " + state
		if t := hosts.TroubledSince(h); !t.IsZero() {
			text += " since " + terminal.Ago(t, sc.term.Now())
		}
		var more []string
		switch {
		case h.GetReason() != "":
			more = append(more, h.GetReason())
		case state == "unknown":
			more = append(more, "never seen")
		}
		if on := guestsOf(resp, h.GetName()); on != "" && !hosts.Answers(h) {
			more = append(more, on+" cannot be seen")
		}
		showProblem(sc.term, text, strings.Join(more, "; "))
	}
	var coming []string
	for _, g := range resp.GetGuests() {
		h := healthText(g)
		switch {
		case h == "healthy" || h == "standby" || h == "unknown" && dark[g.GetHost()] || hostDisabled(resp, g.GetHost()):
		case underWay(resp, g):
			coming = append(coming, g.GetName())
		case g.GetPower() == homelabv1.Power_POWER_ABSENT:
			showProblem(sc.term, g.GetName()+" absent", "has no VM; to create it: hlctl apply")
		case stoppedOnPurpose(g):
			showRemark(sc.term, sc.term.Paint(terminal.Yellow, "-"), g.GetName()+" stopped since "+terminal.Ago(terminal.Time(g.GetSince()), sc.term.Now()), reasonText(g))
		case h == "unhealthy" && g.GetSince() != nil:
			showProblem(sc.term, g.GetName()+" unhealthy since "+terminal.Ago(g.GetSince().AsTime(), sc.term.Now()), g.GetReason())
		default:
			showProblem(sc.term, g.GetName()+" "+h, conditionText(sc.term, g))
		}
		if g.GetParked() != "" {
			showProblem(sc.term, g.GetName()+" parked", parkedText(g))
		}
	}
	if len(coming) > 0 {
		showRemark(sc.term, sc.term.Paint(terminal.Yellow, "-"), "not ready yet: "+strings.Join(coming, ", "), "")
	}
	if len(coming) == 0 || facts.IsYes(resp.GetCluster().GetApi()) { // otherwise a run is still starting the servers
		showClusterTroubles(sc.term, resp)
	}
	if c := resp.GetCluster(); c != nil {
		for _, f := range c.GetFindings() {
			if f.GetBad() && !shownElsewhere(resp, f) {
				showProblem(sc.term, findingText(f), "")
			}
		}
	}
}

func (sc statusScreen) showFleet() {
	resp := sc.status
	var rows [][]terminal.Cell
	for _, h := range resp.GetHosts() {
		state, o := hosts.State(h), h.GetObservation()
		cpu, memory, since := "", "", ""
		if o.GetMemoryBytes() > 0 {
			memory = terminal.Used(o.GetMemoryUsedBytes(), o.GetMemoryBytes())
		}
		if o != nil && o.GetCpuLoad() >= 0 {
			cpu = fmt.Sprintf("%.0f%%", o.GetCpuLoad()*100)
		}
		if t := hosts.TroubledSince(h); !t.IsZero() {
			since = terminal.Short(sc.term.Now().Sub(t))
		} else if h.GetOnlineSince() != nil && state == "online" {
			since = terminal.Short(sc.term.Now().Sub(h.GetOnlineSince().AsTime()))
		}
		if !hosts.Answers(h) {
			cpu, memory = "", "" // the figures are outdated
		}
		rows = append(rows, []terminal.Cell{terminal.Plain(h.GetName()), {Text: state, Colour: hosts.Colours[state]}, terminal.Plain(since), terminal.Plain(cpu), terminal.Plain(memory), terminal.Plain(guestsOf(resp, h.GetName()))})
	}
	if len(rows) == 0 {
		return
	}
	fmt.Fprintln(sc.term.Out)
	sc.term.Table([]string{"HOST", "STATE", "SINCE", "CPU", "MEMORY", "GUESTS"}, rows)
	if all := allGuests(resp); len(all) > 0 {
		fmt.Fprintln(sc.term.Out)
		showGuests(sc.term, all)
	}
}

// underWay reports whether a run is in progress and the guest is in a state that every new guest passes through.
func underWay(resp *controllerv1.StatusResponse, g *controllerv1.GuestStatus) bool {
	booting := func(g *controllerv1.GuestStatus) bool { return g.GetHealth() == controllerv1.Health_HEALTH_BOOTING }
	cluster := resp.GetCluster()
	switch {
	case resp.GetRun() == 0:
		return false
	case booting(g), g.GetPower() == homelabv1.Power_POWER_ABSENT:
		return true
	case g.GetHealth() != controllerv1.Health_HEALTH_UNWELL: // the health is unknown until the first server answers
		// A silent API is only a finding once the cluster exists.
		noClusterYet := cluster != nil && !facts.IsYes(cluster.GetApi()) && !slices.ContainsFunc(cluster.GetFindings(), noAnswer)
		return noClusterYet || slices.ContainsFunc(resp.GetGuests(), booting)
	case slices.ContainsFunc(cluster.GetMembers(), func(m *controllerv1.MemberStatus) bool { return m.GetGuest() == g.GetName() }):
		return false // the guest has joined
	}
	return slices.ContainsFunc(cluster.GetFindings(), func(f *controllerv1.ClusterFinding) bool {
		return f.GetKind() == "not-member" && f.GetGuest() == g.GetName()
	})
}

// hostDisabled reports whether a host is disabled. The guests of such a host are not reported as problems.
func hostDisabled(resp *controllerv1.StatusResponse, host string) bool {
	for _, h := range resp.GetHosts() {
		if h.GetName() == host {
			return hosts.State(h) == "disabled"
		}
	}
	return false
}

func guestsOf(resp *controllerv1.StatusResponse, host string) string {
	var names []string
	for _, g := range resp.GetGuests() {
		if g.GetHost() == host {
			names = append(names, g.GetName())
		}
	}
	slices.Sort(names)
	const shown = 3
	text := ""
	for i, n := range names {
		if i == shown {
			return fmt.Sprintf("%s and %d more", text, len(names)-shown)
		}
		if i > 0 {
			text += ", "
		}
		text += n
	}
	return text
}
