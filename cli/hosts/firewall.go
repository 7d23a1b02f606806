package hosts

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	webPort = 8006 // of Proxmox's web interface
	// rebootTime is how long a booting host may be silent. Its web interface answers before its agent does.
	rebootTime = 2 * time.Minute
)

// portsClosed returns why Proxmox's firewall blocks our ports, as the host's agent last reported. It returns "" if
// they are open, or if that is unknown.
func portsClosed(h *homelabv1.HostStatus) string {
	if open := h.GetObservation().GetPortsOpen(); open.GetTruth() == homelabv1.Truth_TRUTH_NO {
		return open.GetReason()
	}
	return ""
}

// HintFirewalls prints the results of Firewalls.
func HintFirewalls(ctx context.Context, env *command.Env, hosts []*homelabv1.HostStatus) {
	for _, problem := range Firewalls(ctx, env.Now(), hosts) {
		fmt.Fprintln(env.Out, env.Paint(terminal.Yellow, "!"), problem)
	}
}

// Firewalls describes the hosts whose agents a firewall may block. A host whose firewall drops packets to the agent
// looks like a host without power, except that its other ports answer.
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

// hiddenAgent returns a hint if a silent host answers on its web port, else "".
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
