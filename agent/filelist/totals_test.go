package filelist

import (
	"fmt"
	"os"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

func TestOnlyFoldersThatWereListedInFullAreCounted(t *testing.T) {
	const claim = k3s.StorageDir + "/pvc-1"
	records := []string{
		"d 0 0 0 /srv", "f 5 0 0 /srv/a", "l 9 0 0 /srv/link", "d 0 0 0 /srv/app", "f 7 0 0 /srv/app/b", "f 100 0 0 /srv/.hl-restore/1/a",
		"d 0 0 0 " + k3s.StorageDir, "d 0 0 0 " + claim, "f 3 0 0 " + claim + "/c",
		"d 0 0 0 /broken", "f 1 0 0 /broken/d",
		"r 0 0 0 /srv", "r 0 0 0 " + k3s.StorageDir, "",
	}

	totals, err := countRecords(strings.NewReader(strings.Join(records, "\x00")), []string{"/srv/app", "/srv/gone", "/unlisted"})

	expect.NoError(t, "countRecords", err)
	counted := map[string]string{}
	for folder, t := range totals.GetFolders() {
		counted[folder] = fmt.Sprint(t.GetFiles(), t.GetBytes())
	}
	expect.DeepEqual(t, "totals", counted, map[string]string{"/srv": "2 12", "/srv/app": "1 7", "/srv/gone": "0 0", k3s.StorageDir: "1 3", claim: "1 3"})
	expect.Equal(t, "bytes set aside", totals.GetSetAside().GetBytes(), 100)
}

func TestListOutlivesItsHostAndGoesWithItsArchive(t *testing.T) {
	r := newRig(t)
	r.save("photo", "12345")
	backup := startAt(r.backUp(night(-1)))
	backup.Volid = "nas:backup/vzdump-qemu-202-1.vma.zst"
	other := &agentv1.BackupStart{Vmid: vmid + 1, Volid: "nas:backup/vzdump-qemu-203-1.vma.zst"}
	archive := r.Locate(backup.GetVolid())
	r.write(archive, "", night(-1))
	expect.NoError(t, "Chmod", os.Chmod(archive, 0o640))
	publish := func(b *agentv1.BackupStart, storages ...string) (mode os.FileMode) {
		expect.NoError(t, "Publish", r.Publish(&agentv1.PruneFileListsRequest{Backups: []*agentv1.BackupStart{b}, ListedStorages: storages}))
		if info, err := os.Stat(archive + besideSuffix); err == nil {
			mode = info.Mode()
		}
		return mode
	}

	expect.Equal(t, "mode while the storage sleeps", publish(backup), 0)
	expect.Equal(t, "mode", publish(backup, "nas"), 0o640)

	expect.NoError(t, "RemoveAll", os.RemoveAll(r.Dir))
	counted := r.Count(t.Context(), &agentv1.CountFilesRequest{Backups: []*agentv1.BackupStart{backup}})
	expect.Equal(t, "bytes on another host", counted.GetBackups()[0].GetFolders()[r.volume].GetBytes(), 5)

	expect.Equal(t, "mode while the archive is not listed", publish(other, "nas"), 0o640)
	expect.NoError(t, "Remove", os.Remove(archive))
	expect.Equal(t, "mode without the archive", publish(other, "nas"), 0)
}
