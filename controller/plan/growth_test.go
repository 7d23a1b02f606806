package plan_test

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestApplyGrowsAFileSystemThatIsSmallerThanItsDisk(t *testing.T) {
	for name, c := range map[string]struct {
		grows  bool
		change func(*story, *homelabv1.DiskMount)
	}{
		"after the Resize button": {true, func(*story, *homelabv1.DiskMount) {}},
		"the log of XFS":          {false, func(_ *story, m *homelabv1.DiskMount) { m.SizeBytes = 2*m.GetSizeBytes() - 64<<20 }},
		"an unknown size":         {false, func(_ *story, m *homelabv1.DiskMount) { m.SizeBytes = 0 }},
		"a mount of the user":     {false, func(_ *story, m *homelabv1.DiskMount) { m.Path = "/srv" }},
		"heal":                    {false, func(s *story, _ *homelabv1.DiskMount) { s.want.HealOnly = true }},
	} {
		s := newVolumeStory(t, volumeScene{folders: "{}"})
		pve1 := s.seen.Hosts["pve1"]
		m := &homelabv1.DiskMount{Slot: "scsi1", Path: "/data", Supported: true, SizeBytes: pve1.Observation.GetVms()[1].GetDisks()[1].GetSizeBytes() / 2}
		pve1.Probes["worker"].K3S.System = &homelabv1.GuestSystem{Mounts: []*homelabv1.DiskMount{m}}
		c.change(s, m)

		expect.Equal(t, name, strings.Contains(render(s.plan()), "grow the file system of scsi1"), c.grows)
	}
}
