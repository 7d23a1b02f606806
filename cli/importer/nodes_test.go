package importer

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// vmWithK3s returns a VM, and what an agent finds in it.
func vmWithK3s(vmid int32, role homelabv1.Role, ca, settings string) VM {
	vm := boxVM()
	vm.Vmid = vmid
	vm.Name = fmt.Sprint("vm", vmid)
	vm.Power = homelabv1.Power_POWER_RUNNING
	vm.Hardware.Nics = []*homelabv1.Nic{{Bridge: "vmbr0", Mac: fmt.Sprintf("BC:24:11:00:00:%02X", vmid)}}

	in := &homelabv1.K3SInstallation{Role: role, NodeName: vm.GetName(), CaHash: ca, SettingsYaml: settings}
	return VM{VirtualMachine: vm, Host: status().GetHosts()[0], K3s: &homelabv1.K3SLook{Looked: yes, Version: "v1.35.0+k3s1", Installation: in}}
}

func TestImportDescribesTheLargestCluster(t *testing.T) {
	server := vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "{cluster-init: true, disable: traefik, node-taint: ['a=b:NoSchedule', 'gone=x:NoExecute']}")
	server.K3s.Installation.NodeName = "master"
	server.K3s.Installation.Secrets = []string{"etcd-s3-secret-key"}
	server.K3s.Nodes = &homelabv1.NodesView{Nodes: []*homelabv1.Node{{Name: "master", Taints: []string{"a=b:NoSchedule"}}, {Name: "pi"}}}
	worker := vmWithK3s(102, homelabv1.Role_ROLE_AGENT, "a", "kubelet-arg: max-pods=9")
	unrelated := vmWithK3s(100, homelabv1.Role_ROLE_SERVER, "b", "{}")
	unread := vmWithK3s(103, homelabv1.Role_ROLE_AGENT, "", "")
	unread.K3s = &homelabv1.K3SLook{Looked: fact.Unknown("no guest agent")}

	im, err := Make(File{Name: "homelab.yaml"}, FleetInventory(status()), []VM{unrelated, server, worker, unread})
	if err != nil {
		t.Fatalf("Make: %v", err)
	}
	text, _ := im.Merged()
	sp, faults := spec.Parse("homelab.yaml", []byte(text))
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %s\n%s", faults, text)
	}

	for name, want := range map[string]string{
		"vm101": "server master [a=b:NoSchedule] map[disable:[traefik]]",
		"vm102": "agent vm102 [] map[disable:[traefik] kubelet-arg:[max-pods=9]]",
	} {
		g := sp.Guests[name]
		if got := fmt.Sprintf("%s %s %v %v", g.K3s.Role, g.NodeName(), g.K3s.Taints, sp.K3s.ConfigOf(g.K3s)); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if sp.Guests["vm100"].K3s != nil {
		t.Error("the server of another cluster has a role")
	}

	said := text + strings.Join(im.Findings, "\n")
	for _, want := range []string{"version: v1.35.0+k3s1", "etcd-s3-secret-key contains a secret", "of another cluster", "Could not check vm103 for k3s", "unmanaged: pi"} {
		if !strings.Contains(said, want) {
			t.Errorf("want %q in:\n%s", want, said)
		}
	}
}

func TestImportAddsTheClusterToTheSectionThatTheFileHas(t *testing.T) {
	file := importInto(t, parsed(t, home), vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "disable: traefik"))
	expect.Contains(t, string(file.Text), "# The cluster.\nk3s:\n  version: v1.35.0+k3s1\n  config:\n    disable:")
}

func TestStoppedVMIsTheNodeThatHasItsUUID(t *testing.T) {
	server := vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "{}")
	off := vmWithK3s(102, homelabv1.Role_ROLE_SERVER, "a", "{}")
	off.Uuid = "abc"
	off.Power = homelabv1.Power_POWER_STOPPED
	off.K3s = &homelabv1.K3SLook{Looked: fact.Unknown("the VM is not running")}
	restored := &homelabv1.VirtualMachine{Vmid: 300, Uuid: "abc"}

	for name, c := range map[string]struct {
		node  *homelabv1.Node
		other []*homelabv1.VirtualMachine
		want  int
	}{
		"its uuid":                {&homelabv1.Node{Name: "spare", Server: true, SystemUuid: "ABC"}, nil, 2},
		"only its name":           {&homelabv1.Node{Name: "vm102", Server: true, SystemUuid: "def"}, nil, 1},
		"a copy has its uuid too": {&homelabv1.Node{Name: "spare", Server: true, SystemUuid: "abc"}, []*homelabv1.VirtualMachine{restored}, 1},
	} {
		server.K3s.Nodes = &homelabv1.NodesView{Nodes: []*homelabv1.Node{c.node}}
		expect.Equal(t, "nodes with "+name, len(NodesOfLargestCluster(FleetInventory(status(c.other...)), []VM{server, off})), c.want)
	}

	server.K3s.Nodes = &homelabv1.NodesView{Nodes: []*homelabv1.Node{{Name: "spare", Server: true, SystemUuid: "abc"}}}
	file := importInto(t, File{}, server, off)
	expect.Contains(t, string(file.Text), "state: stopped\n    k3s: {role: server, name: spare}")
	expect.Absent(t, string(file.Text), "onUnhealthy")
}

func TestImportSkipsTheGuestsOfOtherSpecs(t *testing.T) {
	vm := mediaVM()
	vm.Mark = "a mark"
	fleet := status(vm)
	fleet.OtherSpecs = []*controllerv1.StatusResponse{{Spec: "staging", Guests: []*controllerv1.GuestStatus{{Uuid: vm.GetUuid()}}}}

	vms, left, err := ChooseVMs(FleetInventory(fleet), nil, 0, "")
	if err != nil {
		t.Fatalf("Choose: %v", err)
	}
	if len(vms)+len(left) > 0 {
		t.Errorf("want nothing to import, got %d VMs and %q", len(vms), left)
	}
}

// importInto adds VMs to a file, and returns the new file.
func importInto(t *testing.T, file File, vms ...VM) File {
	t.Helper()
	im, err := Make(file, FleetInventory(status()), vms)
	if err != nil {
		t.Fatalf("Make: %v", err)
	}
	text, _ := im.Merged()
	sp, faults := spec.Parse("homelab.yaml", []byte(text))
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %s\n%s", faults, text)
	}
	return File{Name: "homelab.yaml", Text: []byte(text), Spec: sp}
}

func TestImportWritesWhatARecreationNeeds(t *testing.T) {
	server := vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "{}")
	server.K3s.System = &homelabv1.GuestSystem{Os: "fedora-41", Dns: []string{"192.0.2.53"}}
	worker := vmWithK3s(102, homelabv1.Role_ROLE_AGENT, "a", "{}")
	worker.K3s.Version = "v1.36.0+k3s1"
	worker.K3s.Installation.NodeName = "w1.home.test"
	worker.K3s.System = &homelabv1.GuestSystem{
		Os: "debian-12", Packages: []string{"open-iscsi"}, Dns: []string{"192.0.2.53"},
		Mounts: []*homelabv1.DiskMount{{Slot: "scsi1", Path: "/srv/a", Supported: true, InFstab: true}, {Slot: "scsi2", Path: "/srv/b", InFstab: true}},
	}
	for _, vm := range []VM{server, worker} {
		vm.Hardware.SystemDisk = &homelabv1.Disk{Slot: "scsi0", Storage: "fast", SizeBytes: 8 * spec.GiB}
	}
	worker.Hardware.DataDisks = []*homelabv1.Disk{{Slot: "scsi1", Storage: "fast", SizeBytes: spec.GiB}, {Slot: "scsi2", Storage: "fast", SizeBytes: spec.GiB}}

	file := importInto(t, File{}, server, worker)
	g := file.Spec.Guests[file.GuestOf(worker)]
	got := []any{g.Image, g.NodeName(), g.Packages.Names, g.DataDisks[0].Mount, g.DataDisks[1].Mount, file.Spec.Networks["lan"].DNS, file.Spec.Hosts[g.Host].Storages["disks"], file.Spec.K3s.Version}
	expect.DeepEqual(t, "the Spec", fmt.Sprint(got), "[debian-12 w1.home.test [open-iscsi] /srv/a  [192.0.2.53] fast v1.35.0+k3s1]")
	expect.Contains(t, string(file.Text), "fedora-41", "scsi2 is mounted at /srv/b", "runs k3s v1.36.0+k3s1")

	server.K3s.System.Dns = []string{"192.0.2.1"}
	server.Hardware.SystemDisk.Storage = "slow"
	text := string(importInto(t, File{}, server, worker).Text)
	expect.Absent(t, text, "dns:", "disks: fast", "disks: slow")
	expect.Contains(t, text, "DNS servers 192.0.2.1", "the system disk is on slow")
}

func TestImportCompletesTheEntryOfAVMThatWasOff(t *testing.T) {
	running := vmWithK3s(101, homelabv1.Role_ROLE_AGENT, "a", "{}")
	running.Hardware.SystemDisk = &homelabv1.Disk{Slot: "scsi0", Storage: "fast", SizeBytes: 8 * spec.GiB}
	running.Hardware.DataDisks = []*homelabv1.Disk{{Slot: "scsi1", Storage: "fast", SizeBytes: spec.GiB}}
	running.K3s.System = &homelabv1.GuestSystem{
		Os: "debian-12", Packages: []string{"open-iscsi"}, Mounts: []*homelabv1.DiskMount{{Slot: "scsi1", Path: "/srv/a", Supported: true, InFstab: true}},
	}
	off := running
	off.VirtualMachine = proto.CloneOf(running.VirtualMachine)
	off.Power = homelabv1.Power_POWER_STOPPED
	off.K3s = &homelabv1.K3SLook{Looked: fact.Unknown("the VM is not running")}
	file := importInto(t, File{}, off, vmWithK3s(102, homelabv1.Role_ROLE_SERVER, "a", "{}"))
	expect.DeepEqual(t, "the guests that are not imported again", len(file.SpecWithoutUnchecked().Guests), 1)

	edits := strings.NewReplacer(
		"  vm101:\n", "  # has the photos\n  vm101:\n",
		"vmid: 101\n", "vmid: 101 # fixed\n\n    # for debugging\n    cloudInit: {packages: [htop]}\n",
		"size: 1GiB", "size: 9GiB")
	file.Text = []byte(edits.Replace(string(file.Text)))
	file.clusters = []string{"a"}
	again := importInto(t, file, running)

	g := again.Spec.Guests["vm101"]
	got := []any{len(again.SpecWithoutUnchecked().Guests), g.IsK3sNode(), g.Image, g.DataDisks[0].Mount, g.Packages.Names}
	expect.DeepEqual(t, "the Spec", fmt.Sprint(got), "[2 true debian-12 /srv/a [htop]]")
	expect.Contains(t, string(again.Text), "size: 9GiB", "# has the photos", "# fixed", "# for debugging")
}

func TestImportComparesANewNodeWithServersThatHaveAssignedVMIDs(t *testing.T) {
	for serverCA, want := range map[string]string{"a": "role: agent", "b": "of another cluster", "": uncheckedNote} {
		server := vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "{}")
		file := importInto(t, File{}, server)
		file.Spec.Guests["vm101"].VMID = 0
		fleet := status()
		fleet.Guests = []*controllerv1.GuestStatus{{Name: "vm101", Vmid: 101}}
		server.K3s.Installation.CaHash = serverCA

		vms := []VM{vmWithK3s(102, homelabv1.Role_ROLE_AGENT, "a", "{}")}
		probes := map[int32]*homelabv1.K3SLook{101: server.K3s, 102: vms[0].K3s}
		ReadK3s(vms, &file, FleetInventory(fleet), func(string, []int32) (map[int32]*homelabv1.K3SLook, error) { return probes, nil })
		expect.Contains(t, string(importInto(t, file, vms...).Text), want)
	}
}
