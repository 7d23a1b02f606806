package qm

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// VMEndpoints returns the paths of the API below a node's VMs.
func (r *VMs) VMEndpoints() []schema.Endpoint {
	const vm = "nodes/{node}/qemu/{vmid}"
	commands := r.Commands()
	// command makes an endpoint of a command of qm.
	command := func(method, pattern, name string, work func(schema.Params) error) schema.Endpoint {
		return schema.Endpoint{Method: method, Pattern: pattern, Options: schema.Of("command qm " + name), Run: func(p schema.Params) (any, error) {
			delete(p, "node")
			return nil, work(p)
		}}
	}

	list := []schema.Endpoint{
		{Method: "get", Pattern: "nodes/{node}/qemu", Options: schema.Schema{"full": schema.Flag}, Run: r.apiGuests},
		{Method: "get", Pattern: vm + "/status/current", Run: r.apiCurrent},
		{Method: "get", Pattern: vm + "/config", Options: schema.Schema{"current": schema.Flag, "snapshot": schema.AnyText}, Run: r.apiConfig},
		{Method: "get", Pattern: vm + "/pending", Run: r.apiPending},
		{Method: "get", Pattern: vm + "/snapshot", Run: r.apiSnapshots},
		{Method: "get", Pattern: vm + "/agent/file-read", Options: schema.Schema{"file": schema.AnyText}, Run: r.apiFileRead},
		{Method: "create", Pattern: vm + "/agent/file-write", Options: schema.Schema{"file": schema.AnyText, "content": schema.AnyText, "encode": schema.Flag}, Run: r.apiFileWrite},
		command("create", "nodes/{node}/qemu", "create", r.create),
		command("delete", vm, "destroy", r.destroy),
		command("set", vm+"/config", "set", r.set),
		command("create", vm+"/config", "set", r.setTask),
		command("set", vm+"/resize", "disk resize", r.resizeTask),
		command("create", vm+"/clone", "clone", r.clone),
	}

	for _, verb := range []string{"start", "stop", "shutdown", "reboot", "reset", "suspend", "resume"} {
		list = append(list, command("create", vm+"/status/"+verb, verb, commands[verb]))
	}
	for _, typ := range node.ConsoleTypes {
		list = append(list, schema.Endpoint{Method: "create", Pattern: vm + "/" + typ, Options: schema.Schema{"websocket": schema.Flag},
			Run: func(p schema.Params) (any, error) { return nil, r.consoleTask(typ, p["vmid"]) }})
	}
	return list
}

// GuestResource returns the entry of a VM or container in cluster/resources.
func (r *VMs) GuestResource(id string, g node.ClusterGuest) map[string]any {
	m := map[string]any{"id": g.Type + "/" + id, "node": g.Node, "type": g.Type, "vmid": schema.IntOr(id, 0), "status": "unknown"}
	if g.Node != r.Config().NodeName || g.Type != "qemu" {
		return m
	}
	c, err := r.loadConfig(id)
	if err != nil {
		return m
	}

	s := r.vmStatus(id, c, false)
	for _, k := range []string{"cpu", "disk", "maxdisk", "maxmem", "mem", "memhost", "name", "netin", "netout", "status", "uptime", "lock", "tags"} {
		if v, ok := s[k]; ok {
			m[k] = v
		}
	}

	m["maxcpu"] = s["cpus"]
	m["diskread"] = 0
	m["diskwrite"] = 0
	m["template"] = 0
	if c.main["template"] == "1" {
		m["template"] = 1
	}
	return m
}

// setTask implements qm set as a task, as POST does it.
func (r *VMs) setTask(p schema.Params) error {
	if _, err := r.loadConfig(p["vmid"]); err != nil {
		return err
	}
	return r.runTask("qmconfig", p["vmid"], func(t *VMs) error { return t.set(p) })
}

func (r *VMs) apiGuests(p schema.Params) (any, error) {
	list := []any{}
	all, err := r.Statuses(p.On("full"))
	for _, s := range all {
		list = append(list, s)
	}
	return list, err
}

// Statuses returns the status of all VMs of the node. With full, it also queries QEMU.
func (r *VMs) Statuses(full bool) ([]map[string]any, error) {
	ids, err := r.Guests()
	var list []map[string]any
	for _, id := range ids {
		if c, err := r.loadConfig(id); err == nil {
			list = append(list, r.vmStatus(id, c, full))
		}
	}
	return list, err
}

func (r *VMs) apiCurrent(p schema.Params) (any, error) {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return nil, err
	}
	s := r.vmStatus(p["vmid"], c, true)
	s["ha"] = map[string]any{"managed": 0}
	if agentEnabled(c.main) {
		s["agent"] = 1
	}
	return s, nil
}

func (r *VMs) apiConfig(p schema.Params) (any, error) {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return nil, err
	}
	m := map[string]any{"digest": c.digest}
	for k, v := range c.apiView(p.On("current")) {
		m[k] = v
	}
	return m, nil
}

func (r *VMs) apiPending(p schema.Params) (any, error) {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return nil, err
	}

	all := maps.Clone(c.main)
	maps.Copy(all, c.pending)
	all["digest"] = c.digest

	list := []any{}
	for _, k := range slices.Sorted(maps.Keys(all)) {
		e := map[string]any{"key": k}
		if k == "digest" {
			e["value"] = c.digest
		} else if v, ok := c.main[k]; ok {
			e["value"] = v
		}
		if v, ok := c.pending[k]; ok {
			e["pending"] = v
		}
		if _, deleted := c.deleting[k]; deleted {
			e["delete"] = 1
		}
		list = append(list, e)
	}
	return list, nil
}

func (r *VMs) apiSnapshots(p schema.Params) (any, error) {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return nil, err
	}

	list := []any{}
	for _, name := range slices.Sorted(maps.Keys(c.snapshots)) {
		s := c.snapshots[name]
		e := map[string]any{"name": name, "description": s["description"], "snaptime": schema.IntOr(s["snaptime"], 0)}
		if s["parent"] != "" {
			e["parent"] = s["parent"]
		}
		list = append(list, e)
	}

	running := 0
	if r.RunningPID(p["vmid"]) != 0 {
		running = 1
	}
	current := map[string]any{"name": "current", "description": "You are here!", "digest": c.digest, "running": running}
	if c.main["parent"] != "" {
		current["parent"] = c.main["parent"]
	}
	return append(list, current), nil
}

// consoleTask simulates the task that runs while a console is open in Proxmox's web interface. It waits for a signal.
func (r *VMs) consoleTask(typ, vmid string) error {
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}
	return r.runTask(typ, vmid, func(t *VMs) error {
		t.Printf("starting %s %s\n", typ, t.UPID)
		<-t.Context().Done()
		return nil
	})
}
