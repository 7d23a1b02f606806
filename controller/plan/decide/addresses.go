package decide

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// addressTaken returns why a guest cannot get an address yet: another running guest or a stranger has it.
func addressTaken(p *planner, g *assess.Guest, address string) blocker.Reason {
	address, _, _ = strings.Cut(address, "/")
	if other := runsAt(p, address, g); other != "" {
		if !waitsForAddressOf(p, p.Guest(other), g, nil) {
			return blocker.Skipped(other + " still has that address").With(remediation.Apply.To("once it has another one"))
		}
		key := "guests." + min(g.Name, other) + ".networks"
		return blocker.Refused(fmt.Sprintf("%s has that address, and waits for the one of %s; guests cannot swap addresses in one step", other, g.Name)).With(
			p.Edit(key, "first write a free address into %s", key).Then(remediation.Apply).FollowedBy(remediation.Edit(key, "", "then write the address that it shall have")).Then(remediation.Apply))
	}
	if name := p.DroppedAt(address); name != "" {
		return blocker.Refused(name + " has that address, and is no longer in the Spec").With(remediation.Delete.To("to delete it", name))
	}
	a, _ := netip.ParseAddr(address) // nobody has the zero address, which dhcp gives
	return refuseStrangersAddress(p, g, a)
}

// runsAt returns a guest other than g that runs at an address, or "".
func runsAt(p *planner, address string, g *assess.Guest) string {
	for _, name := range p.runningAt()[address] {
		if name != g.Name {
			return name
		}
	}
	return ""
}

// waitsForAddressOf reports whether a guest can get its new address only after last has another one, directly or through
// further guests. visited are those on the way here.
func waitsForAddressOf(p *planner, g, last *assess.Guest, visited []string) bool {
	if g == nil || g.Stated == nil || slices.Contains(visited, g.Name) {
		return false
	}
	for _, nic := range g.Stated.NICs {
		switch next := runsAt(p, nic.Address.Addr().String(), g); {
		case next == "":
		case next == last.Name, waitsForAddressOf(p, p.Guest(next), last, append(visited, g.Name)):
			return true
		}
	}
	return false
}
