package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// assignVMIDs assigns a VMID to each guest without a VM: the Spec's, else the recorded one, else
// the lowest free one. Guests that cannot be created now get one too, so no VMID depends on
// which hosts answer.
func (m *model) assignVMIDs() {
	taken := m.takenVMIDs()
	for _, g := range m.guests {
		if ours := m.fleet.Ours[g.name]; len(ours) > 0 {
			g.vmid = ours[0].VM.GetVmid()
		}
	}
	next := m.spec.VMIDs.First
	for _, g := range m.guests {
		switch {
		case len(m.fleet.Ours[g.name]) > 0:
			continue
		case g.vmid != 0:
			g.noVMID = m.conflict(g, g.vmid)
			continue
		case g.record.VMID != 0 && m.conflict(g, g.record.VMID) == "":
			g.vmid = g.record.VMID
			continue
		}
		for m.spec.VMIDs.Contains(next) && (taken[int32(next)] || m.spec.Protected(next)) {
			next++
		}
		if !m.spec.VMIDs.Contains(next) {
			g.noVMID = fmt.Sprintf("no VMID is free in vmids: %d-%d (%s)", m.spec.VMIDs.First, m.spec.VMIDs.Last, m.at("vmids"))
			continue
		}
		g.vmid = int32(next)
		next++
	}
}

// takenVMIDs are all VMIDs that are in use, were in use, or are reserved.
func (m *model) takenVMIDs() map[int32]bool {
	taken := map[int32]bool{}
	for vmid := range m.fleet.Used {
		taken[vmid] = true
	}
	for vmid := range m.fleet.Leftover {
		taken[vmid] = true
	}
	for vmid := range m.fleet.Last {
		taken[vmid] = true
	}
	for _, r := range m.want.Guests {
		taken[r.VMID], taken[r.Holder.VMID] = true, true
	}
	for vmid := range m.intentAt {
		taken[vmid] = true
	}
	for _, g := range m.spec.Guests {
		taken[int32(g.VMID)] = true //nolint:gosec // checked by the Spec
	}
	return taken
}

// conflict is why a guest without a VM cannot have a VMID. Its own half-built VM is no conflict,
// since that is undone first.
func (m *model) conflict(g *guestView, vmid int32) string {
	own := func(host string) bool {
		return g.undo != nil && g.undo.intent.GetIdentity().GetVmid() == vmid && g.undo.host.Name == host
	}
	if m.spec.Protected(int(vmid)) {
		return fmt.Sprintf("VMID %d is protected (%s)", vmid, m.at("protect"))
	}
	for _, p := range m.fleet.Used[vmid] {
		switch {
		case p.Kind != "qemu":
			return fmt.Sprintf("VMID %d is used by a container on %s", vmid, p.Host)
		case !own(p.Host):
			return fmt.Sprintf("VMID %d is used by a VM%s on %s", vmid, quoted(p.VM.GetName()), p.Host)
		}
	}
	for _, host := range m.fleet.Leftover[vmid] {
		// Elsewhere they are in nobody's way: a shared storage shows them here.
		if host == g.want.Host && !own(host) {
			return fmt.Sprintf("volumes of VMID %d on %s belong to no VM\nto see whose they are: hlctl orphans; or give the guest another VMID", vmid, host)
		}
	}
	if host := m.fleet.Last[vmid]; host != "" && (g.record.VMID != vmid || g.record.Host != host) {
		return fmt.Sprintf("VMID %d was last used on %s, which does not answer", vmid, host)
	}
	if guest := m.intentAt[vmid]; guest != "" && guest != g.name {
		return fmt.Sprintf("VMID %d is taken by the interrupted creation of %s", vmid, guest)
	}
	if guest := m.namedAt[vmid]; guest != "" && guest != g.name {
		return fmt.Sprintf("the Spec gives VMID %d to %s", vmid, guest)
	}
	for _, guest := range m.lastAt[vmid] {
		if guest != g.name {
			return fmt.Sprintf("VMID %d was last used by %s on %s, which cannot be checked", vmid, guest, m.want.Guests[guest].Host)
		}
	}
	return ""
}

// mayExistElsewhere is why the guest's VM may still exist on its last host: the Spec disables or
// dropped that host, and it cannot be seen.
func (m *model) mayExistElsewhere(g *guestView) string {
	last := g.record.Host
	if last == "" || last == g.want.Host {
		return ""
	}
	h := m.fleet.Hosts[last]
	switch {
	case h == nil:
		return fmt.Sprintf("it was last on %s (VM %d), which is no longer in the Spec and does not answer; if that host is gone for good, give the guest another name", last, g.record.VMID)
	case m.fleet.Shows(h):
		return ""
	}
	return fmt.Sprintf("it was last on %s (VM %d), which cannot be seen: %s", last, g.record.VMID, strings.TrimPrefix(h.Silence(m.now), "host "))
}

// indexRecords indexes the VMIDs that the Spec names, and the recorded ones on hosts that cannot
// be seen.
func (m *model) indexRecords() {
	for _, name := range m.spec.GuestNames() {
		if vmid := int32(m.spec.Guests[name].VMID); vmid != 0 {
			m.namedAt[vmid] = name
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.want.Guests)) {
		r := m.want.Guests[name]
		if h := m.fleet.Hosts[r.Host]; r.VMID != 0 && (h == nil || !m.fleet.Shows(h)) {
			m.lastAt[r.VMID] = append(m.lastAt[r.VMID], name)
		}
	}
}

// indexWork indexes the steps that the agents run and the creations that did not end.
func (m *model) indexWork() {
	for _, h := range m.fleet.Order {
		for _, s := range h.Obs.GetSteps() {
			if s.GetGuest() == "" {
				m.fetching[s.GetStep()] = true
			} else if _, ok := m.runningSteps[s.GetGuest()]; !ok {
				m.runningSteps[s.GetGuest()] = runningStep{id: s.GetStep(), host: h.Name}
			}
		}
		for _, i := range h.Obs.GetIntents() {
			id := i.GetIdentity()
			if old := m.intentAt[id.GetVmid()]; old == "" || id.GetGuest() < old {
				m.intentAt[id.GetVmid()] = id.GetGuest()
			}
			if id.GetFleet() == m.want.Fleet {
				m.intents[id.GetGuest()] = append(m.intents[id.GetGuest()], openIntent{intent: i, host: h})
			}
		}
	}
	for _, open := range m.intents {
		slices.SortFunc(open, func(a, b openIntent) int {
			return cmp.Or(cmp.Compare(a.host.Name, b.host.Name), cmp.Compare(a.intent.GetIdentity().GetVmid(), b.intent.GetIdentity().GetVmid()))
		})
	}
}
