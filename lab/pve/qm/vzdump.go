package qm

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// The lab's disks have no real content, so an archive's size is a fixed fraction of their size.
const (
	usedFraction     = 32
	compressionRatio = 2
)

// maxJobID is the length of the longest ID with which a job runs. Proxmox creates jobs with longer ones.
const maxJobID = 50

var archiveSuffixes = map[string]string{"1": ".lzo", "lzo": ".lzo", "gzip": ".gz", "zstd": ".zst"}

// Vzdump implements the program of that name. It follows PVE/API2/VZDump.pm and PVE/VZDump.pm.
func (r *VMs) Vzdump(p schema.Params) error {
	p["vmid"] = strings.ReplaceAll(p["vmid"], "\x00", ",")
	if err := cmp.Or(cluster.CheckBackupOptions(p), cluster.CheckSelection(p)); err != nil {
		return err
	}
	if p["node"] != "" && p["node"] != r.Config().NodeName {
		return nil
	}
	selected, err := cluster.SelectedGuests(r.Node, p)
	if err != nil {
		return err
	}

	var local, external []string
	for _, vmid := range selected {
		if g, exists := r.LocateGuest(vmid); exists && g.Node != r.Config().NodeName {
			external = append(external, vmid)
		} else {
			local = append(local, vmid) // a VM that exists nowhere fails on every node
		}
	}
	if len(local) == 0 && !p.On("all") {
		return nil
	}

	now := r.Now()
	if err := r.Sleep(now.Truncate(time.Second).Add(time.Second).Sub(now)); err != nil { // strictly after all that happened before
		return err
	}
	taskID := ""
	if len(local) == 1 {
		taskID = local[0]
	}
	return r.runTask("vzdump", taskID, func(t *VMs) error { return t.dumpAll(p, local, external) })
}

// RunBackupJobs runs each enabled job once, as pvescheduler does. Only its task shows that a job has failed.
func (r *VMs) RunBackupJobs() error {
	jobs, err := cluster.BackupJobs(r.Node)
	for _, job := range jobs {
		if !job.Options.On("enabled") || len(job.ID) > maxJobID {
			continue
		}
		maps.DeleteFunc(job.Options, func(key, _ string) bool {
			_, known := schema.Of("command vzdump")[key]
			return !known
		})
		job.Options["quiet"] = "1"
		_ = r.Vzdump(job.Options)
	}
	return err
}

func (r *VMs) dumpAll(p schema.Params, local, external []string) error {
	s, err := r.backupStorage(cmp.Or(p["storage"], "local"))
	if err != nil {
		return err
	}
	unlock, err := node.LockFile(r.Path("run/vzdump.lock"))
	if err != nil {
		return err
	}
	defer unlock()

	r.Printf("INFO: starting new backup job: %s\n", vzdumpCommandLine(p))
	if len(external) > 0 {
		r.Printf("INFO: skip external VMs: %s\n", strings.Join(external, ", "))
	}

	failed := false
	for _, vmid := range local {
		d := dump{VMs: r, options: p, vmid: vmid, target: s, keep: schema.ParseRetention(cmp.Or(p["prune-backups"], s.Retention()))}
		failed = d.run() != nil || failed
		if err := r.Context().Err(); err != nil {
			r.Printf("ERROR: Backup job failed - %v\n", node.ErrInterrupted)
			return node.ErrInterrupted
		}
	}
	if failed {
		r.Printf("INFO: Backup job finished with errors\n")
		return errors.New("job errors")
	}
	r.Printf("INFO: Backup job finished successfully\n")
	return nil
}

func vzdumpCommandLine(p schema.Params) string {
	words := append([]string{"vzdump"}, schema.SplitList(p["vmid"])...)
	for _, key := range slices.Sorted(maps.Keys(p)) {
		switch value := p[key]; {
		case key == "vmid":
		case strings.ContainsAny(value, "={ "):
			words = append(words, "--"+key, "'"+value+"'")
		default:
			words = append(words, "--"+key, value)
		}
	}
	return strings.Join(words, " ")
}

// backupStorage activates the target. Proxmox reports the errors of the activation and of the configuration together.
func (r *VMs) backupStorage(id string) (*storage.Storage, error) {
	var failures []error
	if _, err := r.UsableStorage(id); err != nil {
		failures = append(failures, fmt.Errorf("could not activate storage '%s': %w", id, err))
	}

	s, err := r.FindStorage(id)
	if err == nil && !s.SupportsContent("backup") {
		err = fmt.Errorf("can't use storage '%s' for backups - wrong content type", id)
	}
	if err != nil {
		failures = append(failures, fmt.Errorf("could not get storage information for '%s': %w", id, err))
	} else if !s.IsFileBased() {
		failures = append(failures, fail.NotSimulated("backups to storages of type %s", s.Type))
	}
	if err := errors.Join(failures...); err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), "\n", " "))
	}
	return s, nil
}

// dump is the backup of one VM.
type dump struct {
	*VMs
	options schema.Params
	vmid    string
	target  *storage.Storage
	keep    schema.Retention
	start   time.Time
	archive *storage.Volume
	log     *os.File // nil until the backup has started
}

// logf writes a line to the task's output and to the VM's log.
func (d *dump) logf(level, format string, a ...any) {
	line := level + ": " + fmt.Sprintf(format, a...)
	d.Printf("%s\n", line)
	if d.log != nil {
		fmt.Fprintf(d.log, "%s %s\n", d.Now().Format(time.DateTime), line)
	}
}

func (d *dump) infof(format string, a ...any) { d.logf("INFO", format, a...) }

func (d *dump) prunes() bool { return d.options["remove"] != "0" && d.keep.Limit() > 0 }

// run logs the result. A failure before the start leaves the log of the VM's previous backup unchanged.
func (d *dump) run() error {
	err := d.begin()
	if err == nil {
		err = d.saveLocked()
	}

	if err != nil {
		d.logf("ERROR", "Backup of VM %s failed - %v", d.vmid, err)
		d.Printf("INFO: Failed at %s\n", d.Now().Format(time.DateTime))
	} else {
		d.infof("Finished Backup of VM %s (%s)", d.vmid, time.Time{}.Add(d.Now().Sub(d.start)).Format(time.TimeOnly))
		d.Printf("INFO: Backup finished at %s\n", d.Now().Format(time.DateTime))
	}
	if d.log == nil {
		return err
	}

	text, readErr := os.ReadFile(d.log.Name())
	return errors.Join(err, readErr, d.log.Close(), os.WriteFile(d.ArchiveLog(d.archive), text, 0o644), os.Chtimes(d.log.Name(), d.Now(), d.Now()))
}

func (d *dump) begin() error {
	g, exists := d.LocateGuest(d.vmid)
	if !exists {
		return fmt.Errorf("unable to find VM '%s'", d.vmid)
	}
	if g.Type != "qemu" {
		return fail.NotSimulated("backups of containers")
	}
	present, err := d.PrunableArchives(d.target, d.vmid)
	if err != nil {
		return err
	}
	if limit := d.keep.Limit(); limit > 0 && !d.prunes() && len(present) >= limit {
		return fmt.Errorf("There is a max backup limit of %d enforced by the target storage or the vzdump parameters. %s", //nolint:staticcheck // Proxmox's text
			limit, "Either increase the limit or delete old backups.")
	}

	d.start = d.Now().Truncate(time.Second)
	d.archive, err = d.target.Parse("backup/vzdump-qemu-" + d.vmid + d.start.Format("-2006_01_02-15_04_05") + ".vma" + archiveSuffixes[d.options["compress"]])
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(d.Path("var/log/vzdump"), 0o755), os.MkdirAll(filepath.Dir(d.Path(d.archive.Path())), 0o755)); err != nil {
		return err
	}
	if d.log, err = os.Create(d.Path("var/log/vzdump", "qemu-"+d.vmid+".log")); err != nil {
		return err
	}

	d.infof("Starting Backup of VM %s (qemu)", d.vmid)
	d.Printf("INFO: Backup started at %s\n", d.start.Format(time.DateTime))
	return nil
}

// saveLocked writes the archive and prunes while the VM has the lock "backup".
func (d *dump) saveLocked() (err error) {
	status := "stopped"
	mode := "stop"
	if d.RunningPID(d.vmid) != 0 {
		status = "running"
		mode = cmp.Or(d.options["mode"], "snapshot")
	}
	d.infof("status = %s", status)

	c, err := d.setBackupLock(true)
	if err != nil {
		return err
	}
	defer func() {
		_, unlockErr := d.setBackupLock(false)
		err = cmp.Or(err, unlockErr)
	}()

	if status == "stopped" {
		d.infof("backup mode: %s", mode)
		d.infof("ionice priority: 7")
	}
	total := d.logDisks(c)
	if status == "running" {
		d.infof("backup mode: %s", mode)
		d.infof("ionice priority: 7")
	}

	if err := d.writeArchive(c, total); err != nil {
		return errors.Join(err, os.RemoveAll(disk.Tree(d.Path(d.archive.Path()))))
	}
	if err := d.addNotes(c); err != nil {
		return err
	}
	if d.options.On("protected") {
		d.infof("marking backup as protected")
		if err := d.ProtectArchive(d.archive); err != nil {
			return err
		}
	}
	return d.prune()
}

// setBackupLock returns the configuration without the lock.
func (d *dump) setBackupLock(locked bool) (c *conf, err error) {
	err = d.WithLock(d.vmid, func() error {
		if c, err = d.loadConfig(d.vmid); err != nil {
			return err
		}
		defer func() { delete(c.main, "lock") }()

		if !locked {
			delete(c.main, "lock")
		} else if err := c.checkLock(); err != nil {
			return err
		} else {
			c.main["lock"] = "backup"
		}
		return d.storeConfig(d.vmid, c)
	})
	return c, err
}

// logDisks returns the size of the included disks.
func (d *dump) logDisks(c *conf) (total int64) {
	if name := c.main["name"]; name != "" {
		d.infof("VM Name: %s", name)
	}
	for _, drive := range c.main.drives() {
		switch {
		case drive.inBackup():
			d.infof("include disk '%s' '%s' %s", drive.key, drive.file, drive.opts["size"])
			size, _ := schema.ParseSize(drive.opts["size"])
			total += size
		case drive.opts["backup"] == "0":
			d.infof("exclude disk '%s' '%s' (backup=no)", drive.key, drive.file)
		}
	}
	return total
}

// writeArchive writes the archive, and beside it the folder from which the lab restores the VM.
func (d *dump) writeArchive(c *conf, total int64) (err error) {
	size := total / usedFraction
	if archiveSuffixes[d.options["compress"]] != "" {
		size /= compressionRatio
	}
	file := d.Path(d.archive.Path())

	d.infof("creating vzdump archive '%s'", d.archive.Path())
	if hasDisks := total > 0; hasDisks && c.main["template"] != "1" && d.RunningPID(d.vmid) == 0 {
		if err := d.launchKVM(); err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, d.endKVM()) }()
	}

	d.infof("starting backup via QMP command")
	d.infof("started backup task '%s'", randomUUID())
	if d.StatusOf(d.target).Free() <= size {
		if d.options["compress"] == "zstd" { // only the task's output has the cause
			d.Printf("zstd: error 70 : Write error : cannot write block : No space left on device\n")
		}
		err := errors.New("vma_queue_write: write error - Broken pipe")
		d.logf("ERROR", "%v", err)
		d.infof("aborting backup job")
		return err
	}

	rate := storage.HumanSize(total / 2)
	reportHalves := func(halves int64) {
		d.infof("%3d%% (%s of %s) in %ds, read: %s/s, write: %s/s",
			50*halves, storage.HumanSize(total*halves/2), storage.HumanSize(total), halves, rate, storage.HumanSize(total/2/usedFraction))
	}
	reportHalves(1)
	if err := d.PauseIfAt("backup writing"); err != nil { // SIGTERM
		d.infof("aborting backup job")
		return err
	}
	if err := d.copyVM(d.vmid, c, disk.Tree(file)); err != nil {
		return err
	}

	reportHalves(2)
	d.infof("transferred %s in 2 seconds (%s/s)", storage.HumanSize(total), rate)

	text, err := os.ReadFile(filepath.Join(disk.Tree(file), backupConf))
	if err != nil {
		return err
	}
	size += int64(len(text))
	partial := strings.TrimSuffix(file, filepath.Ext(file)) + ".dat"
	err = cmp.Or(d.writeVMA(partial, disk.Tree(file), c, text), disk.SetArchiveSize(file, size), os.Chtimes(partial, d.start, d.start), os.Rename(partial, file))
	if err != nil {
		return err
	}
	d.infof("archive file size: %s", archiveSize(size))
	return nil
}

// launchKVM starts the process of a stopped VM in the state prelaunch, because QEMU writes the archive. The guest does not run.
func (d *dump) launchKVM() error {
	d.infof("starting kvm to execute backup task")
	return d.WithLock(d.vmid, func() error {
		c, err := d.loadConfig(d.vmid)
		if err != nil {
			return err
		}
		return d.runQuietly(func(q *VMs) error { return q.coldStart(d.vmid, c, "-S") })
	})
}

// endKVM ends the process of launchKVM, unless somebody has started the guest meanwhile. It also works after SIGTERM.
func (d *dump) endKVM() error {
	return d.WithLock(d.vmid, func() error {
		pid := d.RunningPID(d.vmid)
		if pid == 0 {
			return nil
		}
		if status := d.qmpStatus(d.vmid); status != "prelaunch" {
			d.infof("kvm status changed after backup ('%s') - keep VM running", status)
			return nil
		}

		d.infof("stopping kvm after backup task")
		if err := node.Terminate(pid, syscall.SIGKILL); err != nil {
			return err
		}
		for d.IsKVM(pid, d.vmid) {
			time.Sleep(time.Millisecond) // the lab's clock may be simulated
		}
		return d.RemoveRunFiles(d.vmid)
	})
}

func archiveSize(n int64) string {
	switch {
	case n < 1<<20:
		return fmt.Sprintf("%dKB", n>>10)
	case n < 1<<30:
		return fmt.Sprintf("%dMB", n>>20)
	}
	return fmt.Sprintf("%.2fGB", float64(n)/(1<<30))
}

func (d *dump) addNotes(c *conf) error {
	template := d.options["notes-template"]
	if template == "" {
		return nil
	}
	d.infof("adding notes to backup")
	notes := strings.NewReplacer(`\\`, `\`, `\n`, "\n", "{{guestname}}", cmp.Or(c.main["name"], "VM "+d.vmid), "{{vmid}}", d.vmid,
		"{{node}}", d.Config().NodeName, "{{cluster}}", cmp.Or(d.Config().Cluster, "standalone node")).Replace(template)
	return os.WriteFile(d.Path(d.archive.Path())+storage.NotesSuffix, []byte(notes), 0o644)
}

func (d *dump) prune() error {
	if !d.prunes() {
		return nil
	}
	d.infof("prune older backups with retention: %s", strings.ReplaceAll(d.keep.String(), ",", ", "))
	present, err := d.PrunableArchives(d.target, d.vmid)
	if err != nil {
		return err
	}

	expired := storage.Expired(present, d.keep)
	for _, a := range expired {
		d.infof("removing backup '%s'", a.ID)
		if err := d.RemoveArchive(a.Volume); err != nil {
			return err
		}
	}
	if len(expired) == 0 {
		d.infof("pruned 0 backup(s)")
	} else {
		d.infof("pruned %d backup(s) not covered by keep-retention policy", len(expired))
	}
	return nil
}
