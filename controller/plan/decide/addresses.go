package decide

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// checkAddressFree returns why a guest cannot get an address yet: another running guest or another machine has it.
func checkAddressFree(p *planner, g *assess.Guest, address string) blocker.Reason {
	address, _, _ = strings.Cut(address, "/")
	if other := otherGuestAt(p, address, g); other != "" {
		if !waitsForAddressOf(p, p.Guest(other), g, nil) {
			return blocker.Skipped(other + " still has that address").With(remediation.Apply.To("once that address is free"))
		}
		key := "guests." + min(g.Name, other) + ".networks"
		return blocker.Refused(fmt.Sprintf("%s has that address and is waiting for the address of %s; guests cannot swap addresses in one step", other, g.Name)).With(
			p.EditKeyFix(key, "first set a free address in %s", key).Then(remediation.Apply).FollowedBy(remediation.Edit(key, "", "then set the final address")).Then(remediation.Apply))
	}
	if name := p.DroppedAt(address); name != "" {
		return blocker.Refused(name + " has that address, and is no longer in the Spec").With(remediation.Delete.To("to delete it", name))
	}
	a, _ := netip.ParseAddr(address) // nobody has the zero address, which dhcp gives
	return checkAddressOwner(p, g, a)
}

// otherGuestAt returns a guest other than g that runs at an address, or "".
func otherGuestAt(p *planner, address string, g *assess.Guest) string {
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
	if g == nil || g.SpecEntry == nil || slices.Contains(visited, g.Name) {
		return false
	}
	for _, nic := range g.SpecEntry.NICs {
		switch next := otherGuestAt(p, nic.Address.Addr().String(), g); {
		case next == "":
		case next == last.Name, waitsForAddressOf(p, p.Guest(next), last, append(visited, g.Name)):
			return true
		}
	}
	return false
}

// checkNewAddresses refuses the addresses that a new VM would share with another machine.
func checkNewAddresses(p *planner, g *assess.Guest, f *blocker.Reasons) {
	if g.SpecEntry == nil {
		return
	}
	for i, nic := range g.SpecEntry.NICs {
		if assess.IsNewAddress(g.SpecEntry, i, g.Record) {
			f.Add(checkAddressOwner(p, g, nic.Address.Addr()))
		}
	}
}

// checkAddressesSilent refuses to bring a guest back while another machine answers at its address. That may be the guest itself, with
// newer data and even the same MAC.
func checkAddressesSilent(p *planner, g *assess.Guest) blocker.Reason {
	isInMove := g.Record.Move.ID != "" || g.HasJustMoved()
	if isCopyOfMove := g.VM != nil && g.Record.IsOutOfService() && isInMove; isCopyOfMove { // the guest has run beside that machine until its move
		return blocker.Reason{}
	}

	for _, nic := range g.Want.NICs {
		if mac, answers := p.Desired.Answering[nic.Address.Addr()]; answers && g.WasAbsent() {
			key := "guests." + g.Name
			return blocker.Refused(fmt.Sprintf("another machine (MAC %s) answers at %s", mac, nic.Address.Addr())).With(
				remediation.Manual("power off that machine, or change its address").Then(remediation.Apply),
				p.EditKeyFix(key, "if the guest has moved to that machine, remove %s from the Spec", key))
		}
	}
	return blocker.Reason{}
}

func checkAddressOwner(p *planner, g *assess.Guest, a netip.Addr) blocker.Reason {
	owner := p.OtherAddressOwner(a)
	if owner == "" {
		return blocker.Reason{}
	}
	key := "guests." + g.Name + ".networks"
	return blocker.Refused(fmt.Sprintf("%s is the address of %s", a, owner)).With(p.EditKeyFix(key, "change that machine's address, or set a different ip in %s", key).Then(remediation.Plan))
}

// checkClusterAddresses refuses a new cluster, and VMs for it, while its addresses are those of something else.
func checkClusterAddresses(p *planner) blocker.Reason {
	if p.VIPTaken != "" {
		return blocker.Refused("k3s.endpoint.vip is the address of " + p.VIPTaken)
	}
	return checkNetworkOverlap(p)
}

// checkNetworkOverlap refuses a new cluster whose nodes would lose a real network when k3s starts. A cluster that is restored
// keeps the networks that it had.
func checkNetworkOverlap(p *planner) blocker.Reason {
	restores := p.Desired.Cluster.GetRestoration() != nil || p.Desired.Operation.Is(assess.OpRestore)
	if restores || p.overlap() == "" {
		return blocker.Reason{}
	}
	return blocker.Refused(p.overlap())
}

// k3s does not start with an address that its guest no longer has, and a recreation would not help. So its
// configuration follows the guest's new address, or the new address of the server that it uses.

// whyK3sNeedsNewAddress says why a node's k3s must use another address, or returns "".
func whyK3sNeedsNewAddress(p *planner, g *assess.Guest) string {
	if g.Situation == assess.StillBooting && isReachable(p, g) {
		return "the guest is unreachable over SSH"
	}
	return g.Uses.Why
}

// followAddress decides for a guest whose k3s must use another address. Workers follow after all servers (followServers).
func followAddress(p *planner, g *assess.Guest) need {
	n := need{follow: whyK3sNeedsNewAddress(p, g)}
	switch {
	case p.Drift(g).HasNewAddress(), p.AwaitsNewAddress(g): // the restart sets the address, and the present one may have been a mistake
		n.restart = changeSettings(p, g)
	case g.Uses.Old != "" && g.Policy() == spec.PolicyReport:
		p.block(g, FollowAddress, blocker.Refused(n.follow+"; not repaired, because onUnhealthy is report").With(remediation.Join.To("to make k3s use the new address", g.Name)))
	case g.Want.IsWorker():
		n.restart = changeSettings(p, g)
	default:
		updateK3sAddresses(p, g, n.follow, nil)
	}
	return n
}

// updateK3sAddresses makes a node's k3s use the present addresses, or says why not. servers get their new addresses first.
func updateK3sAddresses(p *planner, g *assess.Guest, why string, servers []*assess.Guest) {
	var f blocker.Reasons
	f.Add(p.Cluster.CheckWritable())
	f.Add(checkChangeable(p, g))
	if g.Want.IsServer() {
		f.Add(g.Host.CheckClock())
	}
	if p.IsHealthyVoter(g) {
		f.Add(checkInterruption(p, g, FollowAddress, RestartsK3s))
	} else if p.Quorum.Partitioned.Blocks() {
		p.noteFleet(p.Quorum.Partitioned)
		f.Add(blocker.Skipped("waiting for etcd quorum"))
	}

	d := Decision{Guest: g, Kind: FollowAddress, Cause: Unhealthy, Disrupts: RestartsK3s, Reason: why, AwaitGuests: servers}
	if fact.IsYes(p.Node(g).GetReady()) {
		d.Cause = AddressChanged
	}
	if reason := cmp.Or(f.Reason(), p.policy.checkPostponed(d)); reason.Blocks() {
		p.block(g, FollowAddress, reason.WithPrefix(why+": "))
		return
	}

	p.add(d)
	if g.Want.IsServer() && len(p.Drift(g).Hardware())+len(p.Drift(g).GuestSettings()) > 0 {
		p.note(g, blocker.Info("the other changes are postponed until k3s is healthy again").With(thenApply))
	}
}

// followServers makes workers use their own present address, and the new address of their server. A worker that this
// plan restarts learns both at that restart.
func followServers(p *planner, needs needs) {
	var changing []*assess.Guest
	readdressed := map[string]string{} // servers that restart with another address, by their present one
	for _, s := range p.servers {
		restarts := p.startsGuest(s) && needs[s.Name].restart.reason != "" && hasOtherAddress(s)
		if newAddress := needs[s.Name].follow != "" || restarts; !p.actsOn(s) || !newAddress {
			continue
		}

		changing = append(changing, s)
		if p.Spec.K3s.Endpoint == "" {
			p.note(s, blocker.Info("your kubeconfig may still point to this server's old address").With(remediation.Kubeconfig.To("to update it afterwards", "--merge")))
		}
		if restarts {
			readdressed[s.Want.NICs[0].Address.Addr().String()] = s.Name
			warnOfOtherSubnet(p, s)
		}
	}

	leaving := leavingServers(p)
	for _, g := range p.guests {
		switch {
		case g.CutOff && g.Want.IsK3sNode():
			restartDisconnected(p, g, "the node is unreachable at its old address")
		case g.Want.IsWorker() && len(p.Servers) == 1 && readdressed[g.Uses.Server] != "":
			restartDisconnected(p, g, "the node is not Ready from the only server's restart until its own")
		}

		n := needs[g.Name]
		if !g.Want.IsWorker() || p.isBlocked(g) || p.startsGuest(g) || n.moves() {
			continue
		}

		if server := readdressed[g.Uses.Server]; n.follow == "" && server != "" {
			n.follow = "server " + server + ", which this worker connects to, gets a new address"
		}
		if server := leaving[g.Uses.Server]; n.follow == "" && server != "" && g.Condition.Health == assess.Healthy {
			n.follow = "server " + server + ", which this worker connects to, will be deleted"
		}
		if n.follow != "" {
			updateK3sAddresses(p, g, n.follow, changing)
		}
	}
}

// restartDisconnected drops the drain and the health checks before the restart of a node that has lost its cluster.
// The node's pods can neither be evicted nor become Ready until that restart, so both would wait until their timeouts.
func restartDisconnected(p *planner, g *assess.Guest, why string) {
	d := p.lastDecision(g, func(d *Decision) bool { return d.Kind == Restart && d.Starts })
	if d == nil {
		return
	}

	d.Restarting.Disconnected = true
	d.Restarting.DrainVia = nil
	d.Restarting.Uncordons = false
	p.note(g, blocker.Warning(why+", so it is not drained and its applications are interrupted"))
}

// leavingServers returns the servers that this apply deletes, by address.
func leavingServers(p *planner) map[string]string {
	leaving := map[string]string{}
	for _, s := range p.Quorum.Dropped() {
		if address := p.Node(s).GetAddress(); address != "" && p.Deletes(s.Name) {
			leaving[address] = s.Name
		}
	}
	return leaving
}

// warnOfOtherSubnet warns if a server's new address is in the subnet of no other server.
func warnOfOtherSubnet(p *planner, g *assess.Guest) {
	if to := g.SpecEntry.NICs[0]; to.Address.IsValid() && !isInServerSubnet(p, g, to) {
		p.note(g, blocker.Warning(fmt.Sprintf("%s is in a different subnet; the server can only rejoin if the other servers can reach that address", to.Address.Addr())).With(
			p.EditKeyFix("guests."+g.Name, "if they cannot, set the old address in guests.%s.networks", g.Name).Then(remediation.Apply)))
	}
}

// isInServerSubnet reports whether an address is in the subnet of another server, or there is no other server.
func isInServerSubnet(p *planner, g *assess.Guest, to spec.NIC) bool {
	alone := true
	for _, s := range p.servers {
		if s.Name == g.Name {
			continue
		}
		alone = false
		nic := s.Want.NICs[0]
		network := p.Spec.Networks[nic.Network]
		inItsNetwork := network != nil && network.Subnet.Contains(to.Address.Addr())
		if to.Address.Masked().Contains(nic.Address.Addr()) || inItsNetwork {
			return true
		}
	}
	return alone
}
