package words_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/test/expect"
)

func TestEachStorageWithABackupIsNamed(t *testing.T) {
	now := time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC)
	ago := func(hours time.Duration) *timestamppb.Timestamp { return timestamppb.New(now.Add(-hours * time.Hour)) }
	v := &homelabv1.VolumeStatus{
		Coverage: homelabv1.Coverage_COVERAGE_BACKED_UP,
		Backup:   &homelabv1.VolumeBackup{Archive: &homelabv1.Archive{Volid: "nas:backup/b", At: ago(2)}, Listed: ago(0)},
		Archives: []*homelabv1.ArchiveTime{
			{Volid: "nas:backup/b", At: ago(2)}, {Volid: "remote:backup/b", At: ago(3)}, {Volid: "nas:backup/a", At: ago(4)}, {Volid: "remote:backup/a", At: ago(5)},
		},
	}

	expect.Equal(t, "backup", words.Backup(v, now), "2 h ago on nas")
	expect.Equal(t, "remarks", words.VolumeRemarks(v, now), "another backup is from 3 h ago on remote")
}
