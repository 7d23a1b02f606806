package spec

import (
	"fmt"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func specWith(line string) []byte {
	return []byte("apiVersion: homelab/v1\nname: home\n" + line + "\n")
}

func TestBackupJobKeysAreChecked(t *testing.T) {
	for keys, want := range map[string]string{
		"storage: nas, schedule: 3":                         "03:00",
		"storage: nas, retention: 7":                        "keep-daily=7",
		"storage: nas, retention: 'keep-all=1,keep-last=1'": "not a retention",
		"folder: /mnt/nas, retention: keep-last=1":          "needs backups.storage",
	} {
		_, faults := Parse("homelab.yaml", specWith("backups: {"+keys+"}"))
		expect.Contains(t, fmt.Sprint(faults), want)
	}
}

func TestStoredSpecKeepsItsHourlySchedule(t *testing.T) {
	s, faults := ParseStored("homelab.yaml", specWith("backups: {storage: nas, schedule: 3, retention: 'keep-weekly=1, keep-last=2'}"))
	expect.None(t, "faults", faults)
	expect.Equal(t, "schedule", s.Backups.Schedule, "3")
	expect.Equal(t, "retention", s.Backups.Retention, "keep-last=2,keep-weekly=1")
}
