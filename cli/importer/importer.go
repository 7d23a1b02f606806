// Package importer writes Spec entries for existing VMs, for import and for init. It takes the controller's
// observations, or what package discover found. A setting that a Spec cannot express becomes a comment with the reason.
package importer

import (
	"cmp"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/yamlsyntax"
	"github.com/homeiac/homelab/internal/xslices"
)

// File is the Spec to which guests are added. Text is empty if there is no Spec yet.
type File struct {
	Name string
	Text []byte
	Spec *spec.Spec
	root *yaml.Node
	// clusters are the hashes of the CAs that were found on the servers of the Spec, and nodes the Nodes that those list.
	clusters []string
	nodes    []*homelabv1.Node
}

// VM is a VM to import, with its host. Role is its role in the cluster, if the controller knows it as a guest, or a Node has
// its uuid. Node is its Node; without a role, that is a Node with the VM's address.
type VM struct {
	*homelabv1.VirtualMachine
	Host *homelabv1.HostStatus
	Role homelabv1.Role
	Node string
	// K3s is nil unless ReadK3s has tried to probe the VM.
	K3s *homelabv1.K3SLook
	// Policy is the onUnhealthy that a node gets, or empty for none.
	Policy spec.Policy

	isNode      bool   // of the Spec's cluster
	nodeAddress string // of the Node that has its uuid
}

func (vm VM) wasCreatedByHomelab() bool {
	m, err := mark.Parse(vm.GetMark())
	return err == nil && m.Generation > 0
}

// Import holds the additions to a Spec.
type Import struct {
	Guests []*Guest
	// Findings say which cluster was found, and which VMs could not be checked for k3s.
	Findings []string
	// Skipped names the VMs that have no valid entry, each with the reason.
	Skipped []string
	file    File
	// adds holds all keys that the file lacks, including the guests.
	adds      *yaml.Node
	hasFaults bool
}

// Guest is one VM as a guest of the Spec. Notes describe what the Spec cannot express.
type Guest struct {
	Name    string
	VM      VM
	Notes   []string
	entry   *yaml.Node
	network string // of its first interface
	fault   string // why the Spec refuses the entry

	adoptedByApply bool

	// earlier is the entry of a guest that is imported again, and comments are the lines above that entry.
	earlier  *yaml.Node
	comments []string
}

// Entry returns the guest's entry in the Spec.
func (g *Guest) Entry() any {
	var all map[string]any
	_ = g.entry.Decode(&all) // cannot fail for nodes that this package built
	return all
}

// IsAdoptedByApply reports whether the entry makes apply adopt the VM.
func (g *Guest) IsAdoptedByApply() bool { return g.adoptedByApply }

// Make returns the additions for VMs of an inventory to a file.
func Make(file File, from Inventory, vms []VM) (*Import, error) {
	vms = slices.Clone(vms)
	cluster := identifyNodes(file, from, vms)
	s := newSite(file.Spec, from, vms)
	im := &Import{file: file, adds: mappingNode()}
	if err := im.addGuests(s); err != nil {
		return nil, err
	}
	im.addSections(cmp.Or(from.GetFleet(), "homelab"), s)

	// The nodes come first, so that their network gets the name lan.
	nodes := xslices.Filter(im.Guests, func(g *Guest) bool { return g.VM.isNode })
	for _, g := range slices.Concat(nodes, xslices.Without(im.Guests, func(g *Guest) bool { return g.VM.isNode })) {
		if m, err := mark.Parse(g.VM.GetMark()); err == nil && m.Fleet != from.GetFleet() {
			g.note("the VM has the ownership marker of fleet %s", m.Fleet)
		}
		g.putSettings(s)
		if file.Spec != nil {
			g.blockDefaults(file.Spec.Defaults)
		}
		g.completeEarlierEntry()
	}
	for _, g := range im.Guests {
		setKey(ensureMapping(im.adds, "guests"), g.Name, g.entry)
	}

	im.writeDNS(s)
	im.writeNetworks(s)
	s.listHosts(im.Guests)
	hasRoles := slices.ContainsFunc(vms, func(vm VM) bool { return vm.Role != homelabv1.Role_ROLE_UNSPECIFIED })
	if version := from.GetCluster().GetVersion(); hasRoles && version != "" && s.spec.K3s == nil {
		setKey(ensureMapping(im.adds, "k3s"), "version", stringNode(version))
	}
	im.describeCluster(cluster, from.statusOfSpec(file.Spec).GetCluster())

	dropPresentKeys(im.adds, im.file.root)
	im.validateEntries()
	im.writeNotes()
	pruneEmptyMappings(im.adds)
	return im, nil
}

// addGuests gives each VM that can be imported a name and an empty entry.
func (im *Import) addGuests(s *site) error {
	if err := im.file.parse(); err != nil {
		return err
	}

	taken := map[string]bool{}
	for name := range s.spec.Guests {
		taken[name] = true
	}
	for name := range s.open.Counts {
		taken[name] = true
	}

	for _, vm := range s.vms {
		if why := s.whyNoNetwork(vm); why != "" {
			im.skip(vm, why)
			continue
		}
		g := &Guest{Name: im.file.GuestOf(vm), VM: vm, entry: mappingNode()}
		im.file.cutEntry(g)
		g.Name = cmp.Or(g.Name, reserveGuestName(vm, taken))
		im.Guests = append(im.Guests, g)
	}
	return im.file.parse()
}

func (im *Import) skip(vm VM, why string) {
	im.Skipped = append(im.Skipped, fmt.Sprintf("VM %d on %s: %s", vm.GetVmid(), vm.Host.GetName(), why))
}

// addSections fixes the order of the sections, and begins a new Spec. Its image only matters when a guest is created or recreated.
func (im *Import) addSections(fleet string, s *site) {
	isNew := len(im.file.root.Content) == 0
	if isNew {
		setKey(im.adds, "apiVersion", stringNode(spec.APIVersion))
		setKey(im.adds, "name", stringNode(fleet))
	}

	ensureMapping(im.adds, "networks")
	setKey(im.adds, "hosts", s.hosts)
	defaults := ensureMapping(im.adds, "defaults")
	ensureMapping(im.adds, "guests")
	if isNew {
		setKey(defaults, "image", stringNode(spec.DefaultImage))
	}
}

func (f *File) parse() error {
	f.root = mappingNode()
	if len(f.Text) == 0 {
		return nil
	}

	root, _, err := yamlsyntax.Document(f.Text)
	if err == nil && root != nil && root.Kind == yaml.MappingNode {
		f.root = root
		spellOutNulls(root)
	}
	return err
}
