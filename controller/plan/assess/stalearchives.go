package assess

import (
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/xslices"
)

// A host that comes back can back up its old copy of a VM, under the same VMID, uuid and marker. Each restore gives a VM a new vmgenid,
// which tells the copies apart. A recreation and a rollback renew it too, so only an archive that began later can be stale.

const (
	// staleQuiet is how much newer than the last stale archive one of the guest must be, to show that a job has run without another.
	staleQuiet = 12 * time.Hour
	// staleExpiry ends the problem even if the guest has no further backup. It allows for a weekly job.
	staleExpiry = 8 * 24 * time.Hour
)

// separateStaleArchives returns the lists with their stale archives apart.
func (st *State) separateStaleArchives() map[string]records.ArchiveList {
	byUUID := map[string][]*homelabv1.Archive{}
	for _, list := range st.Desired.Archives {
		for _, a := range list.Archives {
			if a.GetUuid() != "" {
				byUUID[a.GetUuid()] = append(byUUID[a.GetUuid()], a)
			}
		}
	}
	if len(byUUID) == 0 {
		return st.Desired.Archives
	}

	observed := map[string]*homelabv1.VirtualMachine{}
	for _, places := range st.Fleet.Ours {
		if len(places) == 1 && !mark.IsRetired(places[0].VM.GetMark()) { // a retired VM has the uuid too
			observed[places[0].VM.GetUuid()] = places[0].VM
		}
	}
	stale := map[*homelabv1.Archive]bool{}
	for uuid, archives := range byUUID {
		for _, a := range st.findStale(archives, observed[uuid], st.Desired.BackupHistories[uuid].Generation) {
			stale[a] = true
		}
	}

	lists := maps.Clone(st.Desired.Archives)
	for key, list := range lists {
		if isStale := func(a *homelabv1.Archive) bool { return stale[a] }; slices.ContainsFunc(list.Archives, isStale) {
			list.Stale = xslices.Filter(list.Archives, isStale)
			list.Archives = xslices.Without(list.Archives, isStale)
			lists[key] = list
		}
	}
	return lists
}

// findStale judges the archives of one uuid. vm is nil unless a host shows the guest's VM.
func (st *State) findStale(archives []*homelabv1.Archive, vm *homelabv1.VirtualMachine, live records.Generation) []*homelabv1.Archive {
	if vm != nil {
		live = live.WithID(vm.GetVmgenid(), st.Now)
	}

	since := live.Seen
	var lastLive time.Time
	for _, a := range archives {
		at := a.GetAt().AsTime()
		if a.GetVmgenid() == live.ID {
			lastLive = laterOf(lastLive, at)
		}
		if a.GetVmgenid() == live.ID && at.After(live.Previous) && at.Before(since) {
			since = at
		}
	}

	first := findFirstOfEachCopy(archives)
	firstMarked := findFirstOfEachCopy(xslices.Filter(archives, isMarkedStale))
	return xslices.Filter(archives, func(a *homelabv1.Archive) bool {
		at := a.GetAt().AsTime()
		// A lost VM may have got a later value while nobody was watching. A value that was in use before or beside the live one is not such a value.
		isSuperseded := vm != nil || first[a.GetVmgenid()].Before(laterOf(since, lastLive))
		marked, hasMarked := firstMarked[a.GetVmgenid()]
		isProven := (at.After(since) && isSuperseded) || (hasMarked && at.After(marked))
		return a.GetVmgenid() != live.ID && (isMarkedStale(a) || (live.ID != "" && isProven))
	})
}

// findFirstOfEachCopy returns the start of the earliest archive with each vmgenid.
func findFirstOfEachCopy(archives []*homelabv1.Archive) map[string]time.Time {
	first := map[string]time.Time{}
	for _, a := range archives {
		at := a.GetAt().AsTime()
		if earliest, ok := first[a.GetVmgenid()]; !ok || at.Before(earliest) {
			first[a.GetVmgenid()] = at
		}
	}
	return first
}

func isMarkedStale(a *homelabv1.Archive) bool { return slices.Contains(a.GetWords(), backupjob.Stale) }

// FindRecentStaleArchive returns the newest archive of a stale copy of the guest's VM while such archives still appear, or nil.
func (st *State) FindRecentStaleArchive(g *Guest) *homelabv1.Archive {
	var stale *homelabv1.Archive
	for _, list := range st.Desired.Archives {
		for _, a := range list.Stale {
			if a.GetUuid() == g.UUID && st.kinshipOf(a, st.lineageOf(g)) == ofThisVM && a.GetAt().AsTime().After(stale.GetAt().AsTime()) {
				stale = a
			}
		}
	}
	if stale == nil || st.Now.Sub(stale.GetAt().AsTime()) > staleExpiry {
		return nil
	}

	if newest, _ := st.NewestArchiveOf(g); timeOfArchive(newest).Sub(stale.GetAt().AsTime()) > staleQuiet {
		return nil
	}
	return stale
}

// findRivalArchive returns an archive of another copy of a lost VM that was backed up at the same period, or nil. Without the VM and its
// records, nothing says which copy was the guest.
func (st *State) findRivalArchive(g *Guest) (rival *homelabv1.Archive) {
	if g.Archive == nil || g.Archive.GetVmgenid() == "" || st.Desired.BackupHistories[g.Archive.GetUuid()].Generation.ID != "" {
		return nil
	}

	began := g.Archive.GetAt().AsTime()
	for _, list := range st.Desired.Archives {
		if slices.ContainsFunc(list.Stale, func(a *homelabv1.Archive) bool { return a.GetVmgenid() == g.Archive.GetVmgenid() }) {
			began = time.Time{} // that copy was stale once, and pruning has deleted the archives that overlapped
		}
		for _, a := range list.Archives {
			switch at := a.GetAt().AsTime(); {
			case a.GetUuid() != g.Archive.GetUuid() || a.GetVmgenid() == "" || st.kinshipOf(a, st.lineageOf(g)) == ofStranger:
			case a.GetVmgenid() == g.Archive.GetVmgenid() && at.Before(began):
				began = at
			case a.GetVmgenid() != g.Archive.GetVmgenid() && at.After(rival.GetAt().AsTime()):
				rival = a
			}
		}
	}
	if !rival.GetAt().AsTime().After(began) {
		return nil
	}
	return rival
}

// whyCopyUnknown says why only a person can choose the archive of a lost VM, or returns "".
func (st *State) whyCopyUnknown(g *Guest) string {
	rival := st.findRivalArchive(g)
	if rival == nil {
		return ""
	}
	return "two copies of the VM were backed up at the same time, and the newest archive of the other is " + rival.GetVolid()
}
