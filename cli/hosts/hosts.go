// Package hosts is hlctl hosts: it shows the hosts of the fleet, and adds, upgrades and
// removes them over SSH.
package hosts

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// Doc is one host in JSON; its fields are a contract.
type Doc struct {
	Name    string  `json:"name"`
	State   string  `json:"state"`
	Since   *string `json:"since"`
	Address string  `json:"address"`
	Version string  `json:"version"`
	// Beyond the contract:
	Reason  string `json:"reason"`
	Proxmox string `json:"proxmoxVersion"`
	Clock   *int64 `json:"clockOffsetMs"`
	// Firewall is why Proxmox's firewall lets nobody reach it; missing if it does.
	Firewall string `json:"firewall,omitempty"`
	// Drained is missing unless it is drained, or back and its guests were not started yet.
	Drained *drainDoc `json:"drained,omitempty"`
}

// drainDoc says since when a host is drained, who asked for it, and which guests ran there.
type drainDoc struct {
	Since  *string  `json:"since"`
	By     string   `json:"by"`
	Guests []string `json:"guests"`
	Back   bool     `json:"back"`
}

// DrainedText says that a host is drained or back, and what starts its guests; empty if it is not.
func DrainedText(h *homelabv1.HostStatus, now time.Time) string {
	d := h.GetDrained()
	switch {
	case d == nil:
		return ""
	case d.GetBack():
		return "it has booted after it was drained; to start its guests: hlctl apply"
	}
	return fmt.Sprintf("drained since %s; to start its guests: hlctl hosts undrain %s", terminal.Ago(terminal.Time(d.GetSince()), now), h.GetName())
}

// portsClosed is why Proxmox's firewall lets other hosts not reach ours, as the host's
// agent told last; empty if it does, or if that is not known.
func portsClosed(h *homelabv1.HostStatus) string {
	if open := h.GetObservation().GetPortsOpen(); open.GetTruth() == homelabv1.Truth_TRUTH_NO {
		return open.GetReason()
	}
	return ""
}

// Docs makes the JSON of hosts.
func Docs(hosts []*homelabv1.HostStatus) []Doc {
	docs := []Doc{}
	for _, h := range hosts {
		doc := Doc{
			Name: h.GetName(), State: State(h), Since: terminal.TimeOrNull(TroubledSince(h)), Address: h.GetAddress(),
			Version: h.GetVersion(), Reason: h.GetReason(), Proxmox: h.GetObservation().GetPveVersion(),
			Firewall: portsClosed(h),
		}
		if Answers(h) {
			ms := h.GetClockOffsetMs()
			doc.Clock = &ms
		}
		if d := h.GetDrained(); d != nil {
			doc.Drained = &drainDoc{terminal.TimeOrNull(terminal.Time(d.GetSince())), d.GetBy(), append([]string{}, d.GetGuests()...), d.GetBack()}
		}
		docs = append(docs, doc)
	}
	return docs
}

// State is the word for a host's state.
func State(h *homelabv1.HostStatus) string {
	if h.GetState() == homelabv1.HostState_HOST_STATE_UNSPECIFIED {
		return "unknown"
	}
	return human.Word(h.GetState(), "HOST_STATE_")
}

// Answers says whether a host's agent was reached.
func Answers(h *homelabv1.HostStatus) bool {
	return h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE || h.GetState() == homelabv1.HostState_HOST_STATE_DEGRADED
}

// TroubledSince is since when a host is silent, agent-gone or degraded; zero for
// one that is online, disabled or was never seen, as the contract has it.
func TroubledSince(h *homelabv1.HostStatus) time.Time {
	switch h.GetState() {
	case homelabv1.HostState_HOST_STATE_SILENT, homelabv1.HostState_HOST_STATE_AGENT_GONE, homelabv1.HostState_HOST_STATE_DEGRADED:
		return terminal.Time(h.GetSince())
	}
	return time.Time{}
}

// Colours are those of the states.
var Colours = map[string]string{
	"online": terminal.Green, "silent": terminal.Red, "agent-gone": terminal.Red, "degraded": terminal.Yellow, "unknown": terminal.Yellow, "disabled": terminal.Dim,
}

// Command makes the command hosts.
func Command(env *command.Env) *cobra.Command { return newHostsCommand(env, defaultReadiness) }

func newHostsCommand(env *command.Env, wait readiness) *cobra.Command {
	cmd := &cobra.Command{
		Use: "hosts", Short: "Show the hosts, and whether their agents answer", Args: cobra.NoArgs,
		Long: `hosts shows the present state of each host of the Spec, and of others that were found.

  online      its agent answers and Proxmox works
  silent      nothing answers at its address
  agent-gone  the host answers, but its agent does not
  degraded    the agent answers, but Proxmox does not work (/etc/pve or qm)
  disabled    the Spec says enabled: false
  unknown     it was never seen

Exit code 0, whatever it shows.`,
		Example: "  hlctl hosts\n  hlctl hosts -o json | jq -r '.[] | select(.state != \"online\") | .name'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := env.Status(cmd.Context(), false, false)
			if err != nil {
				return err
			}
			return env.Print(Docs(resp.GetHosts()), func() { showHosts(env, resp); HintFirewalls(cmd.Context(), env, resp.GetHosts()) })
		},
	}
	cmd.AddCommand(hostsAddCommand(env), hostsRemoveCommand(env, wait), hostsUpgradeCommand(env, wait))
	return cmd
}

func showHosts(env *command.Env, resp *controllerv1.StatusResponse) {
	var rows [][]terminal.Cell
	for _, h := range resp.GetHosts() {
		state := State(h)
		since := terminal.Ago(TroubledSince(h), env.Now())
		if state == "online" && h.GetOnlineSince() != nil {
			since = terminal.Short(env.Now().Sub(h.GetOnlineSince().AsTime()))
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(h.GetName()), {Text: state, Colour: Colours[state]}, terminal.Plain(since), terminal.Plain(h.GetAddress()), terminal.Plain(h.GetVersion()),
			terminal.Plain(h.GetObservation().GetPveVersion()), terminal.Plain(clockOffset(h)), terminal.Plain(cmp.Or(DrainedText(h, env.Now()), h.GetReason())),
		})
	}
	if len(rows) == 0 {
		fmt.Fprintln(env.Out, "No host has been found yet, and no Spec was applied.  hlctl apply -f homelab.yaml")
		return
	}
	env.Table([]string{"HOST", "STATE", "SINCE", "ADDRESS", "AGENT", "PROXMOX", "CLOCK", ""}, rows)
}

const (
	webPort = 8006 // of Proxmox's web page
	// rebootTime is how long a host may be silent because it boots: its web page answers
	// before its agent does.
	rebootTime = 2 * time.Minute
)

// HintFirewalls prints which hosts a firewall may hide.
func HintFirewalls(ctx context.Context, env *command.Env, hosts []*homelabv1.HostStatus) {
	for _, problem := range Firewalls(ctx, env.Now(), hosts) {
		fmt.Fprintln(env.Out, env.Paint(terminal.Yellow, "!"), problem)
	}
}

// Firewalls says which hosts a firewall may hide. From outside, a host whose firewall
// drops packets to the agent looks like one without power, but for its other ports.
func Firewalls(ctx context.Context, now time.Time, hosts []*homelabv1.HostStatus) (problems []string) {
	hints := make([]string, len(hosts))
	var all sync.WaitGroup
	for i, h := range hosts {
		if hints[i] = portsClosed(h); hints[i] == "" && h.GetState() == homelabv1.HostState_HOST_STATE_SILENT && now.Sub(h.GetSince().AsTime()) > rebootTime {
			all.Go(func() { hints[i] = hiddenAgent(ctx, h.GetAddress(), webPort) })
		}
	}
	all.Wait()
	for i, h := range hosts {
		if hints[i] != "" {
			problems = append(problems, h.GetName()+": "+hints[i])
		}
	}
	return problems
}

// hiddenAgent says that a host lives of whose agent nothing is heard; empty if it does not.
func hiddenAgent(ctx context.Context, agent string, web uint16) string {
	at, err := netip.ParseAddrPort(agent)
	if err != nil {
		return ""
	}
	conn, err := (&net.Dialer{Timeout: 500 * time.Millisecond}).DialContext(ctx, "tcp", netip.AddrPortFrom(at.Addr(), web).String())
	if err != nil {
		return ""
	}
	_ = conn.Close()
	return fmt.Sprintf("the host is on (its port %d answers), so a firewall may close port %d; on the host: hl-agent ports", web, at.Port())
}

// clockOffset is how far the host's clock is off, when that is worth saying.
func clockOffset(h *homelabv1.HostStatus) string {
	const worthSaying = 100 // ms; the measurement itself is off by half a round trip
	switch ms := h.GetClockOffsetMs(); {
	case !Answers(h):
		return ""
	case ms > -worthSaying && ms < worthSaying:
		return "ok"
	default:
		return fmt.Sprintf("%+.1f s", float64(ms)/1000)
	}
}
