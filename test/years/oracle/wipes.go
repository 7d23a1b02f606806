package oracle

import (
	"slices"
	"time"
)

const (
	// fewestWipedFiles is well above the limit of SmallLoss.
	fewestWipedFiles = 30
	// wipeNoticedWithin is how long after a backup doctor may still pass.
	wipeNoticedWithin = time.Hour
)

// wipe is the deletion of all files of a guest.
type wipe struct {
	before *Write
	at     time.Time
}

// isOn reports whether a disk has most of the deleted files.
func (w *wipe) isOn(disk *Write) bool {
	present := 0
	for _, file := range w.before.Files {
		if disk.HasFile(file) {
			present++
		}
	}
	return 2*present > len(w.before.Files)
}

// Wipe says that a guest is about to delete all its files.
func (o *Oracle) Wipe(name string) {
	g := o.guests[name]
	if g.wipe == nil && !g.hasAcceptedLoss && g.latest != nil && len(g.latest.Files) >= fewestWipedFiles {
		g.wipe = &wipe{before: g.latest, at: time.Now()}
	}
}

// AcceptLoss says that the user has given up deleted files. AcceptedLoss then applies.
func (o *Oracle) AcceptLoss(name string) {
	o.guests[name].hasAcceptedLoss = true
	o.guests[name].wipe = nil
}

// setLatest ends a wipe whose files are back.
func (g *guest) setLatest(disk *Write) {
	g.latest = disk
	if g.wipe != nil && g.wipe.isOn(disk) {
		g.wipe = nil
	}
}

// archivesWithWipedFiles returns the archives that can undo a wipe.
func (o *Oracle) archivesWithWipedFiles(g *guest) []*Archive {
	if g.wipe == nil {
		return nil
	}
	return slices.DeleteFunc(o.liveArchives(g), func(a *Archive) bool { return !g.wipe.isOn(a.disk) })
}

// CanUndoWipe reports whether an archive has the files of a wipe, and a later one has shown that they are gone.
func (o *Oracle) CanUndoWipe(name string) bool { return o.showsWipe(o.guests[name]) }

// FinishFolderRestore judges a guest's disk after the user has asked for the missing files of its folder.
func (o *Oracle) FinishFolderRestore(name string) {
	if o.CanUndoWipe(name) {
		o.reportf(WipedFiles, "the files of %s are in an archive, and do not come back", name)
	}
}

// showsWipe reports whether a backup has shown for a while that the files are gone, and an earlier one has them.
func (o *Oracle) showsWipe(g *guest) bool {
	return len(o.archivesWithWipedFiles(g)) > 0 && slices.ContainsFunc(o.liveArchives(g), func(a *Archive) bool {
		return a.began.After(g.wipe.at) && time.Since(a.ended) > wipeNoticedWithin
	})
}
