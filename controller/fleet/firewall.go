package fleet

import (
	"context"
	"net/netip"
	"sync"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	// webPort is the port of Proxmox's web interface.
	webPort = 8006
	// rebootTime is how long a booting host may be unreachable. Its web interface answers before its agent does.
	rebootTime = 2 * time.Minute
)

// webAddress returns where to probe a host that has been unreachable for a long time, or "" for any other host. A host whose
// firewall drops packets to the agent looks like a host without power, except that its other ports answer.
func webAddress(s HostState, now time.Time) string {
	at, err := netip.ParseAddrPort(s.Address)
	if err != nil || s.State != homelabv1.HostState_HOST_STATE_SILENT || now.Sub(s.Since) <= rebootTime {
		return ""
	}
	return netip.AddrPortFrom(at.Addr(), webPort).String()
}

// ProbeUnreachableHosts records which hosts accept a connection at their webAddress. It sends no request there.
func (o *Observer) ProbeUnreachableHosts(ctx context.Context) {
	var probes sync.WaitGroup
	for name, before := range o.All() {
		if address := webAddress(before, o.now()); address != "" {
			probes.Go(func() {
				answers := CheckReachable(ctx, address) == nil
				o.updateHost(name, func(s HostState) HostState {
					s.WebReachable = answers && s.State == before.State
					return s
				})
			})
		}
	}
	probes.Wait()
}
