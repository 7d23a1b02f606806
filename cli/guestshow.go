package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/text/human"
)

// showGuests prints a table of guests, with the reason for its health below each guest for which explain is true.
func showGuests(term *terminal.Terminal, guests []*controllerv1.GuestStatus, explain func(*controllerv1.GuestStatus) bool) {
	if len(guests) == 0 {
		term.Println("No Spec has been applied yet.  hlctl apply -f homelab.yaml")
		return
	}
	var rows [][]terminal.Cell
	for _, g := range guests {
		row := guestRow(term, g)
		if !explain(g) {
			row[len(row)-1] = terminal.Cell{}
		}
		rows = append(rows, row)
	}
	term.PrintTable([]string{"GUEST", "HOST", "VMID", "POWER", "HEALTH", "ROLE", "ADDRESS", ""}, rows)
}

func guestRow(term *terminal.Terminal, g *controllerv1.GuestStatus) []terminal.Cell {
	vmid := "-"
	power := "-"
	health := words.Health(g)
	if g.GetVmid() != 0 {
		vmid = fmt.Sprint(g.GetVmid())
	}
	if p := show.PowerWord(g.GetPower()); p != nil {
		power = *p
	}
	address := "-"
	if len(g.GetAddresses()) > 0 {
		address = g.GetAddresses()[0]
	}

	text := conditionText(term, g)
	if text == power {
		text = ""
	}
	if g.GetParked() != "" {
		text = human.Join("\n", text, "repair is suspended: "+g.GetParked())
	}

	return []terminal.Cell{
		terminal.Plain(g.GetName()), terminal.Plain(cmp.Or(g.GetHost(), "-")), terminal.Plain(vmid), terminal.Plain(power), {Text: health, Colour: healthColours[health]},
		terminal.Plain(roleWord(g.GetRole())), terminal.Plain(address), terminal.Plain(text),
	}
}

func showGuest(term *terminal.Terminal, g *controllerv1.GuestStatus) {
	power := "unknown"
	if p := show.PowerWord(g.GetPower()); p != nil {
		power = *p
	}
	line := func(name, text string) {
		if text != "" {
			term.Printf("  %-12s %s\n", name, term.Wrap(text, 15))
		}
	}

	health := words.Health(g)
	term.Printf("%s  on %s\n", g.GetName(), cmp.Or(g.GetHost(), "no host yet"))
	line("health", human.Join(": ", term.Paint(healthColours[health], health), reasonText(g)))
	line("signal", g.GetSignal())
	line("since", terminal.FormatPast(terminal.Time(g.GetSince()), term.Now()))
	if g.GetUntil().AsTime().After(term.Now()) {
		line("until", words.FormatFuture(g.GetUntil().AsTime(), term.Now())+" at the latest")
	}
	line("onUnhealthy", words.Policy(g))
	if g.GetParked() != "" {
		line("repair", "suspended: "+g.GetParked())
	}

	line("power", power)
	line("VMID", words.VM(g))
	if g.GetImageUnknown() {
		line("image", "unknown")
	}
	if g.GetOutdated() {
		line("outdated", words.Outdated+"; "+fixesText(g.GetToRenew()))
	}

	if h := g.GetHardware(); h != nil {
		line("CPUs", fmt.Sprint(h.GetCpus()))
		line("memory", human.Size(h.GetMemoryBytes()))
	}
	for _, d := range diskslot.AllDisks(g.GetHardware()) {
		if d != nil {
			line("disk", d.GetSlot()+", "+words.Disk(g, d))
		}
	}
	for _, v := range g.GetVolumes() {
		where := human.Join(" on ", words.VolumeName(v), v.GetSlot())
		line("volume", human.Join("; ", where, "backup: "+words.Backup(v, term.Now()), words.VolumeRemarks(v, term.Now())))
	}

	line("uuid", g.GetUuid())
	line("addresses", strings.Join(g.GetAddresses(), ", "))
	line("user", g.GetUser())
	for _, key := range g.GetHostKeys() {
		line("host key", key)
	}
	line("node", words.Node(g))

	probe := g.GetLook()
	if probe == nil {
		return
	}
	line("hostname", probe.GetHostname())
	line("machine-id", probe.GetMachineId())
	line("ssh", factText(probe.GetSsh()))
	line("guest agent", factText(probe.GetGuestAgent()))
	line("cloud-init", factText(probe.GetCloudInit()))
	line("k3s", probe.GetK3S().GetVersion())
}

func healthWord(h controllerv1.Health) string {
	if h == controllerv1.Health_HEALTH_UNSPECIFIED {
		return "unknown"
	}
	return human.Word(h, "HEALTH_")
}

var healthColours = map[string]string{
	"healthy": terminal.Green, "booting": terminal.Yellow, "unhealthy": terminal.Red, "stopped": terminal.Yellow, "moving": terminal.Yellow,
	"standby": terminal.Dim, "unknown": terminal.Yellow,
}

// reasonText returns why a guest is not healthy. For a guest that hlctl stopped, it adds the command that starts
// it.
func reasonText(g *controllerv1.GuestStatus) string {
	if words.StoppedOnPurpose(g) {
		return "on purpose; " + fixesText(g.GetToStart())
	}
	return strings.TrimSpace(g.GetReason())
}

// conditionText returns why a guest is not healthy, since when, and how long it may still take to start.
func conditionText(term *terminal.Terminal, g *controllerv1.GuestStatus) string {
	text := reasonText(g)
	if g.GetSince() != nil {
		text = human.Join(": ", "since "+terminal.FormatPast(g.GetSince().AsTime(), term.Now()), text)
	}
	if g.GetUntil().AsTime().After(term.Now()) {
		text = human.Join("; ", text, "times out at "+words.FormatFuture(g.GetUntil().AsTime(), term.Now()))
	}
	return text
}

func roleWord(r homelabv1.Role) string {
	if r == homelabv1.Role_ROLE_UNSPECIFIED {
		return ""
	}
	return human.Word(r, "ROLE_")
}

// factText formats a Fact with its reason.
func factText(f *homelabv1.Fact) string {
	word := "unknown"
	switch f.GetTruth() {
	case homelabv1.Truth_TRUTH_YES:
		word = "yes"
	case homelabv1.Truth_TRUTH_NO:
		word = "no"
	}
	if f.GetReason() != "" {
		word += ", " + f.GetReason()
	}
	return word
}

// showSpecs prints the guests of each Spec, below its name if there are several.
func showSpecs(term *terminal.Terminal, resp *controllerv1.StatusResponse, explain func(*controllerv1.GuestStatus) bool) {
	if len(resp.GetOtherSpecs()) == 0 {
		showGuests(term, allGuests(resp), explain)
		return
	}
	for i, s := range problem.Specs(resp) {
		if i > 0 {
			term.Println()
		}
		term.Println(specHeading(s))
		if guests := slices.Concat(s.GetGuests(), s.GetDropped()); len(guests) > 0 {
			showGuests(term, guests, explain)
		}
	}
}

func specHeading(s *controllerv1.StatusResponse) string {
	text := "Spec " + s.GetSpec()
	state := s.GetSpecState()
	if state.GetIsDefault() {
		text += " (the default)"
	}
	switch c := s.GetCluster(); {
	case state.GetDestroyed():
		return text + ": destroyed"
	case c.GetVoters() > 0:
		return text + ": " + serversText(c)
	}
	return text
}
