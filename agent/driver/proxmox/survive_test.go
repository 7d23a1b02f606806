package proxmox_test

import (
	"context"
	"encoding/json"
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
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// countCreates counts the creates that were run, by the lab's own log.
func (h *host) countCreates() int {
	n := 0
	for _, c := range h.calls() {
		if strings.HasPrefix(c, "qm create ") {
			n++
		}
	}
	return n
}

func ignoreEvents(*homelabv1.Event) {}

func request(h *host) *driverv1.CreateRequest {
	return drivertest.Request(h.world(nil, "local"), 201)
}

func TestCancelledCallLeavesQMRunning(t *testing.T) {
	withAndWithoutForkServer(t, cancelledCallLeavesQMRunning)
}

func cancelledCallLeavesQMRunning(t *testing.T, h *host) {
	d := h.driver()
	paused, release := h.pause("create")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	var events []*homelabv1.Event
	go func() {
		_, err := d.Create(ctx, request(h), func(e *homelabv1.Event) { events = append(events, e) })
		ended <- err
	}()

	pid := paused()
	cancel()
	err := <-ended
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Fatalf("the cancelled call: got %v, want ErrUnavailable", err)
	}
	expect.ErrorOf(t, "the cancelled call", err, context.Canceled, "is still running")
	last := events[len(events)-1].GetCall()
	if !last.GetMutating() {
		t.Error("last reported call: mutating = false, want true")
	}
	if got := last.GetArgs(); !slices.Contains(got, "create") {
		t.Errorf("last reported call: arguments = %q, want it to contain create", got)
	}
	if last.GetError() == "" {
		t.Error("last reported call: error is missing")
	}
	sid, err := sessionOf(pid)
	if err != nil {
		t.Fatalf("sessionOf: %v", err)
	}
	if sid != pid {
		t.Errorf("session of qm = %v, want %v", sid, pid)
	}

	// Another call finds it and waits.
	req := request(h)
	req.Deadline = durationpb.New(time.Second)
	_, err = d.Create(t.Context(), req, ignoreEvents)
	expect.ErrorOf(t, "a call meanwhile", err, errdefs.ErrBusy, "qm create 201")

	release()
	vm, err := d.Create(t.Context(), request(h), ignoreEvents)
	if err != nil {
		t.Fatalf("a call afterwards: %v", err)
	}
	if got, want := vm.GetUuid(), drivertest.Identity(201).GetUuid(); got != want {
		t.Fatalf("a call afterwards: uuid = %v, want %v", got, want)
	}
	if n := h.countCreates(); n != 1 {
		t.Errorf("%d creates were run", n)
	}
	eventually(t, "nothing is left in the state folder", func() bool {
		left, _ := os.ReadDir(filepath.Join(h.lab, "state", "calls"))
		return len(left) == 0
	})
}

func sessionOf(pid int) (int, error) {
	sid, _, errno := syscall.RawSyscall(syscall.SYS_GETSID, uintptr(pid), 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(sid), nil
}

func TestQMSurvivesKilledPluginAndIsFoundAgain(t *testing.T) {
	withAndWithoutForkServer(t, qmSurvivesKilledPluginAndIsFoundAgain)
}

func qmSurvivesKilledPluginAndIsFoundAgain(t *testing.T, h *host) {
	p := h.startPlugin()
	paused, release := h.pause("create")
	ended := make(chan error, 1)
	go func() {
		_, err := p.Create(t.Context(), request(h), ignoreEvents)
		ended <- err
	}()

	qm := paused()
	plugin := p.PID()
	if err := syscall.Kill(plugin, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("the call in flight: %v", err)
	}
	eventually(t, "the driver is relaunched", func() bool { return p.PID() != 0 && p.PID() != plugin })
	if err := syscall.Kill(qm, 0); err != nil {
		t.Fatalf("qm died with the plugin: %v", err)
	}

	// qm has not registered a Proxmox task yet, so only its record reveals it.
	seen, err := p.Observe(t.Context(), false)
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := seen.GetVms(); len(got) != 1 {
		t.Fatalf("VMs = %v, want 1", got)
	}
	if !seen.GetVms()[0].GetHalfBuilt() {
		t.Error("VMs[0] half built = false, want true")
	}
	if got := seen.GetVms()[0].GetTasks(); len(got) != 1 {
		t.Errorf("VMs[0] tasks = %v, want 1", got)
	}

	waited := make(chan struct{})
	created := make(chan error, 1)
	go func() {
		told := false
		_, err := p.Create(t.Context(), request(h), func(e *homelabv1.Event) {
			if !told && strings.Contains(e.GetText(), "qm create 201") && strings.Contains(e.GetText(), fmt.Sprint(qm)) {
				told = true
				close(waited)
			}
		})
		created <- err
	}()
	select {
	case <-waited:
	case err := <-created:
		t.Fatalf("the next call did not wait: %v", err)
	case <-time.After(20 * time.Second):
		t.Fatal("the next call did not say what it waits for")
	}

	release()
	if err := <-created; err != nil {
		t.Fatal(err)
	}
	if n := h.countCreates(); n != 1 {
		t.Errorf("%d creates were run", n)
	}
}

func TestProxmoxTaskIsAwaitedOnlyWhileWorkerLives(t *testing.T) {
	h := newHost(t)
	h.createGuests(1, 0)
	stat, err := os.ReadFile("/proc/self/stat")
	if err != nil {
		t.Fatal(err)
	}
	_, afterName, _ := strings.CutLast(string(stat), ")")
	var start int64
	if _, err := fmt.Sscan(strings.Fields(afterName)[19], &start); err != nil {
		t.Fatal(err)
	}
	task := func(kind string, start int64) string {
		return fmt.Sprintf("UPID:pve1:%08X:%08X:%08X:%s:201:root@pam: 0\n", os.Getpid(), start, time.Now().Unix(), kind)
	}

	d := h.driver()
	h.write("var/log/pve/tasks/active", task("qmsnapshot", start))
	if vm := observeOnlyVM(t, d); len(vm.GetTasks()) != 1 {
		t.Errorf("tasks = %v, want 1", vm.GetTasks())
	}

	// The identity is not checked before the task has ended.
	_, err = d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(500 * time.Millisecond)}, ignoreEvents)
	expect.ErrorOf(t, "with a live worker", err, errdefs.ErrBusy, "qmsnapshot")

	h.write("var/log/pve/tasks/active", task("vzdump", start))
	_, err = d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(5 * time.Second)}, ignoreEvents)
	expect.ErrorOf(t, "with a backup that has not locked the VM", err, errdefs.ErrRefused)

	h.write("var/log/pve/tasks/active", task("qmsnapshot", start+1))
	_, err = d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(5 * time.Second)}, ignoreEvents)
	if !errors.Is(err, errdefs.ErrRefused) { // it is not ours
		t.Errorf("with a dead worker: %v", err)
	}
	if vm := observeOnlyVM(t, d); len(vm.GetTasks()) != 0 {
		t.Errorf("tasks = %v, want none", vm.GetTasks())
	}
}

func TestHeldLockFileIsAwaited(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	if _, err := d.Create(t.Context(), request(h), ignoreEvents); err != nil {
		t.Fatal(err)
	}
	unlock := h.flock(201)
	req := &driverv1.StartRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(500 * time.Millisecond)}
	_, err := d.Start(t.Context(), req, ignoreEvents)
	expect.ErrorOf(t, "while it is held", err, errdefs.ErrBusy, "lock file")
	if slices.ContainsFunc(h.calls(), func(c string) bool { return strings.HasPrefix(c, "qm start") }) {
		t.Error("qm was run although the lock was held")
	}

	req.Deadline = durationpb.New(20 * time.Second)
	vm, err := d.Start(t.Context(), req, func(e *homelabv1.Event) {
		if strings.Contains(e.GetText(), "lock file") {
			unlock()
		}
	})
	if err != nil {
		t.Fatalf("once it is free: %v", err)
	}
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("once it is free: power = %v, want running", got)
	}
}

func TestProgramsGetACleanEnvironment(t *testing.T) {
	t.Setenv("LC_ALL", "de_DE.bogus")
	t.Setenv("SECRET_TOKEN", "x")
	withAndWithoutForkServer(t, programsGetACleanEnvironment)
}

func programsGetACleanEnvironment(t *testing.T, h *host) {
	if _, err := h.driver().Create(t.Context(), request(h), ignoreEvents); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(h.lab, "calls.jsonl"))
	if err != nil {
		t.Fatal(err)
	}

	want := []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=/root", "TERM=dumb"}
	for line := range strings.Lines(string(data)) {
		var c struct {
			Argv, Environment []string
			Loaded            bool
		}
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(c.Environment, want) {
			t.Errorf("%v: environment = %v, want %v", c.Argv[:2], c.Environment, want)
		}
		if c.Loaded != strings.HasSuffix(t.Name(), "fork_server") {
			t.Errorf("%v: its modules were loaded before: %v", c.Argv[:2], c.Loaded)
		}
	}
}

func TestCallsAreReportedAsHostSawThem(t *testing.T) {
	withAndWithoutForkServer(t, callsAreReportedAsHostSawThem)
}

func callsAreReportedAsHostSawThem(t *testing.T, h *host) {
	d := h.driver()
	var told []string
	report := func(e *homelabv1.Event) {
		if c := e.GetCall(); c != nil {
			told = append(told, c.GetProgram()+" "+strings.Join(c.GetArgs(), " "))
			if got := c.GetTook().AsDuration(); got <= 0 {
				t.Errorf("reported call: took = %v, want more than 0", got)
			}
			if e.GetTime() == nil {
				t.Error("reported call: time is missing")
			}
		}
	}

	id := drivertest.Identity(201)
	for _, call := range []func() (*homelabv1.VirtualMachine, error){
		func() (*homelabv1.VirtualMachine, error) { return d.Create(t.Context(), request(h), report) },
		func() (*homelabv1.VirtualMachine, error) {
			return d.Start(t.Context(), &driverv1.StartRequest{Identity: id}, report)
		},
		func() (*homelabv1.VirtualMachine, error) {
			return d.Stop(t.Context(), &driverv1.StopRequest{Identity: id}, report)
		},
		func() (*homelabv1.VirtualMachine, error) {
			return d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: id, Loss: h.lossOf(201)}, report)
		},
	} {
		if _, err := call(); err != nil {
			t.Fatal(err)
		}
	}

	if want := h.calls(); !slices.Equal(told, want) {
		t.Errorf("reported calls = %v, want %v", told, want)
	}
	var verbs []string
	for _, c := range told {
		f := strings.Fields(c)
		verbs = append(verbs, f[0]+" "+f[1])
	}
	want := []string{"pvesm status", "qm create", "qm disk", "qm start", "qm shutdown", "pvesm status", "qm set", "qm destroy"}
	if !slices.Equal(verbs, want) {
		t.Errorf("calls %v, want %v", verbs, want)
	}
}

// TestNonUTF8ConfigDoesNotBreakObservation: anybody may edit one by hand.
func TestNonUTF8ConfigDoesNotBreakObservation(t *testing.T) {
	h := newHost(t)
	h.qm("create", "300", "--name", "other", "--memory", "512")
	h.write(h.configPath(300), "#hl1%3Acaf%E9\nname: caf\xe9\nscsi0: local:300/vm-300-disk-0.raw,size=1G\n")
	p := h.startPlugin()
	seen, err := p.Observe(t.Context(), false)
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := seen.GetVms(); len(got) != 1 {
		t.Fatalf("VMs = %v, want 1", got)
	}
	if got, want := seen.GetVms()[0].GetName(), "caf\uFFFD"; got != want {
		t.Errorf("VMs[0] name = %q, want %q", got, want)
	}
}

func TestStoppingDriverWaitsOnlyForItsQM(t *testing.T) {
	withAndWithoutForkServer(t, stoppingDriverWaitsOnlyForItsQM)
}

func stoppingDriverWaitsOnlyForItsQM(t *testing.T, h *host) {
	d := h.driver()
	paused, release := h.pause("create")
	first := make(chan error, 1)
	second := make(chan error, 1)
	waits := make(chan struct{})
	go func() {
		_, err := d.Create(t.Context(), request(h), ignoreEvents)
		first <- err
	}()
	paused()

	// Another driver, as of an agent that was started again: it waits for the same VM.
	other := h.driver()
	go func() {
		told := false
		_, err := other.Create(t.Context(), request(h), func(e *homelabv1.Event) {
			if !told && strings.Contains(e.GetText(), "waiting for VM 201") {
				told = true
				close(waits)
			}
		})
		second <- err
	}()
	<-waits

	other.BeginShutdown()
	err := <-second
	expect.ErrorOf(t, "the call that waits", err, errdefs.ErrUnavailable, "the host agent is shutting down")

	d.BeginShutdown()
	d.BeginShutdown()
	select {
	case err := <-first:
		t.Fatalf("the call with a qm at work ended: %v", err)
	default:
	}

	release()
	if err := <-first; err != nil && (!errors.Is(err, errdefs.ErrUnavailable) || !strings.Contains(err.Error(), "the host agent is shutting down")) {
		t.Errorf("the call with a qm at work: %v", err)
	}
	if _, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("a call afterwards: %v", err)
	}

	var verbs []string
	for _, c := range h.calls() {
		if strings.HasPrefix(c, "qm ") {
			verbs = append(verbs, strings.Fields(c)[1])
		}
	}
	if !slices.Equal(verbs, []string{"create"}) {
		t.Errorf("run were %v", verbs)
	}
}
