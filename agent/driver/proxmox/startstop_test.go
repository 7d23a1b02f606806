package proxmox_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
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
	"github.com/homeiac/homelab/test/expect"
)

// writeBesideRoot writes a file beside the host's root, read by the stand-in for kvm.
func (h *host) writeBesideRoot(name, text string) {
	h.t.Helper()
	if err := os.WriteFile(filepath.Join(h.lab, "hosts", h.name, name), []byte(text), 0o644); err != nil {
		h.t.Fatal(err)
	}
}

// startVM creates and starts one of our VMs.
func startVM(t *testing.T, h *host) *proxmox.Driver {
	t.Helper()
	d := h.driver()
	create(t, h, d)
	if _, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	return d
}

func (h *host) pid() int {
	h.t.Helper()
	pid, err := strconv.Atoi(strings.TrimSpace(h.read("run/qemu-server/201.pid")))
	if err != nil {
		h.t.Fatal(err)
	}
	return pid
}

// hasRun reports whether a program has run whose command line begins with line.
func (h *host) hasRun(line string) bool {
	return slices.ContainsFunc(h.calls(), func(c string) bool { return strings.HasPrefix(c, line) })
}

func TestHungGuestIsReset(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	h.writeBesideRoot("mute-qga-201", "yes")
	h.writeBesideRoot("deaf-201", "yes")
	vm, err := d.Reset(t.Context(), &driverv1.ResetRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
	if err != nil {
		t.Fatalf("Reset: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("power = %v, want running", got)
	}
	data, err := os.ReadFile(filepath.Join(h.lab, "hosts", h.name, "resets-201"))
	if err != nil {
		t.Fatalf("ReadFile: %v", err)
	}
	if string(data) != "r" {
		t.Errorf("recorded resets = %q, want r", string(data))
	}
}

func TestResetReportsUnreachableQEMU(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	h.writeBesideRoot("mute-qmp-201", "yes")
	// The real qm prints this after five seconds.
	h.wrapProgram("qm", `if [ "$1" = reset ]; then echo "VM 201 qmp command 'system_reset' failed - unable to connect to VM 201 qmp socket - timeout after 51 retries" >&2; exit 255; fi`)
	_, err := d.Reset(t.Context(), &driverv1.ResetRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
	expect.ErrorOf(t, "Reset", err, errdefs.ErrUnavailable, "unable to connect to VM 201 qmp socket")

	vm := observeOnlyVM(t, h.driver())
	if got := vm.GetProcess(); got.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("a mute VM: process = %v, want yes", got)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_UNSPECIFIED {
		t.Errorf("a mute VM: power = %v, want unspecified", got)
	}
	if got := vm.GetQemuStatus(); got != "" {
		t.Errorf("a mute VM: qemu status = %q, want none", got)
	}
	if vm.GetPowerReason() == "" {
		t.Error("a mute VM: power reason is missing")
	}
	if vm.GetProcessStarted() == nil {
		t.Error("a mute VM: process started is missing")
	}
}

func TestResumeFailsIfVMPausesAgain(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	h.writeBesideRoot("status-201", "io-error")
	h.writeBesideRoot("sticky-201", "io-error")
	_, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201), Resume: true}, ignoreEvents)
	expect.ErrorOf(t, "Start", err, errdefs.ErrUnavailable, "paused again", "io-error")

	if err := os.Remove(filepath.Join(h.lab, "hosts", h.name, "sticky-201")); err != nil {
		t.Fatal(err)
	}
	vm, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201), Resume: true}, ignoreEvents)
	if err != nil {
		t.Fatalf("once its cause is gone: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("once its cause is gone: power = %v, want running", got)
	}
}

// QEMU answers the last query too late, as on an overloaded host.
func TestStartSucceedsWhileQEMUIsBusy(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	h.writeBesideRoot("busy-201", "1") // QEMU reports that the VM runs, but does not answer the full probe
	vm, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
	if err != nil {
		t.Fatalf("start: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("start: power = %v, want running", got)
	}

	h.writeBesideRoot("busy-201", "1")
	vm, err = d.Reset(t.Context(), &driverv1.ResetRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
	if err != nil {
		t.Fatalf("reset: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("reset: power = %v, want running", got)
	}
}

func TestGuestThatIgnoresShutdownKeepsRunning(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	d := startVM(t, h)
	h.writeBesideRoot("deaf-201", "yes")
	req := &driverv1.StopRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(6 * time.Second)}
	_, err := d.Stop(t.Context(), req, ignoreEvents)
	expect.ErrorOf(t, "Stop", err, errdefs.ErrUnavailable, "is still running")
	if vm := observeOnlyVM(t, d); vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		t.Errorf("power = %v, want running", vm.GetPower())
	}
	if h.hasRun("qm stop") {
		t.Error("its power was cut without being asked")
	}

	req.Force = true
	vm, err := d.Stop(t.Context(), req, ignoreEvents)
	if err != nil {
		t.Fatalf("with force: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_STOPPED {
		t.Errorf("with force: power = %v, want stopped", got)
	}
}

// A shutdown holds the VM's lock until its timeout.
func TestForcedStopOverrulesRunningShutdown(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	h.writeBesideRoot("deaf-201", "yes")
	ctx, cancel := context.WithCancel(t.Context())
	asked := make(chan error, 1)
	go func() {
		_, err := d.Stop(ctx, &driverv1.StopRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(time.Hour)}, ignoreEvents)
		asked <- err
	}()
	eventually(t, "the shutdown is at work", func() bool {
		return strings.Contains(h.read("var/log/pve/tasks/active"), "qmshutdown")
	})
	cancel()
	if err := <-asked; !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("the one that was left: %v", err)
	}

	// Without force, the call waits for the shutdown.
	_, err := d.Stop(t.Context(), &driverv1.StopRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(300 * time.Millisecond)}, ignoreEvents)
	expect.ErrorOf(t, "another one that asks", err, errdefs.ErrBusy, "qm shutdown 201")

	vm, err := h.driver().Stop(t.Context(), &driverv1.StopRequest{Identity: drivertest.Identity(201), Force: true}, ignoreEvents)
	if err != nil {
		t.Fatalf("Stop: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_STOPPED {
		t.Errorf("power = %v, want stopped", got)
	}
	if !h.hasRun("qm stop 201 --overrule-shutdown 1") {
		t.Errorf("calls %v", h.calls())
	}
}

func TestStopWaitsForShutdownIfProxmoxCannotOverrule(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	h.writeBesideRoot("deaf-201", "yes")
	ctx, cancel := context.WithCancel(t.Context())
	asked := make(chan error, 1)
	go func() {
		_, err := d.Stop(ctx, &driverv1.StopRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(6500 * time.Millisecond)}, ignoreEvents)
		asked <- err
	}()
	eventually(t, "the shutdown is at work", func() bool {
		return strings.Contains(h.read("var/log/pve/tasks/active"), "qmshutdown")
	})
	cancel()
	if err := <-asked; !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("the one that was left: %v", err)
	}

	h.wrapProgram("qm", `if [ "$3" = --overrule-shutdown ]; then echo "Unknown option: overrule-shutdown" >&2; echo "400 unable to parse option" >&2; exit 255; fi`)
	vm, err := d.Stop(t.Context(), &driverv1.StopRequest{Identity: drivertest.Identity(201), Force: true}, ignoreEvents)
	if err != nil {
		t.Fatalf("Stop: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_STOPPED {
		t.Errorf("power = %v, want stopped", got)
	}
}

func TestHungKVMIsStoppedByForce(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	pid := h.pid()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it hangs", func() bool { return observeOnlyVM(t, h.driver()).GetPower() == homelabv1.Power_POWER_UNSPECIFIED })
	vm := observeOnlyVM(t, h.driver())
	if vm.GetProcess().GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("while it hangs: %v", vm)
	}

	// The real qm does this after seventy seconds.
	h.wrapProgram("qm", `if [ "$1" = stop ]; then echo "VM still running - terminating now with SIGKILL"; kill -9 $(cat $HOST/root/run/qemu-server/$2.pid); exit 0; fi`)
	vm, err := d.Stop(t.Context(), &driverv1.StopRequest{Identity: drivertest.Identity(201), Force: true}, ignoreEvents)
	if err != nil {
		t.Fatalf("Stop: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_STOPPED {
		t.Errorf("power = %v, want stopped", got)
	}
}

func TestDestroyInterruptedAtLastStepIsFinished(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	seen, err := d.Inspect(t.Context(), 201)
	if err != nil {
		t.Fatal(err)
	}

	// Proxmox frees the volumes, leaves this to keep the VMID taken, and then dies.
	h.write(h.configPath(201), "lock: destroyed\n")
	if vm := observeOnlyVM(t, d); !vm.GetHalfBuilt() {
		t.Error("half built = false, want true")
	}
	wantRefused(t, destroy(t, d), "roll it back first")

	req := &driverv1.DestroyRequest{Identity: drivertest.Identity(201), HalfBuilt: true, Keep: []string{seen.GetVolumes()[0].GetVolid()},
		Deadline: durationpb.New(20 * time.Second)}
	if _, err := d.Destroy(t.Context(), req, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	left, err := d.Inspect(t.Context(), 201)
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	if got := left.GetVm().GetPower(); got != homelabv1.Power_POWER_ABSENT {
		t.Errorf("VM power = %v, want absent", got)
	}
	if got := left.GetVolumes(); len(got) != 1 {
		t.Errorf("left volumes = %v, want 1", got)
	}
}

// Proxmox treats such a VM as stopped.
func TestVMWithoutPidFileMayBeRunning(t *testing.T) {
	h := newHost(t)
	d := startVM(t, h)
	if _, err := d.CreateHolder(t.Context(), &driverv1.CreateHolderRequest{Identity: drivertest.Holder(), Name: "hl-holder-g-201"}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	pid := h.read("run/qemu-server/201.pid")
	if err := os.Remove(h.path("run/qemu-server/201.pid")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.write("run/qemu-server/201.pid", pid) }) // the cleanup needs the file to kill the process
	before := h.read(h.configPath(201))
	wantRefused(t, destroy(t, d), "pid file is gone", strings.TrimSpace(pid))
	_, err := d.MoveDisk(t.Context(), &driverv1.MoveDiskRequest{From: drivertest.Identity(201), To: drivertest.Holder(), Slot: "scsi1"}, ignoreEvents)
	wantRefused(t, err, "runs")
	if h.read(h.configPath(201)) != before {
		t.Error("it was changed")
	}
}

func TestNamedLiftsOnlySnapshotsAndPendingChanges(t *testing.T) {
	named := func(d *proxmox.Driver, keepSlots ...string) error {
		_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Named: true, KeepSlots: keepSlots,
			Loss:     drivertest.LossOf(t.Context(), d, 201),
			Deadline: durationpb.New(20 * time.Second)}, ignoreEvents)
		return err
	}

	for name, c := range map[string]struct {
		spoil func(h *host)
		says  string
	}{
		"HA":         {func(h *host) { h.write("etc/pve/ha/resources.cfg", "vm: 201\n") }, "HA"},
		"protection": {func(h *host) { h.qm("set", "201", "--protection", "1") }, "protection"},
		"clones": {func(h *host) {
			h.qm("template", "201")
			h.qm("clone", "201", "300", "--name", "clone")
		}, "300 (clone)"},
		"another that names its disk": {func(h *host) {
			h.qm("create", "300", "--name", "thief")
			h.write(h.configPath(300), h.read(h.configPath(300))+"scsi1: local:201/vm-201-disk-1.raw,size=2G\n")
		}, "also uses its volume local:201/vm-201-disk-1.raw"},
		"a slot to keep in a snapshot": {func(h *host) {
			h.write(h.configPath(201), strings.Replace(h.read(h.configPath(201)), "scsi1:", "unused0:", 1)+"\n[a]\nscsi5: local:201/vm-201-disk-1.raw,size=2G\n")
		}, "scsi5"},
	} {
		h := newHost(t)
		d := h.driver()
		create(t, h, d)
		c.spoil(h)
		before := h.read(h.configPath(201))
		err := named(d, "scsi5")
		expect.ErrorOf(t, name, err, errdefs.ErrRefused, c.says)
		if got := h.read(h.configPath(201)); got != before {
			t.Errorf("%s: configuration of VM 201 = %q, want %q", name, got, before)
		}
		if h.hasRun("qm destroy") {
			t.Errorf("%s: qm destroy was run, want no such call", name)
		}
	}

	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.write(h.configPath(201), h.read(h.configPath(201))+"\n[PENDING]\nmemory: 300\n")
	wantRefused(t, destroy(t, d), "memory")
	err := named(d)
	if err != nil {
		t.Fatalf("with pending changes, named: %v", err)
	}
	if got := h.read(h.configPath(201)); got != "" {
		t.Errorf("with pending changes, named: configuration of VM 201 = %q, want none", got)
	}
}

func TestObserveReportsLastStopAndStartTime(t *testing.T) {
	const rounding = 2 * time.Second
	began := time.Now().Add(-rounding)
	h := newHost(t)
	d := startVM(t, h)
	vm := observeOnlyVM(t, d)
	if got := vm.GetProcessStarted().AsTime(); got.Before(began) || got.After(time.Now().Add(rounding)) {
		t.Errorf("process started = %v, want a time between %v and now", got, began)
	}
	if got := vm.GetQemuStatus(); got != "running" {
		t.Errorf("running: qemu status = %q, want running", got)
	}
	if got := vm.GetLastStop(); got != nil {
		t.Errorf("running: last stop = %v, want none", got)
	}

	if _, err := d.Inspect(t.Context(), 201); err != nil {
		t.Fatal(err)
	}
	if again := observeOnlyVM(t, d); !again.GetProcessStarted().AsTime().Equal(vm.GetProcessStarted().AsTime()) {
		t.Errorf("the same process was started at %v and at %v", vm.GetProcessStarted(), again.GetProcessStarted())
	}

	h.qm("stop", "201")
	vm = observeOnlyVM(t, d)
	stop := vm.GetLastStop()
	if got := stop.GetType(); got != "qmstop" {
		t.Errorf("stop type = %q, want qmstop", got)
	}
	if got := stop.GetUser(); got != "root@pam" {
		t.Errorf("stop user = %q, want root@pam", got)
	}
	if got := stop.GetStatus(); got != "OK" {
		t.Errorf("stop status = %q, want OK", got)
	}
	if got := stop.GetUpid(); !strings.HasPrefix(got, "UPID:pve1:") {
		t.Errorf("stop upid = %q, want the prefix UPID:pve1:", got)
	}
	if got := stop.GetEnded().AsTime(); got.Before(began) {
		t.Errorf("stop ended = %v, want a time after %v", got, began)
	}
	if got := vm.GetProcess(); got.GetTruth() != homelabv1.Truth_TRUTH_NO {
		t.Errorf("stopped: process = %v, want no", got)
	}
	if got := vm.GetProcessStarted(); got != nil {
		t.Errorf("stopped: process started = %v, want none", got)
	}
	if got := vm.GetQemuStatus(); got != "" {
		t.Errorf("stopped: qemu status = %q, want none", got)
	}

	if err := os.Rename(h.path("var/log/pve/tasks/index"), h.path("var/log/pve/tasks/index.1")); err != nil {
		t.Fatal(err)
	}
	if vm := observeOnlyVM(t, d); vm.GetLastStop().GetUpid() != stop.GetUpid() {
		t.Errorf("once the index was rotated: %v", vm.GetLastStop())
	}

	h.qm("start", "201")
	if err := syscall.Kill(h.pid(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it is seen to be stopped", func() bool { return observeOnlyVM(t, d).GetPower() == homelabv1.Power_POWER_STOPPED })
	if vm := observeOnlyVM(t, d); vm.GetLastStop() != nil {
		t.Errorf("killed, and not stopped by %v", vm.GetLastStop())
	}
}

func TestTemplateListsItsLinkedClones(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.qm("template", "201")
	h.qm("clone", "201", "300", "--name", "clone")
	seen := observe(t, d).GetVms()
	if got := seen[0].GetLinkedClones(); !slices.Equal(got, []string{"300 (clone)"}) {
		t.Errorf("linked clones %v", got)
	}
	got := seen[1].GetLinkedClones()
	if len(got) != 0 {
		t.Errorf("the clone: linked clones = %v, want none", got)
	}
	if !seen[1].GetLinkedClone() {
		t.Error("the clone: linked clone = false, want true")
	}

	h.write("etc/pve/nodes/pve2/qemu-server/301.conf", "")
	if err := os.Remove(h.path("etc/pve/nodes/pve2/qemu-server/301.conf")); err != nil {
		t.Fatal(err)
	}
	vm, err := d.Inspect(t.Context(), 201)
	if err != nil {
		t.Fatalf("inspected: %v", err)
	}
	if got, want := fmt.Sprint(vm.GetVm().GetLinkedClones()), "[300 (clone)]"; got != want {
		t.Errorf("inspected: VM linked clones = %q, want %q", got, want)
	}
}
