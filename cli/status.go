package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	facts "github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/pki"
	"github.com/homeiac/homelab/internal/sleep"
)

// statusDoc is the whole fleet in JSON.
type statusDoc struct {
	Fleet   string      `json:"fleet"`
	At      *string     `json:"at"`
	Run     *int64      `json:"run"`
	Hosts   []hosts.Doc `json:"hosts"`
	Guests  []guestDoc  `json:"guests"`
	Cluster *clusterDoc `json:"cluster"`
	// Paused says why all changes are paused. It is empty if they are not.
	Paused string `json:"paused"`
	// Ending are certificates that should have been renewed by now.
	Ending []trust.CertificateDoc `json:"ending"`
	// Kept are system disks that guests had before they were recreated or deleted.
	Kept []keptDoc `json:"kept"`
	// Dropped are managed VMs that are no longer in the Spec.
	Dropped []guestDoc `json:"dropped"`
}

// keptDoc is an old system disk of a guest.
type keptDoc struct {
	Guest   string  `json:"guest"`
	Host    string  `json:"host"`
	VMID    int32   `json:"vmid"`
	Storage string  `json:"storage"`
	Bytes   int64   `json:"bytes"`
	Until   *string `json:"until"`
}

func keptJSON(k *homelabv1.KeptDisk) keptDoc {
	return keptDoc{k.GetGuest(), k.GetHost(), k.GetVmid(), k.GetStorage(), k.GetSizeBytes(), terminal.TimeOrNull(terminal.Time(k.GetUntil()))}
}

func (a *app) statusCommand() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show everything on one screen, problems first", Args: cobra.NoArgs,
		Long: `status shows the present state of everything on one screen: problems first, then the
hosts and the guests of the Spec. It also counts the guests with an outdated image.

--watch updates it every two seconds, until Ctrl-C.

Exit code 0, whatever it shows; 1 if no controller answers.`,
		Example: "  hlctl status\n  hlctl status --watch\n  hlctl status -o json | jq '.cluster.healthyVoters'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			for {
				resp, err := a.Status(cmd.Context(), true, true)
				if err != nil {
					return err
				}
				if watch && a.Format == "table" {
					fmt.Fprint(a.Out, terminal.ClearScreen)
				}
				err = a.Print(statusJSON(resp), func() {
					a.showStatus(resp)
					hosts.HintFirewalls(cmd.Context(), a.Env, resp.GetHosts())
				})
				if err != nil || !watch || !sleep.For(cmd.Context(), watchEvery) {
					return err
				}
			}
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "update it until Ctrl-C")
	return cmd
}

// watchEvery is the refresh interval of status --watch.
const watchEvery = 2 * time.Second

func statusJSON(resp *controllerv1.StatusResponse) statusDoc {
	doc := statusDoc{
		Fleet: resp.GetFleet(), At: terminal.TimeOrNull(terminal.Time(resp.GetAt())), Hosts: hosts.Docs(resp.GetHosts()),
		Guests: guestsJSON(resp.GetGuests()), Dropped: guestsJSON(resp.GetDropped()), Cluster: clusterJSON(resp),
		Paused: resp.GetPaused(), Run: numberOrNull(resp.GetRun()), Ending: trust.CertificatesJSON(resp.GetEnding()),
		Kept: []keptDoc{},
	}
	for _, k := range resp.GetKept() {
		doc.Kept = append(doc.Kept, keptJSON(k))
	}
	return doc
}

func (a *app) showStatus(resp *controllerv1.StatusResponse) {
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
	fmt.Fprintf(a.Out, "%s   %d of %s online, %s", name, online, terminal.Plural(enabled, "host", "hosts"), terminal.Plural(len(resp.GetGuests()), "guest", "guests"))
	if c := resp.GetCluster(); c != nil {
		fmt.Fprint(a.Out, ", "+votersText(c))
	}
	fmt.Fprintln(a.Out)
	if resp.GetRun() != 0 {
		fmt.Fprintf(a.Out, "%s run %d is running   hlctl runs follow\n", a.Paint(terminal.Yellow, "-"), resp.GetRun())
	}
	if resp.GetPaused() != "" {
		a.trouble("paused: "+withNext(resp.GetPaused(), "hlctl resume"), "")
	}
	a.showTroubles(resp)
	a.showEnding(resp)
	a.showOutdated(resp.GetGuests())
	a.showFleet(resp)
	a.showKept(resp.GetKept())
}

// showKept prints the old system disks, their sizes, and the command that restores each.
func (a *app) showKept(disks []*homelabv1.KeptDisk) {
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
		fmt.Fprintln(a.Out)
		a.Table([]string{"OLD DISK OF", "HOST", "VMID", "SIZE", "KEPT UNTIL", "TO GET IT BACK"}, rows)
	}
}

// showOutdated prints how many guests were created from an older image. Standby guests do not count.
func (a *app) showOutdated(guests []*controllerv1.GuestStatus) {
	n := 0
	for _, g := range guests {
		if g.GetOutdated() && g.GetHealth() != controllerv1.Health_HEALTH_STANDBY {
			n++
		}
	}
	if n > 0 {
		fmt.Fprintf(a.Out, "%s %s created from an older image   hlctl guests recreate --outdated\n", a.Paint(terminal.Yellow, "-"), terminal.Plural(n, "guest", "guests"))
	}
}

// showEnding prints one line for each kind of certificate that should have been renewed, with the remedy.
func (a *app) showEnding(resp *controllerv1.StatusResponse) {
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
			a.trouble(kind.what+": "+strings.Join(list[i], ", "), kind.do)
		}
	}
}

// trouble prints one problem, followed by its details or its remedy.
func (a *app) trouble(text, more string) { a.remark(a.Paint(terminal.Red, "!"), text, more) }

// remark prints a mark and a text, followed by details.
func (a *app) remark(mark, text, more string) {
	const column = 37 // where the details begin after a short text
	switch {
	case more == "":
		fmt.Fprintf(a.Out, "%s %s\n", mark, a.Wrap(text, 2))
	case len([]rune(text)) <= column:
		fmt.Fprintf(a.Out, "%s %-*s  %s\n", mark, column, text, a.Wrap(more, column+4))
	default:
		fmt.Fprintf(a.Out, "%s %s\n", mark, a.Wrap(text+"; "+more, 2))
	}
}

// showTroubles prints one line for each problem. Hosts come first, each with the guests that cannot be seen because
// of it.
func (a *app) showTroubles(resp *controllerv1.StatusResponse) {
	dark := map[string]bool{}
	for _, h := range resp.GetHosts() {
		state := hosts.State(h)
		if text := hosts.DrainedText(h, a.Now()); text != "" {
			fmt.Fprintf(a.Out, "%s %s %s\n", a.Paint(terminal.Yellow, "-"), h.GetName(), text)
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
			text += " since " + terminal.Ago(t, a.Now())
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
		a.trouble(text, strings.Join(more, "; "))
	}
	var coming []string
	for _, g := range resp.GetGuests() {
		h := healthText(g)
		switch {
		case h == "healthy" || h == "standby" || h == "unknown" && dark[g.GetHost()] || hostDisabled(resp, g.GetHost()):
		case underWay(resp, g):
			coming = append(coming, g.GetName())
		case g.GetPower() == homelabv1.Power_POWER_ABSENT:
			a.trouble(g.GetName()+" absent", "has no VM; to create it: hlctl apply")
		case stoppedOnPurpose(g):
			a.remark(a.Paint(terminal.Yellow, "-"), g.GetName()+" stopped since "+terminal.Ago(terminal.Time(g.GetSince()), a.Now()), reasonText(g))
		case h == "unhealthy" && g.GetSince() != nil:
			a.trouble(g.GetName()+" unhealthy since "+terminal.Ago(g.GetSince().AsTime(), a.Now()), g.GetReason())
		default:
			a.trouble(g.GetName()+" "+h, a.condition(g))
		}
		if g.GetParked() != "" {
			a.trouble(g.GetName()+" parked", parkedText(g))
		}
	}
	if len(coming) > 0 {
		a.remark(a.Paint(terminal.Yellow, "-"), "not ready yet: "+strings.Join(coming, ", "), "")
	}
	if len(coming) == 0 || facts.IsYes(resp.GetCluster().GetApi()) { // otherwise a run is still starting the servers
		a.showClusterTroubles(resp)
	}
	if c := resp.GetCluster(); c != nil {
		for _, f := range c.GetFindings() {
			if f.GetBad() && !shownElsewhere(resp, f) {
				a.trouble(findingText(f), "")
			}
		}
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

// findingText returns a finding's text, prefixed with its guest. A finding about a Node names that Node, so it
// needs no prefix if the Node has the guest's name.
func findingText(f *controllerv1.ClusterFinding) string {
	ofNode := slices.Contains([]string{"not-ready", "cordoned", "version", "config", "address"}, f.GetKind())
	if f.GetGuest() == "" || ofNode && f.GetName() == f.GetGuest() {
		return f.GetText()
	}
	return f.GetGuest() + ": " + f.GetText()
}

// shownElsewhere reports whether another line of the status covers a finding: that of its guest, of the silent API
// or etcd, or of the run.
func shownElsewhere(resp *controllerv1.StatusResponse, f *controllerv1.ClusterFinding) bool {
	switch f.GetKind() {
	case "restore": // the restore is still running, and was not interrupted
		return resp.GetRun() != 0
	case "unknown", "not-ready", "not-member":
	default:
		return false
	}
	if f.GetGuest() == "" {
		return noAnswer(f)
	}
	for _, g := range resp.GetGuests() {
		if g.GetName() == f.GetGuest() {
			return g.GetHealth() != controllerv1.Health_HEALTH_HEALTHY
		}
	}
	return false
}

// noAnswer reports whether a finding says that the API or etcd did not answer.
func noAnswer(f *controllerv1.ClusterFinding) bool {
	return f.GetKind() == "unknown" && f.GetGuest() == ""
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

func (a *app) showFleet(resp *controllerv1.StatusResponse) {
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
			since = terminal.Short(a.Now().Sub(t))
		} else if h.GetOnlineSince() != nil && state == "online" {
			since = terminal.Short(a.Now().Sub(h.GetOnlineSince().AsTime()))
		}
		if !hosts.Answers(h) {
			cpu, memory = "", "" // the figures are outdated
		}
		rows = append(rows, []terminal.Cell{terminal.Plain(h.GetName()), {Text: state, Colour: hosts.Colours[state]}, terminal.Plain(since), terminal.Plain(cpu), terminal.Plain(memory), terminal.Plain(guestsOf(resp, h.GetName()))})
	}
	if len(rows) == 0 {
		return
	}
	fmt.Fprintln(a.Out)
	a.Table([]string{"HOST", "STATE", "SINCE", "CPU", "MEMORY", "GUESTS"}, rows)
	if all := allGuests(resp); len(all) > 0 {
		fmt.Fprintln(a.Out)
		a.showGuests(all)
	}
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
