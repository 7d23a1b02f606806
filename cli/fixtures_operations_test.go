package cli

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
)

const (
	quorumReason = "3 voters, 3 healthy -> 2 of 2 stay healthy, 2 needed"
	leaveReason  = "its etcd member, Node and node password must be gone before a new one joins (" + quorumReason + ")"
)

// viaOtherServer changes a step so that the host of another server runs it.
func viaOtherServer(s *homelabv1.Step, guest string) *homelabv1.Step {
	s.Through = guest
	return s
}

// recreationSteps returns the steps with which the planner recreates k3s-2.
func recreationSteps() []*homelabv1.Step {
	steps := []*homelabv1.Step{
		viaOtherServer(step("snapshot/pve1/k3s-2", "before a server is recreated"), "k3s-1"),
		step("save/pve2/k3s-2", "before it is destroyed", "snapshot/pve1/k3s-2"),
		viaOtherServer(step("drain/pve1/k3s-2", "its pods go elsewhere", "save/pve2/k3s-2"), "k3s-1"),
		step("stop/pve2/k3s-2", "stopped since 14:02 (qmstop by root@pam)", "drain/pve1/k3s-2"),
		viaOtherServer(step("leave/pve1/k3s-2", leaveReason, "stop/pve2/k3s-2"), "k3s-1"),
		step("destroy/pve2/k3s-2", "destroys VM 202 and its system disk", "leave/pve1/k3s-2"),
		step("create/pve2/k3s-2", "recreated", "destroy/pve2/k3s-2"),
		step("start/pve2/k3s-2", "it is to run", "create/pve2/k3s-2"),
		step("boot/pve2/k3s-2", "wait until it has booted", "start/pve2/k3s-2"),
		step("join/pve2/k3s-2", "as server, until it is a voter", "boot/pve2/k3s-2"),
	}
	for _, s := range steps {
		s.Vmid = 202
	}
	return steps
}

func recreationPlan() *homelabv1.Plan {
	return &homelabv1.Plan{
		Digest: "recreation", Steps: recreationSteps(),
		Notes: []*homelabv1.Note{unchangedNote("k3s-1", "pve1"), unchangedNote("k3s-3", "pve3"), unchangedNote("k3s-4", "pve4"), unreachableNote("k3s-5", "pve5")},
	}
}

// planConfirmedByName changes a plan so that --yes alone does not confirm it.
func planConfirmedByName(p *homelabv1.Plan) *homelabv1.Plan {
	p.Digest += " by name"
	p.ByName = []string{"k3s-2"}
	return p
}

// twoRecreationsPlan returns a plan with two consecutive recreations. The second has a data disk, and an image that must be fetched.
func twoRecreationsPlan() *homelabv1.Plan {
	p := recreationPlan()
	p.Digest = "recreations"
	p.Steps = append(p.Steps, step("soak/pve2/k3s-2", "it stays well for 2m0s before the next guest is recreated", "join/pve2/k3s-2"), step("fetch/pve6/noble", "pve6 does not hold it yet"))
	second := []*homelabv1.Step{
		step("stop/pve6/k3s-6", "guest agent and SSH silent since 13:50 (12 min)", "soak/pve2/k3s-2", "fetch/pve6/noble"),
		step("detach/pve6/k3s-6", "its data disk outlives it", "stop/pve6/k3s-6"),
		step("destroy/pve6/k3s-6", "destroys VM 206 and its system disk", "detach/pve6/k3s-6"),
		step("create/pve6/k3s-6", "recreated", "destroy/pve6/k3s-6"),
		step("attach/pve6/k3s-6", "its data disk comes back", "create/pve6/k3s-6"),
		step("start/pve6/k3s-6", "it is to run", "attach/pve6/k3s-6"),
		step("boot/pve6/k3s-6", "wait until it has booted", "start/pve6/k3s-6"),
	}
	for _, s := range second {
		s.Vmid = 206
		if s.GetAction() == homelabv1.Action_ACTION_DETACH || s.GetAction() == homelabv1.Action_ACTION_ATTACH {
			s.HolderVmid = 9006
			s.Slots = []string{"scsi1"}
		}
	}
	p.Steps = append(p.Steps, second...)
	return p
}

// newImagePlan returns a plan that recreates three guests with a data disk for one reason. The last one loses its system disk.
func newImagePlan() *homelabv1.Plan {
	p := &homelabv1.Plan{Digest: "new image", ByName: []string{"k3s-3"}}
	var last []string
	for n := range int32(3) {
		for _, verb := range []string{"stop", "detach", "destroy", "create", "attach", "start", "boot", "mount"} {
			s := step(fmt.Sprintf("%s/pve1/k3s-%d", verb, n+1), "image noble -> resolute", last...)
			s.Vmid = 201 + n
			s.Slots = []string{"scsi1"}
			s.HolderVmid = 9001 + n
			switch {
			case verb == "mount":
				s.Changes = []*homelabv1.Change{{Setting: diskslot.MountSetting("scsi1"), To: "/srv", Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE}}
			case verb == "destroy" && n < 2:
				s.Kept = &homelabv1.KeptDisk{Vmid: 8990 + n, Storage: "local-lvm", SizeBytes: 20 << 30, Until: timestampAgo(-7 * 24 * time.Hour)}
			case verb == "destroy":
				s.Loss = &homelabv1.Loss{Claims: []string{"photos/library"}}
			}
			p.Steps = append(p.Steps, s)
			last = []string{s.GetId()}
		}
	}
	return p
}

// recentlyUnreachablePlan returns a plan in which a guest has not been unreachable for long enough.
func recentlyUnreachablePlan() *homelabv1.Plan {
	n := note(homelabv1.NoteKind_NOTE_KIND_WAITING, "k3s-2", "pve2", "guest agent and SSH silent since 14:00 (2 min)")
	n.Until = timestamppb.New(clitest.StartTime.Add(3 * time.Minute))
	return &homelabv1.Plan{Digest: "ripening", Notes: []*homelabv1.Note{unchangedNote("k3s-1", "pve1"), unchangedNote("k3s-3", "pve3"), n}}
}

func recentlyUnreachableEvents() []*homelabv1.Event {
	return []*homelabv1.Event{{
		Time: timestamppb.New(clitest.StartTime), Run: 7, Kind: homelabv1.EventKind_EVENT_KIND_WAITING,
		Text: "waiting: k3s-2 guest agent and SSH silent since 14:00 (2 min)", Limit: durationpb.New(3 * time.Minute),
	}}
}

// operationPlan returns the plan of an operation with the given steps.
func operationPlan(digest string, steps ...*homelabv1.Step) *homelabv1.Plan {
	return &homelabv1.Plan{Digest: digest, Steps: steps}
}

func deletePlan() *homelabv1.Plan {
	detach := step("detach/pve2/k3s-2", "its data disks outlive it", "leave/pve1/k3s-2")
	detach.HolderVmid = 9002
	detach.Slots = []string{"scsi1", "scsi2"}
	p := operationPlan("delete", append(recreationSteps()[:5], detach, step("destroy/pve2/k3s-2", "destroys VM 202 and its system disk, for good", "detach/pve2/k3s-2"))...)
	p.Steps[3].Reason = "deletion asked for by name"
	p.Steps[6].Vmid = 202
	p.Notes = []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_WARNING, "k3s-2", "pve2", "2 voters stay: the loss of either stops the cluster")}
	return planConfirmedByName(p)
}

func adoptPlan() *homelabv1.Plan {
	s := step("adopt/pve2/media", "VM 117 \"mediaserver\" on pve2, uuid 6a1ec9cb-1b58-4a5c-9a3a-000000000117, running, 4 CPUs, 8 GiB memory, "+
		"scsi0 32 GiB and scsi1 2 TiB on local-zfs, MAC BC:24:11:00:00:17 on vmbr0")
	s.Vmid = 117
	s.Generation = 0
	p := operationPlan("adopt", s)
	p.Notes = []*homelabv1.Note{
		note(homelabv1.NoteKind_NOTE_KIND_INFO, "media", "pve2", "the Spec wants 16 GiB memory; the VM has 8 GiB and keeps them"),
		note(homelabv1.NoteKind_NOTE_KIND_INFO, "media", "pve2", "its policy will be report"),
	}
	return p
}

func stopPlan() *homelabv1.Plan {
	p := operationPlan("stop", step("stop/pve2/k3s-2", "asked for by name"))
	p.Notes = []*homelabv1.Note{
		note(homelabv1.NoteKind_NOTE_KIND_WARNING, "k3s-2", "pve2", "it is a voter: 3 voters, 3 healthy -> 2 healthy, 2 needed: none may fail until it is back"),
	}
	return p
}

func restartPlan() *homelabv1.Plan {
	return operationPlan("restart", step("stop/pve2/k3s-2", "asked for by name"), step("start/pve2/k3s-2", "it is to run", "stop/pve2/k3s-2"),
		step("boot/pve2/k3s-2", "wait until it has booted", "start/pve2/k3s-2"))
}

// settingsChangePlan returns a plan that changes the settings of a node that must restart, of a guest that keeps running, and of a
// stopped guest. One more change comes from a controller that does not name the settings.
func settingsChangePlan() *homelabv1.Plan {
	const live, restart = homelabv1.ChangeCost_CHANGE_COST_LIVE, homelabv1.ChangeCost_CHANGE_COST_RESTART
	change := func(guest string, list ...*homelabv1.Change) *homelabv1.Step {
		s := step("change/pve2/"+guest, "cpus 2 -> 4")
		s.Changes = list
		return s
	}
	drain := viaOtherServer(step("drain/pve1/k3s-2", "its workloads move first", "change/pve2/k3s-2"), "k3s-1")
	stop := step("stop/pve2/k3s-2", "memory 4 GiB -> 8 GiB", "drain/pve1/k3s-2")
	drain.Restarts = true
	stop.Restarts = true
	return operationPlan("changes",
		change("k3s-2", &homelabv1.Change{Setting: "memory", From: "4 GiB", To: "8 GiB", Cost: restart}, &homelabv1.Change{Setting: "scsi0", From: "8 GiB", To: "10 GiB", Cost: live}),
		change("media", &homelabv1.Change{Setting: "options.balloon", To: "1024", Cost: live},
			&homelabv1.Change{Setting: "tags", From: "films gpu living-room", To: "films gpu living-room music photographs", Cost: live}),
		change("off", &homelabv1.Change{Setting: "cpus", From: "2", To: "4", Cost: restart}),
		change("older"), drain, stop,
		step("start/pve2/k3s-2", "with its new settings", "stop/pve2/k3s-2"), step("start/pve2/off", "it is stopped", "change/pve2/off"),
		step("boot/pve2/k3s-2", "until it can be reached", "start/pve2/k3s-2"), step("join/pve2/k3s-2", "wait until its Node is Ready again", "boot/pve2/k3s-2"),
		viaOtherServer(step("uncordon/pve1/k3s-2", "its Node was drained for its restart", "join/pve2/k3s-2"), "k3s-1"),
	)
}

func removePlan() *homelabv1.Plan {
	return operationPlan("remove", viaOtherServer(step("drain/pve1/k3s-2", "its pods go elsewhere"), "k3s-1"), step("halt/pve2/k3s-2", "it leaves", "drain/pve1/k3s-2"),
		viaOtherServer(step("leave/pve1/k3s-2", "asked for by name ("+quorumReason+")", "halt/pve2/k3s-2"), "k3s-1"), step("clean/pve2/k3s-2", "it left", "leave/pve1/k3s-2"))
}

func rejoinPlan() *homelabv1.Plan {
	p := removePlan()
	p.Digest = "rejoin"
	p.Steps = append(p.Steps, step("join/pve2/k3s-2", "as server, through k3s-1", "clean/pve2/k3s-2"))
	return p
}

// foreignVMPlan returns the plan for a guest whose VMID is used by a foreign VM.
func foreignVMPlan() *homelabv1.Plan {
	return &homelabv1.Plan{Digest: "foreign", Notes: []*homelabv1.Note{
		note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "k3s-2", "pve2", "VM 202 on pve2 is not ours: it has no mark"),
	}}
}

func snapshotPlan() *homelabv1.Plan {
	return operationPlan("snapshot", viaOtherServer(step("snapshot/pve1/k3s-1", "asked for by name; 3 voters, 3 healthy"), "k3s-1"))
}

func snapshots() *controllerv1.ListSnapshotsResponse {
	one := func(name, host string, at time.Duration, bytes int64) *homelabv1.Snapshot {
		return &homelabv1.Snapshot{
			Name: name, Host: host, Guest: "k3s-1", At: timestampAgo(at), Bytes: bytes, K3SVersion: "v1.35.0+k3s1",
			Sha256: "ab12", Path: "/var/lib/hl-agent/snapshots/" + name,
		}
	}
	return &controllerv1.ListSnapshotsResponse{
		Snapshots: []*homelabv1.Snapshot{one("homelab-k3s-1-1772373660", "pve1", time.Minute, 12<<20), one("homelab-k3s-1-1772280060", "pve1", 26*time.Hour, 11<<20)},
		Unknown:   []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", "pve5", "host silent since 13:58 (4 min)")},
	}
}

func orphansResponse() *controllerv1.OrphansResponse {
	fact := func(truth homelabv1.Truth, reason string) *homelabv1.Fact {
		return &homelabv1.Fact{Truth: truth, Reason: reason}
	}
	return &controllerv1.OrphansResponse{
		Orphans: []*homelabv1.Orphan{
			{
				Host: "pve1", Volid: "local-zfs:vm-202-disk-0", Vmid: 202, Storage: "local-zfs", SizeBytes: 10 << 30, Guest: "k3s-2",
				Ours: fact(homelabv1.Truth_TRUTH_YES, "left by the creation of k3s-2 that was cut off at 13:40"),
			},
			{
				Host: "pve1", Volid: "local:999/vm-999-disk-0.qcow2", Vmid: 999, Storage: "local", SizeBytes: 1 << 40,
				Ours: fact(homelabv1.Truth_TRUTH_NO, "nothing of ours ever named VM 999"),
			},
			{
				Host: "pve2", Volid: "local-zfs:vm-204-disk-1", Vmid: 204, Storage: "local-zfs", SizeBytes: 32 << 30, Guest: "k3s-4",
				Ours: fact(homelabv1.Truth_TRUTH_NO, "it may be a data disk of k3s-4; keep it until that guest has all its disks"),
			},
			{Host: "pve2", Volid: "nfs:backup-copy", Storage: "nfs", Ours: fact(homelabv1.Truth_TRUTH_UNKNOWN, "its name tells no VM")},
		},
		Unknown: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", "pve5", "host silent since 13:58 (4 min)")},
		Holders: []*controllerv1.HolderStatus{
			{Host: "pve2", Vmid: 9002, Guest: "k3s-2", Disks: []*homelabv1.Disk{
				{Slot: "scsi1", Storage: "local-zfs", SizeBytes: 100 << 30}, {Slot: "scsi2", Storage: "local-zfs", SizeBytes: 2 << 40},
			}},
			{Host: "pve3", Vmid: 9003, Guest: "k3s-3"},
			{Host: "pve5", Vmid: 9005, Guest: "k3s-5", DisksUnknown: true},
		},
	}
}

func clearPlan() *homelabv1.Plan {
	s := step("rollback/pve1/k3s-2", "frees local-zfs:vm-202-disk-0, left by its creation that was cut off at 13:40")
	s.Vmid = 202
	return operationPlan("clear", s)
}

// unhealthyStatus returns a status with every problem that a guest and a cluster can have.
func unhealthyStatus() *controllerv1.StatusResponse {
	s := healthyStatus()
	host := s.GetHosts()[0]
	s.Hosts = nil
	for _, name := range []string{"pve1", "pve2", "pve3"} {
		h := proto.CloneOf(host)
		h.Name = name
		s.Hosts = append(s.Hosts, h)
	}

	one := s.GetGuests()[0]
	like := func(name, host string, vmid int32, change func(*controllerv1.GuestStatus)) *controllerv1.GuestStatus {
		g := proto.CloneOf(one)
		g.Name = name
		g.NodeName = name
		g.Host = host
		g.Vmid = vmid
		g.Policy = "recreate"
		change(g)
		g.Voter = g.GetRole() == homelabv1.Role_ROLE_SERVER
		g.Evidence = &g.Reason
		return g
	}

	s.Guests = []*controllerv1.GuestStatus{
		like("k3s-1", "pve1", 201, func(*controllerv1.GuestStatus) {}),
		like("k3s-2", "pve2", 202, func(g *controllerv1.GuestStatus) {
			g.Power = homelabv1.Power_POWER_STOPPED
			g.Health = controllerv1.Health_HEALTH_UNWELL
			g.Reason = "stopped (qmstop by root@pam)"
			g.Since = timestampAgo(4 * time.Minute)
			g.Signal = "stopped"
			g.Generation = 3
			g.Parked = "it was made 3 times in a row and never was well"
		}),
		like("k3s-3", "pve3", 203, func(g *controllerv1.GuestStatus) {
			g.Health = controllerv1.Health_HEALTH_BOOTING
			g.Reason = "cloud-init runs"
			g.Until = timestamppb.New(clitest.StartTime.Add(8 * time.Minute))
		}),
		like("media", "pve1", 117, func(g *controllerv1.GuestStatus) {
			g.Health = controllerv1.Health_HEALTH_UNWELL
			g.Reason = "guest agent and SSH silent"
			g.Signal = "silent"
			g.Since = timestampAgo(26 * time.Hour)
			g.Policy = "report"
			g.Adopted = true
			g.Generation = 0
			g.NodeName = ""
			g.Role = homelabv1.Role_ROLE_UNSPECIFIED
		}),
		like("web", "pve1", 118, func(g *controllerv1.GuestStatus) {
			g.Power = homelabv1.Power_POWER_STOPPED
			g.Health = controllerv1.Health_HEALTH_UNWELL
			g.Reason = "stopped on purpose"
			g.Since = timestampAgo(time.Minute)
			g.Signal = "stopped"
			g.StoppedOnPurpose = true
			g.ToStart = remediation.ToProtos([]remediation.Fix{remediation.Start.To("to start it", g.GetName())})
			g.NodeName = ""
			g.Role = homelabv1.Role_ROLE_UNSPECIFIED
		}),
	}

	c := s.GetCluster()
	c.Voters = 3
	c.HealthyVoters = 1
	c.Quorum = 2
	c.MayFail = -1
	c.Findings = []*controllerv1.ClusterFinding{
		{Kind: "quorum", Bad: true, Text: "etcd has no quorum: 1 of 3 voters is healthy, 2 are needed; hlctl k3s status"},
		{Kind: "certificate", Guest: "k3s-1", Text: "the certificate of its API lacks k3s.home (k3s.endpoint)"},
		{Kind: "stopped-voter", Guest: "k3s-2", Name: "k3s-2-abcdef", Bad: true, Text: "it is stopped and still a voter; take it out with hlctl k3s remove k3s-2"},
		{Kind: "unknown", Guest: "k3s-3", Bad: true, Text: "it could not be asked: timeout"},
	}
	return s
}

// whyResponses returns the responses to hlctl why, by guest.
func whyResponses() map[string]*controllerv1.WhyResponse {
	entry := func(ago time.Duration, kind, text string, run int64) *controllerv1.WhyEntry {
		return &controllerv1.WhyEntry{Time: timestampAgo(ago), Kind: kind, Text: text, Run: run}
	}
	guests := unhealthyStatus().GetGuests()
	healed := proto.CloneOf(guests[0])
	return map[string]*controllerv1.WhyResponse{
		"k3s-1": {Now: healed, Entries: []*controllerv1.WhyEntry{
			entry(9*time.Minute, "seen", "VM 201 stopped; task UPID:pve1:qmstop:201:root@pam: OK", 0),
			entry(5*time.Minute, "planned", "recreate: stopped, policy recreate (run 17, by admin@laptop)", 17),
			entry(4*time.Minute, "done", "etcd snapshot on k3s-3, 12 MiB, kept on pve3", 17),
			entry(3*time.Minute, "seen", "Ready, voter 3 of 3", 17),
		}},
		"k3s-2": {Now: guests[1], Entries: []*controllerv1.WhyEntry{
			entry(50*time.Hour, "seen", "guest agent and SSH silent", 0),
			entry(50*time.Hour-time.Minute, "skipped", "host pve2 is shutting down", 15),
			entry(26*time.Hour, "planned", "recreate: silent for 5 min, policy recreate (run 16)", 16),
			entry(22*time.Minute, "failed", "create k3s-2 on pve2: no space left on device\nmake room on storage local of pve2, then hlctl apply", 17),
			entry(21*time.Minute, "parked", "its recreation failed 3 times; hlctl resume k3s-2 has it tried again", 17),
		}},
		"media": {Entries: nil},
	}
}
