// Package firstspectest gives tests the Spec with which a user of the quick start begins.
package firstspectest

import (
	"fmt"
	"regexp"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/importer"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

var rangeToFillIn = regexp.MustCompile(`# range: .*`)

// Spec returns what hlctl init writes for newly installed hosts, with the range filled in. network is the first three numbers of
// the hosts' addresses.
func Spec(name string, hosts int, network string) []byte {
	found := &firstspec.Found{}
	for i := range hosts {
		disks := &homelabv1.Storage{Name: "local-lvm", Type: "lvmthin", Content: []string{"images"}, Active: fact.Yes(""), FreeBytes: 800 << 30}
		files := &homelabv1.Storage{Name: "local", Type: "dir", Content: []string{"iso"}, Active: fact.Yes(""), FreeBytes: 90 << 30, Path: "/var/lib/vz"}
		seen := &homelabv1.Observation{Cpus: 8, MemoryBytes: 32 << 30, Storages: []*homelabv1.Storage{files, disks}}
		found.Hosts = append(found.Hosts, &firstspec.Host{Host: &discover.Host{Name: fmt.Sprint("pve", i+1), Observation: seen}})
	}

	text := firstspec.Make(name, &firstspec.Dotenv{}, found)
	return rangeToFillIn.ReplaceAll(text, fmt.Appendf(nil, "range: %[1]s.20-%[1]s.49", network))
}

// SpecOfSite returns what hlctl init root@HOST writes for hosts with a running cluster. probes has the k3s in each VM, by its VMID.
func SpecOfSite(name string, hosts []*homelabv1.HostStatus, probes map[int32]*homelabv1.K3SLook) ([]byte, error) {
	inventory := importer.FleetInventory(&controllerv1.StatusResponse{Hosts: hosts})
	vms, _, err := importer.ChooseVMs(inventory, nil, 0, "")
	if err != nil {
		return nil, err
	}
	importer.ReadK3s(vms, &importer.File{}, inventory, func(string, []int32) (map[int32]*homelabv1.K3SLook, error) { return probes, nil })

	found := &firstspec.Found{Observed: &firstspec.Observed{Inventory: inventory, Nodes: importer.NodesOfLargestCluster(inventory, vms)}}
	for _, h := range hosts {
		found.Hosts = append(found.Hosts, &firstspec.Host{Host: &discover.Host{Name: h.GetName(), Observation: h.GetObservation()}})
	}
	text, _, err := firstspec.Complete("homelab.yaml", name, &firstspec.Dotenv{}, found)
	return text, err
}
