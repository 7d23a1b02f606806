package resolve

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// chooseSlots gives each data disk without a slot the one that it had, or else a free one. A slot decides which data a disk
// has, so its place in the list counts only among disks that nothing else distinguishes.
func (r *resolver) chooseSlots(g *guest) {
	var open []int
	used := map[string]bool{}
	for i, d := range g.DataDisks {
		used[d.Slot] = true
		if d.Slot == "" {
			open = append(open, i)
		}
	}
	if len(open) == 0 {
		return
	}

	g.choice.Slots = make([]string, len(g.DataDisks))
	had, retained := r.earlierDisks(g)
	unknown := r.unknownDisks(g, slices.Concat(had, retained))
	explicit := func(d spec.DataDisk) bool { return used[d.Slot] }
	unknown = slices.DeleteFunc(unknown, explicit)
	had = slices.DeleteFunc(had, explicit)
	retained = slices.DeleteFunc(retained, explicit)
	for _, d := range slices.Concat(had, retained) {
		used[d.Slot] = true
	}
	for _, d := range g.earlier.vm.GetDrives() {
		used[d.GetSlot()] = true
	}

	sameMount := func(a, b spec.DataDisk) bool { return a.Mount != "" && a.Mount == b.Mount }
	sameSize := func(a, b spec.DataDisk) bool { return (a.Size+spec.GiB-1)/spec.GiB == (b.Size+spec.GiB-1)/spec.GiB }
	mayReturn := func(a, b spec.DataDisk) bool { return sameSize(a, b) && (a.Mount == "" || b.Mount == "") }
	all := slices.Concat(had, retained)
	open, had = g.matchDiskSlots(open, had, sameMount)
	open, unknown = g.matchDiskSlots(open, unknown, sameMount)
	open, retained = g.matchDiskSlots(open, retained, sameMount)
	open, had = g.matchDiskSlots(open, had, sameSize)

	// A disk that the last Spec lacks is somebody else's, unless that Spec is stale.
	_, mountsSeen := r.seenMounts(g)
	mayBe := func(a, b spec.DataDisk) bool { return g.earlier.stale && (!mountsSeen || a.Mount == b.Mount) }
	open, unknown = g.matchDiskSlots(open, unknown, func(a, b spec.DataDisk) bool { return mayBe(a, b) && sameSize(a, b) })
	open, retained = g.matchDiskSlots(open, retained, mayReturn)

	doubtful := g.earlier.stale || (len(open) > 0 && len(unknown) > 0)
	if doubtful && g.earlier.vm.GetPower() == homelabv1.Power_POWER_RUNNING && !r.requireGuestProbes() {
		// The guest probe works with any slots, and may answer the question.
		had = nil
		retained = nil
		unknown = nil
		all = nil
	}

	leftOnBothSides := len(open) > 0 && len(had) > 0
	unclear := slices.ContainsFunc(open, func(i int) bool {
		d := g.DataDisks[i]
		returns := func(e spec.DataDisk) bool { return mayReturn(d, e) }
		resembles := func(e spec.DataDisk) bool {
			return g.earlier.stale && (sameSize(d, e) || (mayBe(d, e) && e.Size < d.Size))
		}
		return slices.ContainsFunc(retained, returns) || r.mayHaveGrown(g, d, all) || slices.ContainsFunc(unknown, resembles)
	})
	onePair := len(open) == 1 && len(had) == 1
	hasOtherMount := onePair && had[0].Mount != "" && g.DataDisks[open[0]].Mount != ""
	switch {
	case onePair && !hasOtherMount && (len(unknown) == 0 || !unclear): // the disk has grown, and no mount says that it is another
		g.choice.Slots[open[0]] = had[0].Slot
		return
	case r.Tentative:
	case leftOnBothSides || unclear:
		r.askForSlots(g, slices.Concat(all, unknown))
	}

	next := 1
	for _, i := range open {
		for used["scsi"+strconv.Itoa(next)] {
			next++
		}
		g.choice.Slots[i] = "scsi" + strconv.Itoa(next)
		used["scsi"+strconv.Itoa(next)] = true
		g.recordChoice(fmt.Sprintf("dataDisks[%d].slot", i), g.choice.Slots[i], "")
	}
}

// mayHaveGrown reports whether a disk with a mount may be a smaller one whose mount is forgotten.
func (r *resolver) mayHaveGrown(g *guest, d spec.DataDisk, earlier []spec.DataDisk) bool {
	mounts := r.presentMounts(g)
	return d.Mount != "" && slices.ContainsFunc(earlier, func(e spec.DataDisk) bool {
		_, known := mounts[e.Slot]
		return !known && e.Size < d.Size
	})
}

// mountsOf returns the mounts that the data disks of a guest had last, by slot, as far as they are known.
func (r *resolver) mountsOf(name string) map[string]string {
	mounts := cloneMap(r.Records[name].Mounts)
	maps.Copy(mounts, r.Last.LeftDisks[name])
	if last := r.Last.Guests[name]; last != nil {
		for _, d := range last.DataDisks {
			mounts[d.Slot] = d.Mount
		}
	}
	return mounts
}

// seenMounts returns the mounts in a guest's /etc/fstab, if that was read.
func (r *resolver) seenMounts(g *guest) (mounts assess.Mounts, seen bool) {
	if r.GuestFacts != nil {
		mounts, seen = r.GuestFacts.Mounts[g.Name]
	}
	return mounts, seen
}

// presentMounts is mountsOf, corrected by the guest's /etc/fstab if what is remembered is stale.
func (r *resolver) presentMounts(g *guest) map[string]string {
	mounts := r.mountsOf(g.earlier.name)
	if fstab, seen := r.seenMounts(g); seen && g.earlier.stale {
		for _, slot := range assess.DataSlots(g.earlier.vm) {
			if _, left := r.Last.LeftDisks[g.earlier.name][slot]; !left || fstab[slot] != "" {
				mounts[slot] = fstab[slot]
			}
		}
	}
	return mounts
}

// unknownDisks returns the disks of a guest's VM that may be data disks, and that are not among the known ones.
func (r *resolver) unknownDisks(g *guest, known []spec.DataDisk) (all []spec.DataDisk) {
	fstab, _ := r.seenMounts(g)
	for _, slot := range assess.DataSlots(g.earlier.vm) {
		if !slices.ContainsFunc(known, func(d spec.DataDisk) bool { return d.Slot == slot }) {
			all = append(all, spec.DataDisk{Slot: slot, Size: assess.DiskAt(g.earlier.vm.GetDisks(), slot).GetSizeBytes(), Mount: fstab[slot]})
		}
	}
	return all
}

// earlierDisks returns the data disks that the guest has, and those that left it or are about to.
func (r *resolver) earlierDisks(g *guest) (had, retained []spec.DataDisk) {
	e := g.earlier
	mounts := r.presentMounts(g)
	add := func(to []spec.DataDisk, disks []*homelabv1.Disk) []spec.DataDisk {
		for _, d := range disks {
			slot := d.GetSlot()
			listed := slices.ContainsFunc(slices.Concat(had, to), func(h spec.DataDisk) bool { return h.Slot == slot })
			if strings.HasPrefix(slot, "scsi") && !listed {
				to = append(to, spec.DataDisk{Slot: slot, Size: d.GetSizeBytes(), Mount: mounts[slot]})
			}
		}
		return to
	}

	switch {
	case e.guest == nil:
		had = add(nil, e.hardware.GetDataDisks())
	case e.stale && e.hardware != nil: // of the disks of the last Spec, those that the VM still has, as it has them
		had = add(nil, xslices.Filter(e.hardware.GetDataDisks(), func(d *homelabv1.Disk) bool {
			return slices.ContainsFunc(e.guest.DataDisks, func(last spec.DataDisk) bool { return last.Slot == d.GetSlot() })
		}))
	default:
		had = slices.Clone(e.guest.DataDisks)
	}

	leaving := xslices.Without(e.hardware.GetDataDisks(), func(d *homelabv1.Disk) bool {
		_, left := r.Last.LeftDisks[e.name][d.GetSlot()]
		return !left
	})
	retained = add(add(nil, e.placeholder.GetDisks()), leaving)
	if e.guest == nil && e.vm == nil {
		return append(had, retained...), nil // the guest returns as a whole
	}
	return had, retained
}

// rememberRemovedDisks keeps the mounts of the data disks that the Spec no longer has, while a VM may have such a disk.
func (r *resolver) rememberRemovedDisks() {
	left := spec.LeftDisks{}
	for name, last := range r.Last.Guests {
		if len(last.DataDisks) > 0 {
			left[name] = r.mountsOf(name)
		}
	}
	for name := range r.Last.LeftDisks {
		left[name] = r.mountsOf(name)
	}
	maps.DeleteFunc(left, func(name string, _ map[string]string) bool {
		return len(r.fleet.Unseen)+len(r.fleet.Ours[name])+len(r.fleet.Ours[assess.PlaceholderName(name)]) == 0
	})

	for _, g := range r.guests {
		if g.skipReason.Blocks() || left[g.earlier.name] == nil {
			continue
		}
		left[g.Name] = cloneMap(left[g.earlier.name])
		for i, d := range g.DataDisks {
			if d.Slot == "" {
				d.Slot = g.choice.Slots[i]
			}
			delete(left[g.Name], d.Slot)
		}
	}

	maps.DeleteFunc(left, func(_ string, mounts map[string]string) bool { return len(mounts) == 0 })
	r.result.Choices.LeftDisks = left
}

// matchDiskSlots gives open disks the slots of earlier disks that are the same, and returns the rest of both. Several equal disks
// match only if none is missing, and if no mount distinguishes them.
func (g *guest) matchDiskSlots(open []int, earlier []spec.DataDisk, same func(a, b spec.DataDisk) bool) ([]int, []spec.DataDisk) {
	var rest []int
	for n, i := range open {
		d := g.DataDisks[i]
		equals := slices.DeleteFunc(slices.Concat(rest, open[n:]), func(j int) bool { return !same(d, g.DataDisks[j]) })
		candidates := xslices.Filter(earlier, func(e spec.DataDisk) bool { return same(d, e) })
		differ := slices.ContainsFunc(equals, func(j int) bool { return g.DataDisks[j].Mount != d.Mount })
		if len(candidates) == 0 || len(candidates) > len(equals) || differ {
			rest = append(rest, i)
			continue
		}
		g.choice.Slots[i] = candidates[0].Slot
		earlier = slices.DeleteFunc(earlier, func(e spec.DataDisk) bool { return e.Slot == candidates[0].Slot })
	}
	return rest, earlier
}

func (r *resolver) askForSlots(g *guest, had []spec.DataDisk) {
	disks := make([]string, len(had))
	for i, d := range had {
		disks[i] = strings.TrimSpace(fmt.Sprintf("%s %s %s", d.Slot, spec.FormatSize(d.Size), d.Mount))
	}
	line, _ := r.Spec.Line("guests." + g.Name + ".dataDisks")
	r.addQuestion(fmt.Sprintf("cannot match the data disks of %s to the Spec; the VM has %s\n  set dataDisks under guests.%[1]s, each with its slot, in %[3]s:%d\n  to add a disk, list the existing disks as well",
		g.Name, strings.Join(disks, ", "), r.Spec.File, line), "")
}
