package problem_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

func TestComponentIsReportedOnceAndOnlyIfItShouldRun(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		change   func(*problemtest.Fleet)
		severity problem.Severity
		hasCause bool
	}{
		"a healthy cluster":          {func(*problemtest.Fleet) {}, problem.Warning, false},
		"k3s.existing":               {func(f *problemtest.Fleet) { f.Status.Cluster.Existing = true }, problem.Info, false},
		"its node has crashed":       {func(f *problemtest.Fleet) { f.Crash(1) }, problem.Warning, true},
		"another node has crashed":   {func(f *problemtest.Fleet) { f.Crash(2) }, problem.Warning, false},
		"a run changes another node": {func(f *problemtest.Fleet) { f.Run(2) }, problem.Warning, false},
		"a run has drained its node": {func(f *problemtest.Fleet) {
			f.Run(1)
			f.Status.Cluster.AddOnFaults[0].Node = ""
		}, problem.Info, false},
		"a node is stopped": {func(f *problemtest.Fleet) { f.Stop(2) }, problem.Info, false},
	} {
		f := problemtest.Healthy(now)
		f.Status.Cluster.AddOnFaults = []*homelabv1.AddOnFault{{Name: "coredns", Node: f.Guest(1).GetNodeName()}}
		c.change(f)

		p := problem.Of(f.Status, now).Filter(func(p problem.Problem) bool { return p.Kind == problem.ComponentDown })[0]
		expect.Equal(t, name+": severity", p.Severity, c.severity)
		expect.Equal(t, name+": has a cause", p.Cause != "", c.hasCause)
	}
}

func TestDataDiskIsFullByShareAndByFreeSpace(t *testing.T) {
	now := time.Now()
	for gib, full := range map[[2]int64]bool{{0, 0}: false, {28, 4}: false, {30, 2}: true, {3900, 100}: false, {3960, 40}: true} {
		f := problemtest.Healthy(now)
		m := &homelabv1.DiskMount{Slot: "scsi1", Path: "/data", UsedBytes: gib[0] << 30, FreeBytes: gib[1] << 30}
		g := f.Guest(1)
		proto.Merge(g, &controllerv1.GuestStatus{Look: &homelabv1.GuestLook{K3S: &homelabv1.K3SLook{System: &homelabv1.GuestSystem{Mounts: []*homelabv1.DiskMount{m}}}}})
		g.Volumes = []*homelabv1.VolumeStatus{{Claim: "apps/photos", Usage: m}}

		list := problem.Of(f.Status, now)
		expect.Equal(t, fmt.Sprint("warning for ", gib), len(list) > 0, full)
		for _, p := range list {
			expect.Contains(t, p.Text()+p.Fix.String(), "/data", "apps/photos", "dataDisks")
		}
	}
}

func TestEncryptedBackupNamesItsKey(t *testing.T) {
	listed, err := parse.VMBackups(`[{"volid": "pbs:backup/vm/200/1", "subtype": "qemu", "size": 9, "encrypted": "9b:1c"}, {"subtype": "qemu", "size": 9, "encrypted": 1}]`)
	expect.NoError(t, "VMBackups", err)

	archive := &homelabv1.Archive{Volid: listed[0].Volid, Encrypted: bool(listed[0].Encrypted)}
	status := &controllerv1.StatusResponse{Cluster: &controllerv1.ClusterStatus{Volumes: []*homelabv1.VolumeStatus{{Backup: &homelabv1.VolumeBackup{Archive: archive}}}}}
	expect.Contains(t, problem.OfBackupKeys(status)[0].Fix.String(), "/etc/pve/priv/storage/pbs.enc")
}

func TestFolderOnTheRootFileSystemIsNotOffSite(t *testing.T) {
	for host, remarks := range map[string]int{"pve1": 1, "pve2": 0} {
		status := &controllerv1.StatusResponse{
			Cluster: &controllerv1.ClusterStatus{LastSnapshotOn: []string{"pve1"}},
			Backups: []*controllerv1.BackupStatus{{Name: "a", Place: "/root/backups", Hosts: []string{host}, OnRoot: true}},
		}
		expect.Equal(t, "remarks for a folder on "+host, len(problem.OfCopies(status)), remarks)
	}
}
