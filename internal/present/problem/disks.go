package problem

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// judgeDisks adds the disks of a host that fail or are worn, by their own verdict.
func (j *judge) judgeDisks(h *homelabv1.HostStatus) {
	for _, d := range h.GetObservation().GetHealth().GetDisks() {
		add := func(kind Kind, state, reason string, fix remediation.Fix) {
			p := j.add(kind, partSubject(h, Device, d.GetDevice()), fix, "Disk %s on %s %s", d.GetDevice(), h.GetName(), state)
			p.Detail = reason
			if label := human.Join(", serial number ", d.GetModel(), d.GetSerial()); label != "" {
				p.Detail += " (" + human.FirstLine(label) + ")"
			}
		}

		replace := remediation.CreateBackup.To("to back up the guests now").FollowedBy(remediation.Manual("then replace the disk"))
		switch {
		case d.GetFailed():
			add(DiskFailing, "is failing", "its SMART health check has failed", replace)
		case d.GetPendingSectors() > 0:
			add(DiskFailing, "is failing", "it has "+countWithNoun(int(d.GetPendingSectors()), "pending sector"), replace)
		case d.GetWorn():
			inspect := remediation.OnHost(h.GetName(), "plan to replace it. To see its wear", "smartctl -A %s", "/dev/"+d.GetDevice())
			add(DiskWorn, "is worn", "its rated writes are used up", inspect)
		}
	}
}
