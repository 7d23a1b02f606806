package qm

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// list implements qm list.
func (r *VMs) list(schema.Params) error {
	ids, err := r.Guests()
	if err != nil || len(ids) == 0 {
		return err
	}

	var b strings.Builder
	fmt.Fprintf(&b, "%10s %-20s %-10s %-10s %12s %-10s\n", "VMID", "NAME", "STATUS", "MEM(MB)", "BOOTDISK(GB)", "PID")
	for _, vmid := range ids {
		c, err := r.loadConfig(vmid)
		if err != nil {
			continue // destroyed meanwhile
		}
		r.warnAll(c)
		s := r.vmStatus(vmid, c, false)
		fmt.Fprintf(&b, "%10s %-20s %-10s %-10d %12.2f %-10d\n", vmid, s["name"], s["status"],
			s["maxmem"].(int64)>>20, float64(s["maxdisk"].(int64))/(1<<30), pidOf(s))
	}
	r.Printf("%s", b.String())
	return nil
}

func pidOf(s map[string]any) int {
	pid, _ := s["pid"].(int)
	return pid
}

// vmStatus returns what PVE::QemuServer's vmstatus gives; full asks QEMU.
func (r *VMs) vmStatus(vmid string, c *conf, full bool) map[string]any {
	m := c.main
	name := cmp.Or(m["name"], "VM "+vmid)
	id, _ := strconv.Atoi(vmid)
	s := map[string]any{
		"vmid": id, "name": name, "status": "stopped", "uptime": 0, "cpu": 0, "mem": int64(0), "memhost": int64(0),
		"netin": 0, "netout": 0, "disk": 0, "cpus": min(schema.IntOr(m["cores"], 1)*schema.IntOr(m["sockets"], 1), int64(r.Config().CPUs)),
		"maxmem": memoryMiB(m) << 20, "maxdisk": r.bootDiskSize(m),
	}

	for _, k := range []string{"lock", "tags"} {
		if v, ok := m[k]; ok {
			s[k] = v
		}
	}
	if m["template"] == "1" {
		s["template"] = 1
	}
	if m["serial0"] == "socket" {
		s["serial"] = 1
	}
	if full {
		s["qmpstatus"] = "stopped"
	}

	pid := r.RunningPID(vmid)
	if pid == 0 {
		return s
	}
	s["status"] = "running"
	s["pid"] = pid
	s["mem"] = node.MemoryOf(pid)
	s["memhost"] = node.MemoryOf(pid)
	s["uptime"] = r.processAge(pid)
	for _, k := range []string{"cpufull", "cpusome", "iofull", "iosome", "memoryfull", "memorysome"} {
		s["pressure"+k] = 0
	}

	if full {
		s["qmpstatus"] = r.qmpStatus(vmid)
		taps := map[string]any{}
		for _, n := range nics(m) {
			taps[fmt.Sprintf("tap%si%d", vmid, n.index)] = map[string]any{"netin": 0, "netout": 0}
		}
		if len(taps) > 0 {
			s["nics"] = taps
		}
	}
	return s
}

// processAge returns how long a process runs, in seconds.
func (r *VMs) processAge(pid int) int {
	info, err := os.Stat(fmt.Sprintf("/proc/%d", pid))
	if err != nil {
		return 0
	}
	return max(int(r.Now().Sub(info.ModTime()).Seconds()), 0)
}

// bootDiskSize returns the size of the first disk of the boot order, from the
// configuration.
func (r *VMs) bootDiskSize(s section) int64 {
	order, _ := strings.CutPrefix(s["boot"], "order=")
	for _, key := range strings.FieldsFunc(order, schema.IsListSeparator) {
		if v, ok := s[key]; ok && schema.IsDrive(key) {
			d := parseDrive(key, v)
			if d.isCDROM() {
				continue
			}
			n, _ := schema.ParseSize(d.opts["size"])
			return n
		}
	}
	return 0
}

// status implements qm status.
func (r *VMs) status(p schema.Params) error {
	vmid := p["vmid"]
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	if p.On("verbose") {
		r.Printf("%s", statusText(r.vmStatus(vmid, c, true), 0))
		return nil
	}

	state := "stopped"
	if r.RunningPID(vmid) != 0 {
		state = r.qmpStatus(vmid)
	}
	r.Printf("status: %s\n", state)
	return nil
}

// statusText prints a status as qm status --verbose does.
func statusText(s map[string]any, depth int) string {
	var b strings.Builder
	indent := strings.Repeat("\t", depth)
	for _, k := range slices.Sorted(maps.Keys(s)) {
		switch v := s[k].(type) {
		case map[string]any:
			fmt.Fprintf(&b, "%s%s:\n%s", indent, k, statusText(v, depth+1))
		default:
			if k != "cpu" {
				fmt.Fprintf(&b, "%s%s: %v\n", indent, k, v)
			}
		}
	}
	return b.String()
}

// apiView returns a configuration as the API gives it: pending values in force unless
// current.
func (c *conf) apiView(current bool) section {
	s := maps.Clone(c.main)
	if !current {
		for k := range c.deleting {
			delete(s, k)
		}
		maps.Copy(s, c.pending)
	}
	if _, ok := s["cipassword"]; ok {
		s["cipassword"] = "**********"
	}
	return s
}

// config implements qm config.
func (r *VMs) config(p schema.Params) error {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return err
	}
	r.warnAll(c)

	s := c.apiView(p.On("current"))
	if name := p["snapshot"]; name != "" {
		snap, ok := c.snapshots[name]
		if !ok {
			return fail.With(2, "snapshot '%s' does not exist", name)
		}
		s = maps.Clone(snap)
	}

	for _, k := range slices.Sorted(maps.Keys(s)) {
		v := s[k]
		if k == "description" {
			v = schema.EncodeText(v)
		}
		r.Printf("%s: %s\n", k, v)
	}
	return nil
}

// pending implements qm pending.
func (r *VMs) pending(p schema.Params) error {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return err
	}

	keys := map[string]bool{}
	for _, s := range []section{c.main, c.pending} {
		for k := range s {
			keys[k] = true
		}
	}

	for _, k := range slices.Sorted(maps.Keys(keys)) {
		show := func(v string) string {
			switch k {
			case "cipassword":
				return "**********"
			case "description":
				return schema.EncodeText(v)
			}
			return v
		}
		if v, ok := c.main[k]; ok {
			word := "cur"
			if _, deleted := c.deleting[k]; deleted {
				word = "del"
			}
			r.Printf("%s %s: %s\n", word, k, show(v))
		}
		if v, ok := c.pending[k]; ok {
			r.Printf("new %s: %s\n", k, show(v))
		}
	}
	return nil
}

// unlock implements qm unlock.
func (r *VMs) unlock(p schema.Params) error {
	vmid := p["vmid"]
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}

	return r.WithLock(vmid, func() error {
		c, err := r.loadConfig(vmid)
		if err != nil {
			return err
		}
		if c.main["lock"] == "" {
			return nil
		}
		delete(c.main, "lock")
		return r.storeConfig(vmid, c)
	})
}

// showcmd implements qm showcmd.
func (r *VMs) showcmd(p schema.Params) error {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return err
	}
	args, err := r.kvmArgs(p["vmid"], c.main)
	if err != nil {
		return err
	}

	sep := " "
	if p.On("pretty") {
		sep = " \\\n  "
	}
	out := args[0]
	for i := 1; i < len(args); i++ {
		isOption := strings.HasPrefix(args[i], "-") && len(args[i]) > 1 && !strings.ContainsAny(args[i], "=,")
		if isOption {
			out += sep + shellQuote(args[i])
		} else {
			out += " " + shellQuote(args[i])
		}
	}
	r.Printf("%s\n", out)
	return nil
}

// shellQuote quotes as Perl's String::ShellQuote does.
func shellQuote(s string) string {
	plain := func(c rune) bool {
		letter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		return letter || strings.ContainsRune("0123456789!%+,-./:@^_", c)
	}
	if s != "" && strings.IndexFunc(s, func(c rune) bool { return !plain(c) }) < 0 {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
