package assess

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/fencing"
	"github.com/homeiac/homelab/internal/remediation"
)

// addProxmoxVotes adds the loss of Proxmox's quorum, and the resets by HA that would follow.
func (o *outage) addProxmoxVotes() {
	st := o.st
	h := o.Host
	votes := st.Desired.Inspection.Hosts[h.Name].GetVotes()
	qdevice := qdeviceLossText(st, h)
	left := fencing.VotesLeft(votes, qdevice != "")
	text := fmt.Sprintf("without %s Proxmox has no quorum (%d of %d needed votes)", h.Name, left, votes.GetNeeded())
	answer := blocker.Refused

	switch {
	case votes == nil:
		return
	case !fact.IsYes(votes.GetKnown()):
		answer = blocker.Skipped
		text = "it is unknown whether Proxmox keeps its quorum without " + h.Name + blocker.ReasonSuffix(votes.GetKnown())
	case left >= votes.GetNeeded(), left == 0 && votes.GetOwn() >= votes.GetNeeded(): // or there is no other host
		if qdevice != "" {
			o.addCaution(qdevice + "; Proxmox keeps its quorum")
		}
		return
	}

	moreVotes := remediation.Manual("power on the hosts that are off, or add a QDevice to the Proxmox cluster")
	if qdevice != "" {
		text += "\n" + qdevice
		moreVotes = remediation.Manual("move the QDevice to a machine outside the cluster")
	}

	why := whyHAResets(st, h, o.Reboots)
	if why == "" {
		o.add(ProxmoxQuorum, "", answer(text+"\nwithout a quorum, the VMs on the other hosts keep running, but no VM can start"))
		return
	}
	o.add(HAReset, "", answer(text+"\n"+why).With(moreVotes,
		remediation.OnHost(h.Name, "or, from pve-ha-manager 5.1.3, release the watchdogs until arm-ha", "ha-manager crm-command disarm-ha freeze"),
		remediation.OnHost(h.Name, "or set all resources to ignored, and wait about 10 minutes until each lrm is idle", "ha-manager status")))
}

// qdeviceLossText says that the QDevice goes down with a host, or returns "".
func qdeviceLossText(st *State, h *inventory.Host) string {
	for _, s := range st.ServicesOf(h) {
		if s.Storage == "" && !s.Unknown {
			return "the QDevice runs on " + serverOf(h, s) + ", so its vote is lost too"
		}
	}
	return ""
}

// whyHAResets says why other hosts would reset themselves without a quorum, or returns "". Before a drain, a person may still take
// care of the HA resources on the host itself.
func whyHAResets(st *State, h *inventory.Host, reboots bool) string {
	found := st.Desired.Inspection.Hosts[h.Name]
	var managed []string
	for _, r := range found.GetHaResources() {
		if reboots || r.GetNode() != h.Obs.GetNodeName() {
			managed = append(managed, r.GetId())
		}
	}

	switch w := found.GetWatchdogs(); {
	case len(w.GetArmed()) > 0:
		return "HA's watchdog is armed on " + blocker.JoinFirst(w.GetArmed(), MaxNamed) + ", and resets a host after a minute without a quorum"
	case w.GetArmedByShutdown():
		return "HA would move the VMs and containers to the other hosts (shutdown_policy=migrate), which would then reset themselves"
	case fencing.MayFenceOtherHost(found) && len(managed) > 0:
		return "HA manages " + blocker.JoinFirst(managed, MaxNamed) + ", so the other hosts would reset themselves"
	}
	return ""
}
