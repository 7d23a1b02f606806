package pveparse

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// VNetsFile is the SDN configuration that was last applied.
const VNetsFile = "/etc/pve/sdn/.running-config"

// VNets returns the names of the VNets in VNetsFile. A damaged file has none.
func VNets(data []byte) []string {
	var running struct {
		VNets struct {
			IDs map[string]struct{} `json:"ids"`
		} `json:"vnets"`
	}
	if json.Unmarshal(data, &running) != nil {
		return nil
	}
	return slices.Sorted(maps.Keys(running.VNets.IDs))
}

// OVSBridges returns the Open vSwitch bridges in a file such as /etc/network/interfaces.
func OVSBridges(data []byte) []string {
	var names []string
	iface := ""
	for line := range strings.Lines(string(data)) {
		switch words := strings.Fields(line); {
		case len(words) < 2:
		case words[0] == "iface":
			iface = words[1]
		case (words[0] == "ovs_type" || words[0] == "ovs-type") && words[1] == "OVSBridge":
			names = append(names, iface)
		}
	}
	return names
}
