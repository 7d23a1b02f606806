// Package spec parses homelab.yaml into a Spec, the desired state as Go types. It reports all
// errors in the file at once, each with its line and column.
//
// The package is pure: it reads no files and contacts no hosts. The planner checks whether a
// bridge, storage or VMID exists, by comparing the Spec with the observed state.
package spec

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/window"
)

// APIVersion is the only apiVersion that Parse accepts.
const APIVersion = "homelab/v1"

// A Spec is a valid homelab.yaml. Treat it as read-only, because guests may share values that came
// from `defaults` or from a count.
type Spec struct {
	File       string // name given to Parse, for messages
	APIVersion string
	Name       string
	Was        string      `json:"-"` // the earlier name of a Spec that is renamed
	Protect    []VMIDRange // VMIDs that nothing may touch, sorted
	VMIDs      VMIDRange   // for guests without a vmid; zero if unset
	Templates  VMIDRange   // for templates; DefaultTemplates if unset
	Heal       Heal
	Networks   map[string]*Network
	Hosts      map[string]*Host
	Images     map[string]*Image
	Guests     map[string]*Guest
	Defaults   *Guest   `json:"-"` // what each guest inherits; it has no name and no host
	K3s        *K3s     // nil when the file has no k3s section
	Backups    *Backups `json:",omitempty"` // nil when backups stay on the hosts
	// Window is when the controller updates the guests by itself; nil for never.
	Window *window.Window `json:",omitempty"`

	// Open is nil if the Spec is complete. Otherwise it is short, and only Complete makes it a Spec that can be planned.
	Open *Open `json:"-"`
	// LeftDisks comes from the Choices that completed the Spec, and is passed on to the next automatic assignment.
	LeftDisks LeftDisks `json:"-"`
	// Unplaced are the guests of the short Spec that automatic assignment skipped, sorted by name.
	Unplaced []*Guest `json:"-"`

	// Warnings are problems that do not make the Spec invalid, such as an even number of servers.
	Warnings Faults
	// Misread are the values of a stored Spec that do not mean what was written. See ParseStored.
	Misread Faults `json:"-"`

	root *yaml.Node // the document with its aliases resolved, for Line
	// choices has the automatically assigned values of the guests. root lacks their hosts and addresses.
	choices map[string]GuestChoice
	// assignedImages are the images that the file does not define.
	assignedImages map[string]ImageChoice
}

// Heal selects whether the controller repairs guests automatically.
type Heal string

// The values of heal. The default is HealOff.
const (
	HealOff  Heal = "off"
	HealAuto Heal = "auto"
)

// A VMIDRange is the inclusive range from First to Last. The zero range is empty.
type VMIDRange struct{ First, Last int }

// A Network is a logical network. Each host maps it to a bridge.
type Network struct {
	Name    string
	Subnet  netip.Prefix // host bits are zero
	Gateway netip.Addr   // zero if unset
	DNS     []netip.Addr
	Search  []string // domains
	VLAN    int      // tag 1-4094, 0 for none
	MTU     int      // bytes, BridgeMTU, or 0 if unset
}

// BridgeMTU is the MTU by which Proxmox means that of the bridge.
const BridgeMTU = 1

// A Host is a Proxmox machine.
type Host struct {
	Name     string
	Address  netip.Addr // zero if unset
	Enabled  bool
	Bridges  map[string]string // network -> bridge
	Storages map[string]string // kind (disks, images, iso, snippets or custom) -> Proxmox storage
	Reserve  Reserve
	Limits   Limits
}

// Reserve is the memory and CPUs that a host keeps for itself.
type Reserve struct {
	Memory int64 // bytes
	// HasExplicitMemory is false if the host keeps the default, which depends on its hardware.
	HasExplicitMemory bool `json:"-"`
	CPUs              int
}

// Limits restrict the guests and image transfers on a host.
type Limits struct {
	CPUs   int   // maximum vCPUs per guest; 0 for no limit
	Images int64 // image transfer rate in bytes per second, each way; 0 for no limit
	New    int   // guests created concurrently; 0 derives the limit from the host's CPUs
}

// DefaultTemplates is the default VMID range for templates.
var DefaultTemplates = VMIDRange{First: 9000, Last: 9099}

// An Image is a disk image for guests, or an ISO file. At most one of Checksums, SHA256 and SHA512
// is set. If none is set, the first download is trusted.
type Image struct {
	Name      string
	Type      ImageType
	URL       string   // https, http or file
	Mirrors   []string // other URLs of the same file
	Checksums string   // URL of a list of checksums
	SHA256    string   // 64 lower-case hexadecimal digits
	SHA512    string   // 128 lower-case hexadecimal digits
	// Template is the VMID of the template whose disk is copied, in place of a URL. Host has it, and may be empty.
	Template int    `json:",omitzero"`
	Host     string `json:",omitzero"`
}

// ImageType distinguishes disk images from ISO files.
type ImageType string

// The values of an image's type. The default is ImageDisk.
const (
	ImageDisk ImageType = "disk"
	ImageISO  ImageType = "iso"
)

// K3s holds the cluster's settings.
type K3s struct {
	Version  string    // such as v1.35.0+k3s1
	Existing *Existing // nil unless the cluster was created outside homelab
	Endpoint string    // IP or name of a VIP or load balancer, "" for none
	Source   Source
	// Region is the region label of all Nodes. If it is "", Nodes get no topology labels.
	Region string `json:",omitempty"`
	// Extras are the settings that go into separate files. ManifestFiles are the manifest paths
	// that are not inlined yet: see InlineFiles.
	k3s.Extras
	ManifestFiles []string
	// Config goes verbatim into every server's config.yaml. A value is a string, a bool or a
	// []string. Numbers keep their original text, so 0644 stays 0644.
	Config map[string]any
	// Servers and Agents are the settings for all servers, and for all workers.
	Servers, Agents NodeSettings
	// Snapshots is the schedule for etcd snapshots, which are stored on the hosts.
	Snapshots Snapshots
	// Verify are shell commands that must succeed on a server, before and after a node is interrupted.
	Verify []string `json:",omitempty"`
	// OverrideBudgets is empty for the default, OverrideOutsideWindows.
	OverrideBudgets Override `json:",omitempty"`
	// NoUpdateCheck is checkUpdates: false.
	NoUpdateCheck bool `json:",omitempty"`
}

// Override says when a guest restarts although pods have not left its Node.
type Override string

// The values of k3s.overrideBudgets.
const (
	OverrideNever          Override = "never"
	OverrideOutsideWindows Override = "outside-windows"
	OverrideAlways         Override = "always"
)

// RespectsBudgets reports whether pods that stay on a Node prevent the restart of its guest. k may be nil.
func (k *K3s) RespectsBudgets(inWindow bool) bool {
	if k == nil || k.OverrideBudgets == "" {
		return inWindow
	}
	return k.OverrideBudgets == OverrideNever
}

// ChecksUpdates reports whether the channel server is asked for newer patches. Such a patch would not help a cluster
// that others upgrade, or one with a source of its own, which often has no internet.
func (k *K3s) ChecksUpdates() bool {
	return !k.NoUpdateCheck && k.Existing == nil && k.Source.Releases == "" && k.Source.ReleaseBinary()
}

// ConfigOf returns a node's k3s config: the cluster's config, overridden by the role's and the
// node's own. The result is read-only.
func (k *K3s) ConfigOf(m *K3sNode) map[string]any {
	if len(m.Config) == 0 && k.Config != nil {
		return k.Config
	}
	all := maps.Clone(k.Config)
	if all == nil {
		all = map[string]any{}
	}
	maps.Copy(all, m.Config)
	return all
}

// Snapshots configures the etcd snapshots that the controller takes automatically.
type Snapshots struct {
	Every time.Duration // 0 for never
	Keep  int           // how many of the newest to keep; at least 1
}

// DefaultSnapshots applies if the Spec has no k3s.snapshots.
var DefaultSnapshots = Snapshots{Every: 12 * time.Hour, Keep: 10}

// Existing is a server of a cluster that was created outside homelab.
type Existing struct {
	User    string
	Address netip.Addr
	Port    int    // 0 if unset
	HostKey string // authorized_keys form: type and base64
}

// Source lists where k3s is installed from. Each field is a URL (https, http, file) or the absolute
// path of a file on the hosts.
type Source struct {
	Script string // install script; defaults to https://get.k3s.io
	Binary string // "" when it comes from the release
	Images string // air-gap images, "" for none
	// Releases is the https address of a mirror of k3s's releases; "" for the official one.
	Releases string `json:",omitempty"`
	// ReleaseImages is true if the air-gap images come from the release. Images is then empty.
	ReleaseImages bool `json:",omitempty"`
}

// ReleaseBinary reports whether the hosts fetch the k3s binary from the release. Another install script may download
// another k3s, so it does that itself unless the Spec names the releases.
func (s Source) ReleaseBinary() bool {
	return s.Binary == "" && (s.Releases != "" || strings.TrimSuffix(s.Script, "/") == DefaultScript)
}

// DefaultVerifyTimeout is the default of timeouts.verify.
const DefaultVerifyTimeout = 2 * time.Minute

// Timeouts holds a guest's timeouts. Soak and Verify may be zero; the others are positive.
type Timeouts struct {
	Boot, CloudInit, Join, UnwellAfter, Soak, Drain, Verify time.Duration
}

// Contains reports whether id is in the range.
func (r VMIDRange) Contains(id int) bool {
	return r.First > 0 && r.First <= id && id <= r.Last
}

// Overlaps reports whether the two ranges share a VMID.
func (r VMIDRange) Overlaps(o VMIDRange) bool {
	return r.First > 0 && o.First > 0 && r.First <= o.Last && o.First <= r.Last
}

// String formats the range in the Spec's syntax.
func (r VMIDRange) String() string {
	if r.First == r.Last {
		return strconv.Itoa(r.First)
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// Bridge returns the host's bridge for a logical network.
func (h *Host) Bridge(network string) (bridge string, ok bool) {
	bridge, ok = h.Bridges[network]
	return bridge, ok
}

// Storage returns the host's Proxmox storage for a kind: disks, images, snippets, iso (which
// defaults to images), or a custom kind for data disks.
func (h *Host) Storage(kind string) (storage string, ok bool) {
	storage, ok = h.Storages[kind]
	if !ok && kind == "iso" {
		storage, ok = h.Storages["images"]
	}
	return storage, ok
}

// HostNames returns the sorted names of all hosts, including disabled hosts.
func (s *Spec) HostNames() []string { return sortedKeys(s.Hosts) }

// GuestNames returns the sorted names of all guests.
func (s *Spec) GuestNames() []string { return sortedKeys(s.Guests) }

// NetworkNames returns the sorted names of all networks.
func (s *Spec) NetworkNames() []string { return sortedKeys(s.Networks) }

// ImageNames returns the sorted names of all images.
func (s *Spec) ImageNames() []string { return sortedKeys(s.Images) }

// Protected reports whether a VMID is in the protect list.
func (s *Spec) Protected(vmid int) bool {
	return slices.ContainsFunc(s.Protect, func(r VMIDRange) bool { return r.Contains(vmid) })
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// BacksUp reports whether backups.storage covers a guest: it has a disk to back up, and its host is enabled.
func (s *Spec) BacksUp(guest string) bool {
	g := s.Guests[guest]
	if g == nil || s.BackupStorage() == "" {
		return false
	}
	return g.IsBackedUp() && (s.Hosts[g.Host] == nil || s.Hosts[g.Host].Enabled)
}
