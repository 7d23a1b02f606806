package problem

import (
	"cmp"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// explainNoPVEQuorum lists a missing Proxmox quorum below a host that is off. Once the fleet expects none of the missing
// nodes back, it gives Proxmox's commands instead.
func (j *judge) explainNoPVEQuorum(p *Problem, h *homelabv1.HostStatus) {
	var missing []string
	allRemoved := true
	expectedBack := false
	for _, n := range h.GetObservation().GetPveNodes() {
		if n.GetOnline() {
			continue
		}

		other := j.hostOfPVENode(n)
		missing = append(missing, n.GetName())
		allRemoved = allRemoved && other.GetRemoved()
		expectedBack = expectedBack || (other != nil && !other.GetRemoved())
		if off := j.find(other.GetName(), HostUnreachable, HostOverdue); off != nil {
			j.blame(p, off)
			off.Else = remediation.RemoveHost.To("if the host is permanently lost", other.GetName(), "--no-ssh").Then(remediation.Status)
		}
	}

	switch {
	case len(missing) == 0, expectedBack:
	case allRemoved:
		p.Fix = regainPVEQuorumFix(h, missing)
	default: // nobody has said that a node outside the fleet is lost
		p.Else = regainPVEQuorumFix(h, missing)
	}
}

// awaitPVEQuorum gives a problem the fixes of a missing Proxmox quorum, if its own fix would fail without that quorum.
func (j *judge) awaitPVEQuorum(p *Problem) {
	if missing := j.findNeededPVEQuorum(p); missing != nil {
		cause := missing
		if off := j.byID[missing.Cause]; off != nil && off.Subject.Type == Host {
			cause = off
		}
		p.Fix = cause.Fix
		p.Else = cause.Else
	}
}

// findNeededPVEQuorum returns the missing quorum of a host on which a problem must be fixed, or nil.
func (j *judge) findNeededPVEQuorum(p *Problem) *Problem {
	var missing *Problem
	for step := &p.Fix; step != nil; step = step.Next {
		missing = cmp.Or(missing, j.find(step.Host, PVENoQuorum))
	}
	if missing != nil || (p.Kind != ClusterDown && p.Kind != ClusterLost) {
		return missing
	}

	for _, h := range j.status.GetHosts() {
		if h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE {
			return nil
		}
		missing = cmp.Or(missing, j.find(h.GetName(), PVENoQuorum))
	}
	return missing
}

// hostOfPVENode returns the host that is a Proxmox node, or nil. A host that was not observed is found by its name or address.
func (j *judge) hostOfPVENode(n *homelabv1.PveNode) *homelabv1.HostStatus {
	for _, h := range j.status.GetHosts() {
		if cmp.Or(h.GetObservation().GetNodeName(), h.GetName()) == n.GetName() || strings.HasPrefix(h.GetAddress(), n.GetAddress()+":") {
			return h
		}
	}
	return nil
}

// regainPVEQuorumFix returns the commands that let a Proxmox cluster continue without its lost nodes. homelab never runs
// them, because it cannot prove that those nodes stay off.
func regainPVEQuorumFix(h *homelabv1.HostStatus, lost []string) remediation.Fix {
	condition := "only if " + lost[0] + " is off and stays off"
	if len(lost) > 1 {
		condition = "only if " + human.Enumerate(lost) + " are off and stay off"
	}

	fix := remediation.OnHost(h.GetName(), condition, "pvecm expected %d", len(h.GetObservation().GetPveNodes())-len(lost))
	for _, name := range lost {
		fix = fix.FollowedBy(remediation.OnHost(h.GetName(), "then, to keep the quorum after a reboot", "pvecm delnode %s", name))
	}
	return fix.Then(remediation.Status)
}

// OfQDevices returns a remark for each Proxmox cluster of two nodes without a QDevice. Only doctor shows it, because such a
// cluster is valid.
func OfQDevices(status *controllerv1.StatusResponse) (all List) {
	reported := map[string]bool{}
	for _, h := range status.GetHosts() {
		obs := h.GetObservation()
		name := obs.GetPveClusterName()
		hasQuorum := h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE
		if !hasQuorum || len(obs.GetPveNodes()) != 2 || !obs.GetLacksQdevice() || reported[name] {
			continue
		}

		reported[name] = true
		all = append(all, Problem{
			Kind: NoQDevice, Subject: Subject{Type: Fleet, Name: name}, Severity: Info,
			Title:  "Proxmox cluster " + name + " has two hosts and no QDevice",
			Detail: "if one host fails, the other may have no quorum, and then starts no VM",
			Fix:    hostCommandFix(h.GetName(), "install corosync-qnetd on a third machine, and corosync-qdevice on both hosts. Then", "pvecm qdevice setup ADDRESS"),
		})
	}
	return all
}
