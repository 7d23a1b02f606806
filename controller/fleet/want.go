package fleet

import (
	"fmt"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// droppedTimeout bounds each wait for a guest that the Spec no longer names.
const droppedTimeout = 10 * time.Minute

// wantOfDroppedGuest describes a guest that the Spec no longer names, from its record alone. That is enough to stop the
// guest, remove it from the cluster, and destroy it.
func (s Signer) wantOfDroppedGuest(sp *spec.Spec, rec records.Guest) *homelabv1.GuestWant {
	want := &homelabv1.GuestWant{
		Identity: s.Identity(rec), Hardware: &homelabv1.Hardware{Name: rec.Name, MemoryBytes: rec.MemoryBytes},
		User: rec.User, NodeName: rec.NodeName, HostKeys: rec.HostKeys, MachineId: rec.MachineID, KnownAddresses: rec.Addresses,
		BootTimeout: durationpb.New(droppedTimeout), CloudInitTimeout: durationpb.New(droppedTimeout), JoinTimeout: durationpb.New(droppedTimeout),
		K3S: rec.Role != "", OwnCni: sp.OwnCNI(),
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

// GuestWant returns the desired state of a guest, from the Spec and the guest's record.
func (s Signer) GuestWant(sp *spec.Spec, rec records.Guest) (*homelabv1.GuestWant, error) {
	g := rec.AsCreated(sp.Guests[rec.Name])
	if g == nil {
		return s.wantOfDroppedGuest(sp, rec), nil
	}

	host := sp.Hosts[rec.Host] // the present host, also when the Spec moves the guest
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
		if rec.IsNICUnused(i) {
			nic.Address = ""
			nic.Gateway = ""
			nic.Subnet = ""
		} else if rec.UUID != "" {
			nic.NextAddress = change.NextAddress(rec.GuestSettings, i, sp.Guests[rec.Name].NICs[i].Address)
		}
	}

	images, _ := host.Storage("images")
	snippets, _ := host.Storage("snippets")
	return &homelabv1.GuestWant{
		Identity: s.Identity(rec), Hardware: hardware, Image: specImage(sp, g.Image),
		ImagesStorage: images, SnippetsStorage: snippets,
		User: g.User, AuthorizedKeys: g.SSHKeys, NodeName: g.NodeName(), Verify: g.Verify, CloudInit: g.CloudInit,
		BootTimeout:      durationpb.New(g.Timeouts.Boot),
		CloudInitTimeout: durationpb.New(g.Timeouts.CloudInit),
		JoinTimeout:      durationpb.New(g.Timeouts.Join),
		VerifyTimeout:    durationpb.New(g.Timeouts.Verify),
		HostKeys:         rec.HostKeys, MachineId: rec.MachineID, KnownAddresses: rec.Addresses,
		DiskUuid: rec.Disk.UUID, DiskGeneration: rec.Disk.Generation, TakesBack: !rec.IsBeforeFirstBoot(),
		K3S:    g.K3s != nil,
		OwnCni: sp.OwnCNI(), Proxy: sp.ProxyOf(g),
	}, nil
}

// specImage returns the source of an image of the Spec, or nil if the Spec has no such image.
func specImage(sp *spec.Spec, name string) *homelabv1.ImageSource {
	i := sp.Images[name]
	if i == nil {
		return nil
	}
	return ImageSource(i, records.Image{SHA256: i.SHA256})
}

func protoDisks(disks []records.Disk) []*homelabv1.Disk {
	var list []*homelabv1.Disk
	for _, d := range disks {
		list = append(list, &homelabv1.Disk{Slot: d.Slot, Storage: d.Storage, SizeBytes: d.Size})
	}
	return list
}

// K3sWant returns the k3s settings of a guest, without the server to join through.
func K3sWant(sp *spec.Spec, g *spec.Guest, cluster *homelabv1.ClusterRecord) (*homelabv1.K3SWant, error) {
	if sp.K3s == nil || g == nil || g.K3s == nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the guest is not a k3s node in the Spec")
	}

	want := &homelabv1.K3SWant{
		Role: assess.ProtoRole(g), Version: sp.K3s.Version, Labels: g.K3s.LabelList(), Taints: g.K3s.Taints,
		Script: sp.K3s.Source.Script, Binary: sp.K3s.Source.Binary, Images: sp.K3s.Source.Images, Releases: sp.K3s.Source.Releases,
	}
	if !cluster.GetStale() {
		want.CaHash = cluster.GetCaHash()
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
