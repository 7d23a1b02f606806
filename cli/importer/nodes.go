package importer

import (
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/xslices"
)

// NodesOfLargestCluster returns those of the VMs that are nodes of one cluster. ReadK3s must have probed them.
func NodesOfLargestCluster(from Inventory, vms []VM) []VM {
	vms = slices.Clone(vms)
	identifyNodes(File{}, from, vms)
	return xslices.Filter(vms, func(vm VM) bool { return vm.isNode })
}

// identifyNodes marks the VMs that are nodes of the file's cluster, and returns the hash of that cluster's CA. A VM that could not be
// probed is a node if a Node has its uuid.
func identifyNodes(file File, from Inventory, vms []VM) (cluster string) {
	cluster = chooseCluster(file, vms)
	listed := slices.Clone(file.nodes)
	for i, vm := range vms {
		inCluster := cluster != "" && vm.K3s.GetInstallation().GetCaHash() == cluster
		vms[i].isNode = vm.isNode || inCluster || vm.Role != homelabv1.Role_ROLE_UNSPECIFIED
		if inCluster {
			listed = append(listed, vm.K3s.GetNodes().GetNodes()...)
		}
	}

	for i := range vms {
		vm := &vms[i]
		at := slices.IndexFunc(listed, func(n *homelabv1.Node) bool {
			return vm.GetUuid() != "" && strings.EqualFold(n.GetSystemUuid(), vm.GetUuid())
		})
		if at < 0 || vm.isNode || fact.IsYes(vm.K3s.GetLooked()) || from.hasCopyOf(*vm) {
			continue
		}

		vm.isNode = true
		vm.Node = listed[at].GetName()
		vm.nodeAddress = listed[at].GetAddress()
		vm.Role = homelabv1.Role_ROLE_AGENT
		if listed[at].GetServer() {
			vm.Role = homelabv1.Role_ROLE_SERVER
		}
	}
	return cluster
}

// hasCopyOf reports whether another VM has the same uuid, as after the restore of a backup under a new VMID.
func (inv Inventory) hasCopyOf(vm VM) bool {
	for _, h := range inv.GetHosts() {
		for _, other := range h.GetObservation().GetVms() {
			isSame := h.GetName() == vm.Host.GetName() && other.GetVmid() == vm.GetVmid()
			if !isSame && other.GetUuid() == vm.GetUuid() {
				return true
			}
		}
	}
	return false
}

// chooseCluster returns the hash of the CA of the Spec's cluster. A Spec without a cluster gets the one with the most VMs.
func chooseCluster(file File, vms []VM) (largest string) {
	size := map[string]int{}
	for _, vm := range vms {
		in := vm.K3s.GetInstallation()
		ca := in.GetCaHash()
		if ca == "" {
			continue
		}
		if vm.Node == in.GetNodeName() || slices.Contains(file.clusters, ca) {
			return ca
		}

		size[ca]++
		if size[ca] > size[largest] {
			largest = ca
		}
	}

	if file.hasCluster() {
		return ""
	}
	return largest
}
