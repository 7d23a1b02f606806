package proxmox_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

func wantRefusedFor(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, word := range words {
		if !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), word) {
			t.Errorf("refused for %q: got %v, want ErrRefused", word, err)
		}
	}
}

// Proxmox itself would refuse the VM only after it was stopped.
func TestReplicatedVMIsRefusedWhileStillRunning(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	id := drivertest.Identity(201)
	if err := d.CheckDestroy(t.Context(), &driverv1.CheckDestroyRequest{Identity: id}); err != nil {
		t.Errorf("nothing speaks against it: %v", err)
	}

	h.write("etc/pve/replication.cfg", "local: 2010-0\n\ttarget pve3\n\nlocal: 201-0\n\ttarget pve2\n\tschedule */5\n")
	if _, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: id}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	wantRefusedFor(t, d.CheckDestroy(t.Context(), &driverv1.CheckDestroyRequest{Identity: id}), "pvesr delete 201-0", "pvesr create-local-job 201-0 pve2")
	seen, err := d.Observe(t.Context(), false)
	if err != nil {
		t.Fatalf("observed: %v", err)
	}
	expect.Contains(t, seen.GetVms()[0].GetBound(), "pvesr delete 201-0")
	if err := d.CheckDestroy(t.Context(), &driverv1.CheckDestroyRequest{Identity: id, Purge: true}); err != nil {
		t.Errorf("for good it may go: %v", err)
	}

	if _, err := d.Stop(t.Context(), &driverv1.StopRequest{Identity: id, Force: true}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	_, err = d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: id, Loss: h.lossOf(201)}, ignoreEvents)
	wantRefusedFor(t, err, "pvesr delete 201-0")
}

// The disk's data would otherwise stay in a VM that is destroyed.
func TestUnmovableDiskIsRefusedWhileVMRuns(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.write("etc/pve/storage.cfg", h.read("etc/pve/storage.cfg")+"\nzfs: san\n\tpool tank\n\tcontent images\n")
	h.write(h.configPath(201), h.read(h.configPath(201))+"scsi5: san:vm-201-disk-1,size=8G\n")
	req := &driverv1.CheckDestroyRequest{Identity: drivertest.Identity(201), MoveSlots: []string{"scsi5"}}
	wantRefusedFor(t, d.CheckDestroy(t.Context(), req), "storage san", "qm disk move 201 scsi5")
}

// storage.cfg also lists storages that only other hosts have.
func TestRollbackNeedsOnlyItsOwnStorages(t *testing.T) {
	h := newHost(t)
	h.wrapProgram("pvesm", `if [ "$2" = local-lvm ]; then echo "no such volume group 'pve'" >&2; exit 255; fi`)
	left := h.alloc("local", 201)
	elsewhere := h.alloc("local-zfs", 201)
	req := &driverv1.DestroyRequest{Identity: drivertest.Identity(201), HalfBuilt: true, Deadline: durationpb.New(20 * time.Second)}
	if _, err := h.driver().Destroy(t.Context(), req, ignoreEvents); err == nil {
		t.Error("without its storages named it needs all")
	}

	req.Storages = []string{"local"}
	if _, err := h.driver().Destroy(t.Context(), req, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	all, err := h.driver().Inspect(t.Context(), 201)
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	if got := all.GetVolumes(); len(got) != 1 || got[0].GetVolid() != elsewhere {
		t.Errorf("volumes = %v, want %s gone and only %s left", got, left, elsewhere)
	}
	why := all.GetUnlisted()["local-lvm"]
	expect.Contains(t, why, "no such volume group")
	if got := all.GetUnlisted(); len(got) != 1 {
		t.Errorf("not listed: unlisted = %v, want 1", got)
	}
}

// On thick LVM, qm template reports success, but the template cannot be cloned.
func TestThickLVMHasNoTemplates(t *testing.T) {
	h := newHost(t, func(cfg *node.Config) {
		cfg.Storages = append(cfg.Storages, node.StorageConfig{Name: "thick", Type: "lvm", VG: "data", Content: []string{"images"}, TotalBytes: freeBytes})
	})
	_, err := h.driver().CreateTemplate(t.Context(), &driverv1.CreateTemplateRequest{Identity: drivertest.Identity(9000), Name: "x",
		ImagePath: "/var/lib/vz/template/homelab/noble.raw", Storage: "thick"}, ignoreEvents)
	wantRefusedFor(t, err, "storage thick, of type lvm, does not support templates")
}
