package decide

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/fencing"
	"github.com/homeiac/homelab/internal/remediation"
)

// What it means for Proxmox, and for the VMs of other people, when a host goes down.

// mayGoDown returns why others cannot do without a host now.
func mayGoDown(p *planner, h *inventory.Host) blocker.Reason {
	var f blocker.Reasons
	f.Add(mayLoseVotes(p, h, true))
	f.Add(mayLoseStorages(p, h, func(assess.Service) bool { return true }))
	f.Add(awaitOtherHosts(p, h))
	return f.Reason()
}

// mayLoseVotes warns if Proxmox has no quorum without a host. It refuses that if HA would then reset another host.
func mayLoseVotes(p *planner, h *inventory.Host, reboots bool) blocker.Reason {
	votes := p.Desired.Inspection.Hosts[h.Name].GetVotes()
	qdevice := qdeviceOn(p, h)
	left := fencing.VotesLeft(votes, qdevice != "")
	text := fmt.Sprintf("without %s Proxmox has no quorum (%d of %d needed votes)", h.Name, left, votes.GetNeeded())
	switch {
	case votes == nil:
		return blocker.Reason{}
	case !fact.IsYes(votes.GetKnown()):
		text = "it is unknown whether Proxmox keeps its quorum without " + h.Name + blocker.Because(votes.GetKnown())
	case left >= votes.GetNeeded(), left == 0 && votes.GetOwn() >= votes.GetNeeded(): // or there is no other host
		if qdevice != "" {
			p.noteHost(h.Name, blocker.Warning(qdevice+"; Proxmox keeps its quorum"))
		}
		return blocker.Reason{}
	}
	moreVotes := remediation.Manual("switch on the hosts that are off, or give the cluster a QDevice")
	if qdevice != "" {
		text += "\n" + qdevice
		moreVotes = remediation.Manual("move the QDevice to a machine outside the cluster")
	}
	why := whyHAResets(p, h, reboots)
	if why == "" {
		p.noteHost(h.Name, blocker.Warning(text+"\nwithout a quorum, the VMs on the other hosts keep running, but none starts"))
		return blocker.Reason{}
	}
	return blocker.Refused(text+"\n"+why).With(moreVotes,
		remediation.OnHost(h.Name, "or, from pve-ha-manager 5.1.3, release the watchdogs until arm-ha", "ha-manager crm-command disarm-ha freeze"),
		remediation.OnHost(h.Name, "or set all resources to ignored, and wait about 10 minutes until each lrm is idle", "ha-manager status"))
}

// qdeviceOn says that the QDevice goes down with a host, or returns "".
func qdeviceOn(p *planner, h *inventory.Host) string {
	for _, s := range p.ServicesOf(h) {
		if s.Storage == "" && !s.Unknown {
			return "the QDevice runs on " + serverOf(h, s) + ", so its vote is lost too"
		}
	}
	return ""
}

// whyHAResets says why other hosts would reset themselves without a quorum, or returns "". Before a drain, a person may still take
// care of the HA resources on the host itself.
func whyHAResets(p *planner, h *inventory.Host, reboots bool) string {
	found := p.Desired.Inspection.Hosts[h.Name]
	var managed []string
	for _, r := range found.GetHaResources() {
		if reboots || r.GetNode() != h.Obs.GetNodeName() {
			managed = append(managed, r.GetId())
		}
	}
	switch w := found.GetWatchdogs(); {
	case len(w.GetArmed()) > 0:
		return "HA's watchdog is armed on " + blocker.JoinFirst(w.GetArmed(), maxUnmanaged) + ", and resets a host after a minute without a quorum"
	case w.GetArmedByShutdown():
		return "HA would move its guests to the other hosts (shutdown_policy=migrate), which would then reset themselves"
	case fencing.Threatens(found) && len(managed) > 0:
		return "HA manages " + blocker.JoinFirst(managed, maxUnmanaged) + ", so the other hosts would reset themselves"
	}
	return ""
}

// maxUnmanaged is how many VMs of other people a line names.
const maxUnmanaged = 6

// warnOfOtherVMs names the VMs and containers that run on a host and are in no Spec. what says what becomes of them.
func warnOfOtherVMs(p *planner, h *inventory.Host, what string) {
	all, stayOff := UnmanagedGuests(p.State, h)
	if len(all) == 0 {
		return
	}
	text := "these are not in the Spec, and " + what + ": " + blocker.JoinFirst(describeUnmanaged(all), maxUnmanaged)
	if len(stayOff) > 0 {
		text += "\nwithout onboot, these do not start again with the host: " + strings.Join(describeUnmanaged(stayOff), ", ")
	}
	if h.Obs.GetUptimes() == nil && slices.ContainsFunc(all, func(b assess.UnmanagedGuest) bool { return b.Container }) {
		text += "\nits agent is too old to see whether containers come back"
	}
	p.noteHost(h.Name, blocker.Warning(text))
}

// UnmanagedGuests returns the VMs and containers that run on a host and are in no Spec, and those of them that nothing starts at its boot.
func UnmanagedGuests(st *assess.State, h *inventory.Host) (all, stayOff []assess.UnmanagedGuest) {
	for _, r := range st.Instances(h) {
		if r.Host != h.Name || !r.Runs || st.InAnySpec(r) {
			continue
		}
		all = append(all, r.UnmanagedGuest)
		if !r.StartsAtBoot {
			stayOff = append(stayOff, r.UnmanagedGuest)
		}
	}
	return all, stayOff
}

func describeUnmanaged(list []assess.UnmanagedGuest) (names []string) {
	for _, b := range list {
		names = append(names, b.String())
	}
	slices.Sort(names)
	return names
}

// noteStillOff says how to start what ran before a host's reboot, and has not started with it.
func noteStillOff(p *planner, h *inventory.Host, list []assess.UnmanagedGuest) {
	for _, b := range list {
		if h.VMs[b.VMID].GetPower() != homelabv1.Power_POWER_RUNNING {
			p.noteHost(h.Name, blocker.Warning(b.String()+" ran before the reboot, and does not start by itself").With(toStart(h.Name, b)))
		}
	}
}

func toStart(host string, b assess.UnmanagedGuest) remediation.Way {
	program := "qm"
	if b.Container {
		program = "pct"
	}
	return remediation.OnHost(host, "to start it", "%s start %d", program, b.VMID)
}

// toInsist returns the command that takes a host down despite something.
func toInsist(p *planner, h *inventory.Host, purpose string, names ...string) remediation.Way {
	op := p.Desired.Operation
	args := []string{h.Name}
	for _, name := range slices.Concat(op.Overrides(), names) {
		args = append(args, "--despite", name)
	}
	if op.Migrate {
		args = append(args, "--migrate")
	}
	if op.WithoutQuorum {
		args = append(args, "--without-quorum")
	}
	switch {
	case op.Is(assess.OpDrain):
		return remediation.Drain.To(purpose, args...)
	case p.Desired.Inspection.Hosts[h.Name].GetPackages() != nil:
		return remediation.Update.To(purpose, args...)
	}
	return remediation.RebootHost.To(purpose, args...)
}
