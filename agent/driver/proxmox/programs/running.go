package programs

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/internal/pve/parse"
)

// Workers are the programs that currently work on one VMID.
type Workers struct {
	Names    []string // UPIDs, or this driver's programs that have no task yet
	Creating bool     // one of them creates the VM
}

// Running returns the running programs by VMID, as far as Proxmox's task list and our records show
// them.
func (r *Runner) Running() (map[int32]Workers, error) {
	tasks, err := r.host.Tasks()
	if err != nil {
		return nil, err
	}

	all := map[int32]Workers{}
	add := func(vmid int32, name string, creating bool) {
		w := all[vmid]
		w.Names = append(w.Names, name)
		w.Creating = w.Creating || creating
		all[vmid] = w
	}

	for _, t := range tasks {
		for _, id := range t.VMIDs() {
			add(id, t.Text, t.Type == "qmcreate")
		}
	}
	for _, rec := range r.runningRecords(0) {
		for _, id := range rec.vmids() {
			if len(all[id].Names) == 0 {
				isNewClone := isCloneCall(rec.Call) && id == rec.VMID
				creates := strings.HasPrefix(rec.Call, "qm create ") || isNewClone
				add(id, fmt.Sprintf("%s (process %d)", rec.Call, rec.PID), creates)
			}
		}
	}
	return all, nil
}

// Worker describes a program that works on a VMID. An empty Text means that there is none.
type Worker struct {
	Text     string
	Shutdown bool // the program is a shutdown, which a forced stop may overrule
	// Backup is true for a task that backs up the VM. Until it has locked the VM, it may be waiting for another backup.
	Backup bool
}

// Worker returns a program that currently works on the VMID, if there is one.
func (r *Runner) Worker(vmid int32) (Worker, error) {
	r.mu.Lock()
	p := r.working[vmid]
	r.mu.Unlock()
	if p != nil {
		return Worker{Text: fmt.Sprintf("%s (process %d) is running", p.call.Command(), p.pid), Shutdown: isShutdownCall(p.call.Command())}, nil
	}
	if rec := r.runningRecords(vmid); len(rec) > 0 {
		return Worker{Text: fmt.Sprintf("%s (process %d) is running", rec[0].Call, rec[0].PID), Shutdown: isShutdownCall(rec[0].Call)}, nil
	}

	tasks, err := r.host.Tasks()
	if err != nil {
		return Worker{}, err
	}
	var backup Worker
	for _, t := range tasks {
		if !slices.Contains(t.VMIDs(), vmid) {
			continue
		}
		text := fmt.Sprintf("a Proxmox task is running (%s since %s, process %d)", t.Type, t.Start.UTC().Format(time.TimeOnly), t.PID)
		if t.Type != parse.BackupTask {
			return Worker{Text: text, Shutdown: t.Type == "qmshutdown"}, nil
		}
		backup = Worker{Text: text, Backup: true}
	}

	if backup.Text == "" && r.host.IsLocked(vmid) {
		return Worker{Text: "another program holds its lock file"}, nil
	}
	return backup, nil
}

// Interrupt asks the programs to end that this driver, or its predecessor, has started for a VMID with a command. It does not wait.
func (r *Runner) Interrupt(vmid int32, command string) {
	for _, rec := range r.runningRecords(vmid) {
		if strings.HasPrefix(rec.Call, command) {
			_ = syscall.Kill(int(rec.PID), syscall.SIGTERM) // it may just have ended
		}
	}
}

func isShutdownCall(call string) bool { return strings.HasPrefix(call, "qm shutdown ") }

func isCloneCall(call string) bool {
	return strings.HasPrefix(call, "qm clone ") || strings.HasSuffix(call, "/clone")
}
