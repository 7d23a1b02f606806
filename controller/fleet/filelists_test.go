package fleet

import (
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestFileListsArePrunedOnlyByWhatAllStoragesHaveListed(t *testing.T) {
	now := time.Now()
	storages := map[string]*homelabv1.Storage{"nas": {}, "usb": {}}
	lists := map[string]records.ArchiveList{
		"nas": {NamesAll: true, Listed: now, VMIDs: []int32{201}, Archived: []int32{201, 300}, Archives: []*homelabv1.Archive{{Vmid: 201}}},
		"usb": {Failure: "the storage does not respond"},
	}
	_, ok := describeArchives(lists, storages, now, now)
	expect.Equal(t, "a storage was never listed", ok, false)

	lists["usb"] = records.ArchiveList{NamesAll: true, Listed: now.Add(-time.Hour), Archives: []*homelabv1.Archive{{Vmid: 202, Unreadable: "timeout"}}}
	req, ok := describeArchives(lists, storages, now, now)
	expect.Equal(t, "all were listed", ok, true)
	expect.Equal(t, "age", req.GetAge().AsDuration(), time.Hour)
	expect.Equal(t, "backups", len(req.GetBackups()), 2)
	expect.DeepEqual(t, "unlisted", slices.Sorted(slices.Values(req.GetUnlistedVmids())), []int32{202, 300})
}
