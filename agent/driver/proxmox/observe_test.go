package proxmox_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

func observe(t testing.TB, d *proxmox.Driver) *driverv1.ObserveResponse {
	t.Helper()
	seen, err := d.Observe(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	return seen
}

// observeOnlyVM returns the only VM of an observation.
func observeOnlyVM(t *testing.T, d *proxmox.Driver) *homelabv1.VirtualMachine {
	t.Helper()
	seen := observe(t, d)
	if got := seen.GetVms(); len(got) != 1 {
		t.Fatalf("VMs = %v, want 1", got)
	}
	if got := seen.GetVmsKnown(); got.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Fatalf("VMs known = %v, want yes", got)
	}
	return seen.GetVms()[0]
}

// createGuests creates n VMs with the guest agent configured, and starts as many as running says.
func (h *host) createGuests(n, running int) {
	for i := range n {
		id := fmt.Sprint(201 + i)
		h.qm("create", id, "--name", "g-"+id, "--memory", "64", "--agent", "1", "--scsi0", "local:1", "--ide2", "local:cloudinit",
			"--net0", fmt.Sprintf("virtio=BC:24:11:00:00:%02X,bridge=vmbr0", i))
		if i < running {
			h.qm("start", id)
		}
	}
}

func TestObserveOfTwentyGuestsStartsNoProcess(t *testing.T) {
	h := newHost(t)
	h.createGuests(20, 3)
	d := h.driver()
	before := h.calls()
	children := childrenOf(t)

	for range 3 {
		seen := observe(t, d)
		if got := seen.GetVms(); len(got) != 20 {
			t.Fatalf("VMs = %v, want 20 of them", got)
		}
		if got := seen.GetVmsKnown(); got.GetTruth() != homelabv1.Truth_TRUTH_YES {
			t.Fatalf("VMs known = %v, want yes", got)
		}
	}
	if after := h.calls(); len(after) != len(before) {
		t.Errorf("programs were run: %v", after[len(before):])
	}
	if now := childrenOf(t); !slices.Equal(now, children) {
		t.Errorf("children were %v and are %v", children, now)
	}
	if entries, err := os.ReadDir(filepath.Join(h.lab, "state", "calls")); err == nil {
		t.Errorf("the driver has run %d programs", len(entries))
	}
}

// childrenOf lists the children of this process, including zombies.
func childrenOf(t *testing.T) []string {
	t.Helper()
	var all []string
	tasks, _ := filepath.Glob("/proc/self/task/*/children")
	for _, f := range tasks {
		data, _ := os.ReadFile(f)
		all = append(all, strings.Fields(string(data))...)
	}
	slices.Sort(all)
	return all
}

// awaitAnswerOfQEMU observes the host's only VM until its power state is known. On a busy machine, an answer may come too late.
func awaitAnswerOfQEMU(t *testing.T, h *host) (vm *homelabv1.VirtualMachine) {
	t.Helper()
	eventually(t, "QEMU answers", func() bool {
		vm = observeOnlyVM(t, h.driver())
		return vm.GetPower() != homelabv1.Power_POWER_UNSPECIFIED
	})
	return vm
}

func TestPowerComesFromProcessAndQEMU(t *testing.T) {
	h := newHost(t)
	h.createGuests(1, 1)
	side := func(name, text string) { // beside the host's root, read by the stand-in for kvm
		if err := os.WriteFile(filepath.Join(h.lab, "hosts", h.name, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	var vm *homelabv1.VirtualMachine
	eventually(t, "the guest agent answers", func() bool {
		vm = awaitAnswerOfQEMU(t, h)
		return vm.GetGuestAgent().GetTruth() == homelabv1.Truth_TRUTH_YES
	})
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("running: power = %v, want running", got)
	}
	if got := vm.GetPowerReason(); got != "" {
		t.Errorf("running: power reason = %q, want none", got)
	}
	if got, want := vm.GetAddresses(), []string{"192.168.4.212"}; !slices.Equal(got, want) {
		t.Errorf("guest agent: addresses = %q, want %q", got, want)
	}

	for _, status := range []string{"paused", "io-error", "internal-error", "guest-panicked"} {
		side("status-201", status)
		vm := awaitAnswerOfQEMU(t, h)
		if got := vm.GetPower(); got != homelabv1.Power_POWER_PAUSED {
			t.Errorf("%s: power = %v, want paused", status, got)
		}
		if got := vm.GetPowerReason(); !strings.Contains(got, status) {
			t.Errorf("%s: power reason = %q, want it to contain %q", status, got, status)
		}
	}

	side("status-201", "running")
	side("mute-qga-201", "yes")
	vm = awaitAnswerOfQEMU(t, h)
	if got := vm.GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("guest agent mute: power = %v, want running", got)
	}
	if got := vm.GetGuestAgent(); got.GetTruth() != homelabv1.Truth_TRUTH_NO {
		t.Errorf("guest agent mute: guest agent = %v, want no", got)
	}

	text := h.read(h.configPath(201))
	h.write(h.configPath(201), strings.Replace(text, "agent: ", "#agent: ", 1))
	vm = awaitAnswerOfQEMU(t, h)
	if got := vm.GetGuestAgent(); got.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
		t.Errorf("not configured: guest agent = %v, want unknown", got)
	}
	if vm.GetGuestAgent().GetReason() == "" {
		t.Error("not configured: guest agent reason is missing")
	}

	h.write(h.configPath(201), text)
	side("mute-qmp-201", "yes")
	vm = observeOnlyVM(t, h.driver())
	if got := vm.GetPower(); got != homelabv1.Power_POWER_UNSPECIFIED {
		t.Errorf("QEMU mute: power = %v, want unspecified", got)
	}
	expect.Contains(t, vm.GetPowerReason(), "no response in 300 ms")

	// A killed process leaves a stale pid file.
	pid, err := strconv.Atoi(strings.TrimSpace(h.read("run/qemu-server/201.pid")))
	if err != nil {
		t.Fatal(err)
	}
	d := h.driver()
	observeOnlyVM(t, d) // remembers the process
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the killed VM is seen to be stopped, though it was asked a moment ago", func() bool {
		return observeOnlyVM(t, d).GetPower() == homelabv1.Power_POWER_STOPPED
	})

	// The pid file is also stale when another process reuses the PID.
	h.write("run/qemu-server/201.pid", strconv.Itoa(os.Getpid()))
	if vm := observeOnlyVM(t, h.driver()); vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		t.Errorf("a pid that is somebody else's: %v", vm.GetPower())
	}
}

// Until its guest agent answers, a guest with DHCP has no known address, and its boot waits.
func TestGuestAgentOfAVMThatBootsIsAskedAgain(t *testing.T) {
	h := newHost(t)
	h.createGuests(1, 1)
	mute := filepath.Join(h.lab, "hosts", h.name, "mute-qga-201")
	if err := os.WriteFile(mute, []byte("yes"), 0o644); err != nil {
		t.Fatal(err)
	}
	d := h.driver()
	if vm := observeOnlyVM(t, d); vm.GetGuestAgent().GetTruth() != homelabv1.Truth_TRUTH_NO {
		t.Fatalf("guest agent %v", vm.GetGuestAgent())
	}
	if err := os.Remove(mute); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the guest agent is seen", func() bool { return len(observeOnlyVM(t, d).GetAddresses()) == 1 })
}

func TestSocketsAreAskedAtMostEveryTenSeconds(t *testing.T) {
	h := newHost(t)
	h.createGuests(1, 1)
	d := h.driver()
	observeOnlyVM(t, d)
	if err := os.WriteFile(filepath.Join(h.lab, "hosts", h.name, "status-201"), []byte("paused"), 0o644); err != nil {
		t.Fatal(err)
	}
	if vm := observeOnlyVM(t, d); vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		t.Errorf("asked again at once: %v", vm.GetPower())
	}

	seen, err := d.Inspect(t.Context(), 201)
	if err != nil {
		t.Fatalf("an inspection asks: %v", err)
	}
	if got := seen.GetVm().GetPower(); got != homelabv1.Power_POWER_PAUSED {
		t.Errorf("an inspection asks: VM power = %v, want paused", got)
	}
	if vm := observeOnlyVM(t, d); vm.GetPower() != homelabv1.Power_POWER_PAUSED {
		t.Errorf("what an inspection was told is known: %v", vm.GetPower())
	}
}

func TestSocketsWithLongPathsAreReached(t *testing.T) {
	h := newHost(t, func(cfg *node.Config) {
		cfg.LabDir = filepath.Join(cfg.LabDir, strings.Repeat("long", 30))
	})
	h.createGuests(1, 1)
	vm := observeOnlyVM(t, h.driver())
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		t.Errorf("power = %v (%v), want running", vm.GetPower(), vm.GetPowerReason())
	}
	if got := vm.GetGuestAgent(); got.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("guest agent = %v, want yes", got)
	}
}

func TestClusterIsObservedThroughEtcPve(t *testing.T) {
	h := newHost(t, func(cfg *node.Config) { cfg.Cluster = "lab" })
	h.createGuests(1, 0)
	id := drivertest.Identity(301)
	h.write("etc/pve/nodes/pve2/qemu-server/301.conf", "#"+strings.ReplaceAll(id.GetMark(), ":", "%3A")+"\nmemory: 64\nname: g-301\nsmbios1: uuid="+id.GetUuid()+"\n")
	h.write("etc/pve/lxc/400.conf", "hostname: dns\nmemory: 1024\nonboot: 1\nrootfs: local:400/vm-400-disk-0.raw,size=4G\n")
	h.write("etc/pve/lxc/401.conf", "hostname: idle\nmemory: 2048\n")
	h.alloc("local", 400)
	h.write("etc/pve/ha/resources.cfg", "vm: 201\n\tstate started\n")
	h.runProgram("pvesm", "status") // brings .vmlist up to date

	seen := observe(t, h.driver())
	if got := seen.GetClusterVmidsKnown(); got.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Fatalf("cluster VMIDs known = %v, want yes", got)
	}
	if got := seen.GetClusterVmids(); len(got) != 4 {
		t.Fatalf("cluster VMIDs = %v, want 4 of them", got)
	}
	other := seen.GetClusterVmids()[1]
	if got := other.GetNode(); got != "pve2" {
		t.Errorf("another node's guest: node = %q, want pve2", got)
	}
	if got := other.GetName(); got != "g-301" {
		t.Errorf("another node's guest: name = %q, want g-301", got)
	}
	if got, want := other.GetMark(), id.GetMark(); got != want {
		t.Errorf("another node's guest: mark = %v, want %v", got, want)
	}
	if got, want := other.GetUuid(), id.GetUuid(); got != want {
		t.Errorf("another node's guest: uuid = %v, want %v", got, want)
	}
	ct := seen.GetClusterVmids()[2]
	if got := ct.GetType(); got != "lxc" {
		t.Errorf("a container: type = %q, want lxc", got)
	}
	if got := ct.GetName(); got != "dns" {
		t.Errorf("a container: name = %q, want dns", got)
	}
	expect.DeepEqual(t, "a container's volumes", ct.GetContainer().GetVolumes(), []string{"local:400/vm-400-disk-0.raw"})

	if got := seen.GetVms(); len(got) != 1 {
		t.Fatalf("VMs = %v, want 1", got)
	}
	if !seen.GetVms()[0].GetHaManaged() {
		t.Error("VMs[0] ha managed = false, want true")
	}
	if got := seen.GetGuestsMemoryBytes(); got != 1<<30 {
		t.Errorf("memory: %d, want the starting container's 1 GiB", got)
	}
	if len(seen.GetLeftoverVmids()) != 0 {
		t.Errorf("leftovers: %v; a container's volume is named", seen.GetLeftoverVmids())
	}

	if err := node.SetMembers(filepath.Join(h.lab, "pmxcfs"), nil, false); err != nil {
		t.Fatal(err)
	}
	seen = observe(t, h.driver())
	if got := seen.GetClusterVmidsKnown(); got.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
		t.Errorf("without quorum: cluster VMIDs known = %v, want unknown", got)
	}
	if got := seen.GetVmsKnown(); got.GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("without quorum: VMs known = %v, want yes", got)
	}
}

func TestUnreadableConfigIsNotAbsentVM(t *testing.T) {
	h := newHost(t)
	h.createGuests(1, 0)
	if err := os.Mkdir(h.path(h.configPath(202)), 0o755); err != nil { // reading it fails, for root too
		t.Fatal(err)
	}
	seen := observe(t, h.driver())
	if got := seen.GetVms(); len(got) != 2 {
		t.Fatalf("VMs = %v, want 2 of them", got)
	}
	if got := seen.GetVms()[1].GetReadable(); got.GetTruth() != homelabv1.Truth_TRUTH_UNKNOWN {
		t.Errorf("VMs[1] readable = %v, want unknown", got)
	}
	if seen.GetVms()[0].GetReadable().GetTruth() != homelabv1.Truth_TRUTH_YES {
		t.Errorf("the other one: %v", seen.GetVms()[0])
	}
}

func TestChangedConfigIsObservedAtOnce(t *testing.T) {
	h := newHost(t)
	h.createGuests(1, 0)
	d := h.driver()
	before := observeOnlyVM(t, d)
	h.qm("set", "201", "--memory", "65")
	after := observeOnlyVM(t, d)
	if got := after.GetMemoryBytes(); got != 65<<20 {
		t.Errorf("memory = %v, want %v", got, 65<<20)
	}
	if got, want := after.GetDigest(), before.GetDigest(); got == want {
		t.Errorf("digest = %v, want other than %v", got, want)
	}
}

func TestLeftoversAreUnreferencedVolumes(t *testing.T) {
	h := newHost(t)
	h.createGuests(1, 0)
	h.alloc("local", 500)
	h.alloc("local-zfs", 501)
	h.alloc("local-lvm", 502)
	h.alloc("local", 201) // an extra volume of an existing VM
	h.write("var/lib/vz/images/503/notes.txt", "no volume")
	h.write("var/lib/vz/images/504/vm-504-disk-0.raw", "")
	h.write(h.configPath(504), "lock: create\n") // reported as a half-built VM
	got := observe(t, h.driver()).GetLeftoverVmids()
	if want := []int32{201, 500, 501, 502}; !slices.Equal(got, want) {
		t.Errorf("leftover VMIDs = %v, want %v", got, want)
	}
}

func TestVMThatRunsWithoutItsConfigurationIsListed(t *testing.T) {
	h := newHost(t)
	h.createGuests(3, 2)
	h.alloc("local", 202) // an extra volume of a running VM
	for _, vmid := range []int32{201, 203} {
		config := h.read(h.configPath(vmid))
		if err := os.Remove(h.path(h.configPath(vmid))); err != nil {
			t.Fatal(err)
		}
		defer h.write(h.configPath(vmid), config)
	}
	h.runProgram("qm", "list")

	seen := observe(t, h.driver())
	if got, want := seen.GetLeftoverVmids(), []int32{202, 203}; !slices.Equal(got, want) {
		t.Errorf("leftover VMIDs = %v, want %v", got, want)
	}
	if vms := seen.GetVms(); len(vms) != 2 || vms[1].GetVmid() != 201 || !fact.IsNo(vms[1].GetReadable()) || !fact.IsYes(vms[1].GetProcess()) {
		t.Errorf("VMs = %v, want 202, and 201 as running and unreadable", vms)
	}
}

func BenchmarkObserveTwentyGuests(b *testing.B) {
	h := newHost(b)
	for i := range 20 {
		id := 201 + i
		path := h.path(h.configPath(int32(id)))
		text := fmt.Sprintf("agent: 1\nboot: order=scsi0\ncores: 4\nmemory: 4096\nname: g-%d\nnet0: virtio=BC:24:11:00:00:%02X,bridge=vmbr0\n"+
			"scsi0: local:%d/vm-%d-disk-0.raw,size=40G\nsmbios1: uuid=0c5a1c9e-5b0a-4a51-9d8e-%012d\n", id, i, id, id, id)
		if err := os.WriteFile(path, []byte(text), 0o640); err != nil {
			b.Fatal(err)
		}
	}
	d := proxmox.New(proxmox.Config{Root: h.path(), Proc: "/proc", State: filepath.Join(h.lab, "state")})
	for b.Loop() {
		if len(observe(b, d).GetVms()) != 20 {
			b.Fatal("not all VMs were seen")
		}
	}
}
