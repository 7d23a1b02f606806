package fleet

import (
	"context"
	"net/netip"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	// webPort is the port of Proxmox's web interface.
	webPort = 8006
	// rebootTime is how long a booting host may be silent. Its web interface answers before its agent does.
	rebootTime = 2 * time.Minute
)

// webAddress returns where to probe a host that has been silent for long, or "" for any other host. A host whose
// firewall drops packets to the agent looks like a host without power, except that its other ports answer.
func webAddress(s HostState, now time.Time) string {
	at, err := netip.ParseAddrPort(s.Address)
	if err != nil || s.State != homelabv1.HostState_HOST_STATE_SILENT || now.Sub(s.Since) <= rebootTime {
		return ""
	}
	return netip.AddrPortFrom(at.Addr(), webPort).String()
}

// probeWeb reports in the background whether the host answers at its webAddress.
func (o *Observer) probeWeb(ctx context.Context, s HostState) <-chan bool {
	answers := make(chan bool, 1)
	if address := webAddress(s, o.now()); address != "" {
		go func() { answers <- CheckReachable(ctx, address) == nil }()
	} else {
		answers <- false
	}
	return answers
}
