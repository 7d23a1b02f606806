// Package problemtest builds the status of a fleet in good and bad states, as a controller reports them.
package problemtest

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/version"
)

// Fleet has the hosts pve1 to pve5, with the guests k3s-1 to k3s-5. The first three are servers. Its methods take such
// a number, and change the status as the event would.
type Fleet struct {
	Status *controllerv1.StatusResponse
	// Began is when the events happened.
	Began time.Time

	off []string // the servers that can be started
}

const (
	size, servers = 5, 3
	gib           = 1 << 30
)

// Healthy returns a fleet without a problem, whose events will have happened an hour before now.
func Healthy(now time.Time) *Fleet {
	s := &controllerv1.StatusResponse{
		Fleet: "home", Spec: "home", Version: version.String(), At: timestamppb.New(now),
		Cluster: &controllerv1.ClusterStatus{VoterGuests: servers, VoterGuestsNeeded: 2, VoterCount: &controllerv1.VoterCount{All: servers}},
		Advice:  map[string]*controllerv1.Advice{},
	}

	for n := 1; n <= size; n++ {
		host := fmt.Sprint("pve", n)
		name := fmt.Sprint("k3s-", n)
		s.Hosts = append(s.Hosts, &homelabv1.HostStatus{
			Name: host, State: homelabv1.HostState_HOST_STATE_ONLINE, Address: fmt.Sprintf("192.0.2.1%d:8400", n), Version: s.GetVersion(),
			Observation: &homelabv1.Observation{
				NodeName: host, PveCluster: fact.Yes(""), Quorate: fact.Yes(""), Driver: fact.Yes(""), PveClusterName: "home",
				Bridges: []*homelabv1.Bridge{{Name: "vmbr0", Up: fact.Yes("")}},
				Storages: []*homelabv1.Storage{
					{Name: "local", Active: fact.Yes(""), SpaceKnown: fact.Yes(""), TotalBytes: 100 * gib, FreeBytes: 60 * gib},
				},
			},
		})

		g := &controllerv1.GuestStatus{
			Name: name, Host: host, Vmid: int32(200 + n), Uuid: name, NodeName: name, Role: homelabv1.Role_ROLE_AGENT, Policy: "recreate",
			Power: homelabv1.Power_POWER_RUNNING, Health: controllerv1.Health_HEALTH_HEALTHY, Addresses: []string{fmt.Sprint("192.0.2.10", n)},
			Hardware: &homelabv1.Hardware{SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: "local"}, Nics: []*homelabv1.Nic{{Bridge: "vmbr0"}}},
		}
		if n <= servers {
			g.Role = homelabv1.Role_ROLE_SERVER
			g.Voter = true
			g.Look = &homelabv1.GuestLook{K3S: &homelabv1.K3SLook{Nodes: &homelabv1.NodesView{Known: fact.Yes("")}}}
		}
		s.Guests = append(s.Guests, g)
		s.Cluster.Nodes = append(s.Cluster.Nodes, &homelabv1.Node{Name: name, Ready: fact.Yes(""), Server: n <= servers})
	}

	c := s.GetCluster()
	c.Api = fact.Yes("")
	c.Etcd = fact.Yes("")
	c.Voters = servers
	c.HealthyVoters = servers
	c.Quorum = 2
	c.MayFail = 1
	return &Fleet{Status: s, Began: now.Add(-time.Hour)}
}

// Advise sets what the planner advises for a problem. The events do that for the problems that they cause.
func (f *Fleet) Advise(id string, fixes ...remediation.Fix) {
	f.Status.Advice[id] = &controllerv1.Advice{WaysOut: remediation.ToProtos(fixes)}
}

// Host returns the host with that number.
func (f *Fleet) Host(n int) *homelabv1.HostStatus { return f.Status.GetHosts()[n-1] }

// Guest returns the guest with that number.
func (f *Fleet) Guest(n int) *controllerv1.GuestStatus { return f.Status.GetGuests()[n-1] }

// Storage returns the storage of the host with that number.
func (f *Fleet) Storage(n int) *homelabv1.Storage { return f.Host(n).GetObservation().GetStorages()[0] }

// MarkProblemsSeen notes the present problems as known since Began.
func (f *Fleet) MarkProblemsSeen() {
	seen := map[string]*timestamppb.Timestamp{}
	for _, p := range problem.Of(f.Status, f.Status.GetAt().AsTime()) {
		if p.Severity > problem.Info {
			seen[string(p.ID())] = timestamppb.New(f.Began)
		}
	}
	f.Status.FirstSeen = seen
}

// MakeUnhealthy makes a guest unhealthy.
func (f *Fleet) MakeUnhealthy(n int, signal, reason string) {
	g := f.Guest(n)
	g.Health = controllerv1.Health_HEALTH_UNWELL
	g.Signal = signal
	g.Reason = reason
	g.Evidence = new(strings.TrimPrefix(reason, signal+": "))
	g.Since = timestamppb.New(f.Began)
	for _, kind := range []problem.Kind{problem.GuestHangs, problem.K3sDown} {
		f.Advise(string(kind)+":"+g.GetName(), remediation.Apply.To("to repair it"), remediation.Restart.To("to stop and start it", g.GetName()))
	}
}

// PowerOff stops the VMs, before etcd has noticed.
func (f *Fleet) PowerOff(guests ...int) {
	for _, n := range guests {
		f.MakeUnhealthy(n, "stopped", "stopped: crashed, or shut down from inside the VM")
		g := f.Guest(n)
		g.Power = homelabv1.Power_POWER_STOPPED
		f.Advise("guest-stopped:"+g.GetName(), remediation.Start.To("to start it", g.GetName()), remediation.Apply.To("to replace it, as onUnhealthy says"))
		if n <= servers {
			f.Status.Cluster.VoterCount.Off++
			f.off = append(f.off, g.GetName())
			f.Advise("cluster-down", remediation.Start.To("to start its servers", f.off...))
		}
	}
}

// Crash simulates a crash of the VMs.
func (f *Fleet) Crash(guests ...int) {
	f.PowerOff(guests...)
	for _, n := range guests {
		f.loseVote(n)
	}
}

// Stop simulates hlctl guests stop.
func (f *Fleet) Stop(guests ...int) {
	f.Crash(guests...)
	for _, n := range guests {
		f.Guest(n).StoppedOnPurpose = true
		f.Guest(n).Reason = "stopped on purpose"
	}
}

// PowerOffHosts cuts the power of hosts.
func (f *Fleet) PowerOffHosts(hosts ...int) {
	for _, n := range hosts {
		h := f.Host(n)
		g := f.Guest(n)
		h.State = homelabv1.HostState_HOST_STATE_SILENT
		h.Since = timestamppb.New(f.Began)
		h.Reason = "nothing answers at " + h.GetAddress()

		g.Health = controllerv1.Health_HEALTH_UNKNOWN
		g.Power = homelabv1.Power_POWER_UNSPECIFIED
		g.Reason = "host silent"
		g.Hardware = nil

		if n <= servers {
			f.Status.Cluster.VoterCount.Unseen++
		}
		f.loseVote(n)
	}
}

// Drain simulates hlctl hosts drain.
func (f *Fleet) Drain(n int) {
	h := f.Host(n)
	g := f.Guest(n)
	h.Drained = &homelabv1.HostDrain{Host: h.GetName(), Since: timestamppb.New(f.Began), Guests: []string{g.GetName()}}
	g.Health = controllerv1.Health_HEALTH_STANDBY
	g.Power = homelabv1.Power_POWER_STOPPED
	g.Reason = "host " + h.GetName() + " is drained"
	f.Status.GetCluster().GetNodes()[n-1].Cordoned = true
	f.Advise("host-drained:"+h.GetName(), remediation.Undrain.To("to start its guests", h.GetName()))
	if n <= servers {
		f.Status.Cluster.VoterCount.Off++
	}
	f.loseVote(n)
}

// Run starts a run that works on the guests.
func (f *Fleet) Run(guests ...int) {
	f.Status.Run = 7
	for _, n := range guests {
		f.Guest(n).Busy = true
	}
}

// Destroy simulates a finished hlctl destroy.
func (f *Fleet) Destroy() {
	for _, g := range f.Status.GetGuests() {
		g.Health = controllerv1.Health_HEALTH_UNKNOWN
		g.Power = homelabv1.Power_POWER_ABSENT
		g.Reason = "absent"
		g.Hardware = nil
		g.Look = nil
		g.Voter = false
		g.Deleted = true
		f.Advise("guest-absent:"+g.GetName(), remediation.Apply.To("to create what is missing"))
	}
	f.Status.Cluster = &controllerv1.ClusterStatus{Api: fact.Unknownf("no server runs"), Etcd: fact.Unknownf("no server runs")}
}

// MakeClusterUnreachable makes the cluster stop responding, for a reason that etcd does not report.
func (f *Fleet) MakeClusterUnreachable() {
	const reason = "k3s-3: nodes: no answer in time"
	c := f.Status.GetCluster()
	c.Api = fact.Unknownf(reason)
	c.Etcd = fact.Unknownf(reason)
	c.Nodes = nil
	c.Voters = 0
	c.HealthyVoters = 0
	c.Quorum = 0
	c.MayFail = 0
	c.Findings = []*controllerv1.ClusterFinding{{Kind: "unknown", Bad: true, Text: "the k3s API does not answer: " + reason}}
	f.markNodesUnknown("the k3s API does not answer: " + reason)
}

// FillEtcd raises the alarm NOSPACE.
func (f *Fleet) FillEtcd() {
	c := f.Status.GetCluster()
	c.EtcdAlarms = []string{"NOSPACE"}
	c.EtcdSpace = &homelabv1.EtcdSpace{Bytes: 2 * gib, UsedBytes: gib / 4, QuotaBytes: 2 * gib}
	f.Advise("etcd-full", remediation.Defrag.To("to free space"))
	f.markNodesUnknown("its Node cannot report while etcd is full")
}

// SlowEtcd makes the disk of a server slow.
func (f *Fleet) SlowEtcd(n int) {
	f.Guest(n).Look = &homelabv1.GuestLook{K3S: &homelabv1.K3SLook{EtcdDisk: &homelabv1.EtcdDisk{FsyncP99: durationpb.New(time.Second), Slow: true}}}
}

func (f *Fleet) markNodesUnknown(reason string) {
	for _, g := range f.Status.GetGuests() {
		if g.GetHealth() == controllerv1.Health_HEALTH_HEALTHY {
			g.Health = controllerv1.Health_HEALTH_UNKNOWN
			g.Reason = reason
		}
	}
}

func (f *Fleet) loseVote(n int) {
	c := f.Status.GetCluster()
	f.Guest(n).Look = nil
	if n > servers || c.GetVoters() == 0 {
		return
	}
	c.HealthyVoters--
	c.MayFail--
	if c.GetMayFail() < 0 {
		f.MakeClusterUnreachable()
	}
}
