package plan_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// twoServers returns a world with two servers and a worker on three hosts.
func twoServers() *plantest.World {
	s := &spec.Spec{
		Name: plantest.Fleet, VMIDs: spec.VMIDRange{First: 200, Last: 299}, Networks: map[string]*spec.Network{"lan": {Name: "lan"}},
		Hosts: map[string]*spec.Host{}, Guests: map[string]*spec.Guest{}, K3s: &spec.K3s{Version: "v1.35.0+k3s1"},
		Images: map[string]*spec.Image{"noble": {Name: "noble", URL: "file:///noble.img", SHA256: "aa"}},
	}
	for i, name := range []string{"k3s-1", "k3s-2", "k3s-3"} {
		host := []string{"pve1", "pve2", "pve3"}[i]
		s.Hosts[host] = &spec.Host{
			Name: host, Enabled: true, Bridges: map[string]string{"lan": "vmbr0"},
			Storages: map[string]string{"disks": "local", "images": "local", "snippets": "local"},
		}
		s.Guests[name] = &spec.Guest{
			Name: name, Host: host, VMID: 201 + i, Image: "noble", NICs: []spec.NIC{{Network: "lan"}}, CPUs: 2, Disk: 10 << 30,
			Memory: spec.Memory{Bytes: 4 << 30}, OnBoot: true, State: spec.StateRunning, K3s: &spec.K3sNode{Role: spec.RoleServer},
		}
	}
	s.Guests["k3s-3"].K3s.Role = spec.RoleAgent
	return plantest.New(s)
}

func alwaysSucceed(*homelabv1.Step) plantest.Outcome { return plantest.Succeeds }

func TestApplyCreatesClusterAndIsIdempotent(t *testing.T) {
	w := twoServers()
	first := w.Plan()
	n := summarizePlan(first)
	expect.Equal(t, "created guests", n.Create, 3)
	expect.Equal(t, "guests with steps", n.Guests, 3)
	expect.Equal(t, "steps", n.Steps, 16)
	expect.Equal(t, "partial", n.isPartial(), false)

	mustApply(t, w, first)
	if c := summarizePlan(w.Plan()); c != (planSummary{Unchanged: 3}) {
		t.Errorf("second plan = %+v, want only 3 unchanged guests", c)
	}
	for _, s := range assess.Of(w.Desired(), w.Observed(), w.Now).Guests {
		expect.Equal(t, s.Name+": condition", s.Condition, assess.Condition{Health: assess.Healthy})
		expect.Equal(t, s.Name+": situation", s.Situation, assess.Booted)
		expect.Equal(t, s.Name+": has a VM", s.VM != nil, true)
		expect.Equal(t, s.Name+": generation", s.Owner.Generation, 1)
	}

	c := assess.ClusterOf(w.Desired(), w.Observed())
	expect.Equal(t, "voters", c.Voters, 2)
	expect.Equal(t, "healthy voters", c.Healthy, 2)
	expect.Equal(t, "needed votes", c.Tally().Needed(), 2)
	expect.Equal(t, "k3s-3 has a Node", c.Node("k3s-3") != nil, true)
	expect.Equal(t, "k3s-2 has an etcd member", c.EtcdMember("k3s-2", nil) != nil, true)
	expect.Equal(t, "etcd member for a mere prefix", c.EtcdMember("k3s", nil), nil)
}

func TestGuestHealth(t *testing.T) {
	for _, c := range []struct {
		name   string
		happen func(*plantest.World)
		health assess.Health
		reason string // a part of the expected reason
	}{
		{name: "well", happen: func(*plantest.World) {}, health: assess.Healthy, reason: ""},
		{
			name: "host off", happen: func(w *plantest.World) { w.Hosts["pve3"].Off = true },
			health: assess.Unknown, reason: "unreachable since 13:58 (4 min)",
		},
		{
			name: "gone", happen: func(w *plantest.World) { delete(w.Hosts["pve3"].VMs, 203) },
			health: assess.Unknown, reason: assess.ReasonAbsent,
		},
		{
			name:   "stopped",
			happen: func(w *plantest.World) { w.Hosts["pve3"].VMs[203].Power = homelabv1.Power_POWER_STOPPED },
			health: assess.Unhealthy, reason: "stopped",
		},
		{
			name:   "paused",
			happen: func(w *plantest.World) { w.Hosts["pve3"].VMs[203].Power = homelabv1.Power_POWER_PAUSED },
			health: assess.Unhealthy, reason: "paused",
		},
		{
			name: "mute", happen: func(w *plantest.World) { w.Hosts["pve3"].VMs[203].Unreachable = true },
			health: assess.Unhealthy, reason: "neither",
		},
		{
			name:   "mute on a host just up",
			happen: func(w *plantest.World) { w.Hosts["pve3"].VMs[203].Unreachable = true; w.Hosts["pve3"].Uptime = 60e9 },
			health: assess.Booting, reason: "SSH",
		},
		{
			name: "k3s down", happen: func(w *plantest.World) { w.Hosts["pve3"].VMs[203].Active = false },
			health: assess.Unhealthy, reason: "k3s does not run",
		},
		{
			name: "API down", happen: func(w *plantest.World) { w.Hosts["pve2"].VMs[202].Active = false },
			health: assess.Unknown, reason: "the k3s API does not respond",
		},
		{
			name: "standby",
			happen: func(w *plantest.World) {
				w.Spec.Guests["k3s-3"].State = spec.StateStopped
				w.Hosts["pve3"].VMs[203].Power = homelabv1.Power_POWER_STOPPED
			},
			health: assess.Standby, reason: "",
		},
		{
			name: "somebody else's", happen: func(w *plantest.World) { w.Hosts["pve3"].VMs[203].Mark = "" },
			health: assess.Unknown, reason: "not",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := twoServers()
			w.Apply(w.Plan(), alwaysSucceed)
			c.happen(w)

			s := assess.Of(w.Desired(), w.Observed(), w.Now).Guests[2].Condition
			expect.Equal(t, "health", s.Health, c.health)
			wantReason(t, s.Reason, c.reason)
		})
	}
}

func TestInitIsRecheckedBeforeItRuns(t *testing.T) {
	w := twoServers()
	blocked := func() string { return plan.WhyInitBlocked(w.Desired(), w.Observed(), nil, w.Now) }
	if why := blocked(); why != "" {
		t.Errorf("nothing is there, and a cluster may not be started: %s", why)
	}

	vm := w.AddGuestVM("k3s-2", 202)
	vm.Power = homelabv1.Power_POWER_RUNNING
	w.Hosts["pve2"].Steps = []*homelabv1.StepInFlight{{Step: "boot/pve2/k3s-2", Guest: "k3s-2"}}
	if why := blocked(); why != "" {
		t.Errorf("k3s-2 is at its first boot, and a cluster may not be started: %s", why)
	}

	w.Records["k3s-2"] = records.Guest{Host: "pve2", VMID: 202, UUID: vm.UUID, Generation: 1} // recovered from its mark
	if why := blocked(); !strings.Contains(why, "k3s-2") {
		t.Errorf("nobody knows what k3s-2 holds: %q", why)
	}

	w.Hosts["pve2"].Steps = nil
	w.StartGuest(vm)
	if why := blocked(); why != "" {
		t.Errorf("k3s-2 was looked into: %s", why)
	}

	vm.Data = true
	if why := blocked(); !strings.Contains(why, "k3s was found on k3s-2") {
		t.Errorf("k3s-2 holds data: %q", why)
	}

	vm.Data = false
	w.Hosts["pve1"].Off = true
	if why := blocked(); !strings.Contains(why, "pve1") {
		t.Errorf("pve1 is silent: %q", why)
	}
}

func TestSharesOfMemoryAreResolvedOnce(t *testing.T) {
	w := twoServers()
	w.Spec.Guests["k3s-1"].Memory = spec.Memory{Percent: 50}
	w.Spec.Hosts["pve1"].Reserve.Memory = 4 << 30
	sizes := assess.Of(w.Desired(), w.Observed(), w.Now).MemorySizes()
	expect.Equal(t, "memory of k3s-1", sizes["k3s-1"], 30<<30)
	expect.Equal(t, "memory of k3s-2", sizes["k3s-2"], 4<<30)

	w.Records["k3s-1"] = records.Guest{Host: "pve1", VMID: 201, MemoryBytes: 8 << 30}
	if got := assess.Of(w.Desired(), w.Observed(), w.Now).MemorySizes()["k3s-1"]; got != 8<<30 {
		t.Errorf("memory of k3s-1 = %d, want the recorded 8 GiB", got)
	}
}

// Make must not modify its input, because other goroutines read the input concurrently.
func TestMakeDoesNotModifyItsArguments(t *testing.T) {
	w := twoServers()
	w.Apply(w.Plan(), func(s *homelabv1.Step) plantest.Outcome {
		if s.GetAction() == homelabv1.Action_ACTION_JOIN {
			return plantest.Killed
		}
		return plantest.Succeeds
	})

	want := w.Desired()
	seen := w.Observed()
	before := map[string]proto.Message{}
	for name, h := range seen.Hosts {
		before[name] = proto.Clone(h.Observation)
		for guest, l := range h.Probes {
			before[name+"/"+guest] = proto.Clone(l)
		}
	}

	p := plan.Make(want, seen, w.Now)
	for _, s := range p.GetSteps() { // the plan must not share memory with the input either
		s.After = append(s.After, "x")
		s.Reason = "x"
	}

	for name, h := range seen.Hosts {
		if !proto.Equal(before[name], h.Observation) {
			t.Errorf("what was seen of %s has changed", name)
		}
		for guest, l := range h.Probes {
			if !proto.Equal(before[name+"/"+guest], l) {
				t.Errorf("the look into %s has changed", guest)
			}
		}
	}
}

func TestNodesAreIdentifiedByNameOrAddress(t *testing.T) {
	probe := &homelabv1.K3SLook{Etcd: &homelabv1.EtcdView{Known: plantest.Yes(), Members: []*homelabv1.EtcdMember{
		{Id: "1", Name: "k3s-1-0a1b2c3d"},
		{Id: "2", Name: "k3s-1-gpu-0a1b2c3d"},
		{Id: "3", PeerUrls: []string{"https://10.0.0.3:2380"}},
		{Id: "4", Name: "k3s-4-11111111", Learner: true},
		{Id: "5", Name: "k3s-4-22222222"},
		{Id: "6", PeerUrls: []string{"https://[fd00::6]:2380"}},
	}}}
	w := twoServers()
	c := assess.ClusterOf(w.Desired(), assess.Observed{External: probe})
	for _, x := range []struct{ node, address, id string }{
		{"k3s-1", "", "1"}, {"k3s-1-gpu", "", "2"}, {"k3s", "", ""}, {"new", "10.0.0.3", "3"}, {"new", "10.0.0.30", ""}, {"new", "fd00::6", "6"}, {"k3s-4", "", "5"},
	} {
		if got := c.EtcdMember(x.node, []string{x.address}); got.GetId() != x.id {
			t.Errorf("member of %s at %q: %v, want %q", x.node, x.address, got, x.id)
		}
	}
}
