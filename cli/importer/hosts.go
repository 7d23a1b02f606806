package importer

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/storagerule"
	"github.com/homeiac/homelab/internal/spec"
)

// site gives the networks and storages of VMs their names in the Spec, and adds those that the Spec lacks.
type site struct {
	spec     *spec.Spec // empty for a new Spec
	open     *spec.Open // empty for a complete Spec
	fleet    []*homelabv1.HostStatus
	vms      []VM
	networks []*network
	hosts    *yaml.Node // the additions to that section
}

func newSite(sp *spec.Spec, from Inventory, vms []VM) *site {
	hasAllHosts := sp != nil && len(sp.Hosts) == 0 // a Spec without guests leaves nothing open yet
	sp = cmp.Or(sp, new(spec.Spec))
	s := &site{spec: sp, open: cmp.Or(sp.Open, &spec.Open{AllHosts: hasAllHosts}), fleet: from.GetHosts(), vms: vms, hosts: mappingNode()}
	s.readNetworks()
	return s
}

// listHosts adds the hosts of the VMs to a Spec that lists its hosts. A Spec that had all hosts keeps them, if it gets that section.
func (s *site) listHosts(guests []*Guest) {
	for _, g := range guests {
		if !s.open.AllHosts && s.spec.Hosts[g.VM.Host.GetName()] == nil {
			s.hostAdditions(g.VM.Host)
		}
	}

	if s.open.AllHosts && len(s.hosts.Content) > 0 {
		for _, h := range s.fleet {
			ensureMapping(s.hosts, h.GetName())
		}
	}
}

// storageName returns the name of a storage in the host's entry. If the plan chooses storages of the host anyway, the name
// in Proxmox needs no key there.
func (s *site) storageName(host *homelabv1.HostStatus, storage string) string {
	var kinds map[string]string
	planChooses := s.open.AllHosts
	if h := s.spec.Hosts[host.GetName()]; h != nil {
		kinds = h.Storages
		planChooses = kinds["disks"] == "" || kinds["images"] == "" || kinds["snippets"] == ""
	} else if !s.open.AllHosts {
		kinds = s.chooseStorages(host)
	}

	if kinds["disks"] == storage {
		return "disks"
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		if kinds[kind] == storage {
			return kind
		}
	}

	kind := strings.ReplaceAll(storage, ".", "-")
	if slices.Contains([]string{"disks", "images", "iso", "snippets"}, kind) {
		kind += "-storage"
	} else if planChooses {
		return storage
	}
	setKey(withFlowStyle(ensureMapping(s.hostAdditions(host), "storage")), kind, stringNode(storage))
	return kind
}

// chooseStorages returns the storages of a host that is new in the Spec. New disks go where all its VMs have their system disks.
func (s *site) chooseStorages(host *homelabv1.HostStatus) map[string]string {
	var used []string
	for _, vm := range s.vms {
		if storage := diskslot.SystemDiskOf(vm.GetHardware()).GetStorage(); storage != "" && vm.Host.GetName() == host.GetName() {
			used = append(used, storage)
		}
	}

	chosen := storagerule.Choose(host.GetObservation())
	if len(slices.Compact(used)) == 1 && !s.open.AllHosts {
		chosen["disks"] = used[0]
	}
	return chosen
}

// diskStorage returns the storage of new system disks on a host.
func (s *site) diskStorage(host *homelabv1.HostStatus) string {
	if h := s.spec.Hosts[host.GetName()]; h != nil {
		return cmp.Or(h.Storages["disks"], storagerule.Choose(host.GetObservation())["disks"])
	}
	return s.chooseStorages(host)["disks"]
}

// hostAdditions returns the additions to a host's entry in the Spec. For a new host, that is the whole entry.
func (s *site) hostAdditions(host *homelabv1.HostStatus) *yaml.Node {
	entry := ensureMapping(s.hosts, host.GetName())
	if s.spec.Hosts[host.GetName()] != nil || len(entry.Content) > 0 || s.open.AllHosts {
		return entry
	}
	if address, _, err := net.SplitHostPort(host.GetAddress()); err == nil {
		setKey(entry, "address", stringNode(address))
	}
	kinds := withFlowStyle(ensureMapping(entry, "storage"))
	chosen := s.chooseStorages(host)
	for _, kind := range slices.Sorted(maps.Keys(chosen)) {
		setKey(kinds, kind, stringNode(chosen[kind]))
	}
	return entry
}
