package qm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// restore is one run of restore_vma_archive in PVE/QemuServer.pm.
type restore struct {
	*VMs
	vmid    string
	dir     string // of the backup
	options schema.Params
	text    string // the saved configuration, with its map of devices
	conf    *conf
	created createdVolumes
}

// RestoreArchive implements qmrestore, and qm create --archive.
func (r *VMs) RestoreArchive(p schema.Params) error {
	err := eachDrive(p, func(key string, _ drive) error {
		return fail.BadParam(255, key, "option conflicts with option 'archive'")
	})
	if err != nil {
		return err
	}
	if p.On("start") || p["pool"] != "" {
		return fail.NotSimulated("a restore with --start or --pool")
	}
	if id, _ := schema.SplitVolume(p["archive"]); id == "" {
		if _, err := os.Stat(r.Path(p["archive"])); err != nil {
			return fail.With(2, "can't find file '%s'", p["archive"])
		}
		return fail.NotSimulated("restoring from a path")
	}

	v, err := r.ExistingVolume(p["archive"])
	if err != nil {
		return err
	}
	return r.Restore(p["vmid"], disk.Tree(r.Path(v.Path())), p)
}

// Restore restores the backup in a folder. The VM gets new volumes, none of them a linked clone, and a new vmgenid. Settings in p
// replace those of the backup.
func (r *VMs) Restore(vmid, dir string, p schema.Params) error {
	text, err := os.ReadFile(filepath.Join(dir, backupConf))
	if err != nil {
		return err
	}
	settings, _, _ := strings.Cut(string(text), "#qmdump#map:")

	if err := r.checkRestore(vmid, p.On("force")); err != nil {
		return err
	}
	if _, exists := r.LocateGuest(vmid); !exists {
		if err := r.WithLock(vmid, func() error { return r.reserveVMID(vmid) }); err != nil {
			return err
		}
		r.DieIfAt("restore reserved")
	}

	return r.runTask("qmrestore", vmid, func(t *VMs) error {
		job := &restore{VMs: t, vmid: vmid, dir: dir, options: p, text: string(text), conf: parseConf(vmid, []byte(settings))}
		if err := t.WithLock(vmid, job.run); err != nil {
			return err
		}

		if err := t.rescan(schema.Params{"vmid": vmid}); err != nil {
			t.Warnf("%v\n", err)
		}
		return nil
	})
}

// run leaves a stub as the VM's configuration until all disks are complete, and also after a failure.
func (r *restore) run() error {
	if err := r.clearForRestore(r.vmid, r.conf.main); err != nil {
		return err
	}
	if err := r.storeConfig(r.vmid, parseConf(r.vmid, []byte("memory: 128"))); err != nil {
		return err
	}

	if err := r.extract(); err != nil {
		r.removeCreated()
		r.Warnf("no lock found trying to remove 'create'  lock\n")
		r.Warnf("error before or during data restore, some or all disks were not completely restored. VM %s state is NOT cleaned up.\n", r.vmid)
		return err
	}

	r.updateSettings()
	if err := r.storeConfig(r.vmid, r.conf); err != nil {
		return err
	}
	r.DieIfAt("restore done")
	return nil
}

// isSaved reports whether the backup has the content of a drive.
func (r *restore) isSaved(d drive) bool { return strings.Contains(r.text, "#qmdump#map:"+d.key+":") }

// extract allocates all volumes, and then fills them. The line of a disk that the backup lacks stays as it is.
func (r *restore) extract() error {
	saved := slices.DeleteFunc(r.conf.main.drives(), func(d drive) bool { return !r.isSaved(d) })
	r.Printf("restore vma archive: %s\n", r.pipeline())
	r.Printf("CFG: size: %d name: %s\n", len(r.text), backupConf)
	if err := r.checkArchive(saved); err != nil {
		return err
	}
	sizes := map[string]int64{}
	for i, d := range saved {
		_, size, err := disk.Info(filepath.Join(r.dir, d.key))
		if err != nil {
			return err
		}
		sizes[d.key] = size
		r.Printf("DEV: dev_id=%d size: %d devname: drive-%s\n", i+1, size, d.key)
	}
	r.Printf("CTIME: %s\n", r.Now().Format(time.ANSIC))

	volumes := map[string]*storage.Volume{}
	for _, d := range r.conf.main.drives() {
		if !d.cloudInit() && !r.isSaved(d) {
			continue
		}
		v, err := r.allocate(d, sizes[d.key])
		if err != nil {
			return err
		}
		volumes[d.key] = v
	}
	for _, d := range saved {
		r.Printf("map 'drive-%s' to '%s' (write zeros = 0)\n", d.key, volumes[d.key].Path())
	}

	r.DieIfAt("restore unpacking")
	if err := r.PauseIfAt("restore unpacking"); err != nil {
		return r.explain(err)
	}

	var done, total int64
	for _, size := range sizes {
		total += size
	}
	for _, d := range saved {
		if err := r.fill(volumes[d.key], filepath.Join(r.dir, d.key)); err != nil {
			return r.explain(err)
		}
		done += sizes[d.key]
		r.Printf("progress %d%% (read %d bytes, duration 0 sec)\n", done*100/max(total, 1), done)
	}
	r.Printf("total bytes read %d, sparse bytes %[1]d (100%%)\n", total)
	return nil
}

// pipeline returns the commands that Proxmox would run.
func (r *restore) pipeline() string {
	archive := strings.TrimPrefix(strings.TrimSuffix(r.dir, disk.Tree("")), r.Path())
	extract := fmt.Sprintf("vma extract -v -r /var/tmp/vzdumptmp%d.fifo %%s /var/tmp/vzdumptmp%[1]d", os.Getpid())
	if strings.HasSuffix(archive, ".zst") {
		return "zstd -q -d -c " + archive + " | " + fmt.Sprintf(extract, "-")
	}
	return fmt.Sprintf(extract, archive)
}

// allocate gives a drive a new volume on the target storage, or else on its old one.
func (r *restore) allocate(d drive, size int64) (*storage.Volume, error) {
	old, _ := schema.SplitVolume(d.file)
	s, err := r.FindStorage(cmp.Or(r.options["storage"], old))
	if err != nil {
		return nil, err
	}

	format := "raw"
	if s.IsFileBased() && strings.HasSuffix(d.file, ".qcow2") {
		format = "qcow2"
	}
	name := ""
	if d.cloudInit() {
		name = "vm-" + r.vmid + "-cloudinit"
		size = disk.CloudInitSize
		if s.IsFileBased() {
			name += "." + format
		}
	}

	v, err := r.AllocVolume(s.ID, r.vmid, format, name, size)
	if err != nil {
		return nil, err
	}
	r.created = append(r.created, v.ID)
	r.Warnf("new volume ID is '%s'\n", v.ID)

	d.file = v.ID
	delete(d.opts, "format")
	r.conf.main[d.key] = d.String()
	return v, nil
}

func (r *restore) fill(v *storage.Volume, file string) error {
	to := r.Path(v.Path())
	if err := disk.Fill(r.Context(), to, file, r.StatusOf(v.Store).Free(), func(int64) {}); err != nil {
		return err
	}
	return disk.CopyTree(file, to)
}

// explain returns a failure of the unpacking in Proxmox's words.
func (r *restore) explain(err error) error {
	failed := "command 'set -o pipefail && " + r.pipeline() + "' failed: "
	var full *disk.NoSpaceError
	switch {
	case errors.As(err, &full):
		r.Warnf("vma: restore failed - blk_pwrite to  failed (-28)\n")
		return fail.With(255, "%sexit code 133", failed)
	case r.Context().Err() != nil:
		return fail.With(255, "%s%v", failed, node.ErrInterrupted)
	}
	return err
}

func (r *restore) removeCreated() {
	for _, volid := range r.created {
		if err := r.FreeVolume(volid); err != nil {
			r.Warnf("unable to cleanup '%s' - %v\n", volid, err)
			continue
		}
		r.Warnf("temporary volume '%s' successfully removed\n", volid)
	}
}

// updateSettings follows restore_update_config_line and restore_merge_config.
func (r *restore) updateSettings() {
	main := r.conf.main
	if id := main["vmgenid"]; id != "" && id != "0" {
		main["vmgenid"] = randomUUID()
	}
	if r.options.On("unique") {
		main.renewIdentity()
	}
	for _, d := range main.drives() {
		if d.opts["backup"] == "0" { // its line becomes a comment, and so a part of the description
			main["description"] = strings.TrimRight(main["description"], "\n") + "\n" + d.key + ": " + d.String()
			delete(main, d.key)
		}
	}

	for key, value := range r.options {
		if !slices.Contains(notStored, key) {
			main[key] = storedValue(key, value)
		}
	}
}

// checkRestore refuses a restore before its task begins.
func (r *VMs) checkRestore(vmid string, force bool) error {
	g, exists := r.LocateGuest(vmid)
	if err := r.CheckQuorum(); err != nil || !exists {
		return err
	}
	old, err := r.loadConfig(vmid)
	switch {
	case err != nil || !force:
		return fail.With(255, "unable to restore VM %s - VM %[1]s already exists on node '%s'", vmid, g.Node)
	case old.main["protection"] == "1":
		return fail.With(255, "unable to restore VM %s - protection mode enabled", vmid)
	case r.RunningPID(vmid) != 0:
		return fail.With(255, "unable to restore VM %s - vm is running", vmid)
	}
	return old.checkLock()
}

// clearForRestore frees the volumes of the existing VM that the backup replaces.
func (r *VMs) clearForRestore(vmid string, saved section) error {
	if _, exists := r.LocateGuest(vmid); !exists {
		return nil
	}
	old, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}

	for _, d := range old.main.drives() {
		v, err := r.ParseVolume(d.file)
		switch {
		case err != nil || v.VMID != vmid: // a CD, a device, or another VM's disk
		case d.cloudInit(), saved[d.key] != "" && parseDrive(d.key, saved[d.key]).inBackup():
			if err := r.FreeVolume(d.file); err != nil {
				return err
			}
		}
	}
	return nil
}
