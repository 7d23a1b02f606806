package parse

import (
	"encoding/json"
	"fmt"
	"regexp"
	"sort"
	"strconv"
	"strings"
)

// ClusterGuest is one VM or container in .vmlist.
type ClusterGuest struct {
	VMID int32
	// Node is the Proxmox node whose folder holds the guest's configuration.
	Node string
	// Type is qemu or lxc.
	Type string
}

// VMList parses /etc/pve/.vmlist, and returns the guests sorted by VMID. The file has no "ids" key
// when there are no guests.
func VMList(text []byte) ([]ClusterGuest, error) {
	var file struct {
		Version *int64 `json:"version"`
		IDs     map[string]struct {
			Node string `json:"node"`
			Type string `json:"type"`
		} `json:"ids"`
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("read .vmlist: %w", err)
	}
	if file.Version == nil {
		return nil, fmt.Errorf("read .vmlist: it has no version")
	}

	var all []ClusterGuest
	for id, g := range file.IDs {
		n, err := strconv.ParseInt(id, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("read .vmlist: VMID %q", id)
		}
		all = append(all, ClusterGuest{VMID: int32(n), Node: g.Node, Type: g.Type})
	}
	sort.Slice(all, func(i, j int) bool { return all[i].VMID < all[j].VMID })
	return all, nil
}

// Members is the content of /etc/pve/.members.
type Members struct {
	// NodeName is the local node's name.
	NodeName string
	// Cluster is the PVE cluster's name; empty without one.
	Cluster string
	// Quorate is true if the PVE cluster has quorum. It is meaningless on a standalone host.
	Quorate bool
	// Nodes are the cluster's nodes, sorted by name.
	Nodes []ClusterNode
}

// ClusterNode is one node of a PVE cluster.
type ClusterNode struct {
	Name string
	// Online is true if corosync sees the node.
	Online bool
	// Address is the node's IP address.
	Address string
}

// ReadMembers parses /etc/pve/.members. On a standalone host, only NodeName is set.
func ReadMembers(text []byte) (Members, error) {
	var file struct {
		NodeName string `json:"nodename"`
		Cluster  *struct {
			Name    string `json:"name"`
			Quorate int    `json:"quorate"`
		} `json:"cluster"`
		NodeList map[string]struct {
			Online int    `json:"online"`
			IP     string `json:"ip"`
		} `json:"nodelist"`
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return Members{}, fmt.Errorf("read .members: %w", err)
	}
	if file.NodeName == "" {
		return Members{}, fmt.Errorf("read .members: it names no node")
	}

	m := Members{NodeName: file.NodeName}
	if file.Cluster != nil {
		m.Cluster = file.Cluster.Name
		m.Quorate = file.Cluster.Quorate == 1
	}
	for name, n := range file.NodeList {
		m.Nodes = append(m.Nodes, ClusterNode{Name: name, Online: n.Online == 1, Address: n.IP})
	}
	sort.Slice(m.Nodes, func(i, j int) bool { return m.Nodes[i].Name < m.Nodes[j].Name })
	return m, nil
}

var haHead = regexp.MustCompile(`^(vm|ct):\s*(\d+)\s*$`)

// RunningGuests reads /etc/pve/.rrd. It returns the VMs and containers that pvestatd last saw running, with the bytes of
// memory that each used, or 0 if that is unknown.
func RunningGuests(text []byte) map[int32]int64 {
	running := map[int32]int64{}
	latest := map[int32]int64{}
	for line := range strings.Lines(string(text)) {
		kind, rest, ok := strings.Cut(strings.TrimSpace(line), "/")
		isGuest := strings.HasPrefix(kind, "pve-vm-") || kind == "pve2.3-vm" || kind == "pve2-vm"
		if !ok || !isGuest {
			continue
		}

		// VMID:UPTIME:NAME:STATUS:TEMPLATE:TIME:CPUS:CPU:MAXMEM:MEM:MAXDISK:DISK:NETIN:NETOUT:READ:WRITE, and since PVE 9 MEMHOST
		f := strings.Split(rest, ":")
		if len(f) < 6 {
			continue
		}
		vmid := parseInt32(f[0], 0)
		if at, err := strconv.ParseInt(f[5], 10, 64); err == nil && at >= latest[vmid] {
			latest[vmid] = at
			delete(running, vmid)
			if f[3] == "running" {
				running[vmid] = max(bytesAt(f, 9), bytesAt(f, 16))
			}
		}
	}
	return running
}

// bytesAt returns a field of a line of .rrd, or 0 if it is missing or U.
func bytesAt(fields []string, i int) (bytes int64) {
	if i < len(fields) {
		bytes, _ = strconv.ParseInt(fields[i], 10, 64)
	}
	return bytes
}
