package selftest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// The sizes of the guests. A server and two workers fit into 4 GiB.
const (
	serverMemory = spec.SmallMemory
	otherMemory  = spec.GiB
	systemDisk   = 10 * spec.GiB // the largest image of the catalogue needs that
	dataDisk     = spec.GiB
)

// longestSoak is enough, because the cluster has no applications that need time to fail.
const longestSoak = 5 * time.Second

// guestPrefix begins the name of each guest of the test.
const guestPrefix = "hl-selftest-"

func guestName(kind string, number int) string { return fmt.Sprint(guestPrefix, kind, "-", number) }

// Model is the user's Spec, from which the test takes its image, storages, network and k3s.
type Model struct {
	// Spec may be short. If Spec includes the automatically assigned values, Written has its address ranges.
	Spec, Written *spec.Spec
	// From says where it is from, for people.
	From string
	// IsFile is true for a file, whose image no stored Spec may know yet.
	IsFile bool
}

// modelGuest returns the guest whose settings the test copies: a server, or any guest, or the defaults.
func (m Model) modelGuest() *spec.Guest {
	like := m.Spec.Defaults
	for _, name := range slices.Backward(m.Spec.GuestNames()) {
		if g := m.Spec.Guests[name]; g.IsServer() || !like.IsServer() {
			like = g
		}
	}
	return like
}

func (m Model) nodesHaveDataDisks() bool {
	return slices.ContainsFunc(m.Spec.GuestNames(), func(name string) bool {
		return m.Spec.Guests[name].IsK3sNode() && len(m.Spec.Guests[name].DataDisks) > 0
	})
}

// networkName returns the name of the test's network, or "" if the controller chooses it.
func (m Model) networkName() string {
	if nics := m.modelGuest().NICs; len(nics) > 0 {
		return nics[0].Network
	}
	if names := m.Spec.NetworkNames(); len(names) == 1 {
		return names[0]
	}
	return ""
}

func (m Model) addresses() spec.AddressRange { return m.Written.RangeOf(m.networkName()) }

// systemDiskSize returns the size of a system disk. Only the user's size is known to hold the user's own image.
func (m Model) systemDiskSize() int64 {
	g := m.modelGuest()
	if _, named := catalogue.Find(g.Image); named || (g.Image == "" && len(m.Spec.Images) == 0) {
		return min(cmp.Or(g.Disk, systemDisk), systemDisk)
	}
	return cmp.Or(g.Disk, spec.DefaultDisk)
}

// storageKinds returns the kinds of storage on which the user has disks on a host.
func (m Model) storageKinds(host string) []string {
	kinds := []string{"disks"}
	if h := m.Spec.Hosts[host]; h != nil {
		kinds = append(kinds, slices.DeleteFunc(slices.Sorted(maps.Keys(h.Storages)), func(kind string) bool {
			return slices.Contains([]string{"disks", "images", "snippets", "iso"}, kind)
		})...)
	}
	return kinds
}

// document is the temporary Spec. It has only these keys, so nothing else of the user's can get into it.
type document struct {
	APIVersion string                `yaml:"apiVersion"`
	Name       string                `yaml:"name"`
	Protect    *yaml.Node            `yaml:"protect,omitempty"`
	VMIDs      *yaml.Node            `yaml:"vmids,omitempty"`
	Networks   map[string]networkDoc `yaml:"networks,omitempty"`
	Hosts      map[string]*yaml.Node `yaml:"hosts"`
	Images     map[string]imageDoc   `yaml:"images,omitempty"`
	Defaults   defaultsDoc           `yaml:"defaults"`
	Guests     map[string]guestDoc   `yaml:"guests"`
	K3s        *clusterDoc           `yaml:"k3s,omitempty"`
}

type networkDoc struct {
	Subnet  *yaml.Node `yaml:"subnet,omitempty"`
	Range   *yaml.Node `yaml:"range,omitempty"`
	Gateway *yaml.Node `yaml:"gateway,omitempty"`
	DNS     *yaml.Node `yaml:"dns,omitempty"`
	VLAN    int        `yaml:"vlan,omitempty"`
	MTU     int        `yaml:"mtu,omitempty"`
}

type imageDoc struct {
	URL       string   `yaml:"url,omitempty"`
	Mirrors   []string `yaml:"mirrors,omitempty"`
	Checksums string   `yaml:"checksums,omitempty"`
	SHA256    string   `yaml:"sha256,omitempty"`
	SHA512    string   `yaml:"sha512,omitempty"`
	Template  int      `yaml:"template,omitempty"`
	Host      string   `yaml:"host,omitempty"`
}

type defaultsDoc struct {
	Image    string            `yaml:"image,omitempty"`
	User     string            `yaml:"user,omitempty"`
	SSHKeys  []string          `yaml:"sshKeys,omitempty"`
	Networks []string          `yaml:"networks,omitempty"`
	Firmware spec.Firmware     `yaml:"firmware,omitempty"`
	Machine  string            `yaml:"machine,omitempty"`
	Options  map[string]string `yaml:"options,omitempty"`
	Timeouts map[string]string `yaml:"timeouts"`
	Disk     string            `yaml:"disk"`
	Clone    spec.Clone        `yaml:"clone"`
	Backup   spec.Backup       `yaml:"backup"`
	Policy   spec.Policy       `yaml:"onUnhealthy"`
}

type guestDoc struct {
	Host      string        `yaml:"host,omitempty"`
	CPUs      int           `yaml:"cpus"`
	Memory    string        `yaml:"memory"`
	Keep      string        `yaml:"keep"`
	DataDisks []dataDiskDoc `yaml:"dataDisks,omitempty"`
	K3s       *nodeDoc      `yaml:"k3s,omitempty"`
}

type dataDiskDoc struct {
	Storage string `yaml:"storage"`
	Size    string `yaml:"size"`
	Mount   string `yaml:"mount"`
}

type nodeDoc struct {
	Role spec.Role `yaml:"role"`
}

type clusterDoc struct {
	Version      string                `yaml:"version"`
	CheckUpdates bool                  `yaml:"checkUpdates"`
	Source       *yaml.Node            `yaml:"source,omitempty"`
	Registries   *yaml.Node            `yaml:"registries,omitempty"`
	Env          *yaml.Node            `yaml:"env,omitempty"`
	Config       map[string]*yaml.Node `yaml:"config"`
	Snapshots    map[string]int        `yaml:"snapshots"`
}

// baseSpec returns the temporary Spec without guests. It makes no template, which the user's guests would keep alive.
func (m Model) baseSpec(hosts []string) document {
	sp := m.Spec
	like := m.modelGuest()
	d := document{
		APIVersion: spec.APIVersion, Name: spec.SelftestName, Protect: sp.WrittenValue("protect"), VMIDs: sp.WrittenValue("vmids"),
		Networks: map[string]networkDoc{}, Hosts: map[string]*yaml.Node{}, Images: map[string]imageDoc{},
		Defaults: defaultsDoc{
			Image: like.Image, SSHKeys: like.SSHKeys, Firmware: like.Firmware, Machine: like.Machine, Timeouts: timeouts(like.Timeouts),
			Disk: spec.FormatSize(m.systemDiskSize()), Clone: spec.CloneOff, Backup: spec.BackupExclude,
			Policy: spec.PolicyRecreate, // testStuckVM needs a recreation
		},
	}

	if like.Own["user"] || sp.WrittenValue("defaults", "user") != nil {
		d.Defaults.User = like.User
	}
	if cpu := like.Options["cpu"]; cpu != "" {
		d.Defaults.Options = map[string]string{"cpu": cpu}
	}
	if name := m.networkName(); name != "" {
		d.Defaults.Networks = []string{name}
	}

	for name, n := range sp.Networks {
		of := func(key string) *yaml.Node { return sp.WrittenValue("networks", name, key) }
		d.Networks[name] = networkDoc{of("subnet"), m.Written.WrittenValue("networks", name, "range"), of("gateway"), of("dns"), n.VLAN, n.MTU}
	}
	for _, name := range hosts {
		d.Hosts[name] = cmp.Or(sp.WrittenValue("hosts", name), &yaml.Node{Kind: yaml.MappingNode})
	}
	for name, i := range sp.Images {
		if i.Type == spec.ImageDisk && cmp.Or(like.Image, name) == name {
			d.Images[name] = imageDoc{i.URL, i.Mirrors, i.Checksums, i.SHA256, i.SHA512, i.Template, i.Host}
		}
	}
	return d
}

func timeouts(t spec.Timeouts) map[string]string {
	all := map[string]string{"soak": min(t.Soak, longestSoak).String()}
	for key, timeout := range map[string]time.Duration{"boot": t.Boot, "cloudInit": t.CloudInit, "join": t.Join, "unwellAfter": t.UnwellAfter} {
		if timeout > 0 {
			all[key] = timeout.String()
		}
	}
	return all
}

// k3sSection returns the section k3s. Of the user's settings it has those that decide whether k3s can be fetched and fits the network.
func (m Model) k3sSection(version string) *clusterDoc {
	of := func(keys ...string) *yaml.Node { return m.Spec.WrittenValue(append([]string{"k3s"}, keys...)...) }
	c := &clusterDoc{
		Version: version, Source: of("source"), Registries: of("registries"), Env: of("env"), Snapshots: map[string]int{"every": 0},
		Config: map[string]*yaml.Node{"disable": {Kind: yaml.SequenceNode}},
	}

	for _, addOn := range []string{"gateway-api-crd", "metrics-server", "servicelb", "traefik"} {
		c.Config["disable"].Content = append(c.Config["disable"].Content, &yaml.Node{Kind: yaml.ScalarNode, Value: addOn})
	}
	for _, key := range []string{"cluster-cidr", "service-cidr", "cluster-dns", "flannel-backend", "system-default-registry"} {
		// Without flannel, the user's network comes from a manifest.
		if value := cmp.Or(of("servers", "config", key), of("config", key)); value != nil && value.Value != "none" {
			c.Config[key] = value
		}
	}
	return c
}

// diskGuest returns a guest without k3s, with a data disk on each of the user's storages of a host.
func (m Model) diskGuest(host string) guestDoc {
	g := guestDoc{Host: host, CPUs: 1, Memory: spec.FormatSize(otherMemory), Keep: "1d"}
	for _, kind := range m.storageKinds(host) {
		g.DataDisks = append(g.DataDisks, dataDiskDoc{kind, spec.FormatSize(dataDisk), "/mnt/" + kind})
	}
	return g
}

// nodeGuest returns a guest of the cluster. The controller places it if host is empty.
func (m Model) nodeGuest(role spec.Role, host string) guestDoc {
	g := guestDoc{Host: host, CPUs: 1, Memory: spec.FormatSize(otherMemory), Keep: "0", K3s: &nodeDoc{role}}
	if m.nodesHaveDataDisks() {
		g.DataDisks = []dataDiskDoc{{"disks", spec.FormatSize(dataDisk), k3s.StorageDir}}
	}
	if role == spec.RoleServer {
		g.CPUs = spec.DefaultCPUs
		g.Memory = spec.FormatSize(serverMemory)
	}
	return g
}
