package qm

import (
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

func randomUUID() string { return uuid.NewV4().String() }

// create implements qm create. It is not atomic: the configuration, with lock: create
// alone, is there before the disks are made.
func (r *VMs) create(p schema.Params) error {
	vmid := p["vmid"]
	if err := r.CheckQuorum(); err != nil {
		return err
	}

	if p.On("live-restore") {
		return fail.NotSimulated("qm create --live-restore")
	}
	if p["archive"] != "" {
		return r.RestoreArchive(p)
	}

	if err := cluster.CheckPool(r.Node, p["pool"]); err != nil {
		return err
	}
	cdromAlias(p)
	if err := r.checkAccess(p); err != nil {
		return err
	}
	if err := r.checkDrives(p); err != nil {
		return err
	}
	if err := checkKeys(p); err != nil {
		return err
	}

	if err := r.WithLock(vmid, func() error { return r.reserveVMID(vmid) }); err != nil {
		return err
	}
	return r.runTask("qmcreate", vmid, func(t *VMs) error {
		if err := t.WithLock(vmid, func() error { return t.createDisksAndConfig(vmid, p) }); err != nil {
			return err
		}
		if p.On("start") {
			t.Printf("Execute autostart\n")
			return t.start(schema.Params{"vmid": vmid})
		}
		return nil
	})
}

// reserveVMID writes the configuration that claims the VMID.
func (r *VMs) reserveVMID(vmid string) error {
	if err := node.Refresh(r.Pmxcfs()); err != nil {
		return err
	}
	if g, taken := r.LocateGuest(vmid); taken {
		what := map[string]string{"qemu": "VM", "lxc": "CT"}[g.Type]
		return fail.With(255, "unable to create VM %s - %s %s already exists on node '%s'", vmid, what, vmid, g.Node)
	}
	c := newConf()
	c.main["lock"] = "create"
	return r.storeConfig(vmid, c)
}

func (r *VMs) createDisksAndConfig(vmid string, p schema.Params) error {
	values, m, _, err := r.createDisks(vmid, section{}, p)
	if err == nil {
		r.DieIfAt("create disks")
		err = r.writeNewConfig(vmid, p, values)
	}
	if err == nil {
		return cluster.JoinPool(r.Node, vmid, p["pool"])
	}
	r.freeOrWarn(m...)
	if rerr := r.RemovePVE(r.confName(vmid)); rerr != nil {
		r.Warnf("%v\n", rerr)
	}
	return fail.With(255, "unable to create VM %s - %v", vmid, err)
}

// notStored are parameters of create, set and clone that are no settings.
var notStored = strings.Fields("vmid archive force live-restore pool start storage unique bwlimit delete revert digest skiplock background_delay import-working-storage ha-managed")

func (r *VMs) writeNewConfig(vmid string, p schema.Params, drives section) error {
	r.assignMACs(p)
	c := newConf()
	for k, v := range p {
		switch {
		case slices.Contains(notStored, k):
		case drives[k] != "":
			c.main[k] = drives[k]
		default:
			c.main[k] = storedValue(k, v)
		}
	}

	if _, ok := c.main["boot"]; !ok {
		c.main["boot"] = bootDefault(c.main)
	}
	if c.main["smbios1"] == "" {
		c.main["smbios1"] = "uuid=" + randomUUID()
	}
	if v := c.main["vmgenid"]; v == "" || v == "1" {
		c.main["vmgenid"] = randomUUID()
	}
	c.main["meta"] = "creation-qemu=" + r.qemuVersion() + ",ctime=" + ctime(r.Now())
	return r.storeConfig(vmid, c)
}

// qemuVersion returns the QEMU that comes with the host's Proxmox.
func (r *VMs) qemuVersion() string {
	if strings.HasPrefix(r.Config().PVEVersion, "8.") {
		return "9.2.0"
	}
	return "10.0.2"
}

// storedValue returns a setting's value as Proxmox keeps it.
func storedValue(key, value string) string {
	switch key {
	case "tags":
		return normalTags(value)
	case "cipassword":
		if !strings.HasPrefix(value, "$") {
			return cryptSHA256(value, randomSalt())
		}
	case "cores", "sockets", "balloon", "vcpus", "cpuunits", "shares":
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			return strconv.FormatInt(n, 10)
		}
	}
	return value
}

// normalTags sorts tags, lower-cased, each once.
func normalTags(v string) string {
	tags := schema.SplitList(strings.ToLower(v))
	slices.Sort(tags)
	return strings.Join(slices.Compact(tags), ";")
}

// checkKeys refuses SSH keys that ssh-keygen would not read.
func checkKeys(p schema.Params) error {
	keys, err := url.PathUnescape(p["sshkeys"])
	if err != nil {
		return err
	}
	for line := range strings.Lines(keys) {
		line = strings.TrimSpace(line)
		if line != "" && !slices.ContainsFunc([]string{"ssh-", "ecdsa-", "sk-"}, func(s string) bool { return strings.HasPrefix(line, s) }) {
			return fail.With(255, "SSH public key validation error")
		}
	}
	return nil
}

// checkHookscript refuses a script that could not be run. qm create does not check this.
func (r *VMs) checkHookscript(p schema.Params) error {
	hook := p["hookscript"]
	if hook == "" {
		return nil
	}

	v, err := r.ParseVolume(hook)
	if err != nil {
		return fail.BadParam(2, "hookscript", "%v\n", err)
	}
	st, err := os.Stat(r.Path(v.Path()))
	switch {
	case v.Content != "snippets":
		return fail.BadParam(2, "hookscript", "'%s' is not in the snippets directory\n", hook)
	case err != nil:
		return fail.BadParam(2, "hookscript", "script '%s' does not exist\n", hook)
	case st.Mode()&0o111 == 0:
		return fail.BadParam(2, "hookscript", "script '%s' is not executable\n", hook)
	}
	return nil
}

func ctime(t time.Time) string { return strconv.FormatInt(t.Unix(), 10) }
