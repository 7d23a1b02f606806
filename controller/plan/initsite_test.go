package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/cli/firstspec/firstspectest"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/resolve"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// site is a homelab that runs k3s without homelab.
type site struct {
	seen   assess.Observed
	hosts  []*homelabv1.HostStatus
	probes map[int32]*homelabv1.K3SLook
	nodes  []*homelabv1.Node
	steps  []string // the adoptions that are due
}

// drawHost gives a host the LAN on any bridge, and perhaps the WAN on vmbr0. It returns the LAN's bridge.
func (s *site) drawHost(t *rapid.T, name string, n int) string {
	obs := s.seen.Hosts[name].Observation
	lan := obs.GetBridges()[0]
	lan.VlanAware = fact.Yes("")
	lan.Networks = []*homelabv1.HostNetwork{{Address: fmt.Sprintf("192.0.2.%d/24", 10+n), Gateway: "192.0.2.1"}}
	if rapid.Bool().Draw(t, "WAN on vmbr0") {
		wan := proto.CloneOf(lan)
		wan.Networks = []*homelabv1.HostNetwork{{Address: "203.0.113.2/24", Gateway: "203.0.113.1"}}
		lan.Name = "vmbr25gbe"
		obs.Bridges = append(obs.Bridges, wan)
	}
	if rapid.IntRange(0, 3).Draw(t, "no address on the LAN's bridge") == 0 {
		lan.Networks = nil
	}
	s.hosts = append(s.hosts, &homelabv1.HostStatus{Name: name, State: homelabv1.HostState_HOST_STATE_ONLINE, Observation: obs})
	return lan.GetName()
}

// drawVM adds a VM. The first is a running server.
func (s *site) drawVM(t *rapid.T, host, bridge string, vlan int32) {
	n := int32(len(s.probes))
	vmid := 100 + n
	address := fmt.Sprintf("%s.%d", map[int32]string{0: "192.0.2", 30: "198.51.100"}[vlan], 100+n)
	mtu := rapid.SampledFrom([]int32{0, 0, 1400}).Draw(t, "mtu")
	nics := []*homelabv1.Nic{{Bridge: bridge, Vlan: vlan, Mac: fmt.Sprintf("BC:24:11:00:00:%02X", n), Mtu: mtu}}
	if rapid.Bool().Draw(t, "static") {
		nics[0].Address = address + "/24"
	}
	if rapid.Bool().Draw(t, "an interface without an address") {
		nics = append(nics, &homelabv1.Nic{Bridge: "vmbr0", Mac: fmt.Sprintf("BC:24:11:00:01:%02X", n)})
	}

	name := rapid.SampledFrom([]string{"k3s", "Node.1", "007", fmt.Sprint("vm", n)}).Draw(t, "name")
	disk := &homelabv1.Disk{Slot: "scsi0", Storage: s.seen.Hosts[host].Observation.GetStorages()[0].GetName(), SizeBytes: 8 * spec.GiB}
	vm := &homelabv1.VirtualMachine{
		Vmid: vmid, Name: name, Uuid: fmt.Sprintf("abcdef00-0000-4000-8000-%012d", n), Readable: fact.Yes(""), Disks: []*homelabv1.Disk{disk},
		Power: homelabv1.Power_POWER_RUNNING, GuestAgent: fact.Yes(""), Addresses: []string{address}, Cpus: 2, MemoryBytes: spec.GiB,
		Hardware: &homelabv1.Hardware{Name: name, Cpus: 2, MemoryBytes: spec.GiB, SystemDisk: disk, Nics: nics},
	}
	for _, nic := range nics {
		vm.Macs = append(vm.Macs, nic.GetMac())
		vm.Bridges = append(vm.Bridges, nic.GetBridge())
	}
	obs := s.seen.Hosts[host].Observation
	obs.Vms = append(obs.Vms, vm)

	probe := &homelabv1.K3SLook{Looked: fact.Yes(""), InterfaceAddresses: map[string]string{nics[0].GetMac(): address + "/24"}}
	probe.System = &homelabv1.GuestSystem{Dns: []string{rapid.SampledFrom([]string{"192.0.2.1", "192.0.2.53"}).Draw(t, "dns")}}
	s.probes[vmid] = probe
	role := homelabv1.Role_ROLE_SERVER
	if n > 0 {
		role = rapid.SampledFrom([]homelabv1.Role{role, homelabv1.Role_ROLE_AGENT, homelabv1.Role_ROLE_UNSPECIFIED}).Draw(t, "role")
	}
	if role != homelabv1.Role_ROLE_UNSPECIFIED {
		node := &homelabv1.Node{Name: fmt.Sprint("node", n), SystemUuid: vm.GetUuid(), Server: role == homelabv1.Role_ROLE_SERVER, Address: address}
		probe.Version = "v1.35.0+k3s1"
		probe.Installation = &homelabv1.K3SInstallation{Role: role, NodeName: node.GetName(), CaHash: "abc", Layout: homelabv1.K3SLayout_K3S_LAYOUT_FOREIGN}
		s.nodes = append(s.nodes, node)
		s.steps = append(s.steps, fmt.Sprint("ACTION_ADOPT ", vmid))
	}

	isReachableWhenOff := len(nics) == 1 || nics[0].GetAddress() != "" // otherwise nothing tells on which interface its Node's address is
	if n > 0 && isReachableWhenOff && rapid.Bool().Draw(t, "off") {
		vm.Power = homelabv1.Power_POWER_STOPPED
		vm.Addresses = nil
		s.probes[vmid] = &homelabv1.K3SLook{Looked: fact.Unknown("the VM is not running")}
	}
}

func TestSpecOfAnySiteIsValidAndItsPlanOnlyAdopts(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		bare := &spec.Spec{Hosts: map[string]*spec.Host{}}
		for i := range rapid.IntRange(1, 3).Draw(t, "hosts") {
			bare.Hosts[fmt.Sprint("pve", i+1)] = &spec.Host{Enabled: true}
		}
		w := plantest.New(bare)
		s := &site{seen: w.Observed(), probes: map[int32]*homelabv1.K3SLook{}}
		vlan := rapid.SampledFrom([]int32{0, 30}).Draw(t, "vlan")
		for i, host := range bare.HostNames() {
			bridge := s.drawHost(t, host, i)
			for range rapid.IntRange(max(1-i, 0), 3).Draw(t, "VMs") {
				s.drawVM(t, host, bridge, vlan)
			}
		}
		s.probes[100].Nodes = &homelabv1.NodesView{Nodes: s.nodes}

		text, err := firstspectest.SpecOfSite(plantest.Fleet, s.hosts, s.probes)
		if err != nil {
			t.Fatal(err)
		}
		short, faults := spec.Parse("homelab.yaml", text)
		if faults.Err() != nil {
			t.Fatalf("%v\n%s", faults.Err(), text)
		}
		chosen := resolve.Resolve(resolve.Input{Spec: short, Hosts: s.seen.Hosts, Now: w.Now})
		if chosen.Choices == nil {
			t.Fatalf("the plan asks: %v\n%s", chosen.Questions, text)
		}
		if w.Spec, faults = short.Complete(chosen.Choices); faults.Err() != nil {
			t.Fatalf("the Spec is not complete: %v\n%s", faults.Err(), text)
		}

		want := w.Desired()
		want.Inspection.K3s = map[string]*homelabv1.K3SLook{}
		for name, g := range w.Spec.Guests {
			want.Inspection.K3s[name] = s.probes[int32(g.VMID)]
		}
		p := plan.Make(want, s.seen, w.Now)
		var steps []string
		for _, step := range p.GetSteps() {
			steps = append(steps, fmt.Sprint(step.GetAction(), " ", step.GetVmid()))
		}
		slices.Sort(steps)
		if !slices.Equal(steps, s.steps) || len(plan.Obstacles(p)) > 0 || strings.Contains(render(p), "differs") {
			t.Fatalf("want only %q, got:\n%s\n%s", s.steps, render(p), text)
		}
	})
}
