package cli

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/remediation"
)

// step builds a step from its id and the ids of the steps that it waits for.
func step(id, reason string, after ...string) *homelabv1.Step {
	word, rest, _ := strings.Cut(id, "/")
	host, what, _ := strings.Cut(rest, "/")
	s := &homelabv1.Step{Id: id, Host: host, Guest: what, Reason: reason, After: after, Vmid: 201, Generation: 1}
	s.Action = homelabv1.Action(homelabv1.Action_value["ACTION_"+strings.ToUpper(word)])
	s.Destroys = word == "destroy" || word == "rollback"
	if strings.Contains(reason, quorumReason) {
		s.Quorum = quorumReason
	}
	if outline.IsImageStep(s) {
		s.Guest = ""
		s.Image = what
		s.Vmid = 0
		s.Generation = 0
	}
	return s
}

func note(kind homelabv1.NoteKind, guest, host, text string) *homelabv1.Note {
	return &homelabv1.Note{Kind: kind, Guest: guest, Host: host, Text: text}
}

func unchangedNote(guest, host string) *homelabv1.Note {
	return note(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, guest, host, "healthy")
}

func unreachableNote(guest, host string) *homelabv1.Note {
	n := note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, guest, host, "host silent since 13:58 (4 min)")
	n.Cause = homelabv1.Cause_CAUSE_HOST_SILENT
	return n
}

// creationSteps returns the steps that create a guest, starting with its image.
func creationSteps(guest, host, join, reason string, after ...string) []*homelabv1.Step {
	on := host + "/" + guest
	return []*homelabv1.Step{
		step("create/"+on, "VMID 201, 2 CPUs, 2 GiB, 10 GiB on local", "fetch/"+host+"/noble"),
		step("start/"+on, "so that it boots", "create/"+on),
		step("boot/"+on, "wait until it has booted", "start/"+on),
		step(join+"/"+on, reason, append([]string{"boot/" + on}, after...)...),
	}
}

// newFleetPlan returns the plan for an empty fleet. Two guests share a host and its image.
func newFleetPlan() *homelabv1.Plan {
	p := &homelabv1.Plan{Digest: "fresh"}
	p.Steps = append(p.Steps, step("fetch/pve1/noble", "the host does not hold it"))
	p.Steps = append(p.Steps, creationSteps("k3s-1", "pve1", "init", "no cluster is remembered and no server was seen: it is the first")...)
	p.Steps = append(p.Steps, creationSteps("k3s-2", "pve1", "join", "as server, through k3s-1", "init/pve1/k3s-1")...)
	p.Steps = append(p.Steps, step("fetch/pve2/noble", "the host does not hold it"))
	p.Steps = append(p.Steps, creationSteps("k3s-3", "pve2", "join", "as server, through k3s-1", "join/pve1/k3s-2")...)
	return p
}

func healthyPlan() *homelabv1.Plan {
	return &homelabv1.Plan{Digest: "healthy", Notes: []*homelabv1.Note{
		unchangedNote("k3s-1", "pve1"), unchangedNote("k3s-2", "pve2"), unchangedNote("k3s-3", "pve3"), unchangedNote("k3s-4", "pve4"), unchangedNote("k3s-5", "pve5"),
	}}
}

// mixedPlan returns a plan with many kinds of steps and notes.
func mixedPlan() *homelabv1.Plan {
	return &homelabv1.Plan{
		Digest: "mixed",
		Steps: []*homelabv1.Step{
			step("rollback/pve2/k3s-2", "its creation was begun and left half-built"),
			step("create/pve2/k3s-2", "VMID 202, 2 CPUs, 2 GiB, 10 GiB on local", "rollback/pve2/k3s-2"),
			step("start/pve2/k3s-2", "so that it boots", "create/pve2/k3s-2"),
			step("start/pve4/k3s-4", "stopped since 14:02 (qm stop by root@pam)"),
			step("boot/pve4/k3s-4", "wait until it has booted", "start/pve4/k3s-4"),
		},
		Notes: []*homelabv1.Note{
			unchangedNote("k3s-1", "pve1"),
			unreachableNote("k3s-5", "pve5"),
			note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "k3s-6", "pve2", "bridge vmbr25gbe is not there\n"+
				"network \"lan\" of host pve2 is mapped to vmbr25gbe; the host has vmbr0 (up), vmbr1 (down)\n"+
				"nothing was changed; correct hosts.pve2.bridges.lan in homelab.yaml:14, then hlctl plan"),
			note(homelabv1.NoteKind_NOTE_KIND_BUSY, "k3s-7", "pve1", "VM 207 is locked (backup)"),
			note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", "two voters: the loss of either stops the cluster"),
			note(homelabv1.NoteKind_NOTE_KIND_INFO, "old", "pve1", "no longer in the Spec; left alone"),
		},
	}
}

// oneHostOffPlan returns the plan for a fleet with one host off.
func oneHostOffPlan() *homelabv1.Plan {
	p := &homelabv1.Plan{Digest: "partial", Notes: []*homelabv1.Note{unchangedNote("k3s-1", "pve1"), unreachableNote("k3s-5", "pve5")}}
	p.Steps = []*homelabv1.Step{
		step("start/pve4/k3s-4", "stopped since 14:02 (qm stop by root@pam)"),
		step("boot/pve4/k3s-4", "wait until it has booted", "start/pve4/k3s-4"),
	}
	return p
}

func yesFact() *homelabv1.Fact { return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES} }

func timestampAgo(ago time.Duration) *timestamppb.Timestamp {
	return timestamppb.New(clitest.StartTime.Add(-ago))
}

// mixedStatus returns a status with an example of every state. The controller may set since where the JSON contract has none, and
// hlctl then omits it.
func mixedStatus() *controllerv1.StatusResponse {
	online := func(name, address string) *homelabv1.HostStatus {
		return &homelabv1.HostStatus{
			Name: name, State: homelabv1.HostState_HOST_STATE_ONLINE, Address: address, Version: "v0.1.0", OnlineSince: timestampAgo(75 * time.Hour), ClockOffsetMs: 12,
			Since: timestampAgo(75 * time.Hour), Observation: &homelabv1.Observation{
				PveVersion: "9.2.11", MemoryBytes: 31 << 30, MemoryUsedBytes: 9770000000, CpuLoad: 0.12,
			},
		}
	}
	degraded := online("pve2", "127.9.1.2")
	degraded.State, degraded.Since, degraded.OnlineSince = homelabv1.HostState_HOST_STATE_DEGRADED, timestampAgo(90*time.Second), nil
	degraded.Reason = "/etc/pve is not quorate"
	degraded.ClockOffsetMs = -1500

	server := func(n rune, vmid int32, name, host string) *controllerv1.GuestStatus {
		return &controllerv1.GuestStatus{
			Name: name, Host: host, Vmid: vmid, Uuid: "6a1ec9cb-1b58-4a5c-9a3a-00000000020" + string('0'+n), Power: homelabv1.Power_POWER_RUNNING,
			Health: controllerv1.Health_HEALTH_HEALTHY, Addresses: []string{"127.9.1.10" + string('0'+n)}, NodeName: name,
			Role: homelabv1.Role_ROLE_SERVER, Generation: 1,
		}
	}
	two := server(2, 202, "k3s-2", "pve2")
	two.Health = controllerv1.Health_HEALTH_UNWELL
	two.Reason = "Node k3s-2 is not Ready: kubelet stopped posting node status"
	two.Since = timestampAgo(12 * time.Minute)
	two.Signal = "not-ready"
	two.Policy = "recreate"

	three := server(3, 203, "k3s-3", "pve3")
	three.Power = homelabv1.Power_POWER_UNSPECIFIED
	three.Health = controllerv1.Health_HEALTH_UNKNOWN
	three.Reason = "host silent since 13:58 (4 min)"
	four := &controllerv1.GuestStatus{
		Name: "k3s-4", Host: "pve1", Power: homelabv1.Power_POWER_ABSENT, Health: controllerv1.Health_HEALTH_UNKNOWN, Reason: "absent",
		Role: homelabv1.Role_ROLE_AGENT, NodeName: "k3s-4",
	}

	cold := server(5, 205, "k3s-cold", "pve1")
	cold.Outdated = true
	two.Outdated = true
	two.ToRenew = remediation.ToProtos([]remediation.Fix{remediation.RecreateOutdated.To("to recreate it", two.GetName())})
	cold.Power = homelabv1.Power_POWER_STOPPED
	cold.Health = controllerv1.Health_HEALTH_STANDBY
	cold.Addresses = nil

	member := func(id, name, guest string, learner bool) *controllerv1.MemberStatus {
		return &controllerv1.MemberStatus{Member: &homelabv1.EtcdMember{Id: id, Name: name, Learner: learner, Healthy: yesFact()}, Guest: guest, Node: guest}
	}
	node := func(name, version string, ready homelabv1.Truth, server bool) *homelabv1.Node {
		return &homelabv1.Node{Name: name, Version: version, Server: server, Ready: &homelabv1.Fact{Truth: ready}, Address: "127.9.1.101"}
	}
	unreachable := member("3c", "k3s-3-c0ffee", "k3s-3", false)
	unreachable.Member.Healthy = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: "no answer"}
	old := &controllerv1.GuestStatus{
		Name: "old", Host: "pve1", Vmid: 208, Power: homelabv1.Power_POWER_RUNNING, Health: controllerv1.Health_HEALTH_UNKNOWN, Policy: "report",
		Reason: "no longer in the Spec, and left alone; to delete it: hlctl guests delete old", Dropped: true,
	}

	return &controllerv1.StatusResponse{
		Advice: advice(),
		Fleet:  "homelab", At: timestampAgo(0), Dropped: []*controllerv1.GuestStatus{old},
		Hosts: []*homelabv1.HostStatus{
			online("pve1", "127.9.1.1"), degraded,
			{Name: "pve3", State: homelabv1.HostState_HOST_STATE_SILENT, Since: timestampAgo(4 * time.Minute), Address: "127.9.1.3", Version: "v0.1.0", Reason: "last seen well"},
			{Name: "pve4", State: homelabv1.HostState_HOST_STATE_AGENT_GONE, Since: timestampAgo(26 * time.Hour), Address: "127.9.1.4", Version: "v0.1.0", Reason: "port 8400 refuses"},
			{Name: "pve5", State: homelabv1.HostState_HOST_STATE_DISABLED, Since: timestampAgo(time.Hour), Address: "127.9.1.5"},
			{Name: "pve6", State: homelabv1.HostState_HOST_STATE_UNKNOWN, Since: timestampAgo(time.Hour), Address: "127.9.1.6"},
		},
		Guests: []*controllerv1.GuestStatus{server(1, 201, "k3s-1", "pve1"), two, three, four, cold},
		Cluster: &controllerv1.ClusterStatus{
			Api: yesFact(), Etcd: yesFact(), Version: "v1.35.0+k3s1", Voters: 3, HealthyVoters: 2, Quorum: 2, MayFail: 0,
			Findings: []*controllerv1.ClusterFinding{
				{Kind: "ghost-member", Name: "k3s-9-abcdef", Bad: true, Text: "etcd member k3s-9-abcdef (4d) belongs to no guest (ghost)"},
				{Kind: "ghost-node", Name: "left-over", Bad: true, Text: "node left-over belongs to no guest (ghost); kubectl delete node left-over"},
				{Kind: "learner", Name: "k3s-9-abcdef", Text: "k3s-9-abcdef is a learner, without a vote"},
				{Kind: "not-ready", Guest: "k3s-2", Name: "k3s-2", Bad: true, Text: "node k3s-2 is not Ready"},
				{Kind: "version", Guest: "k3s-2", Name: "k3s-2", Bad: true, Text: "node k3s-2 runs v1.34.1+k3s1; the Spec pins v1.35.0+k3s1"},
			},
			Nodes: []*homelabv1.Node{
				node("k3s-1", "v1.35.0+k3s1", homelabv1.Truth_TRUTH_YES, true), node("k3s-2", "v1.34.1+k3s1", homelabv1.Truth_TRUTH_NO, true),
				node("k3s-3", "v1.35.0+k3s1", homelabv1.Truth_TRUTH_UNKNOWN, true), node("left-over", "v1.35.0+k3s1", homelabv1.Truth_TRUTH_YES, false),
			},
			Members: []*controllerv1.MemberStatus{
				member("1a", "k3s-1-abcdef", "k3s-1", false), member("2b", "k3s-2-abcdef", "k3s-2", false), unreachable, member("4d", "k3s-9-abcdef", "", true),
			},
		},
	}
}

// healthyStatus returns a status without problems.
func healthyStatus() *controllerv1.StatusResponse {
	s := mixedStatus()
	s.Hosts = s.GetHosts()[:1]
	s.Guests = s.GetGuests()[:1]
	c := s.GetCluster()
	c.Nodes = c.GetNodes()[:1]
	c.Members = c.GetMembers()[:1]
	c.Voters = 1
	c.HealthyVoters = 1
	c.Quorum = 1
	c.Findings = nil
	return s
}

// unreachableAPIStatus returns a status in which the k3s API is unreachable.
func unreachableAPIStatus() *controllerv1.StatusResponse {
	s := healthyStatus()
	no := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "no server could be asked"}
	s.Cluster = &controllerv1.ClusterStatus{Api: no, Etcd: no, Version: "v1.35.0+k3s1"}
	s.Cluster.Findings = []*controllerv1.ClusterFinding{{Kind: "unknown", Bad: true, Text: "the k3s API does not answer"}}
	return s
}

// advice returns the planner's advice for the problems that the tests give this fleet.
func advice() map[string]*controllerv1.Advice {
	all := map[string]*controllerv1.Advice{}
	repair := []remediation.Fix{remediation.Apply.To("to repair it"), remediation.Restart.To("to stop and start it", "k3s-2")}
	for id, fixes := range map[string][]remediation.Fix{
		"guest-hangs:k3s-2": repair, "k3s-down:k3s-2": repair, "guest-stopped:k3s-2": {remediation.Start.To("to start it", "k3s-2")},
		"guest-absent:k3s-4": {remediation.Apply.To("to create what is missing")}, "images-outdated": {remediation.RecreateOutdated.To("to recreate what is outdated")},
		"host-drained:pve2": {remediation.Undrain.To("to start its guests", "pve2")},
	} {
		all[id] = &controllerv1.Advice{WaysOut: remediation.ToProtos(fixes)}
	}
	return all
}
