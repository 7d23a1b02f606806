package proxmox_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

func orphans(t *testing.T, h *host) ([]string, *homelabv1.Fact) {
	t.Helper()
	all, err := h.driver().Orphans(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var volids []string
	for _, o := range all.GetOrphans() {
		volids = append(volids, o.GetVolid())
	}
	return volids, all.GetKnown()
}

func TestOrphansExcludeReferencedVolumes(t *testing.T) {
	h := newHost(t, func(cfg *node.Config) {
		cfg.Cluster = "lab"
		cfg.Storages = append(cfg.Storages,
			// Another name for the same folder.
			node.StorageConfig{Name: "again", Type: "dir", Path: "/var/lib/vz", Content: []string{"images"}, TotalBytes: freeBytes},
			node.StorageConfig{Name: "isos", Type: "dir", Path: "/mnt/isos", Content: []string{"iso"}, TotalBytes: freeBytes})
	})
	d := h.driver()
	create(t, h, d)

	names := map[string]string{} // a volume, and the line of a configuration that names it
	for i, section := range []string{"", "\n[PENDING]\n", "\n[snap]\n"} {
		id := int32(301 + i)
		v := h.alloc("local", id)
		names[v] = section + "scsi0: " + v + ",size=64M\n"
	}
	unused := h.alloc("local-lvm", 304)
	state := h.alloc("local", 305)
	zfs := h.alloc("local-zfs", 306)
	path := h.alloc("local-zfs", 307)
	names[unused] = "unused0: " + unused + "\n"
	names[state] = "\n[snap]\nvmstate: " + state + "\n"
	names[zfs] = "scsi0: " + zfs + ",size=64M\n"
	names[path] = "scsi0: /dev/zvol/rpool/data/vm-307-disk-0,size=64M\n"
	id := 500
	for _, line := range names {
		id++
		h.write(fmt.Sprintf("etc/pve/nodes/pve2/qemu-server/%d.conf", id), "name: x\n"+line)
	}

	ct := h.alloc("local", 400)
	h.write("etc/pve/lxc/400.conf", "hostname: dns\nrootfs: "+ct+",size=4G\n")
	h.qm("create", "600", "--name", "base", "--scsi0", "local:1")
	h.qm("template", "600")
	h.qm("clone", "600", "601", "--name", "clone")
	h.write("var/lib/vz/images/602/notes.txt", "no volume")
	h.runProgram("pvesm", "status")
	got, known := orphans(t, h)
	if len(got) != 0 {
		t.Errorf("orphans = %v, want none", got)
	}
	if known.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("known = %v, want yes", known)
	}

	left := []string{h.alloc("local", 201), h.alloc("local-lvm", 700), h.alloc("local-zfs", 201)}
	got, known = orphans(t, h)
	// The same file shows under both names of its folder.
	left = append(left, strings.Replace(left[0], "local:", "again:", 1))
	slices.Sort(left)
	if !slices.Equal(got, left) {
		t.Errorf("orphans = %v, want %v", got, left)
	}
	if known.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("known = %v, want yes", known)
	}

	if err := node.SetMembers(h.lab+"/pmxcfs", nil, false); err != nil {
		t.Fatal(err)
	}
	got, known = orphans(t, h)
	if len(got) != 0 {
		t.Errorf("without quorum: orphans = %v, want none", got)
	}
	if known.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
		t.Errorf("without quorum: known = %v, want unknown", known)
	}
	expect.Contains(t, known.GetReason(), "quorum")
}

// Neither the snapshot files that back a disk nor the VM's backups are volumes.
func TestVolumesExcludeSnapshotFilesAndBackups(t *testing.T) {
	h := newHost(t)
	h.write("var/lib/vz/images/301/vm-301-disk-0.qcow2", "x")
	h.write("var/lib/vz/images/301/snap-before-vm-301-disk-0.qcow2", "x")
	h.write("var/lib/vz/images/301/theirs.raw", "x") // a person's file, attached
	h.write("etc/pve/qemu-server/301.conf", "name: x\nscsi0: local:301/vm-301-disk-0.qcow2,size=1G\nscsi1: local:301/theirs.raw,size=1G\n\n[before]\nscsi0: local:301/vm-301-disk-0.qcow2,size=1G\n")
	h.runProgram("pvesm", "status")
	h.wrapProgram("pvesm", `if [ "$1 $2" = "list local-lvm" ]; then echo "Volid Format Type Size VMID
local-lvm:backup/vzdump-qemu-301-2026_12_01-01_00_00.vma.zst vma.zst backup 5 301"; exit 0; fi`)
	got, known := orphans(t, h)
	if len(got) != 0 {
		t.Errorf("orphans = %v, want none", got)
	}
	if known.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("known = %v, want yes", known)
	}

	d := h.driver()
	seen, err := d.Observe(t.Context(), false)
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := seen.GetLeftoverVmids(); len(got) != 0 {
		t.Errorf("leftover VMIDs = %v, want none", got)
	}
	all, err := d.Inspect(t.Context(), 301)
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	if got := all.GetVolumes(); len(got) != 2 {
		t.Errorf("volumes = %v, want 2 of them", got)
	}
}

// TestVolumeReferencedByAnotherNameIsNoLeftover: thick and thin storages may share a group.
func TestVolumeReferencedByAnotherNameIsNoLeftover(t *testing.T) {
	h := newHost(t)
	h.write("etc/pve/storage.cfg", h.read("etc/pve/storage.cfg")+"\nlvm: thick\n\tvgname pve\n\tcontent images\n")
	v := h.alloc("local-lvm", 301)
	h.write("etc/pve/qemu-server/301.conf", "name: x\nscsi0: "+v+",size=64M\n")
	h.runProgram("qm", "list")
	seen, err := h.driver().Observe(t.Context(), false)
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := seen.GetLeftoverVmids(); len(got) != 0 {
		t.Errorf("leftover VMIDs = %v, want none", got)
	}
}

func TestOrphansAreNotKnownWhenSomethingCannotBeRead(t *testing.T) {
	h := newHost(t)
	v := h.alloc("local", 201)
	h.wrapProgram("pvesm", `if [ "$2" = local-lvm ]; then echo "no such volume group 'pve'" >&2; exit 255; fi`)
	got, known := orphans(t, h)
	if want := []string{v}; !slices.Equal(got, want) {
		t.Errorf("a storage that cannot be listed: orphans = %q, want %q", got, want)
	}
	if known.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
		t.Errorf("a storage that cannot be listed: known = %v, want unknown", known)
	}
	expect.Contains(t, known.GetReason(), "local-lvm")

	h.write("etc/pve/qemu-server/300.conf", "name: x\n")
	h.qm("list")
	if err := os.Remove(h.path("etc/pve/qemu-server/300.conf")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(h.path("etc/pve/qemu-server/300.conf"), 0o755); err != nil { // reading it fails, for root too
		t.Fatal(err)
	}
	got, known = orphans(t, h)
	if len(got) != 0 {
		t.Errorf("a configuration that cannot be read: orphans = %v, want none", got)
	}
	if known.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
		t.Errorf("a configuration that cannot be read: known = %v, want unknown", known)
	}
	expect.Contains(t, known.GetReason(), "300")
}

func TestOrphansExcludeVolumesOfBusyVMs(t *testing.T) {
	h := newHost(t)
	h.alloc("local", 201)
	d := h.driver()
	paused, release := h.pause("create")
	created := make(chan error, 1)
	go func() {
		_, err := d.Create(t.Context(), request(h), ignoreEvents)
		created <- err
	}()
	paused()
	got, known := orphans(t, h)
	if len(got) != 0 {
		t.Errorf("orphans = %v, want none", got)
	}
	if known.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("known = %v, want yes", known)
	}

	release()
	if err := <-created; err != nil {
		t.Fatal(err)
	}
	if got, _ := orphans(t, h); len(got) != 1 {
		t.Errorf("afterwards: orphans = %v, want 1", got)
	}
}

// TestRollbackLeavesVolumeReferencedByAnotherName: one folder may be two storages.
func TestRollbackLeavesVolumeReferencedByAnotherName(t *testing.T) {
	h := newHost(t, func(cfg *node.Config) {
		cfg.Storages = append(cfg.Storages, node.StorageConfig{Name: "again", Type: "dir", Path: "/var/lib/vz", Content: []string{"images"}, TotalBytes: freeBytes})
	})
	v := h.alloc("local", 201)
	h.qm("create", "300", "--name", "theirs")
	h.write(h.configPath(300), h.read(h.configPath(300))+"scsi1: "+strings.Replace(v, "local:", "again:", 1)+",size=64M\n")
	d := h.driver()
	if _, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), HalfBuilt: true,
		Deadline: durationpb.New(20 * time.Second)}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(h.path("var/lib/vz/images", strings.TrimPrefix(v, "local:"))); err != nil {
		t.Error(err)
	}
}

// Without pmxcfs, /etc/pve is empty, which does not prove that a VM is missing.
func TestConfigIsUnavailableWithoutPmxcfs(t *testing.T) {
	h := newHost(t)
	create(t, h, h.driver())
	if err := h.pve.UnmountPmxcfs(); err != nil {
		t.Fatal(err)
	}
	if _, err := h.driver().Config(t.Context(), drivertest.Identity(201)); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("Config: got %v, want ErrUnavailable", err)
	}
}

func TestFleecingImageOfAnExistingVMIsNoOrphan(t *testing.T) {
	h := newHost(t)
	create(t, h, h.driver())
	for _, vmid := range []string{"201", "399"} {
		argv := []string{h.path("usr/sbin/pvesm"), "alloc", "local-lvm", vmid, "vm-" + vmid + "-fleece-0", "64M"}
		expect.Equal(t, "exit code of pvesm alloc", h.pve.Run(t.Context(), argv, strings.NewReader(""), io.Discard, io.Discard), 0)
	}

	got, _ := orphans(t, h)
	expect.DeepEqual(t, "orphans", got, []string{"local-lvm:vm-399-fleece-0"})
}
