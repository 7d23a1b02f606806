package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestCloudInitDriveOfHomelabBlocksNoMove(t *testing.T) {
	for _, c := range [][2]string{{"lvmthin", "zfspool"}, {"zfspool", "local"}, {"local", "lvmthin"}} {
		m := newMoveStory(t)
		m.setStorages(c[0], c[1])
		expect.Equal(t, "outcome", m.outcome(), "live, "+c[0]+" to "+c[1])
	}
}

func TestGuestDoesNotMoveToPoolWithoutMetadata(t *testing.T) {
	m := newMoveStory(t)
	m.setStorages("lvmthin", "lvmthin")
	m.storage(m.to, "lvmthin").ThinPool = &homelabv1.ThinPool{Name: "pve/data", MetadataPercent: 76, MetadataBytes: 4 << 20, ThresholdPercent: 100}
	expect.Contains(t, m.outcome(), "to extend it, on pve2: lvextend --poolmetadatasize +4M pve/data")
}

func TestGuestPausedByFullPoolWaitsForSpace(t *testing.T) {
	m := newMoveStory(t)
	db := m.want.Spec.Guests["db"]
	db.Host = "pve1"
	db.OnUnhealthy = spec.PolicyRecreate
	m.vm.Power = homelabv1.Power_POWER_PAUSED
	m.vm.QemuStatus = "io-error"
	m.vm.Volumes = []*homelabv1.Volume{{Slot: "scsi0", Volid: "local:201/vm-201-disk-0.raw"}}
	m.storage(m.from, "local").TotalBytes = 200 << 30
	m.storage(m.from, "local").FreeBytes = 0

	p := plan.Make(m.want, m.seen, m.now)
	expect.Equal(t, "steps without room", len(p.GetSteps()), 0)
	expect.Contains(t, p.String(), "storage local of pve1 is full")

	m.storage(m.from, "local").FreeBytes = 100 << 30
	if p := plan.Make(m.want, m.seen, m.now); len(p.GetSteps()) == 0 || p.GetSteps()[0].GetId() != "resume/pve1/db" {
		t.Errorf("plan with room = %v, want it to resume db first", p)
	}
}
