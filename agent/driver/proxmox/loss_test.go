package proxmox_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

var halfMinute = durationpb.New(30 * time.Second)

func TestDestroyRefusesVMWithDiskAddedAfterPlan(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	vm, err := d.Create(t.Context(), request(h), ignoreEvents)
	if err != nil {
		t.Fatal(err)
	}
	req := &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Named: true, Purge: true, Loss: loss.Of(vm), Deadline: halfMinute}
	late := h.alloc("local", 201)
	h.qm("set", "201", "--scsi7", late)
	_, err = d.Destroy(t.Context(), req, ignoreEvents)
	wantRefused(t, err, "the plan did not list", late)

	req.Loss.Volumes = append(req.Loss.Volumes, &homelabv1.Volume{Volid: late})
	vm, err = d.Destroy(t.Context(), req, ignoreEvents)
	if err != nil {
		t.Fatalf("with the disk in its list: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_ABSENT {
		t.Errorf("with the disk in its list: power = %v, want absent", got)
	}
}

func TestDestroyWithoutAListOfLossesIsRefused(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)

	_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Named: true, Purge: true, Deadline: halfMinute}, ignoreEvents)
	wantRefused(t, err, "the plan did not list", "vm-201-disk-0")
}

// The Proxmox CSI plugin plugs volumes of VMID 9999 into guests.
func TestVolumeOfAnotherVMIDIsNeverChanged(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	theirs := h.alloc("local", 9999)
	h.qm("set", "201", "--scsi7", theirs)
	seen, err := d.Inspect(t.Context(), 201)
	if err != nil {
		t.Fatal(err)
	}
	vm := seen.GetVm()
	if slices.ContainsFunc(slices.Concat(vm.GetDisks(), vm.GetHardware().GetDataDisks()), func(d *homelabv1.Disk) bool { return d.GetSlot() == "scsi7" }) {
		t.Errorf("it counts as a disk of the VM: %v", vm)
	}

	hw := request(h).GetHardware()
	hw.DataDisks = append(hw.DataDisks, &homelabv1.Disk{Slot: "scsi7", Storage: "local", SizeBytes: 2 << 30})
	_, err = d.Update(t.Context(), &driverv1.UpdateRequest{Identity: drivertest.Identity(201), Hardware: hw, Settings: []string{"scsi7"}}, ignoreEvents)
	wantRefused(t, err, "belongs to VMID 9999")

	if _, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Named: true, Loss: loss.Of(vm), Deadline: halfMinute}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(h.path("var/lib/vz/images", strings.TrimPrefix(theirs, "local:")))
	if err != nil {
		t.Fatalf("%s afterwards: %v", theirs, err)
	}
	if got := info.Size(); got != 64<<20 {
		t.Errorf("%s afterwards: info size = %v, want %v", theirs, got, 64<<20)
	}
}

func TestDetachedDisksMoveToFreeSlotsOfThePlaceholder(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	if _, err := d.CreateHolder(t.Context(), &driverv1.CreateHolderRequest{Identity: drivertest.Holder(), Name: "hl-holder-g-201", Deadline: halfMinute}, ignoreEvents); err != nil {
		t.Fatal(err)
	}

	move := &driverv1.MoveDiskRequest{From: drivertest.Identity(201), To: drivertest.Holder(), Slot: "unused0", Deadline: halfMinute}
	for range 2 { // both are unused0 in the guest's VM
		h.qm("set", "201", "--scsi7", "local:1")
		h.qm("set", "201", "--delete", "scsi7")
		for range 2 { // the second call finds the disk already moved
			if _, err := d.MoveDisk(t.Context(), move, ignoreEvents); err != nil {
				t.Fatal(err)
			}
		}
	}

	placeholder := h.read(h.configPath(drivertest.Holder().GetVmid()))
	expect.Contains(t, placeholder, "unused0: ", "unused1: ")
	if got := h.read(h.configPath(201)); strings.Contains(got, "unused") {
		t.Errorf("configuration of VM 201 = %q, want it without unused", got)
	}
}

func TestGrownDiskKeepsOtherProperties(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.qm("set", "201", "--scsi7", "local:1,backup=0,mbps_rd=50,cache=writeback")
	hw := request(h).GetHardware()
	hw.ExcludeFromBackup = false
	hw.DataDisks = append(hw.DataDisks, &homelabv1.Disk{Slot: "scsi7", Storage: "local", SizeBytes: 2 << 30})
	if _, err := d.Update(t.Context(), &driverv1.UpdateRequest{Identity: drivertest.Identity(201), Hardware: hw, Settings: []string{"scsi7"}}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	if conf := h.read(h.configPath(201)); !strings.Contains(conf, ",backup=0,cache=writeback,mbps_rd=50,size=2G\n") {
		t.Errorf("its configuration:\n%s", conf)
	}
}

func TestFullSizeIsNeededOnlyForThickDisk(t *testing.T) {
	h := newHost(t, func(c *node.Config) {
		c.Storages = append(c.Storages, node.StorageConfig{Name: "thick", Type: "zfspool", Pool: "tank", Content: []string{"images"}, TotalBytes: freeBytes})
	})
	h.runProgram("pvesm", "set", "thick", "--sparse", "0")
	d := h.driver()
	for i, storage := range []string{"local", "local-zfs", "local-lvm", "thick"} {
		req := drivertest.Request(h.world(nil, storage), int32(201+i))
		req.Hardware.SystemDisk.SizeBytes = 2 * freeBytes
		_, err := d.Create(t.Context(), req, ignoreEvents)
		if storage == "thick" {
			wantRefused(t, err, "storage thick")
		} else if err != nil {
			t.Errorf("Create on %s: %v", storage, err)
		}
	}
}

// lossOf lists all that a VM has now.
func (h *host) lossOf(vmid int32) *homelabv1.Loss {
	return drivertest.LossOf(h.t.Context(), h.driver(), vmid)
}
