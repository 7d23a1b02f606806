package agent

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

// volumeFile returns the path of the volume in a slot of a VM, on the simulated host of guest 1.
func (l *lab) volumeFile(vmid int32, slot string) string {
	l.t.Helper()
	r, err := l.agents[0].driver.Inspect(l.t.Context(), vmid)
	if err != nil {
		l.t.Fatal(err)
	}
	volid := volumeInSlot(r.GetVm(), slot)
	if volid == "" {
		l.t.Fatalf("VM %d has no %s: %v", vmid, slot, r)
	}
	return filepath.Join(l.dir, "hosts/pve1/root/var/lib/vz/images", strings.TrimPrefix(volid, "local:"))
}

// TestRecreateKeepsGuestData uses the real driver on a simulated host.
func TestRecreateKeepsGuestData(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	disks := []*homelabv1.Disk{{Slot: "scsi1", Storage: "local", SizeBytes: 1 << 30}}
	// cloud-init formats and mounts the data disk, and adds a line to a file on it.
	const device = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1"
	const cloudInit = "fs_setup: [{device: " + device + ", filesystem: ext4, partition: auto, overwrite: false}]\n" +
		"mounts: [[" + device + ", /srv/data]]\nruncmd: [cat /var/lib/cloud/data/instance-id >>/srv/data/boots]\n"
	boots := func(want string) {
		t.Helper()
		text, err := os.ReadFile(l.volumeFile(201, "scsi1") + ".fs/files/boots")
		if err != nil {
			t.Fatalf("read the data disk: %v", err)
		}
		if string(text) != want {
			t.Errorf("boots on the data disk = %q, want %q", string(text), want)
		}
	}

	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
		l.mustRun(1, a, func(r *agentv1.RunRequest) {
			if a == createStep {
				r.Want.Hardware.DataDisks = disks
				r.Want.CloudInit = cloudInit
			}
		})
	}
	id := l.guest(1).GetIdentity().GetUuid()
	boots(id + "-1\n")

	f, err := os.OpenFile(l.volumeFile(201, "scsi1"), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString(diskContent)
	if err != nil {
		t.Fatalf("WriteString: %v", err)
	}
	if got := f.Close(); got != nil {
		t.Fatalf("error of Close = %v, want none", got)
	}
	there := func(vmid int32) {
		t.Helper()
		f, err := os.Open(l.volumeFile(vmid, "scsi1"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		text := make([]byte, len(diskContent))
		_, err = io.ReadFull(f, text)
		if err != nil {
			t.Fatalf("VM %d: %v", vmid, err)
		}
		if string(text) != diskContent {
			t.Errorf("VM %d: text = %q, want %q", vmid, string(text), diskContent)
		}
	}

	placeholder := &homelabv1.Identity{Fleet: "home", Guest: "holder@k3s-1", Generation: 1, Vmid: 290, Uuid: "99999999-2222-4333-8444-000000000001", Mark: "hl1:home:holder@k3s-1:1:00112233445566778899aabbccddeeff"}
	next := func(r *agentv1.RunRequest) {
		r.DataDisks = disks
		switch r.GetStep().GetAction() {
		case detachStep, attachStep:
			r.Holder = placeholder
		}
		switch r.GetStep().GetAction() {
		case createStep, attachStep, startStep, bootStep:
			r.Want.CloudInit = cloudInit
			r.Want.Identity.Generation = 2
			r.Want.Identity.Mark = strings.Replace(r.Want.Identity.GetMark(), ":1:", ":2:", 1)
		}
	}

	s := l.mustRun(1, saveStep, next)
	expect.Contains(t, string(s.result.GetLearned().GetConfig()), "scsi1: ")
	l.mustRun(1, stopStep, next)
	_, err = l.runStep(1, destroyStep, next)
	expect.ErrorText(t, "destroy with its data", err, "is still in VM 201")

	l.mustRun(1, detachStep, next)
	there(290)
	for _, a := range []homelabv1.Action{destroyStep, createStep, attachStep, startStep, bootStep} {
		l.mustRun(1, a, next)
	}
	there(201)
	boots(id + "-1\n" + id + "-2\n")
	vm, _, err := l.agents[0].guests.FindAnyVM(t.Context(), 290)
	if err != nil {
		t.Fatalf("At: %v", err)
	}
	if vm != nil {
		t.Errorf("placeholder VM = %v, want none", vm)
	}

	if s := l.mustRun(1, resetStep, next, func(r *agentv1.RunRequest) {
		r.Want.Identity.Generation = 2
		r.Want.Identity.Mark = strings.Replace(r.Want.Identity.GetMark(), ":1:", ":2:", 1)
	}); !s.result.GetChanged() {
		t.Error("reset: changed = false, want true")
	}

	r, err := l.agents[0].Orphans(t.Context(), &agentv1.OrphansRequest{})
	if err != nil {
		t.Fatalf("Orphans: %v", err)
	}
	if got := r.GetKnown(); !fact.IsYes(got) {
		t.Errorf("known = %v, want yes", got)
	}
	if got := r.GetOrphans(); len(got) != 0 {
		t.Errorf("orphans = %v, want none", got)
	}
}

// volumeInSlot returns the volume in a slot of a VM, or "".
func volumeInSlot(vm *homelabv1.VirtualMachine, slot string) string {
	for _, v := range vm.GetVolumes() {
		if v.GetSlot() == slot {
			return v.GetVolid()
		}
	}
	return ""
}
