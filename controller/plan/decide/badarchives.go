package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
)

// addEarlierRestore names the archive that takes the place of the newest one, if the unpacking proves that to be damaged.
func addEarlierRestore(p *planner, g *assess.Guest, d *Decision) {
	earlier := *g
	earlier.Archive = p.FindEarlierArchive(g)
	if earlier.Archive == nil {
		return
	}

	other, reason := newVMRestore(p, &earlier)
	if !reason.Blocks() && other.Guest.VMID == d.Guest.VMID && other.Guest.UUID == d.Guest.UUID {
		d.EarlierVMRestore = other.VMRestore
		d.Reason += "; if that is damaged, from " + p.DescribeArchive(&earlier)
	}
}

// warnOfFailedVolumes names the volumes that come back as they have failed their test. The other volumes are better in a newer archive.
func warnOfFailedVolumes(p *planner, g *assess.Guest) {
	for _, t := range p.TestsOf(g) {
		hasFailed := t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED && !t.GetArchiveDamaged()
		if hasFailed && g.Archive.GetAt().AsTime().After(t.GetGood().GetAt().AsTime()) {
			p.note(g, blocker.Warning(t.GetName()+" has failed its last test: "+t.GetReason()).With(words.LastGoodFix(t, p.Now)))
		}
	}
}
