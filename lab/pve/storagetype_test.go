package pve

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/lab/pve/node"
)

// clusterStorages are storages of a whole cluster, few of which this host has.
const clusterStorages = `
lvmthin: other-lvm
	thinpool data
	vgname other
	content images

lvm: other-thick
	vgname other
	content images

zfspool: other-zfs
	pool tank/vm
	content images

dir: usb
	path /mnt/usb
	content images,backup
	is_mountpoint yes

dir: elsewhere
	path /mnt/elsewhere
	content images
	nodes pve9
`

func TestMissingStoragesAreInactiveOrDisabled(t *testing.T) {
	w := newWorld(t)
	w.putPVE("storage.cfg", w.pve("storage.cfg")+clusterStorages)
	status := map[string]string{}
	for line := range strings.Lines(w.mustRun("pvesm", "status")) {
		f := strings.Fields(line)
		status[f[0]] = f[2]
	}

	for id, want := range map[string]struct{ status, list string }{
		"local": {"active", ""}, "other-lvm": {"inactive", "no such logical volume other/data"}, "other-thick": {"inactive", ""},
		"other-zfs": {"inactive", "cannot import 'tank': no such pool available"},
		"usb":       {"inactive", "directory is expected to be a mount point but is not mounted: '/mnt/usb'"},
		"elsewhere": {"disabled", "storage 'elsewhere' is not available on node 'pve1'"},
	} {
		w.wantText("status of "+id, status[id], want.status)
		if want.list == "" {
			w.mustRun("pvesm", "list", id)
		} else {
			w.wantFailure(want.list, "pvesm", "list", id)
		}
	}
	if w.exists("/mnt/usb") {
		t.Error("the mount point was made")
	}
}

func TestSpaceThatIsReservedIsNotAvailable(t *testing.T) {
	w := newWorld(t, func(c *node.Config) {
		c.Storages[0].TotalBytes = 1000 << 10
		c.Storages[0].ForeignBytes = 300 << 10
		c.Storages[0].ReservedBytes = 50 << 10
	})
	line := strings.Fields(strings.Split(w.mustRun("pvesm", "status"), "\n")[1])
	w.wantText("total, used and available", strings.Join(line[3:6], " "), "1000 300 650")
}

func TestSnapshotsAsAChainOfVolumes(t *testing.T) {
	w := newWorld(t)
	w.image("/root/img.raw", 64<<20)
	w.mustRun("pvesm", "add", "dir", "chain", "--path", "/mnt/chain", "--content", "images", "--snapshot-as-volume-chain", "1")
	w.mustRun("qm", "create", "201", "--scsi0", "chain:0,import-from=/root/img.raw,format=qcow2")
	w.mustRun("qm", "create", "900")
	volume := w.Path("/mnt/chain/images/201/vm-201-disk-0.qcow2")
	files := func() string {
		list, _ := filepath.Glob(filepath.Join(filepath.Dir(volume), "*"))
		var names []string
		for _, f := range list {
			names = append(names, filepath.Base(f))
		}
		return strings.Join(names, " ")
	}

	w.mustRun("qm", "snapshot", "201", "one")
	w.mustRun("qm", "snapshot", "201", "two")
	w.wantText("files", files(), "snap-one-vm-201-disk-0.qcow2 snap-two-vm-201-disk-0.qcow2 vm-201-disk-0.qcow2")
	listed := w.mustRun("pvesm", "list", "chain")
	w.wantLacks(listed, "snap-")
	w.wantContains(listed, "chain:201/vm-201-disk-0.qcow2 ")
	w.wantGuestOn(volume)

	if got := w.try("qm", "rollback", "201", "one"); !strings.Contains(got.stderr, "is not most recent snapshot") {
		t.Errorf("rollback past a snapshot: %+v", got)
	}
	w.mustRun("qm", "rollback", "201", "two")

	w.mustRun("qm", "delsnapshot", "201", "two")
	if got := w.try("qm", "disk", "move", "201", "scsi0", "--target-vmid", "900", "--target-disk", "scsi0"); got.code == 0 {
		t.Errorf("a disk with a snapshot was moved: %+v", got)
	}
	w.mustRun("qm", "delsnapshot", "201", "one")
	w.wantText("files without snapshots", files(), "vm-201-disk-0.qcow2")
	w.wantGuestOn(volume)

	w.mustRun("qm", "snapshot", "201", "last")
	w.mustRun("qm", "destroy", "201")
	w.wantText("files after qm destroy", files(), "")
}

// TestStorageRefusesUnsupportedFeatures: thick LVM has no base volumes, ZFS over iSCSI renames none.
func TestStorageRefusesUnsupportedFeatures(t *testing.T) {
	w := newWorld(t, func(c *node.Config) {
		c.Storages = append(c.Storages, node.StorageConfig{Name: "thick", Type: "lvm", VG: "vg0", TotalBytes: 1 << 40},
			node.StorageConfig{Name: "san", Type: "zfs", Pool: "tank", TotalBytes: 1 << 40})
	})

	w.mustRun("qm", "create", "9000", "--scsi0", "thick:1")
	w.mustRun("qm", "template", "9000")
	w.wantContains(w.conf("9000"), "template: 1\n", "scsi0: thick:vm-9000-disk-0,")
	got := w.try("qm", "clone", "9000", "201", "--full", "0")
	w.wantContains(got.stderr, "Linked clone feature is not supported for 'thick:vm-9000-disk-0' (scsi0)")

	w.mustRun("qm", "create", "202", "--scsi0", "thick:1")
	w.wantContains(w.try("qm", "snapshot", "202", "one").stderr, "snapshot feature is not available")

	w.mustRun("qm", "create", "203", "--scsi0", "san:1")
	got = w.try("qm", "disk", "move", "203", "scsi0", "--target-vmid", "202", "--target-disk", "scsi1")
	w.wantContains(got.stderr, "Storage does not support moving of this disk to another VM")
}

// TestLinkedClonesOfEveryKind: ZFS names the base volume in the clone's name, LVM does not.
func TestLinkedClonesOfEveryKind(t *testing.T) {
	for id, want := range map[string]string{
		"local": "local:9000/base-9000-disk-0.raw/201/vm-201-disk-0.qcow2", "local-zfs": "local-zfs:base-9000-disk-0/vm-201-disk-0", "local-lvm": "local-lvm:vm-201-disk-0",
	} {
		w := newWorld(t, threeStorages)
		w.image("/root/img.raw", 64<<20)
		w.mustRun("qm", "create", "9000", "--scsi0", id+":0,import-from=/root/img.raw")
		w.mustRun("qm", "template", "9000")
		w.mustRun("qm", "clone", "9000", "201")

		w.wantContains(w.conf("201"), "scsi0: "+want+",size=64M\n")
		w.wantContains(w.mustRun("pvesm", "list", id), want+" ")
		path := strings.TrimSpace(w.mustRun("pvesm", "path", want))
		w.wantGuestOn(w.Path(path))
		if got := w.try("qm", "destroy", "9000"); (got.code != 0) != (id != "local-lvm") {
			t.Errorf("%s: destroy of the template in use: %+v", id, got)
		}
	}
}

func TestVolumeListOfAVMIncludesItsBackups(t *testing.T) {
	w := newWorld(t)
	w.mustRun("qm", "create", "201", "--scsi0", "local:1")
	for _, name := range []string{"vzdump-qemu-201-2026_12_01-03_00_00.vma.zst", "vzdump-qemu-202-2026_12_01-03_00_00.vma.zst", "notes.txt"} {
		w.write("/var/lib/vz/dump/"+name, "x")
	}

	list := w.mustRun("pvesm", "list", "local", "--vmid", "201")
	w.wantContains(list, "local:backup/vzdump-qemu-201-2026_12_01-03_00_00.vma.zst vma.zst backup ")
	w.wantLacks(list, "-202-", "notes")

	images := w.mustRun("pvesm", "list", "local", "--vmid", "201", "--content", "images")
	w.wantContains(images, "vm-201-disk-0.raw")
	w.wantLacks(images, "backup")
}

func TestRestoreBringsBackOnlyTheSavedDisks(t *testing.T) {
	const content = "/nodes/pve1/storage/local/content/"
	w := newWorld(t)
	w.mustRun("qm", "create", "201", "--scsi0", "local:1", "--scsi1", "local:1,backup=0")
	w.mustRun("vzdump", "201", "--storage", "local")
	archive := strings.Fields(w.mustRun("pvesm", "list", "local", "--content", "backup"))[5]

	w.mustRun("pvesh", "set", content+archive, "--protected", "1")
	w.wantContains(w.mustRun("pvesh", "get", content, "--output-format", "json"), `"protected":1`, `"subtype":"qemu"`)
	w.wantContains(w.mustRun("pvesm", "extractconfig", archive), "#qmdump#map:scsi0:drive-scsi0:local:raw:")

	w.wantFailure("already exists", "qmrestore", archive, "201")
	w.mustRun("qmrestore", archive, "201", "--force", "1")
	w.wantContains(w.conf("201"), "scsi0: local:201/vm-201-disk-0", "unused0: local:201/vm-201-disk-1")
}
