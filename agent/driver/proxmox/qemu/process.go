// Package qemu looks at the process of a VM and talks to its sockets: QMP, and the guest agent's.
// Proxmox's own programs take most of a second for that, and their sockets take one client at a
// time, so each conversation is short and its answer is kept for a while.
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
	"github.com/homeiac/homelab/internal/pveparse"
)

// VMs looks at the QEMU processes of one host's VMs.
type VMs struct {
	host *files.Host

	mu     sync.Mutex
	probes map[int32]Probe // the latest answers
}

// New looks at the VMs of a host.
func New(host *files.Host) *VMs { return &VMs{host: host, probes: map[int32]Probe{}} }

// State is whether a VM's process lives, and what QEMU says of it.
type State struct {
	Power homelabv1.Power
	// Reason is why the VM is paused, or why its power is not known.
	Reason string
	PID    int // 0 when there is no process
	// Status is QEMU's own word for it; empty when it did not answer.
	Status string
	// Process is whether there is a process.
	Process *homelabv1.Fact
}

// Probe is what a VM's process and sockets said.
type Probe struct {
	State State
	// Started is when the process was started; zero is not known.
	Started time.Time
	// Agent is whether the guest agent answers; nil when none is configured.
	Agent     *homelabv1.Fact
	Addresses []string

	at    time.Time
	pid   int
	ticks int64 // when the process was started, since boot
}

const (
	// probeAge is how old an answer of the sockets may be in an observation.
	probeAge = 10 * time.Second
	// silenceAge is the same when QEMU did not answer: it may have been busy, or talking
	// to pvestatd, for a moment.
	silenceAge = time.Second
	// agentStart is how long after its VM's start a guest agent does not answer yet, and bootTime
	// how long it may do so at any moment.
	agentStart = time.Second
	bootTime   = 5 * time.Minute
)

// PID finds the VM's kvm as Proxmox does: the pid file, and a process of that
// id whose command line names that pid file. A pid file that is left over, or whose
// number was given to another process, is no VM.
func (v *VMs) PID(vmid int32) (pid int, err error) {
	text, err := os.ReadFile(v.host.Run(vmid, "pid"))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	pid, _ = strconv.Atoi(strings.TrimSpace(string(text))) // what is no number is no process
	if pid <= 0 {
		return 0, nil
	}
	cmdline, err := os.ReadFile(v.host.Proc(strconv.Itoa(pid), "cmdline"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) {
		return 0, err
	}
	if !pveparse.KVM(cmdline, vmid) {
		return 0, nil
	}
	return pid, nil
}

// AnyPID is PID, and also finds a kvm whose pid file is lost (stray). Proxmox takes such a VM for
// stopped, and would remove its disks while it runs. AnyPID reads all of /proc, so it is only for
// changes that cannot be undone.
func (v *VMs) AnyPID(vmid int32) (pid int, stray bool, err error) {
	if pid, err := v.PID(vmid); pid != 0 || err != nil {
		return pid, false, err
	}
	entries, err := os.ReadDir(v.host.Proc())
	if err != nil {
		return 0, false, err
	}
	kvm := v.host.Path("usr/bin/kvm") + "\x00"
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		// One that cannot be read has ended.
		cmdline, _ := os.ReadFile(v.host.Proc(e.Name(), "cmdline"))
		if strings.HasPrefix(string(cmdline), kvm) && pveparse.KVM(cmdline, vmid) {
			return pid, true, nil
		}
	}
	return 0, false, nil
}

// State looks at the VM's process and asks QEMU.
func (v *VMs) State(ctx context.Context, vmid int32) State {
	pid, err := v.PID(vmid)
	if err != nil {
		return State{Reason: fmt.Sprintf("its process cannot be checked: %v", err), Process: fact.Unknownf("%v", err)}
	}
	if pid == 0 {
		return State{Power: homelabv1.Power_POWER_STOPPED, Process: fact.Nof("it has no process")}
	}
	status, err := queryStatus(ctx, v.host.Run(vmid, "qmp"))
	if err != nil {
		return State{PID: pid, Process: fact.Yes(""), Reason: fmt.Sprintf("process %d runs, but QEMU does not report its state: %v", pid, err)}
	}
	if status == "running" {
		return State{PID: pid, Process: fact.Yes(""), Status: status, Power: homelabv1.Power_POWER_RUNNING}
	}
	return State{PID: pid, Process: fact.Yes(""), Status: status, Power: homelabv1.Power_POWER_PAUSED, Reason: "QEMU says " + status}
}

// Probe asks the sockets of a VM, or returns their latest answer. An observation asks every
// probeAge, and at once when the process changed. With fresh, Probe always asks.
func (v *VMs) Probe(ctx context.Context, vmid int32, config *pveparse.Config, fresh bool) Probe {
	pid, err := v.PID(vmid)
	v.mu.Lock()
	last, asked := v.probes[vmid]
	v.mu.Unlock()
	age := probeAge
	if last.State.Power == homelabv1.Power_POWER_UNSPECIFIED || last.pid != 0 && fact.IsNo(last.Agent) && v.age(last.ticks) < bootTime {
		age = silenceAge
	}
	if !fresh && err == nil && asked && last.pid == pid && (pid == 0 || time.Since(last.at) < age) &&
		(last.Agent == nil) == !config.Agent() {
		return last
	}
	p := Probe{at: time.Now(), State: v.State(ctx, vmid)}
	p.pid = p.State.PID
	if p.pid != 0 {
		p.ticks, p.Started = v.started(p.pid, last)
	}
	switch {
	case !config.Agent():
	case p.State.Power == homelabv1.Power_POWER_STOPPED:
		p.Agent = fact.Nof("the VM does not run")
	case p.State.Power == homelabv1.Power_POWER_PAUSED:
		p.Agent = fact.Nof("the VM is paused")
	case asked && last.pid == 0 && v.age(p.ticks) < agentStart:
		p.Agent = fact.Nof("the VM was just started") // asked now, it would cost socketLimit
	default:
		if p.Addresses, err = queryAgent(ctx, v.host.Run(vmid, "qga")); err != nil {
			p.Agent = fact.Nof("%v", err)
		} else {
			p.Agent = fact.Yes("")
		}
	}
	if ctx.Err() != nil {
		return p // cut short: not worth remembering
	}
	v.mu.Lock()
	v.probes[vmid] = p
	v.mu.Unlock()
	return p
}

// Forget drops the answers of VMs that no longer exist.
func (v *VMs) Forget(configs map[int32]*pveparse.Config) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id := range v.probes {
		if configs[id] == nil {
			delete(v.probes, id)
		}
	}
}

// started is when a process was started. What was found of the same process before
// is kept: by the clock, which may be set, it would move.
func (v *VMs) started(pid int, last Probe) (ticks int64, at time.Time) {
	ticks, ok := v.host.StartTime(int64(pid))
	if !ok {
		return 0, time.Time{}
	}
	if last.pid == pid && last.ticks == ticks && !last.Started.IsZero() {
		return ticks, last.Started
	}
	stat, err := os.ReadFile(v.host.Proc("stat"))
	if err != nil {
		return ticks, time.Time{}
	}
	boot, ok := pveparse.BootTime(stat)
	if !ok {
		return ticks, time.Time{}
	}
	return ticks, boot.Add(time.Duration(ticks) * (time.Second / ticksPerSecond))
}

// age is how long ago a process was started; very long when that is not known.
func (v *VMs) age(ticks int64) time.Duration {
	text, _ := os.ReadFile(v.host.Proc("uptime"))
	first, _, _ := strings.Cut(string(text), " ")
	up, err := strconv.ParseFloat(first, 64)
	if err != nil || ticks == 0 {
		return math.MaxInt64
	}
	return time.Duration((up - float64(ticks)/ticksPerSecond) * float64(time.Second))
}

// ticksPerSecond is the unit of times in /proc: USER_HZ, which Linux fixes.
const ticksPerSecond = 100
