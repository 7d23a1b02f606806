package pve

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// nodeEndpoints returns the paths of the API about the cluster and its nodes.
func (r *program) nodeEndpoints() []schema.Endpoint {
	return []schema.Endpoint{
		{Method: "get", Pattern: "version", Run: r.apiVersion},
		{Method: "get", Pattern: "cluster/nextid", Options: schema.Schema{"vmid": schema.AnyText}, Run: r.apiNextID},
		{Method: "get", Pattern: "cluster/resources", Options: schema.Schema{"type": schema.OneOf("vm storage node sdn")}, Run: r.apiResources},
		{Method: "get", Pattern: "cluster/status", Run: r.apiClusterStatus},
		{Method: "get", Pattern: "cluster/ha/status/current", Run: r.apiHAStatus},
		{Method: "get", Pattern: "nodes", Run: r.apiNodes},
		{Method: "get", Pattern: "nodes/{node}/status", Run: r.apiNodeStatus},
		{Method: "get", Pattern: "nodes/{node}/network", Options: schema.Schema{"type": schema.AnyText}, Run: r.apiNetworks},
		{Method: "get", Pattern: "nodes/{node}/network/{iface}", Run: r.apiNetwork},
		{Method: "get", Pattern: "nodes/{node}/lxc/{vmid}/pending", Run: r.apiContainer},
	}
}

// apiResources lists the resources of the whole cluster. For nodes that are off, it has only the data in pmxcfs.
func (r *program) apiResources(p schema.Params) (any, error) {
	out := []any{}
	if p["type"] == "" || p["type"] == "vm" {
		s, err := node.ReadClusterState(r.Pmxcfs())
		if err != nil {
			return nil, err
		}
		for _, id := range node.SortedIDs(s.VMs) {
			owner, err := r.onNode(s.VMs[id].Node)
			if err != nil {
				owner = r // which knows no more than the guest's place
			}
			out = append(out, owner.GuestResource(id, s.VMs[id]))
		}
	}

	if p["type"] == "" || p["type"] == "storage" {
		list, err := r.StorageList()
		if err != nil {
			return nil, err
		}
		for _, s := range list {
			if s.OnNode(r.Config().NodeName) {
				out = append(out, r.StorageResource(s))
			}
		}
	}

	if p["type"] == "" || p["type"] == "node" {
		nodes, err := r.apiNodes(nil)
		if err != nil {
			return nil, err
		}
		out = append(out, nodes.([]any)...)
	}
	return out, nil
}

func (r *program) apiClusterStatus(schema.Params) (any, error) {
	s, err := node.ReadClusterState(r.Pmxcfs())
	if err != nil {
		return nil, err
	}

	bit := map[bool]int{true: 1}
	out := []any{}
	if s.Cluster != "" {
		out = append(out, map[string]any{"type": "cluster", "id": "cluster", "name": s.Cluster, "nodes": len(s.Nodes),
			"quorate": bit[s.Quorate], "version": len(s.Nodes)})
	}

	for i, n := range s.Nodes {
		me := n.Name == r.Config().NodeName
		id := i + 1
		if s.Cluster == "" {
			id = 0
		}
		out = append(out, map[string]any{"type": "node", "id": "node/" + n.Name, "name": n.Name, "ip": n.IP, "level": "",
			"local": bit[me], "nodeid": id, "online": bit[n.Online || me]})
	}
	return out, nil
}

func (r *program) apiNodes(schema.Params) (any, error) {
	s, err := node.ReadClusterState(r.Pmxcfs())
	if err != nil {
		return nil, err
	}

	out := []any{}
	for _, n := range s.Nodes {
		m := map[string]any{"id": "node/" + n.Name, "node": n.Name, "type": "node", "status": "offline"}
		if n.Online {
			m["status"] = "online"
		}

		if n.Name == r.Config().NodeName {
			root := r.RootUsage()
			m["status"] = "online"
			m["level"] = ""
			m["cpu"] = 0.02
			m["maxcpu"] = r.Config().CPUs
			m["mem"] = r.UsedMemory()
			m["maxmem"] = r.Config().MemoryBytes
			m["disk"] = root.Used
			m["maxdisk"] = root.Total
			m["uptime"] = r.Uptime(r.Now())
		}
		out = append(out, m)
	}
	return out, nil
}

func (r *program) apiNodeStatus(schema.Params) (any, error) {
	root := r.RootUsage()
	used := r.UsedMemory()
	total := r.Config().MemoryBytes
	return map[string]any{
		"cpu": 0, "wait": 0, "idle": 0, "uptime": r.Uptime(r.Now()), "loadavg": []any{"0.12", "0.10", "0.08"},
		"pveversion":     fmt.Sprintf("pve-manager/%s/%s", r.Config().PVEVersion, repoID),
		"kversion":       "Linux " + r.Kernel() + " #1 SMP PREEMPT_DYNAMIC",
		"current-kernel": map[string]any{"machine": "x86_64", "release": r.Kernel(), "sysname": "Linux", "version": "#1 SMP PREEMPT_DYNAMIC"},
		"boot-info":      map[string]any{"mode": "legacy-bios"}, "ksm": map[string]any{"shared": 0},
		"cpuinfo": map[string]any{"cores": r.Config().CPUs, "cpus": r.Config().CPUs, "sockets": 1, "model": "Example CPU", "vendor": "GenuineIntel",
			"mhz": "2596.134", "user_hz": 100, "hvm": "1", "flags": "fpu vme vmx sse4_2 aes hypervisor", "family": "6"},
		"memory": map[string]any{"total": total, "used": used, "free": total - used, "available": total - used},
		"rootfs": map[string]any{"total": root.Total, "used": root.Used, "free": root.Free(), "avail": root.Free()},
		"swap":   map[string]any{"total": 0, "used": 0, "free": 0},
	}, nil
}

// iface returns one interface as the API describes it.
func (r *program) iface(b node.BridgeConfig) map[string]any {
	m := map[string]any{"iface": b.Name, "type": "bridge", "autostart": 1, "bridge_fd": "0", "bridge_stp": "off",
		"bridge_ports": strings.Join(b.Ports, " "), "families": []any{"inet"}, "method": "manual", "method6": "manual", "priority": 4}
	if !b.Down {
		m["active"] = 1
	}
	if b.OVS {
		m["type"] = "OVSBridge"
	}
	if b.VNet {
		return map[string]any{"iface": b.Name, "type": "vnet", "active": "1"}
	}

	if b.CIDR != "" && b.VLAN == 0 {
		address, bits, _ := strings.Cut(b.CIDR, "/")
		m["method"] = "static"
		m["cidr"] = b.CIDR
		m["address"] = address
		m["netmask"] = bits
		m["gateway"] = b.Gateway
	}
	if b.VLANAware {
		m["bridge_vlan_aware"] = 1
	}
	return m
}

func (r *program) apiNetworks(p schema.Params) (any, error) {
	out := []any{}
	for _, b := range r.Config().Bridges {
		for _, port := range b.Ports {
			if p["type"] == "" || p["type"] == "eth" {
				out = append(out, map[string]any{"iface": port, "type": "eth", "active": 1, "exists": 1, "families": []any{"inet"},
					"method": "manual", "method6": "manual", "priority": 3})
			}
		}

		listed := !b.VNet && (p["type"] == "" || p["type"] == "bridge")
		if listed || p["type"] == "any_bridge" {
			out = append(out, r.iface(b))
		}
		if p["type"] == "" && b.VLAN != 0 {
			out = append(out, map[string]any{"iface": b.AddressInterface(), "type": "vlan", "active": 1, "families": []any{"inet"}, "method": "static",
				"cidr": b.CIDR, "gateway": b.Gateway, "vlan-id": strconv.Itoa(b.VLAN), "vlan-raw-device": b.Name})
		}
	}
	return out, nil
}

func (r *program) apiNetwork(p schema.Params) (any, error) {
	for _, b := range r.Config().Bridges {
		if b.Name == p["iface"] {
			m := r.iface(b)
			delete(m, "iface")
			return m, nil
		}
	}
	return nil, fail.BadParam(2, "iface", "interface does not exist")
}

// apiContainer lists the settings of a container, which in the lab is only its file.
func (r *program) apiContainer(p schema.Params) (any, error) {
	file := "nodes/" + p["node"] + "/lxc/" + p["vmid"] + ".conf"
	data, err := os.ReadFile(r.Path("etc/pve", file))
	if err != nil {
		return nil, fail.With(2, "Configuration file '%s' does not exist", file)
	}
	list := []any{}
	main, _, _ := strings.Cut(string(data), "\n[")
	for line := range strings.Lines(main) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), ": "); ok {
			list = append(list, map[string]any{"key": key, "value": value})
		}
	}
	return list, nil
}

func (r *program) apiHAStatus(schema.Params) (any, error) {
	bit := map[bool]int{true: 1}
	return []any{
		map[string]any{"id": "quorum", "node": r.Config().NodeName, "quorate": bit[r.Quorate()], "status": "OK", "type": "quorum"},
		map[string]any{"armed-state": "standby", "id": "fencing", "node": r.Config().NodeName, "status": "standby (CRM watchdog standby)", "type": "fencing"},
	}, nil
}

func (r *program) apiVersion(schema.Params) (any, error) {
	release := strings.Join(strings.Split(r.Config().PVEVersion, ".")[:2], ".")
	return map[string]any{"release": release, "repoid": repoID, "version": r.Config().PVEVersion}, nil
}

func (r *program) apiNextID(p schema.Params) (any, error) {
	if id := p["vmid"]; id != "" {
		if g, taken := r.LocateGuest(id); taken {
			what := map[string]string{"qemu": "VM", "lxc": "CT"}[g.Type]
			return nil, fail.BadParam(2, "vmid", "%s %s already exists", what, id)
		}
		return id, nil
	}
	for i := 100; ; i++ {
		if _, taken := r.LocateGuest(strconv.Itoa(i)); !taken {
			return strconv.Itoa(i), nil
		}
	}
}

// repoID is the source revision that pve-manager 9.2.11 gives.
const repoID = "14a22df35955d97d"
