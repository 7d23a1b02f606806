package pve

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/lab/pve/node"
)

// changeFaults changes what is wrong with the world's host.
func (w *world) changeFaults(change func(*node.Faults)) {
	w.Helper()
	if err := w.Update(func(c *node.Config) { change(&c.Faults) }); err != nil {
		w.Fatal(err)
	}
}

func TestHungProgramResumesAfterTheFault(t *testing.T) {
	w := newWorld(t)
	w.changeFaults(func(tr *node.Faults) { tr.Hang = true })
	done := make(chan result, 1)
	other := openWorld(t, w.dir, w.Config().Name) // a Host is for one goroutine
	go func() { done <- other.try("qm", "create", "201", "--name", "late") }()

	select {
	case r := <-done:
		t.Fatalf("it did not hang: %+v", r)
	case <-time.After(50 * time.Millisecond):
	}
	if w.conf("201") != "" {
		t.Error("it changed something while it hung")
	}

	w.changeFaults(func(tr *node.Faults) { tr.Hang = false })
	if r := <-done; r.code != 0 {
		t.Errorf("qm create after the fault = %+v, want exit code 0", r)
	}
	w.wantContains(w.conf("201"), "name: late")
}

func TestHungHostWritesNoStatistics(t *testing.T) {
	w := newWorld(t)
	w.changeFaults(func(tr *node.Faults) { tr.Hang = true })
	if err := w.WriteStat(time.Now()); err != nil {
		t.Fatal(err)
	}
	if w.exists("etc/pve/.rrd") {
		if b, err := os.ReadFile(w.Path("etc/pve/.rrd")); err == nil {
			t.Errorf("pvestatd wrote %s", b)
		}
	}
}

func TestChangingCommandsFailAtOnceAndOthersDoNot(t *testing.T) {
	w := madeByAgent(t)
	for _, c := range []struct {
		fail string
		argv string
		code int
	}{
		{"*", "qm start 201", 255},
		{"*", "qm set 201 --memory 512", 28},
		{"*", "qm destroy 201", 255},
		{"*", "qm config 201", 0},
		{"*", "qm list", 0},
		{"destroy", "qm destroy 201", 255},
		{"destroy", "qm set 201 --memory 512", 0},
		{"disk move", "qm disk move 201 scsi0 --target-vmid 202", 255},
	} {
		w.changeFaults(func(tr *node.Faults) { tr.Fail = nil })
		if strings.Contains(c.argv, "disk move") {
			w.mustRun("qm", "create", "202")
		}

		w.changeFaults(func(tr *node.Faults) { tr.Fail = []string{c.fail} })
		got := w.try(strings.Fields(c.argv)...)
		if got.code != c.code {
			t.Errorf("%s: exit %d, want %d: %s%s", c.argv, got.code, c.code, got.out, got.stderr)
		}
		if c.code != 0 && !strings.Contains(got.stderr, "can't lock file '/var/lock/qemu-server/lock-201.conf' - can't open file - No space left on device") {
			t.Errorf("%s says %q", c.argv, got.stderr)
		}
	}

	if !strings.Contains(w.conf("201"), "scsi0: local:201/vm-201-disk-0.raw") {
		t.Error("something was changed all the same")
	}
}

// threeStorages configures a host with one storage of each kind.
func threeStorages(c *node.Config) {
	c.Storages = append(c.Storages,
		node.StorageConfig{Name: "data", Type: "dir", Path: "/mnt/data", TotalBytes: 1 << 40},
		node.StorageConfig{Name: "local-zfs", Type: "zfspool", Pool: "rpool/data", TotalBytes: 1 << 40},
		node.StorageConfig{Name: "local-lvm", Type: "lvmthin", VG: "pve", ThinPool: "data", TotalBytes: 1 << 40})
}

func TestOfflineStorageReturnsWithItsVolumes(t *testing.T) {
	for _, id := range []string{"data", "local-zfs", "local-lvm"} {
		t.Run(id, func(t *testing.T) {
			w := newWorld(t, threeStorages)
			w.mustRun("qm", "create", "201", "--scsi0", "local:1", "--scsi1", id+":1")
			before := w.mustRun("pvesm", "list", id)
			conf := w.conf("201")
			if err := w.WriteStat(w.Now()); err != nil {
				t.Fatal(err)
			}

			if err := w.SetStorageOffline(id, true); err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(w.mustRun("pvesm", "status")) {
				if f := strings.Fields(line); f[0] == id && f[2] != "inactive" {
					t.Errorf("status = %q, want inactive", line)
				}
			}
			if got := w.try("pvesm", "list", id); got.code == 0 {
				t.Errorf("its volumes are listed: %s", got.out)
			}
			rrd := w.read("etc/pve/.rrd")
			w.wantLacks(rrd, "/"+id+":")
			w.wantContains(rrd, "/local:")
			if got := w.try("qm", "start", "201"); got.code == 0 {
				t.Error("a VM with a disk on it was started")
			}

			// A write to its mount point lands below it.
			w.write("/mnt/data/stray", "x")
			if err := w.SetStorageOffline(id, false); err != nil {
				t.Fatal(err)
			}
			if got := w.mustRun("pvesm", "list", id); got != before {
				t.Errorf("it came back as\n%swas\n%s", got, before)
			}
			w.wantText("configuration", w.conf("201"), conf)
			if id == "data" {
				w.wantExists("/mnt/data/stray", false)
			}
			w.wantContains(w.read("etc/pve/.rrd"), "/"+id+":")
			w.mustRun("qm", "start", "201")
		})
	}
}

func TestClockSkewKeepsTheUptime(t *testing.T) {
	w := newWorld(t)
	w.changeFaults(func(tr *node.Faults) { tr.ClockSkew = time.Hour })
	h, err := Open(w.OutsidePath())
	if err != nil {
		t.Fatal(err)
	}

	if d := time.Until(h.Now()); d < 59*time.Minute || d > time.Hour {
		t.Errorf("the host's clock is %v ahead, want an hour", d)
	}
	if up := h.Uptime(h.Now()); up < 86000 || up > 87000 {
		t.Errorf("uptime = %d s, want about a day", up)
	}
}

func TestDiskMovesToAPlaceholderVMAndBack(t *testing.T) {
	for id, names := range map[string][2]string{
		"data":      {"data:900/vm-900-disk-0.raw", "data:201/vm-201-disk-0.raw"},
		"local-zfs": {"local-zfs:vm-900-disk-0", "local-zfs:vm-201-disk-0"},
		"local-lvm": {"local-lvm:vm-900-disk-0", "local-lvm:vm-201-disk-0"},
	} {
		t.Run(id, func(t *testing.T) {
			w := newWorld(t, threeStorages)
			w.mustRun("qm", "create", "201", "--scsi0", "local:1", "--scsi1", id+":1,backup=0")
			w.mustRun("qm", "create", "900", "--name", "hl-holder-k3s-1")
			move := func(from, to string) []string {
				return []string{"qm", "disk", "move", from, "scsi1", "--target-vmid", to, "--target-disk", "scsi1"}
			}

			w.mustRun("qm", "start", "201")
			w.wantFailure("while the source VM is running", move("201", "900")...)

			w.mustRun("qm", "stop", "201")
			w.mustRun(move("201", "900")...)
			w.wantLacks(w.conf("201"), "scsi1", "unused")
			w.wantContains(w.conf("900"), "scsi1: "+names[0]+",backup=0,size=1G\n")

			w.mustRun("qm", "destroy", "201")
			w.mustRun("qm", "create", "201", "--scsi0", "local:1")
			w.mustRun("qm", "set", "201", "--scsi1", "local:1")
			w.wantFailure("Target disk key 'scsi1' is already in use for VM '201'", move("900", "201")...)

			w.mustRun("qm", "set", "201", "--delete", "scsi1")
			w.mustRun(move("900", "201")...)
			w.wantContains(w.conf("201"), "scsi1: "+names[1]+",backup=0,size=1G\n")
			w.mustRun("qm", "destroy", "900")
			w.wantContains(w.mustRun("pvesm", "list", id), names[1])
		})
	}
}

func TestDestroyOfAnHAResourceNeedsPurge(t *testing.T) {
	w := madeByAgent(t)
	w.write("/etc/pve/ha/resources.cfg", "vm: 200\n\tstate started\n\nvm: 201\n\tgroup big\n\tstate stopped\n\nct: 201\n\tstate started\n")
	w.write("/etc/pve/jobs.cfg", "vzdump: nightly\n\tvmid 100,201\n")

	w.wantContains(w.mustRun("qm", "start", "201"), "Requesting HA start for VM 201")
	w.wantRunning("201", true)
	w.wantContains(w.mustRun("qm", "stop", "201"), "Requesting HA stop for VM 201")
	w.wantRunning("201", false)

	got := w.try("qm", "destroy", "201")
	if got.code == 0 {
		t.Error("qm destroy succeeded without --purge, want a failure")
	}
	w.wantText("stderr", got.stderr, "unable to remove VM 201 - used in HA resources and purge parameter not set.\n")

	w.mustRun("qm", "destroy", "201", "--purge", "1")
	w.wantText("resources.cfg", w.read("etc/pve/ha/resources.cfg"), "vm: 200\n\tstate started\n\nct: 201\n\tstate started\n")
	w.wantText("jobs.cfg", w.read("etc/pve/jobs.cfg"), "vzdump: nightly\n\tvmid 100\n")
}

func TestTaskLogSaysWhoStoppedAVM(t *testing.T) {
	w := madeByAgent(t)
	w.mustRun("qm", "start", "201")
	w.mustRun("qm", "suspend", "201")
	w.mustRun("qm", "resume", "201")
	w.mustRun("qm", "stop", "201")
	index, err := os.ReadFile(w.Path("var/log/pve/tasks/index"))
	if err != nil {
		t.Fatal(err)
	}
	for _, typ := range []string{"qmstart", "qmpause", "qmresume", "qmstop"} {
		found := false
		for line := range strings.Lines(string(index)) {
			f := strings.Fields(line)
			if strings.Contains(f[0], ":"+typ+":201:root@pam:") && f[2] == "OK" {
				found = w.exists("var/log/pve/tasks/" + strings.Split(f[0], ":")[4][7:] + "/" + f[0])
			}
		}
		if !found {
			t.Errorf("no task %s with its log in\n%s", typ, index)
		}
	}
}
