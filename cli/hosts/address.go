package hosts

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// parseIP returns the zero address for an invalid text.
func parseIP(text string) netip.Addr {
	ip, _ := netip.ParseAddr(text)
	return ip
}

// hasControllerAtOldAddress reports whether the host has a controller whose address it has lost.
func (h *addedHost) hasControllerAtOldAddress() bool {
	at := h.seen.ControllerAddress
	return at != "" && !slices.Contains(h.seen.Addresses, parseIP(at))
}

// moveController gives the host's controller the host's new address, there and in hlctl's configuration.
func (h *addedHost) moveController(ctx context.Context) (string, bool, error) {
	old := netip.AddrPortFrom(parseIP(h.seen.ControllerAddress), h.port).String()
	now := netip.AddrPortFrom(parseIP(h.address), h.port).String()
	// The configuration comes first: once the host's file is changed, nothing shows that the controller has moved.
	if _, err := client.AddController(h.context, now); err != nil {
		return "", false, err
	}
	if _, err := client.RemoveController(h.context, old); err != nil {
		return "", false, err
	}

	if err := h.on.Configure(ctx, onhost.ControllerConfig, onhost.Settings{Advertise: h.address}); err != nil {
		return "", false, err
	}
	if err := h.startService(ctx, onhost.ControllerService, true); err != nil {
		return "", false, err
	}
	if h.conn != nil {
		h.conn.Close()
	}

	h.warn("on other machines with hlctl, replace %s with %s in hlctl.yaml", old, now)
	return fmt.Sprintf("%s, now at %s", h.seen.ControllerName, now), true, h.awaitController(ctx)
}

// moveAgent gives the host's agent the host's new address. Its peers no longer find the agent, so the agent gets their addresses.
func (h *addedHost) moveAgent(ctx context.Context) (string, bool, error) {
	old := h.seen.Config.Advertise
	if old == "" || old == h.address {
		return "", false, nil
	}

	status, err := client.Ask(ctx, h.conn.Status, &controllerv1.StatusRequest{})
	if err != nil {
		return "", false, err
	}
	if h.context, err = h.env.LoadContext(); err != nil {
		return "", false, err
	}

	set := onhost.Settings{Advertise: h.address}
	addSeed := func(address string, port uint16) {
		if at, err := netip.ParseAddrPort(address); err == nil {
			set.Seeds = append(set.Seeds, netip.AddrPortFrom(at.Addr(), port).String())
		}
	}
	for _, address := range h.context.Controllers {
		addSeed(address, onhost.ControllerGossipPort)
	}
	for _, other := range status.GetHosts() {
		if other.GetName() != h.name {
			addSeed(other.GetAddress(), onhost.AgentGossipPort)
		}
	}

	h.fresh = true
	return fmt.Sprintf("from %s to %s", old, h.address), true, h.on.Configure(ctx, onhost.AgentConfig, set)
}
