package fleet

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// Signer makes identities: a guest's names and numbers with the mark over them.
type Signer struct {
	fleet string
	Key   mark.Key
}

// NewSigner returns the signer of a fleet.
func NewSigner(fleet string, key mark.Key) Signer { return Signer{fleet: fleet, Key: key} }

// Identity is the identity of a guest's VM, with its mark.
func (s Signer) Identity(g records.Guest) *homelabv1.Identity {
	return &homelabv1.Identity{
		Fleet: s.fleet, Guest: g.Name, Generation: g.Generation, Vmid: g.VMID, Uuid: g.UUID,
		Mark: mark.Make(s.Key, s.fleet, g.Name, g.VMID, g.UUID, g.Generation),
	}
}

// Holder is the identity of the VM that keeps data disks of a guest. It is made
// in one generation of the guest and outlives it, so it names that one.
func (s Signer) Holder(g records.Guest) *homelabv1.Identity {
	return s.Identity(records.Guest{Name: plan.HolderName(g.Name), VMID: g.Holder.VMID, UUID: g.Holder.UUID, Generation: g.Holder.Generation})
}

// droppedTimeout is how long a guest that the Spec no longer names may take for
// whatever is left to be done with it.
const droppedTimeout = 10 * time.Minute

// dropped is a guest that the Spec no longer names, from what is remembered of it
// alone: enough to stop it, take it out of the cluster and remove it.
func (s Signer) dropped(sp *spec.Spec, rec records.Guest) *homelabv1.GuestWant {
	want := &homelabv1.GuestWant{
		Identity: s.Identity(rec), Hardware: &homelabv1.Hardware{Name: rec.Name, MemoryBytes: rec.MemoryBytes},
		User: rec.User, NodeName: rec.NodeName, HostKeys: rec.HostKeys, MachineId: rec.MachineID, KnownAddresses: rec.Addresses,
		BootTimeout: durationpb.New(droppedTimeout), CloudInitTimeout: durationpb.New(droppedTimeout), JoinTimeout: durationpb.New(droppedTimeout),
		K3S: rec.Role != "",
	}
	for _, mac := range rec.MACs {
		want.Hardware.Nics = append(want.Hardware.Nics, &homelabv1.Nic{Mac: mac})
	}
	want.Hardware.DataDisks = protoDisks(rec.DataDisks)
	if host := sp.Hosts[rec.Host]; host != nil {
		want.ImagesStorage, _ = host.Storage("images")
		want.SnippetsStorage, _ = host.Storage("snippets")
	}
	return want
}

// GuestWant is a guest as it is to be, from the Spec and what is remembered of
// it. It decides on values alone.
func (s Signer) GuestWant(sp *spec.Spec, rec records.Guest) (*homelabv1.GuestWant, error) {
	g := rec.AsCreated(sp.Guests[rec.Name])
	if g == nil {
		return s.dropped(sp, rec), nil
	}
	host := sp.Hosts[rec.Host] // where it is, also when the Spec moves it
	if host == nil {
		host = sp.Hosts[g.Host]
	}
	if host == nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "guest %s: host %s is not in the Spec", g.Name, g.Host)
	}
	hardware, err := change.Hardware(sp, host, g, rec.MACs, rec.MemoryBytes)
	if err != nil {
		return nil, err
	}
	for i, nic := range hardware.GetNics() {
		if rec.Unused(i) {
			nic.Address, nic.Gateway, nic.Subnet = "", "", ""
		} else if rec.UUID != "" {
			nic.NextAddress = change.NextAddress(rec.Inside, i, sp.Guests[rec.Name].NICs[i].Address)
		}
	}
	images, _ := host.Storage("images")
	snippets, _ := host.Storage("snippets")
	return &homelabv1.GuestWant{
		Identity: s.Identity(rec), Hardware: hardware, Image: image(sp, g.Image),
		ImagesStorage: images, SnippetsStorage: snippets,
		User: g.User, AuthorizedKeys: g.SSHKeys, NodeName: g.NodeName(), Verify: g.Verify, CloudInit: g.CloudInit,
		BootTimeout:      durationpb.New(g.Timeouts.Boot),
		CloudInitTimeout: durationpb.New(g.Timeouts.CloudInit),
		JoinTimeout:      durationpb.New(g.Timeouts.Join),
		HostKeys:         rec.HostKeys, MachineId: rec.MachineID, KnownAddresses: rec.Addresses,
		DiskUuid: rec.Disk.UUID, DiskGeneration: rec.Disk.Generation,
		ReserveMemoryBytes: host.Reserve.Memory, K3S: g.K3s != nil,
	}, nil
}

// image is where an image comes from and how it is known to be right; nil when
// the Spec has none of that name.
func image(sp *spec.Spec, name string) *homelabv1.ImageSource {
	i := sp.Images[name]
	if i == nil {
		return nil
	}
	return ImageSource(i, records.Image{SHA256: i.SHA256})
}

// protoDisks are remembered disks as agents and the planner are told of them.
func protoDisks(disks []records.Disk) []*homelabv1.Disk {
	var list []*homelabv1.Disk
	for _, d := range disks {
		list = append(list, &homelabv1.Disk{Slot: d.Slot, Storage: d.Storage, SizeBytes: d.Size})
	}
	return list
}

// K3sWant is how a guest joins, but for the server it joins through.
func K3sWant(sp *spec.Spec, g *spec.Guest, cluster *homelabv1.ClusterRecord) (*homelabv1.K3SWant, error) {
	if sp.K3s == nil || g == nil || g.K3s == nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the Spec does not have it in a cluster")
	}
	want := &homelabv1.K3SWant{
		Role: ProtoRole(g), Version: sp.K3s.Version, Labels: g.K3s.LabelList(), Taints: g.K3s.Taints,
		Script: sp.K3s.Source.Script, Binary: sp.K3s.Source.Binary, Images: sp.K3s.Source.Images, CaHash: cluster.GetCaHash(),
	}
	user := sp.K3s.ConfigOf(g.K3s)
	if len(user) > 0 {
		text, err := yaml.Marshal(user)
		if err != nil {
			return nil, fmt.Errorf("k3s.config: %w", err)
		}
		want.ConfigYaml = string(text)
	}
	config := k3s.Config{Endpoint: sp.K3s.Endpoint, User: user}
	for _, name := range sp.GuestNames() {
		if s := sp.Guests[name]; s.IsServer() && s.NICs[0].Address.IsValid() {
			config.Servers = append(config.Servers, s.NICs[0].Address.Addr())
		}
	}
	want.TlsSans = config.TLSSAN()
	for _, f := range sp.K3s.FilesOf(g.K3s) {
		want.Files = append(want.Files, &homelabv1.K3SFile{Path: f.Path, Text: f.Text, Source: f.From})
	}
	if sp.K3s.VIP.IsValid() {
		want.Vip = sp.K3s.VIP.String()
	}
	return want, nil
}

// ProtoRole is a guest's role in the cluster, as agents get it.
func ProtoRole(g *spec.Guest) homelabv1.Role {
	switch {
	case g.IsServer():
		return homelabv1.Role_ROLE_SERVER
	case g.IsAgent():
		return homelabv1.Role_ROLE_AGENT
	}
	return homelabv1.Role_ROLE_UNSPECIFIED
}

// GuestAddress is where a guest's node is reached: its static address, or the
// one it was last seen with in its first network. ok is false when none is known.
func GuestAddress(sp *spec.Spec, g *spec.Guest, known []string) (addr netip.Addr, ok bool) {
	if a := g.NICs[0].Address; a.IsValid() {
		return a.Addr(), true
	}
	network := sp.Networks[g.NICs[0].Network]
	for _, text := range known {
		text, _, _ = strings.Cut(text, "/")
		a, err := netip.ParseAddr(text)
		if err == nil && a.Is4() && (network == nil || !network.Subnet.IsValid() || network.Subnet.Contains(a)) {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// DataDisks are the disks of a guest of the Spec that outlive it; without those
// whose storage its host does not name.
func DataDisks(sp *spec.Spec, g *spec.Guest) []records.Disk {
	var disks []records.Disk
	for _, d := range g.DataDisks {
		if storage, ok := sp.Hosts[g.Host].Storage(d.Storage); ok {
			disks = append(disks, records.Disk{Slot: d.Slot, Storage: storage, Size: d.Size})
		}
	}
	return disks
}

// RoleOf is a guest's role in the cluster; empty for none.
func RoleOf(g *spec.Guest) spec.Role {
	if g.K3s == nil {
		return ""
	}
	return g.K3s.Role
}

// AttachedDisks are those of the disks that a VM has.
func AttachedDisks(disks []records.Disk, vm *homelabv1.VirtualMachine) []records.Disk {
	return slices.DeleteFunc(disks, func(d records.Disk) bool {
		return !slices.ContainsFunc(vm.GetDisks(), func(have *homelabv1.Disk) bool { return have.GetSlot() == d.Slot })
	})
}
