// Package qemu inspects a VM's process and queries its QMP and guest agent sockets. Proxmox's own
// programs need almost a second for that. The sockets accept only one client at a time, so each
// connection is short and its result is cached for a while.
package qemu

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// VMs inspects the QEMU processes of one host.
type VMs struct {
	host *files.Host

	mu     sync.Mutex
	probes map[int32]Probe // the latest result for each VMID
}

// New returns a VMs for the given host.
func New(host *files.Host) *VMs { return &VMs{host: host, probes: map[int32]Probe{}} }

// State is the state of a VM's process, and the status that QEMU reports.
type State struct {
	Power homelabv1.Power
	// Reason is why the VM is paused, or why its power state is unknown.
	Reason string
	PID    int // 0 when there is no process
	// Status is QEMU's run state, or empty if QEMU did not answer.
	Status string
	// Process reports whether the VM has a process, other than one that only writes the backup of a stopped VM.
	Process *homelabv1.Fact
}

// Probe is the result of inspecting a VM's process and sockets.
type Probe struct {
	State State
	// Started is when the process started, or zero if unknown.
	Started time.Time
	// Agent reports whether the guest agent answers. It is nil if none is configured.
	Agent     *homelabv1.Fact
	Addresses []string

	at    time.Time
	pid   int
	ticks int64 // process start time in clock ticks since boot
	// waited is when the guest agent last had all of socketTimeout to answer.
	waited time.Time
}

const (
	// probeAge is the maximum age of a cached probe in an observation.
	probeAge = 10 * time.Second
	// unreachableProbeAge replaces probeAge if QEMU did not answer. It may only have been busy for a moment,
	// or serving pvestatd.
	unreachableProbeAge = time.Second
	// freshWaitAge replaces probeAge for the last full wait on which a fresh probe may rely.
	freshWaitAge = 2 * time.Second
	// agentStart is the time after a VM's start in which its guest agent cannot answer yet. It outlasts
	// qm start. Until bootTime the agent may come up at any moment, so it is probed more often.
	agentStart = 2 * time.Second
	bootTime   = 5 * time.Minute
)

// PID returns the VM's kvm process, or 0. Like Proxmox, it reads the pid file and checks that the
// process's command line names that file. It therefore ignores a stale pid file and a reused PID.
func (v *VMs) PID(vmid int32) (pid int, err error) {
	text, err := os.ReadFile(v.host.RunPath(vmid, "pid"))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	pid, _ = strconv.Atoi(strings.TrimSpace(string(text))) // invalid content means no process
	if pid <= 0 {
		return 0, nil
	}

	cmdline, err := os.ReadFile(v.host.ProcPath(strconv.Itoa(pid), "cmdline"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
		return 0, err
	}
	if !parse.IsKVMProcess(cmdline, vmid) {
		return 0, nil
	}
	return pid, nil
}

// AnyPID is like PID, but also finds a kvm process whose pid file is lost (stray). Proxmox
// considers such a VM stopped, and would delete its disks while it runs. AnyPID scans all of /proc,
// so use it only before irreversible changes.
func (v *VMs) AnyPID(vmid int32) (pid int, stray bool, err error) {
	if pid, err := v.PID(vmid); pid != 0 || err != nil {
		return pid, false, err
	}

	entries, err := os.ReadDir(v.host.ProcPath())
	if err != nil {
		return 0, false, err
	}
	kvm := v.host.Path("usr/bin/kvm") + "\x00"
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		// An unreadable process has exited.
		cmdline, _ := os.ReadFile(v.host.ProcPath(e.Name(), "cmdline"))
		if strings.HasPrefix(string(cmdline), kvm) && parse.IsKVMProcess(cmdline, vmid) {
			return pid, true, nil
		}
	}
	return 0, false, nil
}

// State checks the VM's process and asks QEMU for its status.
func (v *VMs) State(ctx context.Context, vmid int32) State {
	pid, err := v.PID(vmid)
	if err != nil {
		return State{Reason: fmt.Sprintf("its process cannot be checked: %v", err), Process: fact.Unknownf("%v", err)}
	}
	if pid == 0 {
		return State{Power: homelabv1.Power_POWER_STOPPED, Process: fact.Nof("the VM has no QEMU process")}
	}

	status, err := queryStatus(ctx, v.host.RunPath(vmid, "qmp"))
	if err != nil {
		return State{PID: pid, Process: fact.Yes(""), Reason: fmt.Sprintf("process %d is running, but QEMU does not report its state: %v", pid, err)}
	}
	if status == "running" {
		return State{PID: pid, Process: fact.Yes(""), Status: status, Power: homelabv1.Power_POWER_RUNNING}
	}
	if status == parse.Prelaunch && v.IsOpenForBackup(vmid) {
		return State{PID: pid, Process: fact.Nof("QEMU runs only for a backup"), Status: status, Power: homelabv1.Power_POWER_STOPPED}
	}
	return State{PID: pid, Process: fact.Yes(""), Status: status, Power: homelabv1.Power_POWER_PAUSED, Reason: "QEMU says " + status}
}

// IsOpenForBackup reports whether a VM has a process and the lock of a backup. Proxmox starts or resumes such a VM despite its lock
// (PVE/QemuServer.pm, vm_start).
func (v *VMs) IsOpenForBackup(vmid int32) bool {
	if pid, _ := v.PID(vmid); pid == 0 {
		return false
	}
	c, err := v.host.Config(vmid)
	return err == nil && c.Lock() == parse.BackupLock
}

// isRecent reports whether an observation may still use a cached probe.
func (p Probe) isRecent(stillBoots bool) bool {
	if p.State.Power == homelabv1.Power_POWER_UNSPECIFIED || stillBoots {
		return time.Since(p.at) < unreachableProbeAge
	}
	return time.Since(p.at) < probeAge
}

// hasWaitedRecently reports whether the guest agent has had all of socketTimeout so recently that a brief query is enough.
func (p Probe) hasWaitedRecently(fresh bool) bool {
	if fresh {
		return time.Since(p.waited) < freshWaitAge
	}
	return time.Since(p.waited) < probeAge
}

// Probe queries a VM's sockets, or returns the cached result. The cache expires after probeAge, or
// when the process changes. fresh bypasses the cache.
func (v *VMs) Probe(ctx context.Context, vmid int32, config *parse.Config, fresh bool) Probe {
	pid, err := v.PID(vmid)
	v.mu.Lock()
	last, asked := v.probes[vmid]
	v.mu.Unlock()

	stillBoots := last.pid != 0 && fact.IsNo(last.Agent) && v.age(last.ticks) < bootTime
	sameProcess := err == nil && asked && last.pid == pid
	recent := pid == 0 || last.isRecent(stillBoots)
	if !fresh && sameProcess && recent && (last.Agent != nil) == config.HasGuestAgent() {
		return last
	}

	p := Probe{at: time.Now(), State: v.State(ctx, vmid)}
	p.pid = p.State.PID
	if p.pid != 0 && p.State.Power != homelabv1.Power_POWER_STOPPED {
		p.ticks, p.Started = v.startTime(p.pid, last)
		if last.pid == p.pid && last.State.Power == homelabv1.Power_POWER_STOPPED {
			p.Started = p.at // the guest has begun to boot in the process of a backup, which may be hours old
		}
	}
	switch {
	case !config.HasGuestAgent():
	case p.State.Power == homelabv1.Power_POWER_STOPPED:
		p.Agent = fact.Nof("the VM is not running")
	case p.State.Power == homelabv1.Power_POWER_PAUSED:
		p.Agent = fact.Nof("the VM is paused")
	case asked && last.pid == 0 && v.age(p.ticks) < agentStart:
		p.Agent = fact.Nof("the VM was just started") // a query now would only wait for socketTimeout
	default:
		patience := socketTimeout
		p.waited = p.at
		// Each step of a guest would otherwise wait for a guest agent that is still being installed.
		if sameProcess && stillBoots && last.hasWaitedRecently(fresh) {
			patience = repeatTimeout
			p.waited = last.waited
		}

		if p.Addresses, err = queryAgent(ctx, v.host.RunPath(vmid, "qga"), patience); err != nil {
			p.Agent = fact.Nof("%v", err)
		} else {
			p.Agent = fact.Yes("")
		}
	}

	if ctx.Err() != nil {
		return p // do not cache an interrupted probe
	}
	v.mu.Lock()
	v.probes[vmid] = p
	v.mu.Unlock()
	return p
}

// PruneCache drops the cached probes of VMs that are not in configs.
func (v *VMs) PruneCache(configs map[int32]*parse.Config) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id := range v.probes {
		if configs[id] == nil {
			delete(v.probes, id)
		}
	}
}

// startTime returns when a process started. It reuses the earlier value for the same process, which
// would otherwise shift whenever the clock is set.
func (v *VMs) startTime(pid int, last Probe) (ticks int64, at time.Time) {
	ticks, ok := v.host.StartTime(int64(pid))
	if !ok {
		return 0, time.Time{}
	}
	if last.pid == pid && last.ticks == ticks && !last.Started.IsZero() {
		return ticks, last.Started
	}

	stat, err := os.ReadFile(v.host.ProcPath("stat"))
	if err != nil {
		return ticks, time.Time{}
	}
	boot, ok := parse.BootTime(stat)
	if !ok {
		return ticks, time.Time{}
	}
	return ticks, boot.Add(time.Duration(ticks) * (time.Second / ticksPerSecond))
}

// age returns how long ago a process started, or the maximum duration if that is unknown.
func (v *VMs) age(ticks int64) time.Duration {
	text, _ := os.ReadFile(v.host.ProcPath("uptime"))
	first, _, _ := strings.Cut(string(text), " ")
	up, err := strconv.ParseFloat(first, 64)
	if err != nil || ticks == 0 {
		return math.MaxInt64
	}
	return time.Duration((up - float64(ticks)/ticksPerSecond) * float64(time.Second))
}

// ticksPerSecond is USER_HZ, the fixed unit of times in /proc.
const ticksPerSecond = 100
