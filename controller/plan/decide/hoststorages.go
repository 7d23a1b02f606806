package decide

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/internal/remediation"
)

// mayLoseStorages names the storages whose servers go down with a host. It refuses if the plan itself ends a server under the
// disks of VMs on other hosts.
func mayLoseStorages(p *planner, h *inventory.Host, ends func(assess.Service) bool) blocker.Reason {
	var lines, refused []string
	for _, s := range p.ServicesOf(h) {
		if s.Unknown {
			noteUnknownServer(p, s)
		}
		if s.Unknown || s.Storage == "" {
			continue
		}
		text := "storage " + s.Storage + " is served by " + serverOf(h, s)
		others := usersOf(s, func(r *assess.Instance) bool { return r.Host != h.Name })
		if others == "" {
			p.noteHost(h.Name, blocker.Warning(text+"\nnothing that runs on another host has a disk there"+orderAdvice(p, s)))
			continue
		}
		text += "\nthese keep running, and their disks hang without it: " + others
		if !ends(s) || slices.Contains(p.Desired.Operation.Overrides(), s.Storage) {
			p.noteHost(h.Name, blocker.Warning(text+orderAdvice(p, s)))
			continue
		}
		lines = append(lines, text)
		refused = append(refused, s.Storage)
	}
	if len(refused) == 0 {
		return blocker.Reason{}
	}
	return blocker.Refused(strings.Join(lines, "\n")).With(remediation.Manual("shut them down first"), toInsist(p, h, "or, to let them hang", slices.Compact(refused)...))
}

func serverOf(h *inventory.Host, s assess.Service) string {
	if s.By == nil {
		return h.Name + " itself"
	}
	return s.By.String() + " on " + h.Name
}

// usersOf names the users of a storage that match.
func usersOf(s assess.Service, match func(*assess.Instance) bool) string {
	var names []string
	for _, r := range s.Users {
		if match(r) {
			names = append(names, r.String()+" on "+r.Host)
		}
	}
	return blocker.JoinFirst(names, maxUnmanaged)
}

// orderAdvice returns a further line if Proxmox itself stops a NAS and its users, and may begin with the NAS.
func orderAdvice(p *planner, s assess.Service) string {
	if s.By == nil || s.By.VM == nil {
		return ""
	}
	early := usersOf(s, func(r *assess.Instance) bool {
		return r.Host == s.By.Host && r.VM != nil && !weStop(p, r) && assess.StartOrderOf(r.VM) <= assess.StartOrderOf(s.By.VM)
	})
	if early == "" {
		return ""
	}
	return "\ngive its server a lower start order in Proxmox, or it may stop before these: " + early
}

// noteUnknownServer has the same words for each host, so that a command says them once.
func noteUnknownServer(p *planner, s assess.Service) {
	const unknown = "it is unknown where %s runs (%s)\nif it is on a host that goes down, %s"
	switch {
	case s.Storage == "":
		p.noteFleet(blocker.Warning(fmt.Sprintf(unknown, "the QDevice", s.Server, "its vote is lost too")))
	case len(s.Users) > 0:
		p.noteFleet(blocker.Warning(fmt.Sprintf(unknown, "the server of storage "+s.Storage, s.Server, "the disks there hang meanwhile")))
	}
}

// nasFirst returns the guests, those first that serve the disks of others.
func nasFirst(p *planner, guests []*assess.Guest) []*assess.Guest {
	serves := map[string]int{}
	for _, g := range guests {
		for _, nas := range p.NASOf(g) {
			serves[nas.Name] = 1
		}
	}
	return slices.SortedStableFunc(slices.Values(guests), func(a, b *assess.Guest) int { return serves[b.Name] - serves[a.Name] })
}

// followsNAS reports whether a guest starts after a NAS that this plan starts. Its storage need not be active yet.
func followsNAS(p *planner, g *assess.Guest) bool {
	op := p.Desired.Operation
	inOrder := op.Is(assess.OpUndrain) || (op.Is(assess.OpStart) && op.Everyone)
	return inOrder && slices.ContainsFunc(p.NASOf(g), p.started)
}

// storageFrom returns a storage of a guest that is served on its own host, or "".
func storageFrom(p *planner, g *assess.Guest) string {
	for _, s := range p.ServicesOf(g.Host) {
		if !s.Unknown && slices.ContainsFunc(s.Users, func(r *assess.Instance) bool { return r.Guest == g }) {
			return s.Storage
		}
	}
	return ""
}
