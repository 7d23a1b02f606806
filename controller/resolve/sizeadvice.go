package resolve

import (
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// maxAdvisedFleetSize is the size of the largest fleet, in guests and hosts, for which smaller numbers are searched.
const maxAdvisedFleetSize = 100

// numberKey is a key of an entry whose value can be lowered.
type numberKey string

const (
	cpusKey   numberKey = "cpus"
	countKey  numberKey = "count"
	memoryKey numberKey = "memory"
	diskKey   numberKey = "disk"
)

// number is the value of a key in the file, and the lower one that is tried. That changes by whole steps.
type number struct {
	entry               string
	key                 numberKey
	wanted, tried, step int64
}

// adviseSmallerSizes tells the guests that fit on no host which numbers would make the whole Spec fit.
func (r *resolver) adviseSmallerSizes() {
	refused := func(g *guest) bool { return g.skipReason.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED }
	if !slices.ContainsFunc(r.unplaced, refused) || len(r.guests)+len(r.hosts) > maxAdvisedFleetSize {
		return
	}
	numbers := r.lowestNumbers()
	if !r.fitsWith(numbers) {
		return
	}

	var edits []remediation.Fix
	for i := range numbers {
		if n := r.raiseNumber(numbers, i); n.tried < n.wanted {
			edits = append(edits, n.editFix())
		}
	}
	if len(edits) == 0 {
		return
	}

	slices.SortFunc(edits, func(a, b remediation.Fix) int { return strings.Compare(a.Key, b.Key) })
	fix := edits[0]
	fix.Purpose = "all guests fit with " + fix.Purpose
	for _, next := range edits[1:] {
		fix = fix.FollowedBy(next)
	}
	for _, g := range r.unplaced {
		g.skipReason.AddFixes(fix)
	}
}

// editFix returns the fix that writes the tried value into the Spec.
func (n number) editFix() remediation.Fix {
	key := "guests." + n.entry + "." + string(n.key)
	value := strconv.FormatInt(n.tried, 10)
	if n.key == memoryKey || n.key == diskKey {
		value = spec.FormatSize(n.tried)
	}
	return remediation.Edit(key, value, key+": "+value)
}

// lowestNumbers returns the numbers that can be lowered, at their lowest. A guest that exists only gives up memory, at most
// half of it, and only to new guests of its own entry. The numbers that matter most come first.
// Several servers matter least where they cannot have a host each.
func (r *resolver) lowestNumbers() []number {
	var cpus, counts, memory, disks, crowded []number
	for i := 0; i < len(r.guests); {
		first := r.guests[i]
		entry := r.guests[i].entryKey(r)
		existing := 0
		alike := true
		entryGuests := 0
		for ; i < len(r.guests) && r.guests[i].entryKey(r) == entry; i++ {
			entryGuests++
			alike = alike && r.guests[i].hasSizesOf(first)
			if r.guests[i].earlier.exists() {
				existing = entryGuests
			}
		}

		count := number{entry, countKey, int64(entryGuests), int64(max(existing, 1)), 1}
		if first.IsServer() {
			count.step = 2
		}
		switch whole := entryGuests == max(r.open.Counts[entry], 1); {
		case !whole: // the entry's guests have different roles
			continue
		case first.IsServer() && len(r.hosts) < entryGuests:
			crowded = append(crowded, count)
		default:
			counts = append(counts, count)
		}

		if existing == 0 && alike {
			cpus = append(cpus, number{entry, cpusKey, int64(first.CPUs), 1, 1})
			memory = append(memory, number{entry, memoryKey, first.Memory.Bytes, spec.SmallMemory, spec.GiB})
			disks = append(disks, number{entry, diskKey, first.Disk, spec.SmallDisk, spec.GiB})
		} else if existing < entryGuests && alike {
			half := first.earlier.vm.GetMemoryBytes() / 2 / spec.GiB * spec.GiB
			memory = append(memory, number{entry, memoryKey, first.Memory.Bytes, max(half, spec.SmallMemory), spec.GiB})
		}
	}

	return slices.DeleteFunc(slices.Concat(cpus, counts, memory, disks, crowded), func(n number) bool { return n.tried >= n.wanted })
}

// raiseNumber raises one of the numbers as far as all guests still fit, and returns it.
func (r *resolver) raiseNumber(numbers []number, i int) number {
	n := &numbers[i]
	fits := n.tried
	fails := n.wanted
	n.tried = n.wanted
	if r.fitsWith(numbers) {
		return *n
	}

	for fits+n.step < fails {
		n.tried = fits + max((fails-fits)/n.step/2, 1)*n.step
		if r.fitsWith(numbers) {
			fits = n.tried
		} else {
			fails = n.tried
		}
	}
	n.tried = fits
	return *n
}

// fitsWith reports whether every guest would get a host if the file had those numbers.
func (r *resolver) fitsWith(numbers []number) bool {
	trial := newResolver(r.Input)
	trial.trial = true
	for _, n := range numbers {
		trial.guests = slices.DeleteFunc(trial.guests, func(g *guest) bool { return n.key == countKey && g.entryKey(r) == n.entry && int64(g.number) > n.tried })
		for _, g := range trial.guests {
			switch {
			case g.entryKey(r) != n.entry:
			case n.key == cpusKey:
				g.CPUs = int(n.tried)
			case n.key == memoryKey:
				g.Memory.Bytes = n.tried
			case n.key == diskKey:
				g.Disk = n.tried
			}
		}
	}

	trial.placeGuests()
	return len(trial.unplaced) == 0
}
