package proxmox_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// wrapProgram wraps a program in a shell script, in which REAL is the program itself. It injects failures for which the
// simulator has no setting.
func (h *host) wrapProgram(program, script string) {
	h.t.Helper()
	path := h.path("usr/sbin", program)
	dir := filepath.Join(h.lab, "hosts", h.name)
	// The simulated program finds its host by its own path, so it stays where it is
	// under another folder of the same root.
	if err := os.MkdirAll(filepath.Join(h.path("usr"), "real"), 0o755); err != nil {
		h.t.Fatal(err)
	}
	moved := filepath.Join(h.path("usr"), "real", program)
	if err := os.Rename(path, moved); err != nil {
		h.t.Fatal(err)
	}
	text := "#!/bin/sh\nREAL=" + moved + "\nHOST=" + dir + "\n" + script + "\nexec $REAL \"$@\"\n"
	// A child that another test forks now would inherit the open file, and the script could not be run ("text file busy").
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		h.t.Fatal(err)
	}
}

func create(t *testing.T, h *host, d *proxmox.Driver) {
	t.Helper()
	if _, err := d.Create(t.Context(), request(h), ignoreEvents); err != nil {
		t.Fatal(err)
	}
}

func destroy(t *testing.T, d *proxmox.Driver) error {
	_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Loss: drivertest.LossOf(t.Context(), d, 201),
		Deadline: durationpb.New(20 * time.Second)}, ignoreEvents)
	return err
}

func wantRefused(t *testing.T, err error, says ...string) {
	t.Helper()
	if !errors.Is(err, errdefs.ErrRefused) {
		t.Fatalf("error %v of kind %q", err, errdefs.KindOf(err))
	}
	for _, s := range says {
		if !strings.Contains(err.Error(), s) {
			t.Errorf("%q does not say %q", err, s)
		}
	}
}

func TestResizeFailureWithExitCodeZeroIsDetected(t *testing.T) {
	h := newHost(t)
	h.wrapProgram("qm", `if [ "$1 $2" = "disk resize" ]; then echo "qemu-img: Could not resize image: No space left on device" >&2; exit 0; fi`)
	_, err := h.driver().Create(t.Context(), request(h), ignoreEvents)
	wantRefused(t, err, "scsi0", "64 MiB", "1 GiB", "No space left on device")
}

// The host loses power after the volume grew, and before its size is in the configuration.
func TestInterruptedResizeIsFinished(t *testing.T) {
	for _, volume := range []string{"2G", "3G"} {
		h := newHost(t)
		d := h.driver()
		create(t, h, d)
		before := h.read(h.configPath(201))
		h.qm("disk", "resize", "201", "scsi0", volume)
		h.write(h.configPath(201), before)
		hw := request(h).GetHardware()
		hw.SystemDisk.SizeBytes = 2 << 30
		if _, err := d.Update(t.Context(), &driverv1.UpdateRequest{Identity: drivertest.Identity(201), Hardware: hw, Settings: []string{"scsi0"}}, ignoreEvents); err != nil {
			t.Fatal(err)
		}
		if conf := h.read(h.configPath(201)); !strings.Contains(conf, "size="+volume) {
			t.Errorf("a volume of %s:\n%s", volume, conf)
		}
	}
}

func TestUnfinishedCreateIsFinished(t *testing.T) {
	h := newHost(t)
	h.wrapProgram("qm", `if [ "$1 $2" = "disk resize" ] && [ ! -e $HOST/again ]; then touch $HOST/again; kill -9 $$; fi`)
	d := h.driver()
	if _, err := d.Create(t.Context(), request(h), ignoreEvents); err == nil {
		t.Fatal("the resize was killed")
	}
	vm, err := d.Create(t.Context(), request(h), ignoreEvents)
	if err != nil {
		t.Fatal(err)
	}
	for _, disk := range vm.GetDisks() {
		if disk.GetSlot() == "scsi0" && disk.GetSizeBytes() != 1<<30 {
			t.Errorf("disk %v", disk)
		}
	}
	if n := h.countCreates(); n != 1 {
		t.Errorf("%d creates were run", n)
	}
}

func TestKilledCreateIsRolledBackFromAnyPoint(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	old := h.alloc("local", 201)
	seen, err := d.Inspect(t.Context(), 201)
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	if got := seen.GetVolumes(); len(got) != 1 {
		t.Fatalf("volumes = %v, want 1", got)
	}

	back := &driverv1.DestroyRequest{Identity: drivertest.Identity(201), HalfBuilt: true, VolumesBefore: []string{old}, Deadline: durationpb.New(20 * time.Second)}
	for name, leave := range map[string]func(){
		"nothing but the volume": func() {},
		"the lock":               func() { h.write(h.configPath(201), "lock: create\n") },
		"an empty configuration": func() { h.write(h.configPath(201), "") },
	} {
		h.alloc("local", 201)
		leave()
		h.runProgram("pvesm", "status")
		if _, err := d.Destroy(t.Context(), back, ignoreEvents); err != nil {
			t.Fatalf("%s: Destroy: %v", name, err)
		}

		seen, err := d.Inspect(t.Context(), 201)
		if err != nil {
			t.Fatalf("%s: Inspect: %v", name, err)
		}
		if got := seen.GetVm().GetPower(); got != homelabv1.Power_POWER_ABSENT {
			t.Errorf("%s: VM power = %v, want absent", name, got)
		}
		if got := seen.GetVolumes(); len(got) != 1 {
			t.Fatalf("%s: volumes = %v, want 1", name, got)
		}
		if got := seen.GetVolumes()[0].GetVolid(); got != old {
			t.Errorf("%s: volumes[0] volid = %v, want %v", name, got, old)
		}
	}
}

func TestHalfBuiltVMWithLiveWorkerIsBusy(t *testing.T) {
	h := newHost(t)
	h.write(h.configPath(201), "lock: create\n")
	h.flock(201)
	d := h.driver()
	for _, call := range []func() error{
		func() error {
			req := request(h)
			req.Deadline = durationpb.New(300 * time.Millisecond)
			_, err := d.Create(t.Context(), req, ignoreEvents)
			return err
		},
		func() error {
			_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), HalfBuilt: true,
				Deadline: durationpb.New(300 * time.Millisecond)}, ignoreEvents)
			return err
		},
	} {
		if err := call(); !errors.Is(err, errdefs.ErrBusy) {
			t.Errorf("call: got %v, want ErrBusy", err)
		}
	}
}

func TestRollbackLeavesVolumesOfNewVMIDOwner(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	back := &driverv1.DestroyRequest{Identity: drivertest.Identity(201), HalfBuilt: true, Deadline: durationpb.New(20 * time.Second)}
	h.qm("create", "201", "--name", "theirs", "--scsi0", "local:1")
	_, err := d.Destroy(t.Context(), back, ignoreEvents)
	wantRefused(t, err, "theirs")
	h.qm("destroy", "201")
	h.alloc("local", 201)
	h.write("etc/pve/nodes/other/qemu-server/201.conf", "name: theirs\n")
	h.runProgram("pvesm", "status")
	_, err = d.Destroy(t.Context(), back, ignoreEvents)
	wantRefused(t, err, "theirs", "other")
	if slices.ContainsFunc(h.calls(), func(c string) bool { return strings.HasPrefix(c, "pvesm free") }) {
		t.Error("volumes were freed")
	}
}

func TestDestroyIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		make func(h *host)
		says []string
	}{
		"with snapshots": {func(h *host) {
			h.write(h.configPath(201), h.read(h.configPath(201))+"\n[before]\nmemory: 256\nsnaptime: 1795374472\n")
		}, []string{"snapshots", "before"}},
		"with pending changes": {func(h *host) { h.write(h.configPath(201), h.read(h.configPath(201))+"\n[PENDING]\nmemory: 300\n") }, []string{"memory"}},
		"under HA":             {func(h *host) { h.write("etc/pve/ha/resources.cfg", "vm: 201\n") }, []string{"HA"}},
		"with linked clones": {func(h *host) {
			h.qm("template", "201")
			h.qm("clone", "201", "300", "--name", "clone")
		}, []string{"300 (clone)"}},
		"with its storage disabled": {func(h *host) { h.runProgram("pvesm", "set", "second", "--disable", "1") }, []string{"second", "disabled"}},
	} {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			h := newHost(t, func(cfg *node.Config) {
				cfg.Storages = append(cfg.Storages, node.StorageConfig{Name: "second", Type: "dir", Path: "/mnt/second", Content: []string{"images"}, TotalBytes: freeBytes})
			})
			d := h.driver()
			req := request(h)
			req.Hardware.DataDisks[0].Storage = "second"
			if _, err := d.Create(t.Context(), req, ignoreEvents); err != nil {
				t.Fatal(err)
			}

			c.make(h)
			before := h.read(h.configPath(201))
			wantRefused(t, destroy(t, d), append(c.says, "201")...)
			if h.read(h.configPath(201)) != before {
				t.Error("the configuration was changed")
			}
			if slices.ContainsFunc(h.calls(), func(c string) bool { return strings.HasPrefix(c, "qm destroy") }) {
				t.Error("qm destroy was run")
			}
		})
	}
}

func TestDestroyFreesRemainingVolumeByName(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.wrapProgram("qm", `if [ "$1" = destroy ]; then echo "WARN: Could not remove disk 'local:201/vm-201-disk-0.raw', check manually: busy"; echo "Task finished with 1 warning(s)!" >&2; rm $HOST/root/etc/pve/qemu-server/$2.conf; exit 0; fi`)
	if err := destroy(t, d); err != nil {
		t.Fatal(err)
	}
	seen, err := d.Inspect(t.Context(), 201)
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	if got := seen.GetVolumes(); len(got) != 0 {
		t.Errorf("volumes = %v, want none", got)
	}
}

func TestDestroyRefusesVMThatChangedSinceCheck(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	// Somebody attaches a disk between the claim and the destroy.
	h.wrapProgram("qm", fmt.Sprintf(`if [ "$1" = set ]; then $REAL "$@" || exit $?; echo "unused0: local:201/vm-201-disk-9.raw" >> %s; exit 0; fi`, h.path(h.configPath(201))))
	listed := h.lossOf(201)
	listed.Volumes = append(listed.Volumes, &homelabv1.Volume{Volid: "local:201/vm-201-disk-9.raw"}) // so that only the claim can notice it
	_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Loss: listed, Deadline: halfMinute}, ignoreEvents)
	wantRefused(t, err, "changed")
	if h.read(h.configPath(201)) == "" {
		t.Error("it was destroyed")
	}

	// Somebody changes the VM between the check and the claim, so it is checked again.
	if err := os.Remove(h.path("usr/sbin/qm")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(h.path("usr/real/qm"), h.path("usr/sbin/qm")); err != nil {
		t.Fatal(err)
	}
	h.wrapProgram("qm", fmt.Sprintf(`if [ "$1" = set ] && [ ! -e $HOST/once ]; then touch $HOST/once; echo "onboot: 1" >> %s; fi`, h.path(h.configPath(201))))
	if err := destroy(t, d); err != nil {
		t.Fatal(err)
	}
	if h.read(h.configPath(201)) != "" {
		t.Error("it is still there")
	}
}

func TestDestroyRefusesVMThatGotASnapshotSinceCheck(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	addSnapshot := `printf '\n[late]\nsnaptime: 1\n' >> ` + h.path(h.configPath(201))
	h.wrapProgram("qm", `if [ "$1" = set ]; then $REAL "$@" || exit $?; `+addSnapshot+`; exit 0; fi`)
	listed := h.lossOf(201)
	listed.Snapshots = []string{"late"} // so that only the claim can notice it

	_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Named: true, Loss: listed, Deadline: halfMinute}, ignoreEvents)
	wantRefused(t, err, "changed")
}

func TestCreateIsRefusedWithAllReasonsBeforeAnyChange(t *testing.T) {
	h := newHost(t, func(cfg *node.Config) {
		cfg.Storages = append(cfg.Storages,
			node.StorageConfig{Name: "isos", Type: "dir", Path: "/mnt/isos", Content: []string{"iso"}, TotalBytes: freeBytes},
			node.StorageConfig{Name: "full", Type: "dir", Path: "/mnt/full", Content: []string{"images"}, TotalBytes: 10 << 30, ForeignBytes: 9 << 30})
	})
	req := request(h)
	req.Hardware.SystemDisk.Storage = "isos"
	req.Hardware.DataDisks[0].Storage = "full"
	req.ImagePath = "/var/lib/vz/none.raw"
	req.UserData = "local:snippets/none.yaml"
	_, err := h.driver().Create(t.Context(), req, ignoreEvents)
	wantRefused(t, err, "storage isos does not allow disk images", "storage full: 2 GiB needed, 1 GiB available", "none.raw", "none.yaml", "pve1")
	calls := h.calls()
	if want := []string{"pvesm status"}; !slices.Equal(calls, want) {
		t.Errorf("calls = %q, want %q", calls, want)
	}
	req = request(h)
	req.Hardware.SystemDisk.SizeBytes = 32 << 20
	_, err = h.driver().Create(t.Context(), req, ignoreEvents)
	wantRefused(t, err, "32 MiB", "64 MiB")
	h.write("var/lib/vz/images/201/vm-201-cloudinit.qcow2", "")
	_, err = h.driver().Create(t.Context(), request(h), ignoreEvents)
	wantRefused(t, err, "pvesm free local:201/vm-201-cloudinit.qcow2")
}

func TestChangesAreRefusedWithoutQuorum(t *testing.T) {
	h := newHost(t, func(cfg *node.Config) { cfg.Cluster = "lab" })
	d := h.driver()
	create(t, h, d)
	if err := node.SetMembers(filepath.Join(h.lab, "pmxcfs"), nil, false); err != nil {
		t.Fatal(err)
	}

	_, err := d.Create(t.Context(), drivertest.Request(h.world(nil, "local"), 202), ignoreEvents)
	expect.ErrorOf(t, "create", err, errdefs.ErrUnavailable, "quorum")
	_, err = d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
	expect.ErrorOf(t, "start", err, errdefs.ErrUnavailable, "quorum")
	err = destroy(t, d)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("destroy: got %v, want ErrUnavailable", err)
	}
	if h.read(h.configPath(201)) == "" {
		t.Error("destroy: configuration of VM 201 is missing")
	}
}

func TestFailedStartReportsCause(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	req := request(h)
	req.Hardware.Nics[0].Bridge = "vmbr9"
	if _, err := d.Create(t.Context(), req, ignoreEvents); err != nil {
		t.Fatal(err) // a missing bridge is noticed at the start only
	}
	_, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
	wantRefused(t, err, "bridge 'vmbr9' does not exist")
}

func TestPausedVMIsNotStarted(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.qm("start", "201")
	if err := os.WriteFile(filepath.Join(h.lab, "hosts", h.name, "status-201"), []byte("io-error"), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
	wantRefused(t, err, "io-error", "qm resume 201")
}

func TestCopyReportsProgress(t *testing.T) {
	h := newHost(t)
	h.wrapProgram("qm", `if [ "$1" = create ]; then echo "transferred 8.3 MiB of 64.0 MiB (12.93%)"; while [ ! -e $HOST/told ]; do sleep 0.02; done; fi`)
	var texts []string
	_, err := h.driver().Create(t.Context(), request(h), func(e *homelabv1.Event) {
		texts = append(texts, e.GetText())
		if strings.Contains(e.GetText(), "(13%)") {
			if err := os.WriteFile(filepath.Join(h.lab, "hosts", h.name, "told"), nil, 0o644); err != nil {
				t.Error(err)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if want := "copied 8.3 MiB of 64.0 MiB (13%)"; !slices.Contains(texts, want) {
		t.Errorf("texts = %q, want it to contain %q", texts, want)
	}
}

func TestOVMFGetsItsEFIDisk(t *testing.T) {
	h := newHost(t)
	req := request(h)
	req.Hardware.Firmware = homelabv1.Firmware_FIRMWARE_OVMF
	req.Hardware.Machine = "q35"
	vm, err := h.driver().Create(t.Context(), req, ignoreEvents)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(vm.GetVolumes(), func(v *homelabv1.Volume) bool { return v.GetSlot() == "efidisk0" }) {
		t.Errorf("volumes %v", vm.GetVolumes())
	}
}

// The planner refuses a protected VM, but the protection may have been enabled after the plan.
func TestStartAndUpdateRefuseAVMThatBecameProtected(t *testing.T) {
	for name, tc := range map[string]struct {
		protect func(*host)
		says    string
	}{
		"under HA":   {func(h *host) { h.write("etc/pve/ha/resources.cfg", "vm: 201\n") }, "HA"},
		"protected":  {func(h *host) { h.qm("set", "201", "--protection", "1") }, "protection"},
		"a template": {func(h *host) { h.qm("template", "201") }, "template"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			d := h.driver()
			create(t, h, d)
			tc.protect(h)
			before := len(h.calls())

			_, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
			wantRefused(t, err, tc.says)
			larger := request(h).GetHardware()
			larger.SystemDisk.SizeBytes += 1 << 30
			_, err = d.Update(t.Context(), &driverv1.UpdateRequest{Identity: drivertest.Identity(201), Hardware: larger}, ignoreEvents)
			wantRefused(t, err, tc.says)
			if calls := h.calls()[before:]; len(calls) != 0 {
				t.Errorf("calls = %v, want none", calls)
			}
		})
	}
}
