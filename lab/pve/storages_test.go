package pve

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/lab/pve/node"
)

// storageRecords has, for each record in testdata/storages, what happens before its commands, by their number from 0.
var storageRecords = map[string]map[int]func(*world){
	"lvm-thick-life":    {},
	"lvm-thick":         {},
	"lvmthin-life":      {},
	"zfs-life":          {0: typed("pvesm alloc local-zfs 9000 base-9000-disk-0 32G")},
	"lvmthin-data-full": {0: func(w *world) { w.setStorageUsage("small", 12<<30, 12<<30) }},
	"lvmthin-metadata-full": {0: func(w *world) {
		w.setStorageUsage("small", 12<<30, 3267611118)
		w.check(w.Storages().FillMetadata("small", true))
	}},
	"lvmthin-threshold": {0: func(w *world) {
		w.setStorageUsage("tiny", 100<<20, 84<<20)
		w.write("etc/lvm/lvm.conf", "activation {\n\tthin_pool_autoextend_threshold = 80\n}\n")
	}},
	"lvmthin-killed": {0: typed("qm create 200 --scsi0 local-lvm:32 --scsi1 local-lvm:1 --scsi30 local-lvm:cloudinit; qm create 204; " +
		"pvesm free local-lvm:vm-200-disk-1; pvesm alloc local-lvm 204 vm-204-disk-0 1G")},
	"lvmthin-snapshot": {0: typed("qm create 200 --scsi0 local-lvm:32 --scsi1 local-lvm:1 --scsi30 local-lvm:cloudinit; qm create 201 --scsi0 local-lvm:64")},
	"lvmthin-reboot": {
		0: typed("qm create 9000 --scsi0 local-lvm:32; qm template 9000; qm clone 9000 200; qm clone 9000 202; qm clone 9000 8999; " +
			"pvesm alloc local-lvm 201 vm-201-disk-0 4100M; pvesm alloc local-lvm 202 vm-202-disk-1 2052M; " +
			"qm set 200 --scsi30 local-lvm:cloudinit; qm create 201 --scsi30 local-lvm:cloudinit; qm set 202 --scsi30 local-lvm:cloudinit"),
		3: func(w *world) { w.check(w.Storages().Deactivate()) },
	},
	"zfs-full": {
		0: func(w *world) { w.setStorageUsage("local-zfs", 15091392, 12103680) },
		4: func(w *world) {
			w.mustRun("pvesm", "free", "local-zfs:vm-150-disk-0")
			w.setStorageUsage("local-zfs", 15428<<10, 15428<<10)
		},
	},
	"zfs-hold": {0: typed("qm create 9001 --scsi0 tank:1; qm template 9001; qm clone 9001 200; zfs hold keep tank/vm-200-disk-0@repl")},
	"zfs-thick": {
		0: typed("pvesm set tank --delete sparse; qm create 204 --scsi0 tank:3.5 --scsi30 tank:cloudinit"),
		2: func(w *world) {
			typed("qm disk resize 204 scsi0 20G; qm create 9001 --scsi0 tank:3.5; qm template 9001")(w)
			for vmid := 200; vmid <= 202; vmid++ {
				typed(fmt.Sprintf("qm clone 9001 %d; qm disk resize %[1]d scsi0 12G; qm set %[1]d --scsi30 tank:cloudinit", vmid))(w)
			}
		},
	},
}

func typed(commands string) func(*world) {
	return func(w *world) {
		for command := range strings.SplitSeq(commands, "; ") {
			w.mustRun(strings.Fields(command)...)
		}
	}
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// setStorageUsage sets the size of a storage, and what others use of it.
func (w *world) setStorageUsage(storage string, total, used int64) {
	w.check(w.Update(func(c *node.Config) {
		s := &c.Storages[slices.IndexFunc(c.Storages, func(s node.StorageConfig) bool { return s.Name == storage })]
		s.TotalBytes = total
		s.ForeignBytes = used
	}))
}

func recordedStorages(c *node.Config) {
	c.Storages = append(c.Storages,
		node.StorageConfig{Name: "thick", Type: "lvm", VG: "thick", TotalBytes: 8 << 30},
		node.StorageConfig{Name: "local-lvm", Type: "lvmthin", VG: "pve", ThinPool: "data", TotalBytes: 64 << 30},
		node.StorageConfig{Name: "small", Type: "lvmthin", VG: "pve", ThinPool: "small"},
		node.StorageConfig{Name: "tiny", Type: "lvmthin", VG: "pve", ThinPool: "tiny"},
		node.StorageConfig{Name: "local-zfs", Type: "zfspool", Pool: "rpool/data", TotalBytes: 96 << 30},
		node.StorageConfig{Name: "tank", Type: "zfspool", Pool: "tank", TotalBytes: 40140800 << 10})
}

var recordedCommand = regexp.MustCompile(`(?ms)^\$ ([^\n]*)\n(.*?)^\[exit (\d+)\]`)

func TestStoragesMatchTheirRecordings(t *testing.T) {
	for name, before := range storageRecords {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, recordedStorages)
			w.image("var/lib/vz/i.qcow2", 33<<20)
			record, err := os.ReadFile("testdata/storages/" + name + ".txt")
			w.check(err)

			replayed := 0
			for i, m := range recordedCommand.FindAllStringSubmatch(string(record), -1) {
				if prepare := before[i]; prepare != nil {
					prepare(w)
				}
				got, ok := w.replayLine(m[1])
				if !ok {
					continue
				}

				replayed++
				for line := range strings.Lines(got.stderr) {
					got.out += "stderr| " + line
				}
				if !slices.Equal(essentialLines(got.out), essentialLines(m[2])) || strconv.Itoa(got.code) != m[3] {
					t.Errorf("the lab:\n%s[exit %d]\nthe record:\n%s", got.out, got.code, m[0])
				}
			}
			if replayed == 0 {
				t.Error("no command was replayed")
			}
		})
	}
}

// replayLine runs a recorded line. It skips those that need a running guest, or a program that the lab lacks.
func (w *world) replayLine(line string) (all result, ok bool) {
	if pattern, ok := strings.CutPrefix(line, "cd /etc/pve/qemu-server; grep ^scsi "); ok {
		files, _ := filepath.Glob(w.Path("etc/pve/qemu-server", pattern))
		for _, file := range files {
			for _, disk := range regexp.MustCompile(`(?m)^scsi.*\n`).FindAllString(w.conf(filepath.Base(file)[:3]), -1) {
				all.out += filepath.Base(file) + ":" + disk
			}
		}
		return all, true
	}
	if line == "ls /dev/pve" {
		devices, _ := filepath.Glob(w.Path("dev/pve/[^.]*"))
		return result{out: strings.ReplaceAll(strings.Join(devices, "\n"), w.Path("dev/pve")+"/", "")}, true
	}
	ofProxmox := strings.HasPrefix(line, "qm ") || strings.HasPrefix(line, "pvesm ")
	if !ofProxmox || strings.Contains(line, "|") || strings.HasPrefix(line, "qm status") {
		return all, false
	}
	for command := range strings.SplitSeq(line, "; ") {
		got := w.try(strings.Fields(command)...)
		all = result{got.code, all.out + got.out, all.stderr + got.stderr}
	}
	return all, true
}

var (
	// accidental are progress, waits for a lock, and the signatures that a volume group happened to hold.
	accidental = regexp.MustCompile(`(?m)^(transferred .*|stderr\| (trying to acquire lock\.\.\.| OK)|  Wiping .*)\n| \(<?[\d.]+ GiB\)`)
	// useOfStorage keeps the whole percent of pvesm status.
	useOfStorage = regexp.MustCompile(` +\d+ +\d+ +(\d+)\.\d\d%`)
)

// essentialLines returns the lines that must agree. It sorts them, because Proxmox takes a VM's disks in random order.
func essentialLines(out string) []string {
	out = useOfStorage.ReplaceAllString(accidental.ReplaceAllString(out, ""), " $1%")
	return slices.Sorted(strings.SplitSeq(strings.TrimRight(out, "\n"), "\n"))
}
