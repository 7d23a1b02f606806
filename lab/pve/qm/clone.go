package qm

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// clone implements qm clone: full, or linked to a template's volumes.
func (r *VMs) clone(p schema.Params) error {
	vmid, newid := p["vmid"], p["newid"]
	if p["target"] == r.Config().NodeName || p["target"] == "localhost" {
		delete(p, "target")
	}
	s, full, err := r.checkClone(p)
	if err != nil {
		return err
	}
	if err := r.checkCloneTarget(s, p); err != nil {
		return err
	}

	return r.runLockedTask("qmclone", vmid, func(t *VMs) error {
		return t.WithLock(newid, func() error { return t.cloneLocked(s, p, full) })
	})
}

// checkClone finds what cannot be cloned before anything is made. It gives the
// configuration to clone, and whether the disks are copied.
func (r *VMs) checkClone(p schema.Params) (s section, full bool, err error) {
	vmid := p["vmid"]
	newid := p["newid"]
	snap := p["snapname"]
	if err := cluster.CheckPool(r.Node, p["pool"]); err != nil {
		return nil, false, err
	}
	if id := p["storage"]; id != "" {
		target, err := r.EnabledStorage(id)
		if err != nil {
			return nil, false, err
		}
		if !target.SupportsContent("images") {
			return nil, false, fail.BadParam(255, "storage", "storage '%s' does not support vm images", id)
		}
	}

	if err := r.CheckQuorum(); err != nil {
		return nil, false, err
	}
	c, err := r.loadUnlocked(vmid)
	if err != nil {
		return nil, false, err
	}

	s = c.main
	if snap != "" {
		s = c.snapshots[snap]
		if s == nil {
			return nil, false, fail.With(2, "snapshot '%s' does not exist", snap)
		}
	}

	full = c.main["template"] != "1"
	if v, ok := p["full"]; ok {
		full = v == "1"
	}
	for _, k := range []string{"storage", "format"} {
		if p[k] != "" && !full {
			return nil, false, fail.With(2, "parameter '%s' not allowed for linked clones", k)
		}
	}
	if _, taken := r.LocateGuest(newid); taken {
		return nil, false, fail.With(2, "unable to create VM %s: config file already exists", newid)
	}
	return s, full, r.checkCloneDisks(s, snap, full)
}

// checkCloneTarget refuses a clone for another node unless all its storages are shared.
func (r *VMs) checkCloneTarget(s section, p schema.Params) error {
	target := p["target"]
	if target == "" {
		return nil
	}
	if !r.KnowsNode(target) {
		return fail.With(2, "no such cluster node '%s'", target)
	}

	if st, err := r.EnabledStorage(p["storage"]); err == nil && !st.Shared() {
		return fail.With(2, "can't clone to non-shared storage '%s'", st.ID)
	}
	for _, d := range s.drives() {
		if v, err := r.ParseVolume(d.file); err == nil && !v.Store.Shared() {
			return fail.With(2, "can't clone VM to node '%s' (VM uses local storage)", target)
		}
	}
	return nil
}

// moveConfigToNode moves the configuration of a new clone to another node.
func (r *VMs) moveConfigToNode(vmid string, c *conf, target string) error {
	other, err := r.NodeNamed(target)
	if err != nil {
		return err
	}
	if err := r.RemovePVE(r.confName(vmid)); err != nil {
		return err
	}
	return New(other.NewCall(r.Context(), r.Stdin, r.Out, r.Out)).storeConfig(vmid, c)
}

// checkCloneDisks refuses disks whose storage cannot copy or clone them.
func (r *VMs) checkCloneDisks(s section, snap string, full bool) error {
	disks := s.drives()
	slices.SortFunc(disks, func(a, b drive) int { return strings.Compare(a.key, b.key) })
	for _, d := range disks {
		if d.realCD() || d.file == "none" {
			continue
		}
		v, err := r.ParseVolume(d.file)
		if err != nil {
			return err
		}

		feature := "clone"
		kind := "Linked"
		if full || d.cloudInit() || d.key == "tpmstate0" {
			feature = "copy"
			kind = "Full"
		}
		if !v.HasFeature(feature, snap != "") {
			of := ""
			if snap != "" {
				of = " a snapshot of"
			}
			return fail.With(2, "%s clone feature is not supported for%s '%s' (%s)", kind, of, d.file, d.key)
		}
	}
	return nil
}

func (r *VMs) cloneLocked(s section, p schema.Params, full bool) error {
	vmid, newid := p["vmid"], p["newid"]
	r.Printf("creating a clone of VM %s with ID %s\n", vmid, newid)
	// Not what the real parser would write: this one is put there as it is
	// (PVE/API2/Qemu.pm).
	if err := r.WritePVE(r.confName(newid), []byte("# qmclone temporary file\nlock: clone\n")); err != nil {
		return err
	}
	r.DieIfAt("clone reserved")
	if err := r.cloneFirewall(vmid, newid); err != nil {
		return err
	}

	n := newConf()
	n.main["lock"] = "clone"
	r.cloneSettings(s, n.main, p)
	m, err := r.cloneDrives(s, n, p, full)
	if err == nil {
		delete(n.main, "lock")
		err = r.storeConfig(newid, n)
	}
	if err == nil && p["target"] != "" {
		err = r.moveConfigToNode(newid, n, p["target"])
	}
	if err == nil {
		r.DieIfAt("clone done")
		return cluster.JoinPool(r.Node, newid, p["pool"])
	}

	r.freeOrWarn(m...)
	for _, name := range []string{"firewall/" + newid + ".fw", r.confName(newid)} {
		if rerr := r.RemovePVE(name); rerr != nil {
			r.Warnf("%v\n", rerr)
		}
	}
	return fail.With(255, "clone failed: %v", err)
}

// cloneFirewall copies the VM's firewall rules, where it has any.
func (r *VMs) cloneFirewall(vmid, newid string) error {
	data, err := os.ReadFile(r.Path("etc/pve/firewall", vmid+".fw"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return r.WritePVE("firewall/"+newid+".fw", data)
}

// cloneDrives copies the drives. After each the configuration is written, with all
// settings and its lock.
func (r *VMs) cloneDrives(s section, n *conf, p schema.Params, full bool) (createdVolumes, error) {
	var m createdVolumes
	for _, d := range s.drives() {
		id, _ := schema.SplitVolume(d.file)
		if id != "" {
			if _, err := r.UsableStorage(id); err != nil {
				return nil, err
			}
		}
		if id == "" || d.realCD() {
			n.main[d.key] = s[d.key]
		}
	}

	for _, d := range s.drives() {
		id, _ := schema.SplitVolume(d.file)
		if id == "" || d.realCD() {
			continue
		}
		var err error
		if full || d.cloudInit() {
			err = r.cloneFull(&d, p, &m)
		} else {
			err = r.cloneLinked(&d, p["newid"], &m)
		}
		if err != nil {
			return m, err
		}

		r.DieIfAt("clone copied")
		n.main[d.key] = d.String()
		if err := r.storeConfig(p["newid"], n); err != nil {
			return m, err
		}
		r.DieIfAt("clone drive")
	}
	return m, nil
}

// cloneSettings copies what is not a drive. The clone gets identities of its
// own and keeps the description.
func (r *VMs) cloneSettings(s, main section, p schema.Params) {
	for k, v := range s {
		switch {
		case schema.IsDrive(k), schema.UnusedKey.MatchString(k):
		case k == "lock", k == "template", k == "parent", k == "snaptime", k == "vmstate", k == "protection":
		case strings.HasPrefix(k, "running"):
		default:
			main[k] = v
		}
	}

	main["vmgenid"] = randomUUID()
	main.renewIdentity()

	main["name"] = cmp.Or(p["name"], "Copy-of-VM-"+cmp.Or(s["name"], p["vmid"]))
	if d, ok := p["description"]; ok {
		main["description"] = d
	}
}

// cloneFull copies one drive's volume into a volume of the new VM.
func (r *VMs) cloneFull(d *drive, p schema.Params, m *createdVolumes) error {
	r.Printf("create full clone of drive %s (%s)\n", d.key, d.file)
	src, err := r.ExistingVolume(d.file)
	if err != nil {
		return err
	}

	store := cmp.Or(p["storage"], src.Store.ID)
	target, err := r.UsableStorage(store)
	if err != nil {
		return err
	}

	format := p["format"]
	if !target.IsFileBased() {
		format = "raw"
	} else if format == "" {
		format = src.Format
	}
	name := ""
	size := r.VolumeSize(src)
	if d.cloudInit() {
		name = "vm-" + p["newid"] + "-cloudinit"
		size = disk.CloudInitSize
		if target.IsFileBased() {
			name += "." + format
		}
	}

	v, err := r.AllocVolume(store, p["newid"], format, name, size)
	if err != nil {
		return err
	}
	*m = append(*m, v.ID)
	r.Printf("allocated target volume '%s'\n", v.ID)

	if !d.cloudInit() {
		from := src.Path()
		if snap := p["snapname"]; snap != "" {
			from = filepath.Join(from+".snap-"+snap, src.Name)
		}
		if err := r.CopyInto(v, from, src.Format); err != nil {
			return err
		}
		if err := disk.CopyTree(r.Path(from), r.Path(v.Path())); err != nil {
			return err
		}
	}

	d.file = v.ID
	d.opts["size"] = schema.FormatSize(size)
	return nil
}

// cloneLinked creates a volume that is backed by a template's volume.
func (r *VMs) cloneLinked(d *drive, newid string, m *createdVolumes) error {
	base, err := r.ExistingVolume(d.file)
	if err != nil {
		return err
	}
	r.Printf("create linked clone of drive %s (%s)\n", d.key, d.file)

	name := r.UnusedVolumeName(base.Store, newid, "disk")
	full := name
	below := base.Name
	switch {
	case base.Store.Type == "btrfs": // a snapshot of the subvolume, which does not name its base
		full = newid + "/" + name + ".raw"
		below = "../" + base.VMID + "/" + base.Name
	case base.Store.IsFileBased():
		name += ".qcow2"
		below = "../" + base.VMID + "/" + base.Name
		_, baseName := schema.SplitVolume(base.ID)
		full = baseName + "/" + newid + "/" + name
		r.Printf("clone %s: images, %s, %s to %s (base=%s)\n", baseName, name, newid, name, below)
	case base.Store.Kind().NameInErrors == "zfs":
		full = base.Name + "/" + name
	}
	v, err := base.Store.Parse(full)
	if err != nil {
		return err
	}
	if err := r.CheckPool(v); err != nil {
		return err
	}

	size := r.VolumeSize(base)
	r.AnnounceVolume(base.Store, v, size, below)
	if err := os.MkdirAll(filepath.Dir(r.Path(v.Path())), 0o750); err != nil {
		return err
	}
	*m = append(*m, v.ID)
	if err := disk.Create(r.Path(v.Path()), "qcow2", size, below); err != nil {
		return err
	}

	d.file = v.ID
	d.opts["size"] = schema.FormatSize(size)
	return disk.CopyTree(r.Path(base.Path()), r.Path(v.Path()))
}

// template implements qm template: the VM's volumes become base volumes.
func (r *VMs) template(p schema.Params) error {
	vmid := p["vmid"]
	c, err := r.loadUnlocked(vmid)
	if err != nil {
		return err
	}
	switch {
	case len(c.snapshots) > 0:
		return fail.With(255, "unable to create template, because VM contains snapshots")
	case c.main["template"] == "1" && p["disk"] == "":
		return fail.With(255, "you can't convert a template to a template")
	case r.RunningPID(vmid) != 0:
		return fail.With(25, "you can't convert a VM to template if VM is running")
	}

	return r.runLockedTask("qmtemplate", vmid, func(t *VMs) error { return t.templateLocked(vmid, p["disk"], c) })
}

// templateLocked marks the VM first and renames its volumes then, one after the other
// (PVE::QemuServer::template_create).
func (r *VMs) templateLocked(vmid, only string, c *conf) error {
	c.main["template"] = "1"
	if err := r.storeConfig(vmid, c); err != nil {
		return err
	}
	r.DieIfAt("template marked")

	for _, d := range c.main.drives() {
		if wanted := only == "" || d.key == only; !wanted || d.isCDROM() {
			continue
		}
		v, err := r.ExistingVolume(d.file)
		if err != nil {
			return err
		}
		if !v.HasFeature("template", false) {
			continue // thick LVM has no base volumes
		}

		base := *v
		base.Name = "base-" + strings.TrimPrefix(v.Name, "vm-")
		base.ID = strings.TrimSuffix(v.ID, v.Name) + base.Name
		if err := disk.Rename(r.Path(v.Path()), r.Path(base.Path())); err != nil {
			return err
		}
		r.AnnounceRename(v, &base)
		r.DieIfAt("template renamed")

		d.file = base.ID
		c.main[d.key] = d.String()
		if err := r.storeConfig(vmid, c); err != nil {
			return err
		}
	}
	return nil
}

// renewIdentity replaces the MACs and the uuid.
func (s section) renewIdentity() {
	for k, v := range s {
		if schema.BusOf(k) == "net" {
			nic := parseNIC(v)
			nic["macaddr"] = randomMAC()
			s[k] = formatNet(nic)
		}
	}

	uuid := "uuid=" + randomUUID()
	for part := range strings.SplitSeq(s["smbios1"], ",") {
		if part != "" && !strings.HasPrefix(part, "uuid=") {
			uuid += "," + part
		}
	}
	s["smbios1"] = uuid
}
