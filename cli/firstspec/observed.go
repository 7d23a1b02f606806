package firstspec

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/importer"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Observed is what the host agents have found in the VMs.
type Observed struct {
	Inventory importer.Inventory
	// Nodes are those of the running cluster. Without them, the Spec has a new cluster.
	Nodes []importer.VM
	// Range has the addresses for a new cluster, or is empty for DHCP.
	Range string
}

// Complete returns the Spec of Make with the nodes of the running cluster, and what a person should know about them. It returns an
// error in place of a Spec that is invalid, or lacks a node.
func Complete(file, fleet string, d *Dotenv, f *Found) (text []byte, findings []string, err error) {
	text = Make(fleet, d, f)
	if f.hasNodes() {
		if text, findings, err = f.addNodes(importer.File{Name: file, Text: text}, d); err != nil {
			return nil, nil, err
		}
	}

	if _, faults := spec.Parse(file, text); len(faults) > 0 {
		return nil, nil, fmt.Errorf("%s was not written, because it would have errors:\n%w", file, faults.Err())
	}
	return text, findings, nil
}

// addNodes adds the nodes, and a guest for each host of the .env file that has none.
func (f *Found) addNodes(file importer.File, d *Dotenv) (text []byte, findings []string, err error) {
	nodes := slices.Clone(f.Observed.Nodes)
	for i := range nodes {
		if d.isFromFile() { // users of the earlier Python tool expect a recreation
			nodes[i].Policy = spec.PolicyRecreate
		}
	}

	file.Spec, _ = spec.Parse(file.Name, file.Text) // Merged reports its faults
	im, err := importer.Make(file, f.Observed.Inventory, nodes)
	if err != nil {
		return nil, nil, err
	}
	if len(im.Skipped) > 0 {
		return nil, nil, errors.New(file.Name + " was not written, because it would lack a node:\n  " + strings.Join(im.Skipped, "\n  "))
	}
	merged, err := im.Merged()
	if err != nil {
		return nil, nil, err
	}

	hosts, _ := d.Hosts()
	hosts = xslices.Without(f.inFleet(d, hosts), func(e EnvHost) bool {
		return slices.ContainsFunc(nodes, func(vm importer.VM) bool { return vm.Host.GetName() == e.Name })
	})
	var more specText
	more.putEnvGuests(d, hosts, f)
	const section = "\nguests:\n"
	return []byte(strings.Replace(merged, section, section+more.String(), 1)), im.Findings, nil
}

// LANSubnet returns the subnet of a new cluster, or zero if it is unknown.
func (f *Found) LANSubnet(d *Dotenv) netip.Prefix {
	hosts, _ := d.Hosts()
	f.arrangeNetworks(d, hosts)
	if len(f.networks) == 0 {
		return netip.Prefix{}
	}
	return f.networks[0].subnet
}

func (f *Found) isObserved() bool { return f != nil && f.Observed != nil }

func (f *Found) observed() Observed {
	if !f.isObserved() {
		return Observed{}
	}
	return *f.Observed
}

func (f *Found) hasNodes() bool { return len(f.observed().Nodes) > 0 }

// inFleet returns those hosts of the .env file that are online.
func (f *Found) inFleet(d *Dotenv, hosts []EnvHost) []EnvHost {
	return xslices.Filter(hosts, func(e EnvHost) bool {
		d.recordUse(e.key("NODE"), f.host(e.Name) != nil)
		return f.host(e.Name) != nil
	})
}

// hasNodeOn returns a function that reports whether a storage of a host has the system disk of a node.
func (f *Found) hasNodeOn(h *Host) func(*homelabv1.Storage) bool {
	return func(s *homelabv1.Storage) bool {
		return slices.ContainsFunc(f.observed().Nodes, func(vm importer.VM) bool {
			return vm.Host.GetName() == h.Name && diskslot.SystemDiskOf(vm.GetHardware()).GetStorage() == s.GetName()
		})
	}
}

// ownersJob returns the ID of a backup job that selects a node, or "".
func (f *Found) ownersJob() string {
	for _, vm := range f.observed().Nodes {
		host := vm.Host.GetObservation()
		for _, job := range host.GetBackupJobs() {
			if backupjob.Selects(job, vm.GetVmid(), host.GetNodeName(), vm.GetHardware().GetOptions()[spec.PoolOption]) {
				return job.GetId()
			}
		}
	}
	return ""
}
