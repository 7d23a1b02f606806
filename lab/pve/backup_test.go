package pve

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/lab/pve/node"
)

// newBackupWorld returns a host with the stopped VM 200 and the NFS storage nas.
func newBackupWorld(t *testing.T, change ...func(*node.Config)) *world {
	t.Helper()
	w := newWorld(t, change...)
	w.mustRun("qm", "create", "200", "--name", "app", "--scsi0", "local:1")
	w.addNAS()
	return w
}

func (w *world) addNAS() {
	w.Helper()
	w.mustRun("pvesm", "add", "nfs", "nas", "--server", "127.0.0.9", "--export", "/backup", "--content", "backup")
}

func (w *world) createJob(options ...string) {
	w.Helper()
	w.mustRun(append(strings.Fields("pvesh create /cluster/backup --id nightly --schedule 02:00 --storage nas --compress zstd"), options...)...)
}

func (w *world) runNights(nights int) {
	w.Helper()
	if err := w.reopenHost().RunBackupJobs(nights, 0); err != nil {
		w.Fatal(err)
	}
}

func (w *world) wantArchives(want int) {
	w.Helper()
	if got, _ := filepath.Glob(w.Path("mnt/pve/nas/dump/*.vma.zst")); len(got) != want {
		w.Errorf("got the archives %q, want %d", got, want)
	}
}

func TestJobWithVMIDsNoLongerSelectsAll(t *testing.T) {
	w := newBackupWorld(t)
	w.createJob("--exclude", "100", "--prune-backups", "keep-last=1")

	w.mustRun("pvesh", "set", "/cluster/backup/nightly", "--vmid", "200", "--delete", "prune-backups")

	w.wantText("jobs.cfg", w.pve("jobs.cfg"), "vzdump: nightly\n\tschedule 02:00\n\tcompress zstd\n\tenabled 1\n\tstorage nas\n\tvmid 200\n\n")
}

func TestJobSchedulesAreValidated(t *testing.T) {
	w := newBackupWorld(t)
	w.createJob("--vmid", "200")

	for _, schedule := range []string{"daily", "sun 01:00", "mon..fri 2,22:30", "*/30", "*/2:00", "sat *-1..7 15:00", "02:00 UTC"} {
		w.mustRun("pvesh", "set", "/cluster/backup/nightly", "--schedule", schedule)
	}
	for _, schedule := range []string{"nightly", "25:00", "2am", "0 2 * * *"} {
		w.wantFailure("invalid calendar event", "pvesh", "set", "/cluster/backup/nightly", "--schedule", schedule)
	}
}

func TestScheduledJobPrunesByItsOwnRetentionOrElseTheStorages(t *testing.T) {
	for name, c := range map[string]struct {
		options []string
		want    int
	}{
		"the storage's": {nil, 2},
		"the job's":     {[]string{"--prune-backups", "keep-daily=3"}, 3},
		"keep-all":      {[]string{"--prune-backups", "keep-all=1"}, 5},
		"disabled":      {[]string{"--enabled", "0"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBackupWorld(t)
			w.mustRun("pvesm", "set", "nas", "--prune-backups", "keep-last=2")
			w.createJob(append(c.options, "--vmid", "200")...)

			w.runNights(5)

			w.wantArchives(c.want)
			w.wantLacks(w.conf("200"), "lock")
		})
	}
}

func TestBackupToAFullStorageFailsAndUnlocksTheVM(t *testing.T) {
	w := newWorld(t, func(c *node.Config) { c.Storages[0].ForeignBytes = c.Storages[0].TotalBytes - 1<<20 })
	w.mustRun("qm", "create", "200", "--scsi0", "local:1")

	w.wantFailure("job errors", "vzdump", "200", "--storage", "local")

	w.wantContains(w.read("var/log/vzdump/qemu-200.log"), " ERROR: Backup of VM 200 failed - vma_queue_write")
	w.wantContains(w.read("var/log/pve/tasks/index"), ":vzdump:200:root@pam:", " job errors\n")
	w.wantLacks(w.conf("200"), "lock")
}

func TestStandaloneHostsShareTheExportOfANAS(t *testing.T) {
	w := newBackupWorld(t)
	cfg := w.Config()
	cfg.Name = "pve2"
	cfg.NodeName = "pve2"
	if err := NewHost(cfg); err != nil {
		t.Fatal(err)
	}
	other := openWorld(t, w.dir, "pve2")
	other.addNAS()

	w.mustRun("vzdump", "200", "--storage", "nas", "--compress", "zstd")

	other.wantArchives(1)
}
