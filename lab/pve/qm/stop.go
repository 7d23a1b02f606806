package qm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// pollStopped is how often a program checks whether a guest has ended.
const pollStopped = 20 * time.Millisecond

// stopOptions say how a VM is stopped.
type stopOptions struct {
	shutdown  bool // ask the guest, else end QEMU
	force     bool // kill when it does not end
	skiplock  bool
	keepState bool // leave the run files, for a reboot
	timeout   time.Duration
}

// stop implements qm stop.
func (r *VMs) stop(p schema.Params) error {
	vmid := p["vmid"]
	o := stopOptions{skiplock: p.On("skiplock"), force: true, timeout: seconds(p["timeout"], 60*time.Second)}
	if done, err := r.haRequest("stop", vmid, func(t *VMs) error { return t.stopKVM(vmid, o) }); done || err != nil {
		return err
	}
	return r.runTask("qmstop", vmid, func(t *VMs) error {
		if p.On("overrule-shutdown") {
			t.cancelShutdownTasks(vmid)
		}
		return t.WithLock(vmid, func() error { return t.stopKVM(vmid, o) })
	})
}

func seconds(v string, otherwise time.Duration) time.Duration {
	if v == "" {
		return otherwise
	}
	return time.Duration(schema.IntOr(v, 0)) * time.Second
}

// stopKVM stops a VM's kvm, as PVE::QemuServer's vm_stop does.
func (r *VMs) stopKVM(vmid string, o stopOptions) error {
	pid := r.RunningPID(vmid)
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	if pid == 0 {
		if o.shutdown {
			fmt.Fprintf(r.Stderr, "VM %s not running\n\n", vmid)
		}
		return nil
	}
	if err := c.checkLockUnless(o.skiplock); err != nil {
		return err
	}

	asked := r.requestStop(vmid, c, o)
	if asked == nil {
		if err := r.waitForExit(pid, vmid, o.timeout); err != nil {
			return err
		}
	}
	if r.IsKVM(pid, vmid) {
		if !o.force {
			return fail.With(255, "VM quit/powerdown failed - got timeout")
		}
		if err := r.killKVM(pid, vmid, asked); err != nil {
			return err
		}
	}

	if o.keepState {
		return nil
	}
	return r.RemoveRunFiles(vmid)
}

// requestStop has the guest shut down, or QEMU quit.
func (r *VMs) requestStop(vmid string, c *conf, o stopOptions) error {
	command := "quit"
	if o.shutdown {
		command = "system_powerdown"
		if agentEnabled(c.main) {
			_, err := r.callGuestAgent(vmid, r.Timeouts().Agent, "guest-ping", nil)
			if err == nil {
				// The guest goes down before it can answer.
				_, err = r.callGuestAgent(vmid, r.Timeouts().Agent, "guest-shutdown", map[string]any{"mode": "powerdown"})
				if err == nil || errors.Is(err, errNoAnswer) {
					return nil
				}
			}
			r.Printf("QEMU Guest Agent is not running - VM %s qga command 'guest-ping' failed - got timeout\n", vmid)
		}
	}

	_, err := r.qmp(vmid, r.Timeouts().QMPQuit, command, nil)
	if err != nil && !r.IsKVM(r.RunningPID(vmid), vmid) {
		return nil // QEMU was gone before its answer
	}
	return err
}

// waitForExit waits until a kvm process has exited, for at most limit.
func (r *VMs) waitForExit(pid int, vmid string, limit time.Duration) error {
	start := r.Now()
	for r.IsKVM(pid, vmid) && r.Now().Sub(start) < limit {
		if err := r.Sleep(pollStopped); err != nil {
			return err
		}
	}
	return r.Context().Err()
}

// killKVM kills a kvm process that did not exit by itself.
func (r *VMs) killKVM(pid int, vmid string, asked error) error {
	what := "VM still running"
	if asked != nil {
		what = "VM quit/powerdown failed"
	}
	r.Printf("%s - terminating now with SIGTERM\n", what)
	if err := node.Terminate(pid, syscall.SIGTERM); err != nil {
		return err
	}
	if err := r.waitForExit(pid, vmid, 10*time.Second); err != nil {
		return err
	}
	if !r.IsKVM(pid, vmid) {
		return nil
	}

	r.Printf("VM still running - terminating now with SIGKILL\n")
	if err := node.Terminate(pid, syscall.SIGKILL); err != nil {
		return err
	}
	return r.waitForExit(pid, vmid, 10*time.Second)
}

// shutdown implements qm shutdown.
func (r *VMs) shutdown(p schema.Params) error {
	vmid := p["vmid"]
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}
	if r.RunningPID(vmid) != 0 && r.qmpStatus(vmid) == "paused" {
		if !p.On("forceStop") {
			return fail.With(29, "VM is paused - cannot shutdown")
		}
		return r.stop(schema.Params{"vmid": vmid, "skiplock": p["skiplock"]})
	}
	return r.runTask("qmshutdown", vmid, func(t *VMs) error {
		o := stopOptions{shutdown: true, force: p.On("forceStop"), skiplock: p.On("skiplock"), timeout: seconds(p["timeout"], 60*time.Second)}
		return t.WithLock(vmid, func() error { return t.stopKVM(vmid, o) })
	})
}

// reboot implements qm reboot: a shutdown and a start, with pending changes applied.
func (r *VMs) reboot(p schema.Params) error {
	vmid := p["vmid"]
	if err := r.checkRunning(vmid); err != nil {
		return fail.With(2, "%v\n\n%v", err, err)
	}

	return r.runLockedTask("qmreboot", vmid, func(t *VMs) error {
		if _, err := t.loadUnlocked(vmid); err != nil {
			return err
		}

		if err := t.stopKVM(vmid, stopOptions{shutdown: true, timeout: seconds(p["timeout"], 60*time.Second)}); err != nil {
			return err
		}
		return t.runQuietly(func(q *VMs) error { return q.startLocked(vmid, false) })
	})
}

// checkRunning refuses a VM that is not there or does not run.
func (r *VMs) checkRunning(vmid string) error {
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}
	if r.RunningPID(vmid) == 0 {
		return fail.With(2, "VM %s not running", vmid)
	}
	return nil
}

// runQMPTask runs one QMP command as a task, under the VM's lock. Locks that are
// in allowed do not stop it.
func (r *VMs) runQMPTask(vmid, typ, command string, skiplock bool, allowed ...string) error {
	return r.runLockedTask(typ, vmid, func(t *VMs) error {
		c, err := t.loadConfig(vmid)
		if err != nil {
			return err
		}
		if !slices.Contains(allowed, c.main["lock"]) {
			if err := c.checkLockUnless(skiplock); err != nil {
				return err
			}
		}
		_, err = t.monitor(vmid, command, nil)
		return err
	})
}

// reset implements qm reset.
func (r *VMs) reset(p schema.Params) error {
	if err := r.checkRunning(p["vmid"]); err != nil {
		return err
	}
	return r.runQMPTask(p["vmid"], "qmreset", "system_reset", p.On("skiplock"))
}

// suspend implements qm suspend.
func (r *VMs) suspend(p schema.Params) error {
	vmid := p["vmid"]
	if err := r.checkRunning(vmid); err != nil {
		return err
	}
	if p.On("todisk") {
		return r.suspendToDisk(p)
	}
	return r.runQMPTask(vmid, "qmpause", "stop", p.On("skiplock"), "backup")
}

// resume implements qm resume.
func (r *VMs) resume(p schema.Params) error {
	vmid := p["vmid"]
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	if c.main["lock"] == "suspended" {
		return r.runLockedTask("qmresume", vmid, func(t *VMs) error { return t.resumeSuspended(vmid, c) })
	}
	if err := r.checkRunning(vmid); err != nil {
		return err
	}
	return r.runQMPTask(vmid, "qmresume", "cont", p.On("skiplock"), "backup")
}

// waitStopped implements qm wait.
func (r *VMs) waitStopped(p schema.Params) error {
	vmid := p["vmid"]
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}
	pid := r.RunningPID(vmid)
	if pid == 0 {
		return nil
	}

	r.Printf("waiting until VM %s stops (PID %d)\n", vmid, pid)
	if err := r.waitForExit(pid, vmid, seconds(p["timeout"], 24*time.Hour)); err != nil {
		return err
	}
	if r.IsKVM(pid, vmid) {
		return fail.With(25, "wait failed - got timeout")
	}
	return nil
}

// cancelShutdownTasks ends the shutdown tasks of a VM that are under way.
func (r *VMs) cancelShutdownTasks(vmid string) {
	list, err := r.TasksOf(vmid, "qmshutdown")
	if err != nil || len(list) == 0 {
		return
	}
	var ended []string
	for _, t := range list {
		_ = node.Terminate(t.PID, syscall.SIGTERM)
		ended = append(ended, t.UPID)
	}
	r.Printf("overruled qmshutdown tasks: %s\n", strings.Join(ended, ", "))
}
