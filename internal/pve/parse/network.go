package parse

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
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

// stanza is the options of one interface in a file such as /etc/network/interfaces. Dashes in their names are
// written as underscores.
type stanza map[string][]string

func parseStanzas(data []byte) map[string]stanza {
	all := map[string]stanza{}
	last := stanza{}
	for line := range strings.Lines(string(data)) {
		switch words := strings.Fields(line); {
		case len(words) < 2:
		case words[0] != "iface":
			last[strings.ReplaceAll(words[0], "-", "_")] = words[1:]
		case all[words[1]] != nil: // inet6 after inet
			last = all[words[1]]
		default:
			last = stanza{}
			all[words[1]] = last
		}
	}
	return all
}

// OVSBridges returns the Open vSwitch bridges in a file such as /etc/network/interfaces.
func OVSBridges(data []byte) []string {
	all := parseStanzas(data)
	maps.DeleteFunc(all, func(_ string, s stanza) bool { return !slices.Contains(s["ovs_type"], "OVSBridge") })
	return slices.Sorted(maps.Keys(all))
}

// VLANInterface is an interface of the host in one VLAN of another interface.
type VLANInterface struct {
	Parent string
	Tag    int32 // 0 if untagged
}

// OVSInternalPorts returns the host's own ports on Open vSwitch bridges in a file such as /etc/network/interfaces,
// by name.
func OVSInternalPorts(data []byte) map[string]VLANInterface {
	ports := map[string]VLANInterface{}
	for name, s := range parseStanzas(data) {
		if !slices.Contains(s["ovs_type"], "OVSIntPort") || len(s["ovs_bridge"]) == 0 {
			continue
		}
		port := VLANInterface{Parent: s["ovs_bridge"][0]}
		for _, option := range s["ovs_options"] {
			if text, ok := strings.CutPrefix(option, "tag="); ok {
				port.Tag = vlanTag(text)
			}
		}
		ports[name] = port
	}
	return ports
}

// KernelVLANs returns the interfaces in /proc/net/vlan/config, by name.
func KernelVLANs(data []byte) map[string]VLANInterface {
	vlans := map[string]VLANInterface{}
	for line := range strings.Lines(string(data)) {
		if f := strings.Fields(strings.ReplaceAll(line, "|", " ")); len(f) == 3 && vlanTag(f[1]) > 0 {
			vlans[f[0]] = VLANInterface{Parent: f[2], Tag: vlanTag(f[1])}
		}
	}
	return vlans
}

// vlanTag returns 0 for a text that is no tag.
func vlanTag(text string) int32 {
	n, err := strconv.ParseUint(text, 10, 12)
	if err != nil {
		return 0
	}
	return int32(n)
}
