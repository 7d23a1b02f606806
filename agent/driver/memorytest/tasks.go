package memorytest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// taskType is the type of a task in its UPID.
type taskType string

const (
	createTask   taskType = "qmcreate"
	cloneTask    taskType = "qmclone"
	configTask   taskType = "qmconfig"
	startTask    taskType = "qmstart"
	resumeTask   taskType = "qmresume"
	resetTask    taskType = "qmreset"
	shutdownTask taskType = "qmshutdown"
	stopTask     taskType = "qmstop"
	destroyTask  taskType = "qmdestroy"
	moveTask     taskType = "qmmove"
	migrateTask  taskType = "qmigrate"
	restoreTask  taskType = parse.RestoreTask
	backupTask   taskType = parse.BackupTask
	storageTask  taskType = "imgdel"
)

// These are the errors of a task that has died with its host, and of one that has got SIGTERM.
var (
	errKilled      = errors.New("unexpected status")
	errInterrupted = errors.New("interrupted by signal")
)

// task is a running program of Proxmox.
type task struct {
	host    *Host
	kind    taskType
	by      Actor
	upid    parse.UPID
	vmids   []int32
	command string // empty unless the driver has started the task
	job     string // the ID of the backup job that has started it

	interrupted bool
	killed      bool // it must change nothing more
	ended       bool
	err         error
}

// history is what the ended tasks of a host show of a VMID. It outlives the VM.
type history struct {
	lastStop      parse.EndedTask
	lastStart     string
	lastRestore   time.Time
	backupEnded   time.Time
	failedBackups []*homelabv1.FailedBackup
}

func (h *Host) historyOf(vmid int32) *history {
	if h.histories[vmid] == nil {
		h.histories[vmid] = &history{}
	}
	return h.histories[vmid]
}

// beginTask lists a new task, which makes its VMs busy.
func (h *Host) beginTask(kind taskType, by Actor, vmids ...int32) *task {
	t := &task{host: h, kind: kind, by: by, upid: h.newUPID(kind, vmids), vmids: vmids}
	h.tasks = append(h.tasks, t)
	h.cluster.writeFiles()
	return t
}

func (h *Host) newUPID(kind taskType, vmids []int32) parse.UPID {
	h.site.lastPID++
	u := parse.UPID{Node: h.Name, PID: h.site.lastPID, PStart: h.site.lastPID, Start: time.Now(), Type: string(kind), User: "root@pam"}
	if len(vmids) > 0 {
		u.ID = fmt.Sprint(vmids[0])
	}
	u.Text = fmt.Sprintf("UPID:%s:%08X:%08X:%08X:%s:%s:%s:", u.Node, u.PID, u.PStart, u.Start.Unix(), u.Type, u.ID, u.User)
	return u
}

// start runs the task's work in the background. The work holds the site's mutex, except while it waits.
func (t *task) start(work func(*task) error) {
	go func() {
		t.host.site.Lock()
		defer t.host.site.Unlock()
		if !t.killed {
			t.end(work(t))
		}
	}()
}

// end records the task's result, unless the task has ended before.
func (t *task) end(err error) {
	if t.ended {
		return
	}
	t.host.recordTask(t.upid, err)
	t.err = err
	t.remove()
}

// remove takes the task off its host's list.
func (t *task) remove() {
	h := t.host
	t.ended = true
	h.tasks = slices.DeleteFunc(h.tasks, func(other *task) bool { return other == t })
	if h.dumping == t {
		h.dumping = nil
	}

	h.cluster.writeFiles()
	h.site.wake()
	if t.job != "" && !t.killed {
		h.startDueJobs()
	}
}

func (h *Host) killTasks() {
	for _, t := range slices.Clone(h.tasks) {
		t.killed = true
		t.end(errKilled)
	}
}

// interrupt sends SIGTERM to the task.
func (t *task) interrupt() {
	t.interrupted = true
	t.host.site.wake()
}

// interruptTasks sends SIGTERM to the tasks of a type that work on a VMID.
func (h *Host) interruptTasks(kind taskType, vmid int32) {
	for _, t := range h.tasksOf(vmid) {
		if t.kind == kind {
			t.interrupt()
		}
	}
}

// await waits until a condition holds. It fails if the task is killed or interrupted.
func (t *task) await(holds func() bool) error {
	t.host.site.await(context.Background(), func() bool { return t.killed || t.interrupted || holds() })
	return t.checkAlive()
}

// awaitAtMost is like await, but also returns nil after a timeout.
func (t *task) awaitAtMost(timeout time.Duration, holds func() bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	t.host.site.await(ctx, func() bool { return t.killed || t.interrupted || holds() })
	return t.checkAlive()
}

// takeTime waits for the duration of a command.
func (t *task) takeTime() error {
	return t.awaitAtMost(t.host.site.Timing.Call, never)
}

func (t *task) checkAlive() error {
	switch {
	case t.killed:
		return errKilled
	case t.interrupted:
		return errInterrupted
	}
	return nil
}

// boundaryError is an error of Site.AtBoundary.
type boundaryError struct{ error }

// pass calls Site.AtBoundary.
func (t *task) pass(at Boundary) error {
	site := t.host.site
	hook := site.AtBoundary
	if hook == nil {
		return nil
	}

	var err error
	site.runUnlocked(func() { err = hook(at, t.command) })
	switch {
	case t.killed:
		return errKilled
	case err != nil:
		return boundaryError{err}
	}
	return nil
}

// recordInstantTask records a task that has taken no time.
func (h *Host) recordInstantTask(kind taskType, vmid int32, err error) {
	h.recordTask(h.newUPID(kind, []int32{vmid}), err)
}

// recordTask adds an ended task to the history of its VM, by the rules with which the real driver reads Proxmox's index of tasks.
func (h *Host) recordTask(u parse.UPID, err error) {
	ended := []parse.EndedTask{{UPID: u, End: time.Now().Truncate(time.Second), Status: "OK"}}
	if err != nil {
		ended[0].Status = err.Error()
	}

	for _, vmid := range u.VMIDs() {
		past := h.historyOf(vmid)
		past.lastStop = parse.LastStops([]parse.EndedTask{past.lastStop}, ended)[vmid]
		if upid, starts := parse.LastStarts(ended)[vmid]; starts {
			past.lastStart = upid
		}
		if at, restores := parse.LastRestores(ended)[vmid]; restores {
			past.lastRestore = at
		}
	}
}

func (h *Host) tasksOf(vmid int32) (tasks []*task) {
	for _, t := range h.tasks {
		if slices.Contains(t.vmids, vmid) {
			tasks = append(tasks, t)
		}
	}
	return tasks
}

// hasTaskBesidesBackup reports whether a task holds the lock file of a VMID. A backup only sets the lock in the configuration.
func (h *Host) hasTaskBesidesBackup(vmid int32) bool {
	return slices.ContainsFunc(h.tasksOf(vmid), func(t *task) bool { return t.kind != backupTask })
}

func lockFileError(vmid int32) error {
	return fmt.Errorf("can't lock file '/var/lock/qemu-server/lock-%d.conf' - got timeout", vmid)
}

// IsBackingUp reports whether a backup runs on the host, or waits for its turn.
func (h *Host) IsBackingUp() bool {
	return slices.ContainsFunc(h.tasks, func(t *task) bool { return t.kind == backupTask })
}

// IsMovingDisks reports whether a restore or a migration runs on the host.
func (h *Host) IsMovingDisks() bool {
	return slices.ContainsFunc(h.tasks, func(t *task) bool { return t.kind == restoreTask || t.kind == migrateTask })
}

// StopJobs stops the tasks of the host's backup jobs, as the owner can in Proxmox. A job that is due again is skipped.
func (h *Host) StopJobs() {
	clear(h.dueJobs)
	for _, t := range h.tasks {
		if t.job != "" {
			t.interrupted = true
		}
	}
	h.site.wake()
}
