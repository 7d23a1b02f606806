package proxmox_test

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

func (h *host) check(_ any, err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) mustObserve(d *proxmox.Driver) *driverv1.ObserveResponse {
	seen, err := d.Observe(h.t.Context(), false)
	h.check(seen, err)
	return seen
}

func TestPoolWithFullMetadataIsObservedAndFailsTrial(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	h.check(nil, h.pve.Storages().FillMetadata("local-lvm", true))
	readOnly := func() bool { return h.mustObserve(d).GetThinPools()["local-lvm"].GetReadOnly() }
	eventually(t, "the pool's state", readOnly)
	req := &driverv1.TryStoragesRequest{Identity: drivertest.Identity(201), Storages: []string{"local", "local-zfs", "local-lvm"}}
	_, err := d.TryStorages(t.Context(), req, ignoreEvents)
	wantRefused(t, err, "cannot create a test volume on storage local-lvm: lvcreate")

	h.check(nil, h.pve.Storages().FillMetadata("local-lvm", false))
	eventually(t, "the extended pool", func() bool { return !readOnly() })
	var allocs [][]string
	h.check(d.TryStorages(t.Context(), req, func(e *homelabv1.Event) {
		if argv := e.GetCall().GetArgs(); slices.Contains(argv, "alloc") {
			allocs = append(allocs, argv)
		}
	}))
	for _, argv := range allocs { // what an interrupted trial leaves
		h.runProgram("pvesm", argv...)
	}
	h.check(d.TryStorages(t.Context(), req, ignoreEvents))
	left := h.mustObserve(d).GetLeftoverVmids()
	if len(allocs) != 3 {
		t.Errorf("allocs = %v, want 3 of them", allocs)
	}
	if len(left) > 0 {
		t.Errorf("left = %v, want none", left)
	}
}

func TestLeftoversWithoutADeviceAreFound(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	h.qm("create", "300", "--scsi0", "local-lvm:1")
	h.runProgram("pvesm", "alloc", "local-lvm", "201", "vm-201-cloudinit", "4M")
	h.check(nil, h.pve.Storages().Deactivate())
	eventually(t, "the leftover", func() bool { return slices.Equal(h.mustObserve(d).GetLeftoverVmids(), []int32{201}) })
	_, err := d.Create(t.Context(), drivertest.Request(h.world(d, "local-lvm"), 201), ignoreEvents)
	wantRefused(t, err, "pvesm free local-lvm:vm-201-cloudinit")
	h.runProgram("pvesm", "free", "local-lvm:vm-201-cloudinit")
	eventually(t, "its end", func() bool { return len(h.mustObserve(d).GetLeftoverVmids()) == 0 })
}

func TestObservationsShareOneLVS(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	eventually(t, "the pool", func() bool { return len(h.mustObserve(d).GetThinPools()) == 1 })
	h.check(nil, os.Remove(h.path("usr/sbin/lvs")))
	seen, err := d.Observe(t.Context(), true)
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := seen.GetThinPools(); len(got) != 1 {
		t.Errorf("thin pools = %v, want 1", got)
	}
}

func TestZFSHoldIsFoundBeforeDestroy(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	id := drivertest.Identity(201)
	h.check(d.Create(t.Context(), drivertest.Request(h.world(d, "local-zfs"), 201), ignoreEvents))
	h.runProgram("zfs", "hold", "keep", "rpool/data/vm-201-disk-0@repl")
	wantRefused(t, d.CheckDestroy(t.Context(), &driverv1.CheckDestroyRequest{Identity: id}), "zfs holds rpool/data/vm-201-disk-0@repl")
	wantRefused(t, destroy(t, d), "zfs release")
	h.check(nil, d.CheckDestroy(t.Context(), &driverv1.CheckDestroyRequest{Identity: id, MoveSlots: []string{"scsi0"}}))

	h.qm("destroy", "201")
	_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: id, HalfBuilt: true}, ignoreEvents)
	expect.ErrorText(t, "rollback", err, "it's being held")
}

func TestBlankingAppliesOnlyToNewDiskOnThickLVM(t *testing.T) {
	h := newHost(t, func(c *node.Config) {
		c.Storages = append(c.Storages, node.StorageConfig{Name: "thick", Type: "lvm", VG: "thick", TotalBytes: freeBytes})
	})
	d := h.driver()
	req := request(h)
	h.runProgram("pvesm", "free", h.alloc("thick", 150))
	blank := func(name string) bool {
		f, err := os.Open(h.path("dev/thick", name))
		h.check(f, err)
		defer f.Close()
		head := make([]byte, 1<<20)
		h.check(f.ReadAt(head, 0))
		return len(bytes.Trim(head, "\x00")) == 0
	}

	data := []*homelabv1.Disk{{Slot: "scsi1"}, {Slot: "scsi2"}, {Slot: "scsi3"}}
	for _, one := range data {
		one.Storage = "thick"
		one.SizeBytes = 1 << 30
	}
	req.Hardware.DataDisks = data[:1]
	h.check(d.Create(t.Context(), req, ignoreEvents))
	h.qm("set", "201", "--scsi2", "thick:1")
	req.Hardware.DataDisks = data
	h.check(d.Update(t.Context(), &driverv1.UpdateRequest{Identity: req.GetIdentity(), Hardware: req.GetHardware(), Settings: []string{"scsi2", "scsi3"}}, ignoreEvents))
	created, byHand, added := blank("vm-201-disk-0"), blank("vm-201-disk-1"), blank("vm-201-disk-2")
	if !created {
		t.Error("blank: created = false, want true")
	}
	if byHand {
		t.Error("blank: by hand = true, want false")
	}
	if !added {
		t.Error("blank: added = false, want true")
	}
}
