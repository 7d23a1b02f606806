package oracle

import (
	"slices"
	"time"
)

// Write is the content of a guest's data disk after one write. It includes all the writes before it. An empty disk is nil.
type Write struct {
	Guest string
	// At is the time of this write, and Origin that of the disk's first write.
	At, Origin time.Time
	// Files are the numbers of the files on the disk.
	Files []int

	before *Write
}

// Includes reports whether a disk has another write. Each disk includes the empty one.
func (w *Write) Includes(other *Write) bool {
	for w != nil && w != other {
		w = w.before
	}
	return w == other
}

// HasFile reports whether the disk has a file.
func (w *Write) HasFile(file int) bool { return w != nil && slices.Contains(w.Files, file) }

// Write returns the content of a disk after a guest has left these files on it.
func (o *Oracle) Write(name string, disk *Write, files []int) *Write {
	next := &Write{Guest: name, At: time.Now(), Origin: time.Now(), Files: files, before: disk}
	if disk != nil {
		next.Origin = disk.Origin
	}

	if o.IsCurrent(name, disk) {
		o.guests[name].setLatest(next)
	}
	return next
}

// IsCurrent reports whether a disk has a guest's latest write, and is not given up as lost.
func (o *Oracle) IsCurrent(name string, disk *Write) bool {
	g := o.guests[name]
	return !g.isLost && g.latest == disk
}

// LoseDisk says that the owner has destroyed a disk, or has given it up with its host.
func (o *Oracle) LoseDisk(disk *Write) {
	if disk == nil || !o.IsCurrent(disk.Guest, disk) {
		return
	}

	g := o.guests[disk.Guest]
	g.isLost = true
	g.atLoss = o.liveArchives(g)
	o.Excuse(g.name, LostVM)
}

// GiveUp says that the user has asked for an empty VM in place of a guest that is beyond rescue. Such a guest is new.
func (o *Oracle) GiveUp(name string) { o.guests[name].since = time.Now() }

// MayGiveUp reports whether a guest has no data that a disk or an archive could bring back.
func (o *Oracle) MayGiveUp(name string) bool {
	g := o.guests[name]
	return g != nil && g.required() == nil
}

// required returns the write that a guest must have when it starts.
func (g *guest) required() *Write {
	switch {
	case !g.isLost:
		return g.latest
	case len(g.atLoss) == 0:
		return nil
	}
	return g.atLoss[len(g.atLoss)-1].disk
}

// Start judges the start of a guest with a disk. The guest continues from that disk.
func (o *Oracle) Start(name string, disk *Write) {
	g := o.guests[name]
	if required := g.required(); !disk.Includes(required) {
		o.reportf(LatestWrite, "%s starts without its write of %s", name, required.At.Format(time.DateTime))
	}

	if g.isLost {
		g.since = time.Now()
		for _, a := range o.archives { // a disk that was given up with its host may have run on, and is the guest's again
			a.isLive = a.isLive || (a.guest == name && a.disk != nil && disk.Includes(a.disk) && a.disk.Includes(g.required()))
		}
	}
	g.setLatest(disk)
	g.isLost = false
	g.atLoss = nil
}

// DestroyDisk judges homelab's destruction of a disk, after which the others remain.
func (o *Oracle) DestroyDisk(disk *Write, others []*Write) {
	hasCopy := slices.ContainsFunc(others, func(other *Write) bool { return other.Includes(disk) })
	if disk != nil && o.IsCurrent(disk.Guest, disk) && !hasCopy {
		o.reportf(LatestWrite, "the only disk with the latest write of %s is destroyed", disk.Guest)
	}
}

// IsBeyondRescue reports whether a guest has lost its disk, and has no archive.
func (o *Oracle) IsBeyondRescue(name string) bool { return o.guests[name].isLost && o.MayGiveUp(name) }
