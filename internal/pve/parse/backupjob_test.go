package parse_test

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

func readBackupFile(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile("testdata/backups/" + name)
	expect.NoError(t, "ReadFile", err)
	return text
}

func TestBackupJobsOfBothFiles(t *testing.T) {
	config := string(readBackupFile(t, "jobs.cfg")) + `realm-sync: ldap
	vmid 1

vzdump: pooled
	enabled 0
	pool k3s
	vmid 5
	node pve2
	prune-backups keep-all=1
	remove 0

vzdump: folder
	dumpdir /mnt/usb
	exclude 100,101`
	cron := "0 1 * * 6 root vzdump 100 101 --quiet 1 --storage 'nas'\n0 2 * * * root #vzdump --all 1\n# 0 3 * * * root vzdump 7\n"

	want := []*homelabv1.BackupJob{
		{Id: "cb5fe6dc-82b4-49f3-b98a-7b9cab1af508", Vmids: []int32{201}, Storage: "backups", Schedule: "21:00"},
		{Id: "65d20de9-0ce8-4198-9709-9233f3e831a3", All: true, Storage: "backups", Schedule: "sun 01:00"},
		{Id: "pooled", Pool: "k3s", Node: "pve2", Storage: "usb", Disabled: true, Retention: "keep-all=1", SkipsPruning: true},
		{Id: "folder", All: true, Excluded: []int32{100, 101}},
		{Id: "vzdump.cron", Vmids: []int32{100, 101}, Storage: "nas"},
		{Id: "vzdump.cron", All: true, Storage: "usb", Disabled: true},
	}
	if diff := cmp.Diff(want, parse.BackupJobs(config, cron, "#storage: old\nstorage: usb\n"), protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

// The logs are from Proxmox VE 9.2.
func TestResultOfABackupTask(t *testing.T) {
	const unmounted = "could not activate storage 'nas': unable to activate storage 'nas'"
	for name, c := range map[string]struct {
		log, id, status string
		vmid            int32
		want            string
		concerned       bool
	}{
		"the VM's error":             {"task-limit.log", "200", "job errors", 200, "There is a max backup limit of 2 enforced by the target storage or the vzdump parameters. Either increase the limit or delete old backups.", true},
		"another VM's error":         {"task-limit.log", "", "job errors", 201, "", false},
		"a storage, for several VMs": {"task-unmounted.log", "", unmounted, 201, unmounted, true},
		"a storage, for another VM":  {"task-unmounted.log", "200", unmounted, 201, unmounted, false},
	} {
		log := parse.VzdumpLog(readBackupFile(t, c.log))
		failure, concerned := log.ResultFor(c.vmid, parse.EndedTask{ID: c.id, Status: c.status})
		expect.Equal(t, name+": storage", log.Storage, "nas")
		expect.Equal(t, name+": error", failure, c.want)
		expect.Equal(t, name+": concerned", concerned, c.concerned)
	}
}
