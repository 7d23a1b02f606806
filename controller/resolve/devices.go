package resolve

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/requirement"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
)

// socketOf returns the first PCI address or USB port of a guest, or "". Those name no device: another host may have its
// disk controller there.
func socketOf(g *guest) string {
	for _, d := range g.PCI {
		if addresses := requirement.DeviceAddresses(d); len(addresses) > 0 {
			return "PCI address " + addresses[0]
		}
	}
	for _, d := range g.USB {
		if addresses := requirement.DeviceAddresses(d); len(addresses) > 0 && strings.Contains(addresses[0], "-") {
			return "USB port " + addresses[0]
		}
	}
	return ""
}

// checkDeviceAmbiguity refuses to choose among hosts that may each have another device in a guest's socket. There is nothing
// to choose if a count names its hosts, and has one guest for each host.
func (r *resolver) checkDeviceAmbiguity(g *guest) blocker.Reason {
	socket := socketOf(g)
	if socket == "" {
		return blocker.Reason{}
	}

	var may []string
	for _, h := range r.hosts {
		lacksDevice := func(needed requirement.Requirement) bool {
			return (needed.Key == setting.PCI || needed.Key == setting.USB) && !fact.IsYes(needed.MetBy(h.Obs))
		}
		hasIt := h.Obs != nil && !slices.ContainsFunc(assess.RequirementsOf(g.Guest), lacksDevice)
		unseen := h.Obs == nil && (!h.removed || h.Name == g.earlier.host)
		allowed := g.mayStayOn(h.Name) && (h.listed || h.Name == g.earlier.host)
		if allowed && (hasIt || unseen) {
			may = append(may, h.Name)
		}
	}

	differs := func(other *guest) bool { return other.entry == g.entry && socketOf(other) != socket }
	oneEach := len(g.open.Hosts) > 0 && r.open.Counts[g.entry] >= len(may) && !slices.ContainsFunc(r.guests, differs)
	if len(may) < 2 || oneEach {
		return blocker.Reason{}
	}

	key := "guests." + g.Name + ".host"
	forCount := ""
	if r.open.Counts[g.entry] > 1 {
		forCount = " (or guests." + g.entry + ".hosts, with one host for each guest)"
	}
	fix := remediation.Edit(key, "", fmt.Sprintf("set %s%s in %s, or use a resource mapping", key, forCount, r.keyPosition("guests."+g.Name)))
	return blocker.Refused(fmt.Sprintf("cannot assign a host, because %s may each have a different device at %s", blocker.JoinFirst(may, 5), socket)).With(fix.Then(remediation.Plan))
}
