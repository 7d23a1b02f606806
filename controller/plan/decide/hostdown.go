package decide

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/fencing"
	"github.com/homeiac/homelab/internal/wayout"
)

// What it means for Proxmox, and for the VMs of other people, when a host goes down.

// mayGoDown returns why others cannot do without a host now.
func mayGoDown(p *planner, h *inventory.Host) block.Reason {
	var f block.Reasons
	f.Add(mayLoseVotes(p, h, true))
	f.Add(mayLoseStorages(p, h, func(assess.Service) bool { return true }))
	f.Add(awaitOtherHosts(p, h))
	return f.Reason()
}

// mayLoseVotes warns if Proxmox has no quorum without a host. It refuses that if HA would then reset another host.
func mayLoseVotes(p *planner, h *inventory.Host, reboots bool) block.Reason {
	votes := p.Want.Inspection.Hosts[h.Name].GetVotes()
	qdevice := qdeviceOn(p, h)
	left := fencing.VotesLeft(votes, qdevice != "")
	text := fmt.Sprintf("without %s Proxmox has no quorum (%d of %d needed votes)", h.Name, left, votes.GetNeeded())
	switch {
	case votes == nil:
		return block.Reason{}
	case !fact.IsYes(votes.GetKnown()):
		text = "it is unknown whether Proxmox keeps its quorum without " + h.Name + block.Because(votes.GetKnown())
	case left >= votes.GetNeeded(), left == 0 && votes.GetOwn() >= votes.GetNeeded(): // or there is no other host
		if qdevice != "" {
			p.noteHost(h.Name, block.Warning(qdevice+"; Proxmox keeps its quorum"))
		}
		return block.Reason{}
	}
	moreVotes := wayout.Manual("switch on the hosts that are off, or give the cluster a QDevice")
	if qdevice != "" {
		text += "\n" + qdevice
		moreVotes = wayout.Manual("move the QDevice to a machine outside the cluster")
	}
	why := whyHAResets(p, h, reboots)
	if why == "" {
		p.noteHost(h.Name, block.Warning(text+"\nwithout a quorum, the VMs on the other hosts keep running, but none starts"))
		return block.Reason{}
	}
	return block.Refused(text+"\n"+why).With(moreVotes,
		wayout.OnHost(h.Name, "or, from pve-ha-manager 5.1.3, release the watchdogs until arm-ha", "ha-manager crm-command disarm-ha freeze"),
		wayout.OnHost(h.Name, "or set all resources to ignored, and wait about 10 minutes until each lrm is idle", "ha-manager status"))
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
	found := p.Want.Inspection.Hosts[h.Name]
	var managed []string
	for _, r := range found.GetHaResources() {
		if reboots || r.GetNode() != h.Obs.GetNodeName() {
			managed = append(managed, r.GetId())
		}
	}
	switch w := found.GetWatchdogs(); {
	case len(w.GetArmed()) > 0:
		return "HA's watchdog is armed on " + block.Few(w.GetArmed(), mostBystanders) + ", and resets a host after a minute without a quorum"
	case w.GetArmedByShutdown():
		return "HA would move its guests to the other hosts (shutdown_policy=migrate), which would then reset themselves"
	case fencing.Threatens(found) && len(managed) > 0:
		return "HA manages " + block.Few(managed, mostBystanders) + ", so the other hosts would reset themselves"
	}
	return ""
}

// mostBystanders is how many VMs of other people a line names.
const mostBystanders = 6

// warnOfOtherVMs names the VMs and containers that run on a host and are in no Spec. what says what becomes of them.
func warnOfOtherVMs(p *planner, h *inventory.Host, what string) {
	all, stayOff := Bystanders(p.State, h)
	if len(all) == 0 {
		return
	}
	text := "these are not in the Spec, and " + what + ": " + block.Few(describeBystanders(all), mostBystanders)
	if len(stayOff) > 0 {
		text += "\nwithout onboot, these do not start again with the host: " + strings.Join(describeBystanders(stayOff), ", ")
	}
	if h.Obs.GetUptimes() == nil && slices.ContainsFunc(all, func(b assess.Bystander) bool { return b.Container }) {
		text += "\nits agent is too old to see whether containers come back"
	}
	p.noteHost(h.Name, block.Warning(text))
}

// Bystanders returns the VMs and containers that run on a host and are in no Spec, and those of them that nothing starts at its boot.
func Bystanders(st *assess.State, h *inventory.Host) (all, stayOff []assess.Bystander) {
	for _, r := range st.Residents(h) {
		if r.Host != h.Name || !r.Runs || st.InAnySpec(r) {
			continue
		}
		all = append(all, r.Bystander)
		if !r.StartsAtBoot {
			stayOff = append(stayOff, r.Bystander)
		}
	}
	return all, stayOff
}

func describeBystanders(list []assess.Bystander) (names []string) {
	for _, b := range list {
		names = append(names, b.String())
	}
	slices.Sort(names)
	return names
}

// noteStillOff says how to start what ran before a host's reboot, and has not started with it.
func noteStillOff(p *planner, h *inventory.Host, list []assess.Bystander) {
	for _, b := range list {
		if h.VMs[b.VMID].GetPower() != homelabv1.Power_POWER_RUNNING {
			p.noteHost(h.Name, block.Warning(b.String()+" ran before the reboot, and does not start by itself").With(toStart(h.Name, b)))
		}
	}
}

func toStart(host string, b assess.Bystander) wayout.Way {
	program := "qm"
	if b.Container {
		program = "pct"
	}
	return wayout.OnHost(host, "to start it", "%s start %d", program, b.VMID)
}

// toInsist returns the command that takes a host down despite something.
func toInsist(p *planner, h *inventory.Host, purpose string, names ...string) wayout.Way {
	op := p.Want.Operation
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
		return wayout.Drain.To(purpose, args...)
	case p.Want.Inspection.Hosts[h.Name].GetPackages() != nil:
		return wayout.Update.To(purpose, args...)
	}
	return wayout.RebootHost.To(purpose, args...)
}
