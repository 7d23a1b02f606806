package fleet

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/text/human"
)

// volumesEvery is how often the volumes are stored while only the time of their last observation changes.
const volumesEvery = 10 * time.Minute

// These say how often a storage that has failed is asked again: usually, and while something is lost.
const (
	retryListingEvery   = time.Hour
	retryAfterLossEvery = time.Minute
)

// trackedVolumes are the volumes of a Spec as they were last seen, and as the store has them.
type trackedVolumes struct{ current, stored records.Volumes }

func (f *Fleet) loadVolumes(ctx context.Context, id store.SpecID) (records.Volumes, error) {
	cached, _ := f.volumes.Load(id)
	if tracked, ok := cached.(trackedVolumes); ok {
		return tracked.current, nil
	}
	return f.Store.Volumes.Get(ctx, id)
}

func (f *Fleet) saveVolumes(ctx context.Context, id store.SpecID, volumes records.Volumes) {
	cached, _ := f.volumes.Load(id)
	tracked, _ := cached.(trackedVolumes)
	tracked.current = volumes

	same := slices.EqualFunc(tracked.stored.All, volumes.All, isInSamePlace) && slices.EqualFunc(tracked.stored.Deleted, volumes.Deleted, isInSamePlace)
	if !same || volumes.Listed.Sub(tracked.stored.Listed) > volumesEvery {
		if err := f.Store.Volumes.Put(ctx, id, volumes); err != nil {
			f.Log.Warn("volumes not stored", "error", err)
		} else {
			tracked.stored = volumes
		}
	}
	f.volumes.Store(id, tracked)
}

func isInSamePlace(a, b records.Volume) bool {
	return a.Name == b.Name && a.Folder == b.Folder && a.Erased == b.Erased && a.Disk == b.Disk && a.Generation == b.Generation
}

// ListArchives lists the backup storages that were last asked more than maxAge ago or before a loss, and stores the answers.
// It asks none unless a volume is on a guest's disk or something is lost, and reports whether it has asked any.
func (f *Fleet) ListArchives(ctx context.Context, maxAge time.Duration) (bool, error) {
	vmids, err := f.findVMIDsToList(ctx)
	if err != nil || len(vmids) == 0 {
		return false, err
	}
	lists, err := f.Store.Volumes.Archives(ctx)
	if err != nil {
		return false, err
	}

	var asking errgroup.Group
	asked := map[string]bool{}
	for host, at := range f.Observer.All() {
		for key, s := range records.BackupStorages(host, at.Observation) {
			list := lists[key]
			if asked[key] || !IsReachable(at) || !f.isListingDue(list, s, maxAge) {
				continue
			}

			asked[key] = true
			list.Host = host
			list.Storage = s.GetName()
			list.Shared = s.GetShared()
			list.Inactive = !fact.IsYes(s.GetActive())
			asking.Go(func() error {
				if err := f.updateList(ctx, at.Address, vmids, &list); err != nil {
					return err
				}
				return f.Store.Volumes.PutArchives(ctx, key, list)
			})
		}
	}
	return len(asked) > 0, asking.Wait()
}

// isListingDue reports whether a storage must be asked again.
func (f *Fleet) isListingDue(list records.ArchiveList, s *homelabv1.Storage, maxAge time.Duration) bool {
	switch {
	case list.Failure == "":
	case list.Inactive && fact.IsYes(s.GetActive()): // a NAS may be on for less than an hour
		return true
	case f.HasLosses():
		maxAge = min(maxAge, retryAfterLossEvery)
	default:
		maxAge = min(maxAge, retryListingEvery)
	}
	return f.Now().Sub(list.Asked) >= maxAge || list.Asked.Before(f.losses.latestLoss())
}

// findVMIDsToList returns the VMIDs that have volumes. If there are any, it adds those of the other guests, which may get
// volumes or be lost before the next listing.
func (f *Fleet) findVMIDsToList(ctx context.Context) (vmids []int32, err error) {
	for _, cached := range f.volumes.Range {
		tracked, _ := cached.(trackedVolumes)
		for _, v := range tracked.current.All {
			if v.Disk.VMID != 0 {
				vmids = append(vmids, v.Disk.VMID)
			}
		}
		for _, v := range tracked.current.Deleted {
			if v.Disk.VMID != 0 && !v.Gone {
				vmids = append(vmids, v.Disk.VMID)
			}
		}
	}
	if len(vmids) == 0 && !f.HasLosses() {
		return nil, nil
	}

	guests, err := f.Store.Guests.All(ctx)
	for _, rec := range guests {
		if rec.VMID != 0 {
			vmids = append(vmids, rec.VMIDs()...)
		}
	}
	slices.Sort(vmids)
	return slices.Compact(vmids), err
}

// updateList asks the list's host. If the storage does not answer, the list keeps its archives.
func (f *Fleet) updateList(ctx context.Context, address string, vmids []int32, list *records.ArchiveList) error {
	client, err := f.Agents.Client(list.Host, address)
	if err != nil {
		return err
	}
	resp, err := client.ListArchives(ctx, &agentv1.ListArchivesRequest{Storage: list.Storage, Vmids: vmids})
	if err != nil {
		return err
	}

	list.Asked = f.Now()
	list.Failure = human.FirstLine(resp.GetFailure())
	if list.Failure == "" {
		list.Listed = list.Asked
		list.VMIDs = vmids
		list.Archives = resp.GetArchives()
		list.Neighbours = resp.GetNeighbours()
	}
	return nil
}
