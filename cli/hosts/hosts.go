// Package hosts implements hlctl hosts. It shows the hosts of the fleet, and adds, upgrades and removes them over
// SSH.
package hosts

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/internal/text/human"
)

// Doc is one host in JSON; its fields are a contract.
type Doc struct {
	Name    string  `json:"name"`
	State   string  `json:"state"`
	Since   *string `json:"since"`
	Address string  `json:"address"`
	Version string  `json:"version"`
	// These fields are in addition to the contract:
	Reason  string `json:"reason"`
	Proxmox string `json:"proxmoxVersion"`
	Clock   *int64 `json:"clockOffsetMs"`
	// Firewall says why Proxmox's firewall blocks the agent, if it does.
	Firewall string `json:"firewall,omitempty"`
	// Drained is set while the host is drained, and after its reboot until its guests are started.
	Drained *drainDoc `json:"drained,omitempty"`
	// Packages is omitted until the host's packages have been read.
	Packages *show.PackagesDoc `json:"packages,omitempty"`
}

// drainDoc says since when a host is drained, who asked for it, and which guests ran there.
type drainDoc struct {
	Since  *string  `json:"since"`
	By     string   `json:"by"`
	Guests []string `json:"guests"`
	Back   bool     `json:"back"`
}

// Docs converts hosts for JSON.
func Docs(hosts []*homelabv1.HostStatus) []Doc {
	docs := []Doc{}
	for _, h := range hosts {
		doc := Doc{
			Name: h.GetName(), State: State(h), Since: terminal.TimeOrNull(UnhealthySince(h)), Address: h.GetAddress(),
			Version: h.GetVersion(), Reason: h.GetReason(), Proxmox: h.GetObservation().GetPveVersion(),
			Packages: show.PackagesJSON(h.GetObservation().GetPackages()),
		}
		if open := h.GetObservation().GetPortsOpen(); fact.IsNo(open) {
			doc.Firewall = open.GetReason()
		}
		if problem.IsReachable(h) {
			ms := h.GetClockOffsetMs()
			doc.Clock = &ms
		}
		if d := h.GetDrained(); d != nil {
			doc.Drained = &drainDoc{terminal.TimestampOrNull(d.GetSince()), d.GetBy(), append([]string{}, d.GetGuests()...), d.GetBack()}
		}
		docs = append(docs, doc)
	}
	return docs
}

// State returns the word for a host's state.
func State(h *homelabv1.HostStatus) string {
	if h.GetState() == homelabv1.HostState_HOST_STATE_UNSPECIFIED {
		return "unknown"
	}
	return human.Word(h.GetState(), "HOST_STATE_")
}

// UnhealthySince returns since when a host is unreachable, agent-gone or degraded. It returns zero for all other states,
// as the JSON contract requires.
func UnhealthySince(h *homelabv1.HostStatus) time.Time {
	switch h.GetState() {
	case homelabv1.HostState_HOST_STATE_SILENT, homelabv1.HostState_HOST_STATE_AGENT_GONE, homelabv1.HostState_HOST_STATE_DEGRADED:
		return terminal.Time(h.GetSince())
	}
	return time.Time{}
}

// Colours maps the states of hosts to their colours.
var Colours = map[string]string{
	"online": terminal.Green, "silent": terminal.Red, "agent-gone": terminal.Red, "degraded": terminal.Yellow, "unknown": terminal.Yellow, "disabled": terminal.Dim,
}

// Command returns hlctl hosts.
func Command(env *command.Env) *cobra.Command { return newHostsCommand(env, defaultReadiness) }

func newHostsCommand(env *command.Env, wait readiness) *cobra.Command {
	cmd := &cobra.Command{
		Use: "hosts", Short: "Show the hosts; add, drain, reboot, upgrade or remove them", Args: cobra.NoArgs,
		Long: `hosts shows the current state of each host in the Spec, and of other discovered hosts.

  online       the host agent responds and Proxmox works
  unreachable  nothing responds at the host's address (in JSON: silent)
  agent-gone   the host is reachable, but the host agent does not respond, or has
               another version than the controller
  degraded     the host agent responds, but Proxmox does not work (/etc/pve or qm)
  disabled     the Spec sets enabled: false
  unknown      the host has never been seen

The exit code is 0, whatever the state of the hosts.`,
		Example: "  hlctl hosts\n  hlctl hosts -o json | jq -r '.[] | select(.state != \"online\") | .name'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := env.ConnectToAnyVersion(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()

			resp, err := client.Ask(cmd.Context(), c.Status, rpc.Cached.Request())
			if err != nil {
				return err
			}
			return env.Print(Docs(resp.GetHosts()), func() {
				Show(env, c, resp)
				for _, p := range problem.OfClient(version.String(), c.Program.GetVersion()) {
					env.Println("\n" + env.Wrap(strings.Join(append([]string{p.Text()}, p.Advice()...), "\n"), 2))
				}
			})
		},
	}

	cmd.AddCommand(hostsAddCommand(env), hostsRemoveCommand(env, wait), hostsUpgradeCommand(env, wait))
	return cmd
}

// Show prints the table of hosts. It judges their problems only if the controller has the version of hlctl, because most of
// the status is not frozen.
func Show(env *command.Env, c *client.Controller, resp *controllerv1.StatusResponse) {
	var judged problem.List
	if c.CheckVersion() == nil {
		judged = problem.Of(resp, env.Now())
	}
	problems, _ := judged.Index()

	var rows [][]terminal.Cell
	for _, h := range resp.GetHosts() {
		state := State(h)
		since := terminal.FormatPast(UnhealthySince(h), env.Now())
		if state == "online" && h.GetOnlineSince() != nil {
			since = terminal.FormatCompactDuration(env.Now().Sub(h.GetOnlineSince().AsTime()))
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(h.GetName()), {Text: words.HostState(state), Colour: Colours[state]}, terminal.Plain(since), terminal.Plain(h.GetAddress()), terminal.Plain(h.GetVersion()),
			terminal.Plain(h.GetObservation().GetPveVersion()), terminal.Plain(clockOffsetText(h)), terminal.Plain(hostProblemsText(problems[h.GetName()])),
		})
	}

	if len(rows) == 0 {
		env.Println("No host has joined yet.  hlctl hosts add root@ADDRESS")
		return
	}
	env.PrintTable([]string{"HOST", "STATE", "SINCE", "ADDRESS", "AGENT", "PROXMOX", "CLOCK", ""}, rows)
}

// hostProblemsText returns a host's problems, each with its fix.
func hostProblemsText(problems problem.List) string {
	var lines []string
	for _, p := range problems {
		if p.Kind == problem.HostUnreachable && p.Fix.Host == "" {
			p.Fix = remediation.Fix{} // the fix is this very command
		}
		lines = append(append(lines, p.Text()), p.Advice()...)
	}
	return strings.Join(lines, "\n")
}

// clockOffsetText formats the offset of a host's clock, or returns "ok" for a small one.
func clockOffsetText(h *homelabv1.HostStatus) string {
	const worthSaying = 100 // ms; the measurement itself is off by half a round trip
	switch ms := h.GetClockOffsetMs(); {
	case !problem.IsReachable(h):
		return ""
	case ms > -worthSaying && ms < worthSaying:
		return "ok"
	default:
		return fmt.Sprintf("%+.1f s", float64(ms)/1000)
	}
}
