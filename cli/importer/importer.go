// Package importer writes Spec entries for existing VMs, for import and for init. It takes the controller's
// observations, or what package discover found. A setting that a Spec cannot express becomes a comment with the reason.
package importer

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// File is the Spec to which guests are added. Text is empty if there is no Spec yet.
type File struct {
	Name string
	Text []byte
	Spec *spec.Spec
	root *yaml.Node
	// clusters are the hashes of the CAs that were found on the servers of the Spec.
	clusters []string
}

// VM is a VM to import, with its host. Role is its role in the cluster, if the controller knows it as a guest. Node
// is its Node; without a role, that is a Node with the VM's address.
type VM struct {
	*homelabv1.VirtualMachine
	Host *homelabv1.HostStatus
	Role homelabv1.Role
	Node string
	// K3s is nil unless ReadK3s has tried to probe the VM.
	K3s *homelabv1.K3SLook
}

// Import holds the additions to a Spec.
type Import struct {
	Guests []*Guest
	// Findings say which cluster was found, and which VMs could not be checked for k3s.
	Findings []string
	file     File
	// adds holds all keys that the file lacks, including the guests.
	adds      *yaml.Node
	hasFaults bool
	// lacksSubnet is true if a new network has no subnet, and its hosts have no address in it.
	lacksSubnet bool
}

// Guest is one VM as a guest of the Spec. Notes describe what the Spec cannot express.
type Guest struct {
	Name    string
	VM      VM
	Notes   []string
	entry   *yaml.Node
	network string // of its first interface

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

// Make returns the additions for VMs of an inventory to a file.
func Make(file File, from Inventory, vms []VM) (*Import, error) {
	if err := file.parse(); err != nil {
		return nil, err
	}
	var all []*Guest
	for _, vm := range vms {
		g := &Guest{Name: file.GuestOf(vm), VM: vm, entry: mappingNode()}
		file.cutEntry(g)
		all = append(all, g)
	}
	if err := file.parse(); err != nil {
		return nil, err
	}

	im := &Import{Guests: all, file: file, adds: mappingNode()}
	if len(file.root.Content) == 0 {
		im.addNewSpecSections(cmp.Or(from.GetFleet(), "homelab"))
	}
	names := newNames(file.Spec, ensureMapping(im.adds, "networks"), ensureMapping(im.adds, "hosts"), vms)
	guests := ensureMapping(im.adds, "guests")

	taken := map[string]bool{}
	if file.Spec != nil {
		for name := range file.Spec.Guests {
			taken[name] = true
		}
		for name := range names.open.Counts {
			taken[name] = true
		}
	}

	for _, g := range im.Guests {
		g.Name = cmp.Or(g.Name, reserveGuestName(g.VM, taken))
		if m, err := mark.Parse(g.VM.GetMark()); err == nil && m.Fleet != from.GetFleet() {
			g.note("the VM has the ownership marker of fleet %s", m.Fleet)
		}
		g.putSettings(names)
		if file.Spec != nil {
			g.blockDefaults(file.Spec.Defaults)
		}
		g.completeEarlierEntry()
		setKey(guests, g.Name, g.entry)
	}
	im.writeDNS(names)

	hasNodes := slices.ContainsFunc(vms, func(vm VM) bool { return vm.Role != homelabv1.Role_ROLE_UNSPECIFIED })
	if version := from.GetCluster().GetVersion(); hasNodes && version != "" && names.spec.K3s == nil {
		setKey(ensureMapping(im.adds, "k3s"), "version", stringNode(version))
	}
	im.describeCluster(from.statusOfSpec(file.Spec).GetCluster())
	im.lacksSubnet = names.annotateUnknownSubnets(from.GetHosts())
	pruneEmptyMappings(im.adds)
	im.validateEntries()
	return im, nil
}

// addNewSpecSections adds the sections of a new Spec other than hosts and guests. The image only matters when a guest is created
// or recreated.
func (im *Import) addNewSpecSections(fleet string) {
	setKey(im.adds, "apiVersion", stringNode(spec.APIVersion))
	setKey(im.adds, "name", stringNode(fleet))
	ensureMapping(im.adds, "networks") // fixes the order of the sections
	ensureMapping(im.adds, "hosts")
	setKey(ensureMapping(im.adds, "defaults"), "image", stringNode(spec.DefaultImage))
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
