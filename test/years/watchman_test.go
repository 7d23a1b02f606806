package years

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/test/years/oracle"
)

// watchman tells the oracle what happens in Proxmox, and asks it when the time of a promise has passed.
type watchman struct {
	archives map[*memorytest.Archive]*oracle.Archive
	// faults counts the faults in progress, and nasFaults those of them that concern the NAS.
	faults, nasFaults int
	// disturbed is when a fault last ended, the user last typed, or homelab last changed a VM.
	disturbed time.Time
	// interrupted is when a fault last ended, the user last pressed Ctrl-C, or a VM was last lost.
	interrupted time.Time
	// failsNextStep is true from the event step-fails until a host agent gets a step.
	failsNextStep bool
	longCalls     int
	// isQuiet is true on the quiet days at the end.
	isQuiet bool
}

func (w *world) initWatchman() { w.archives = map[*memorytest.Archive]*oracle.Archive{} }

func (w *world) handleChange(c memorytest.Change) {
	if c.Kind == memorytest.CallBegins {
		w.beginChange()
		return
	}

	where := "nas"
	if c.Host != nil {
		where = c.Host.Name
	}
	text := where + ": " + c.Text
	w.trace(text)
	w.stirFor(c)
	if c.By == memorytest.ByProduct {
		w.result.Changes = append(w.result.Changes, text)
	}

	if c.Archive != nil && c.Kind != memorytest.RestoreBegins && c.Kind != memorytest.VMRestored {
		w.handleArchiveChange(c)
		return
	}
	if c.By == memorytest.ByProduct {
		w.noteProductChange(text)
	}
	if c.VM != nil {
		w.handleVMChange(c)
	}
}

// stirFor treats a nightly job as one change, at its end. Meanwhile it only wakes the loops that run each second, which make the file lists.
func (w *world) stirFor(c memorytest.Change) {
	if c.By != memorytest.ByJob {
		w.stir()
		return
	}

	w.pacer.wake(time.Second)
	w.later(callTime, func() {
		if !c.Host.IsBackingUp() {
			w.stir()
		}
	})
}

// beginChange counts a change that homelab begins.
func (w *world) beginChange() {
	w.changes++
	w.refreshCluster()
	w.stir()
}

func (w *world) noteProductChange(text string) {
	w.disturbed = time.Now()
	sinceMidnight := time.Since(time.Now().Truncate(day))
	inWindow := w.start.has(updateWindow) && sinceMidnight >= windowOpens && sinceMidnight < windowCloses+time.Hour // see oracle.MaintenanceWindow
	if w.isQuiet && !inWindow {
		w.oracle.ChangeOnQuietDay(text)
	}
}

func (w *world) handleVMChange(c memorytest.Change) {
	v := c.VM
	if c.Kind == memorytest.VMCreated {
		w.owners[v.UUID] = w.findEntry(v.Name)
	}
	if c.Kind == memorytest.VMDestroyed {
		w.handleDestruction(c)
	}

	e := w.entryOf(v)
	h := w.findHost(c.Host.Name)
	switch {
	case e == nil:
	case c.Kind == memorytest.VMRestored:
		w.expectStart(e)
	case c.Kind == memorytest.VMStarted:
		w.handleStart(e, h, c)
	case c.Kind == memorytest.VMStopped:
		w.addFile(v)
		w.handleServerStop(placedVM{v, h}, c.By == memorytest.ByProduct)
	case c.Kind == memorytest.VMChanged && (v.Disks[systemSlot] == nil || (e.mount != "" && v.Disks[dataSlot] == nil)):
		w.oracle.Excuse(e.name, oracle.NoRollback) // the disk has moved to another VM
	}
}

func (w *world) handleStart(e *entry, h *host, c memorytest.Change) {
	// A removed host starts its stale VMs by itself. The owner starts only a VM that has the latest write.
	if !h.isRemoved && e.mount != "" {
		w.oracle.Start(e.name, w.dataOf(c.VM))
	}

	w.bootSystem(c.VM)
	if !h.isRemoved {
		w.oracle.SeeRunning(e.name)
	}
}

// expectStart says that the apply which has restored a lost VM must start it too, if only other commands have happened meanwhile.
func (w *world) expectStart(e *entry) {
	began := time.Now().Add(-w.start.backupTime - smallCopyTime - time.Minute)
	w.later(10*time.Minute, func() {
		if w.interrupted.Before(began) && w.faults == 0 && !w.hasLostHost {
			w.oracle.EndExcuse(e.name, oracle.LostVM)
		}
	})
}

func (w *world) handleDestruction(c memorytest.Change) {
	if c.By == memorytest.ByOwner {
		if !w.givenUp[c.VM] {
			w.loseVM(c.VM)
		}
		return
	}

	var others []*oracle.Write
	for _, v := range w.fleetVMs() {
		others = append(others, w.dataOf(v.VM))
	}
	w.oracle.DestroyDisk(w.dataOf(c.VM), others)
	if e := w.entryOf(c.VM); e != nil {
		if _, hasVM := w.findCurrentVM(e.name); !hasVM {
			w.oracle.Excuse(e.name, oracle.NoRollback)
		}
	}
}

// loseVM says that the owner has destroyed a VM, or has given it up with its host.
func (w *world) loseVM(v *memorytest.VM) {
	w.interrupted = time.Now()
	w.oracle.LoseDisk(w.dataOf(v))
	if e := w.entryOf(v); e != nil {
		w.oracle.Excuse(e.name, oracle.LostVM)
	}
}

func (w *world) handleArchiveChange(c memorytest.Change) {
	saved := c.Archive.VM
	e := w.entryOf(saved)
	if e == nil {
		return
	}

	known := w.archives[c.Archive]
	switch {
	case c.Kind == memorytest.BackupBegins:
		w.archives[c.Archive] = w.oracle.BeginArchive(c.Archive.Volid, e.name, w.dataOf(saved), w.authorOf(c))
	case c.Kind == memorytest.ArchiveWritten:
		w.oracle.FinishArchive(known)
		if v := c.Host.VMs[saved.VMID]; v != nil && v.State == memorytest.Running {
			w.addFile(v)
		}
	case c.Kind == memorytest.ArchiveDeleted && c.By == memorytest.ByOwner:
		w.oracle.ForgetArchive(known)
	case c.Kind == memorytest.ArchiveDeleted:
		w.oracle.DeleteArchive(known)
	}
}

// authorOf knows the archives of `backup create` by their documented tag.
func (w *world) authorOf(c memorytest.Change) oracle.Author {
	switch {
	case c.By == memorytest.ByOwner:
		return oracle.Owner
	case c.By == memorytest.ByJob:
		return oracle.Job
	case strings.Contains(c.Archive.Notes, "homelab-manual-") && c.Archive.VM.State == memorytest.Running:
		return oracle.BackupCommand
	}
	return oracle.Move
}

// beginFault counts a fault until its time has passed, and then calls end.
func (w *world) beginFault(e event, end func()) {
	w.faults++
	w.later(e.lasts, func() {
		w.faults--
		w.disturbed = time.Now()
		w.interrupted = w.disturbed
		w.notef("end of %s", strings.TrimSpace(e.kind+" "+e.target))
		end()
	})
}

// isCopying reports whether Proxmox backs up, restores or migrates a VM of the fleet.
func (w *world) isCopying() bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool { return !h.isRemoved && h.isBusy() })
}

// watchGuests judges the guests that are off once nothing has been wrong or in progress for an hour. It waits.
func (w *world) watchGuests() {
	for range time.Tick(10 * time.Minute) {
		w.withLock(func() {
			if w.faults > 0 || w.isPaused || w.isCopying() {
				w.disturbed = time.Now()
			}
			if time.Since(w.disturbed) > oracle.RunsWithin {
				w.judgeGuests(oracle.KeepsRunning)
			}
		})
	}
}

func (w *world) judgeGuests(p oracle.Promise) {
	for _, e := range w.entries {
		if v, found := w.findCurrentVM(e.name); found && v.Lock != "" && !v.host.isBusy() {
			w.oracle.Excuse(e.name, oracle.LeftoverLock)
		}
		if w.guestRuns(e.name) {
			w.oracle.SeeRunning(e.name)
		} else {
			w.oracle.SeeOff(e.name, p)
		}
	}
}

// expectRepair says that a guest has crashed, and judges its repair.
func (w *world) expectRepair(v placedVM) {
	e := w.entryOf(v.VM)
	w.disturbed = time.Now()
	switch {
	case !w.start.has(autoHeal):
		w.oracle.Excuse(e.name, oracle.HealOff)
	case e.isAdopted() && e.role == plain:
		w.oracle.Excuse(e.name, oracle.ReportPolicy)
	case w.awaitsApply[e.spec]:
		w.oracle.Excuse(e.name, oracle.Recovered)
	case e.wasAskedToLeave && !w.cluster.isRegistered(w.systemOf(v.VM).k3s):
		w.oracle.Excuse(e.name, oracle.LeftCluster)
	}

	if time.Since(v.Started) < oracle.RepairedWithin { // see oracle.RepairInProgress
		return
	}

	crashed := time.Now()
	go func() {
		isMoot := func() bool {
			othersAreOff := slices.ContainsFunc(w.entries, func(other *entry) bool { return other != e && !w.guestRuns(other.name) })
			isBusy := w.faults > w.nasFaults || len(w.commands) > 0 || w.isPaused // see oracle.Paused
			return w.guestRuns(e.name) || othersAreOff || isBusy || w.typed.After(crashed)
		}
		if !w.await(oracle.RepairedWithin, isMoot) {
			w.withLock(func() { w.oracle.SeeOff(e.name, oracle.QuickRepair) })
		}
	}()
}

// passQuietDays lets the last days pass, on which nothing may change. It waits.
func (w *world) passQuietDays() {
	time.Sleep(50 * time.Minute)
	w.withLock(w.stir) // the idle loops catch up
	time.Sleep(10 * time.Minute)
	w.withLock(func() {
		w.isQuiet = true
		w.trace(fmt.Sprint(w.start.quietDays, " quiet days"))
	})
	time.Sleep(time.Duration(w.start.quietDays) * day)
	w.runDoctor()
}

// isBusy reports whether Proxmox backs up, restores or migrates a VM on a host.
func (h *host) isBusy() bool { return h.IsBackingUp() || h.IsMovingDisks() }
