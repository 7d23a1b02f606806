package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/logs"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// guestDoc is one guest in JSON; its fields are a contract.
type guestDoc struct {
	Name      string   `json:"name"`
	Host      string   `json:"host"`
	VMID      *int32   `json:"vmid"`
	UUID      string   `json:"uuid"`
	Power     *string  `json:"power"`
	Health    string   `json:"health"`
	Reason    string   `json:"reason"`
	Addresses []string `json:"addresses"`
	// These fields are in addition to the contract:
	Role       string `json:"role"`
	Node       string `json:"node"`
	Generation *int32 `json:"generation"`
	// Since and Signal say since when and why the guest is unhealthy. Until is the deadline of a guest that is
	// starting.
	Since   *string `json:"since"`
	Signal  string  `json:"signal"`
	Until   *string `json:"until"`
	Parked  string  `json:"parked"`
	Policy  string  `json:"policy"`
	Adopted bool    `json:"adopted"`
	// Outdated means that the guest was created from an older file than its image name resolves to now.
	Outdated bool `json:"outdated"`
	// Dropped means that the Spec no longer names the guest.
	Dropped bool `json:"dropped"`
	// CPUs, MemoryBytes and Disks are those of the VM. They are null or empty if the VM was not seen.
	CPUs        *int32         `json:"cpus"`
	MemoryBytes *int64         `json:"memoryBytes"`
	Disks       []guestDiskDoc `json:"disks"`
	User        string         `json:"user"`
	HostKeys    []string       `json:"hostKeys"`
}

// guestDiskDoc is one disk of a guest in JSON.
type guestDiskDoc struct {
	Slot    string `json:"slot"`
	Storage string `json:"storage"`
	Bytes   int64  `json:"bytes"`
}

// disksOf returns the disks of a guest's VM, the system disk first.
func disksOf(g *controllerv1.GuestStatus) []guestDiskDoc {
	docs := []guestDiskDoc{}
	for _, d := range append([]*homelabv1.Disk{g.GetHardware().GetSystemDisk()}, g.GetHardware().GetDataDisks()...) {
		if d != nil {
			docs = append(docs, guestDiskDoc{d.GetSlot(), d.GetStorage(), d.GetSizeBytes()})
		}
	}
	return docs
}

func guestJSON(g *controllerv1.GuestStatus) guestDoc {
	return guestDoc{
		Name: g.GetName(), Host: g.GetHost(), VMID: numberOrNull(g.GetVmid()), UUID: g.GetUuid(),
		Power: show.PowerWord(g.GetPower()), Health: healthWord(g.GetHealth()), Reason: g.GetReason(), Addresses: terminal.List(g.GetAddresses()),
		Role: roleWord(g.GetRole()), Node: g.GetNodeName(), Generation: numberOrNull(g.GetGeneration()),
		Since: terminal.TimeOrNull(terminal.Time(g.GetSince())), Signal: g.GetSignal(), Until: terminal.TimeOrNull(terminal.Time(g.GetUntil())),
		Parked: g.GetParked(), Policy: g.GetPolicy(), Adopted: g.GetAdopted(), Outdated: g.GetOutdated(), Dropped: g.GetDropped(),
		CPUs: numberOrNull(g.GetHardware().GetCpus()), MemoryBytes: numberOrNull(g.GetHardware().GetMemoryBytes()), Disks: disksOf(g),
		User: g.GetUser(), HostKeys: terminal.List(g.GetHostKeys()),
	}
}

func guestsJSON(guests []*controllerv1.GuestStatus) []guestDoc {
	docs := []guestDoc{}
	for _, g := range guests {
		docs = append(docs, guestJSON(g))
	}
	return docs
}

// allGuests returns the guests of the Spec, followed by those that the Spec no longer names.
func allGuests(resp *controllerv1.StatusResponse) []*controllerv1.GuestStatus {
	return slices.Concat(resp.GetGuests(), resp.GetDropped())
}

func healthWord(h controllerv1.Health) string {
	if h == controllerv1.Health_HEALTH_UNSPECIFIED {
		return "unknown"
	}
	return human.Word(h, "HEALTH_")
}

// healthText returns a guest's health for people. A guest that somebody stopped is "stopped", not "unhealthy".
func healthText(g *controllerv1.GuestStatus) string {
	switch {
	case stoppedOnPurpose(g):
		return "stopped"
	case g.GetHealth() == controllerv1.Health_HEALTH_UNWELL:
		return "unhealthy"
	}
	return healthWord(g.GetHealth())
}

// stoppedOnPurpose reports whether somebody stopped a guest that the Spec wants to run.
func stoppedOnPurpose(g *controllerv1.GuestStatus) bool {
	return g.GetStoppedOnPurpose() && g.GetPower() == homelabv1.Power_POWER_STOPPED && g.GetHealth() == controllerv1.Health_HEALTH_UNWELL
}

var healthColours = map[string]string{
	"healthy": terminal.Green, "booting": terminal.Yellow, "unhealthy": terminal.Red, "stopped": terminal.Yellow, "standby": terminal.Dim, "unknown": terminal.Yellow,
}

func (a *app) guestsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "guests", Short: "Show the guests, and start, stop, recreate or delete one", Args: cobra.NoArgs,
		Long: `guests shows the present state of each guest of the Spec.

  healthy    it has booted, and its Node is Ready if it belongs to the cluster
  booting    it is starting
  unhealthy  it has a problem; the reason is below it. In JSON: unwell
  stopped    somebody stopped it with hlctl; the next apply starts it. In JSON: unwell
  standby    it is stopped, as the Spec says
  unknown    it cannot be seen, or does not exist yet (absent)

A managed VM that is no longer in the Spec is not changed. The table lists it last, with
the command that deletes it. JSON has only the guests of the Spec; for the others: hlctl
status -o json | jq .dropped

Exit code 0, whatever it shows.`,
		Example: "  hlctl guests\n  hlctl guests show k3s-1\n  hlctl guests recreate k3s-1\n  ssh ubuntu@$(hlctl guests ip k3s-1)",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := a.Status(cmd.Context(), true, true)
			if err != nil {
				return err
			}
			return a.Print(guestsJSON(resp.GetGuests()), func() { a.showGuests(allGuests(resp)) })
		},
	}
	cmd.AddCommand(a.guestOperations()...)
	cmd.AddCommand(logs.GuestCommand(a.Env))
	cmd.AddCommand(
		&cobra.Command{
			Use: "show GUEST", Short: "Show the details of one guest", Args: cobra.ExactArgs(1),
			Long: `show prints the details of one guest: its host, VM, health and addresses, what was seen
inside it, and what apply does with it. For its history: hlctl why GUEST`,
			Example: "  hlctl guests show k3s-1\n  hlctl guests show k3s-1 -o yaml",
			RunE: func(cmd *cobra.Command, args []string) error {
				g, err := a.oneGuest(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return a.Print(guestJSON(g), func() { a.showGuest(g) })
			},
		},
		&cobra.Command{
			Use: "ip GUEST", Short: "Print a guest's first address", Args: cobra.ExactArgs(1),
			Long: `ip prints only the first address of a guest, for scripts. With -o json or yaml it prints
all addresses as a list.`,
			Example: "  ssh ubuntu@$(hlctl guests ip k3s-1)",
			RunE: func(cmd *cobra.Command, args []string) error {
				g, err := a.oneGuest(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				if len(g.GetAddresses()) == 0 {
					return fmt.Errorf("%s has no known address%s; see: hlctl guests show %s", g.GetName(), bracketed(g.GetReason()), g.GetName())
				}
				return a.Print(g.GetAddresses(), func() { fmt.Fprintln(a.Out, g.GetAddresses()[0]) })
			},
		},
	)
	return cmd
}

// bracketed returns " (text)", or "" for an empty text.
func bracketed(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

func (a *app) oneGuest(ctx context.Context, name string) (*controllerv1.GuestStatus, error) {
	resp, err := a.Status(ctx, true, true)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, g := range allGuests(resp) {
		if g.GetName() == name {
			return g, nil
		}
		if !g.GetDropped() {
			names = append(names, g.GetName())
		}
	}
	if len(names) == 0 {
		return nil, errors.New("no Spec was applied yet; start with: hlctl apply -f homelab.yaml")
	}
	return nil, fmt.Errorf("the Spec has no guest %s (it has: %s); see: hlctl guests", name, strings.Join(names, ", "))
}

func (a *app) showGuests(guests []*controllerv1.GuestStatus) {
	if len(guests) == 0 {
		fmt.Fprintln(a.Out, "No Spec was applied yet.  hlctl apply -f homelab.yaml")
		return
	}
	var rows [][]terminal.Cell
	for _, g := range guests {
		rows = append(rows, a.guestRow(g))
	}
	a.Table([]string{"GUEST", "HOST", "VMID", "POWER", "HEALTH", "ROLE", "ADDRESS", ""}, rows)
}

func (a *app) guestRow(g *controllerv1.GuestStatus) []terminal.Cell {
	vmid, power, health := "-", "-", healthText(g)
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
	text := a.condition(g)
	if text == power {
		text = ""
	}
	if g.GetParked() != "" {
		text = strings.TrimPrefix(text+"\nparked: "+parkedText(g), "\n")
	}
	return []terminal.Cell{
		terminal.Plain(g.GetName()), terminal.Plain(g.GetHost()), terminal.Plain(vmid), terminal.Plain(power), {Text: health, Colour: healthColours[health]},
		terminal.Plain(roleWord(g.GetRole())), terminal.Plain(address), terminal.Plain(text),
	}
}

// reasonText returns why a guest is not healthy. For a guest that hlctl stopped, it adds the command that starts
// it.
func reasonText(g *controllerv1.GuestStatus) string {
	if stoppedOnPurpose(g) {
		return "on purpose; to start it: hlctl guests start " + g.GetName()
	}
	return strings.TrimSpace(g.GetReason())
}

// conditionText returns why a guest is not healthy, since when, and how long it may still take to start.
func (a *app) condition(g *controllerv1.GuestStatus) string {
	text := reasonText(g)
	if g.GetSince() != nil {
		text = strings.TrimSuffix("since "+terminal.Ago(g.GetSince().AsTime(), a.Now())+": "+text, ": ")
	}
	if g.GetUntil().AsTime().After(a.Now()) {
		text = strings.TrimPrefix(text+"; may take until "+terminal.UpTo(g.GetUntil().AsTime(), a.Now()), "; ")
	}
	return text
}

func roleWord(r homelabv1.Role) string {
	if r == homelabv1.Role_ROLE_UNSPECIFIED {
		return ""
	}
	return human.Word(r, "ROLE_")
}

func (a *app) showGuest(g *controllerv1.GuestStatus) {
	power := "not known"
	if p := show.PowerWord(g.GetPower()); p != nil {
		power = *p
	}
	line := func(name, text string) {
		if text != "" {
			fmt.Fprintf(a.Out, "  %-12s %s\n", name, a.Wrap(text, 15))
		}
	}
	health := healthText(g)
	fmt.Fprintf(a.Out, "%s  on %s\n", g.GetName(), g.GetHost())
	line("health", strings.TrimSuffix(a.Paint(healthColours[health], health)+": "+reasonText(g), ": "))
	line("signal", g.GetSignal())
	line("since", terminal.Ago(terminal.Time(g.GetSince()), a.Now()))
	if g.GetUntil().AsTime().After(a.Now()) {
		line("until", terminal.UpTo(g.GetUntil().AsTime(), a.Now())+" at most")
	}
	line("policy", policyText(g))
	if g.GetParked() != "" {
		line("parked", parkedText(g))
	}
	line("power", power)
	if g.GetVmid() != 0 {
		made := fmt.Sprintf("generation %d", g.GetGeneration())
		if g.GetAdopted() {
			made = "adopted"
		}
		line("VMID", fmt.Sprintf("%d, %s", g.GetVmid(), made))
	}
	if g.GetOutdated() {
		line("image", "older than the current one; to update: hlctl guests recreate "+g.GetName()+" --outdated")
	}
	if h := g.GetHardware(); h != nil {
		line("CPUs", fmt.Sprint(h.GetCpus()))
		line("memory", human.Size(h.GetMemoryBytes()))
	}
	for _, d := range disksOf(g) {
		line("disk", fmt.Sprintf("%s, %s on %s", d.Slot, human.Size(d.Bytes), d.Storage))
	}
	line("uuid", g.GetUuid())
	line("addresses", strings.Join(g.GetAddresses(), ", "))
	line("user", g.GetUser())
	for _, key := range g.GetHostKeys() {
		line("host key", key)
	}
	if g.GetNodeName() != "" {
		line("node", g.GetNodeName()+", "+roleWord(g.GetRole()))
	}
	look := g.GetLook()
	if look == nil {
		return
	}
	line("hostname", look.GetHostname())
	line("machine-id", look.GetMachineId())
	line("ssh", factText(look.GetSsh()))
	line("guest agent", factText(look.GetGuestAgent()))
	line("cloud-init", factText(look.GetCloudInit()))
	line("k3s", look.GetK3S().GetVersion())
}

// parkedText returns why a guest is parked, and the command that resumes it.
func parkedText(g *controllerv1.GuestStatus) string {
	return withNext(strings.TrimPrefix(g.GetParked(), "parked: "), "hlctl resume "+g.GetName())
}

// withNext appends the next command to a text, unless the text contains it.
func withNext(text, next string) string {
	if strings.Contains(text, next) {
		return text
	}
	return text + "; " + next
}

// policyText explains what apply does when the guest is unhealthy.
func policyText(g *controllerv1.GuestStatus) string {
	switch g.GetPolicy() {
	case "report":
		return "report: apply does not repair it"
	case "restart":
		if g.GetRole() == homelabv1.Role_ROLE_UNSPECIFIED {
			return "restart: apply starts it, then resets it, and keeps its disk"
		}
		return "restart: apply starts it, then resets it, then recreates it"
	}
	return g.GetPolicy()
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
