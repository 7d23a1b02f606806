package words

import (
	"fmt"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// KnowsApplications reports whether the applications of a cluster are from a current reading.
func KnowsApplications(c *controllerv1.ClusterStatus) bool {
	return fact.IsYes(c.GetApi()) && c.GetAddOnsUnknown() == ""
}

// Applications says in one line whether the applications of the Specs run. It is empty if no Spec has a cluster.
func Applications(specs []*controllerv1.StatusResponse) string {
	var down []string
	var hasCluster, isUnknown bool
	wanted := 0
	for _, s := range specs {
		c := s.GetCluster()
		hasCluster = hasCluster || c != nil
		if c != nil && !KnowsApplications(c) {
			isUnknown = true
			continue
		}

		for _, a := range c.GetApplications() {
			if a.GetWanted() > 0 {
				wanted++
			}
			if workload.LacksReadyPod(a) {
				down = append(down, a.GetName())
			}
		}
	}

	text := fmt.Sprintf("%d of %d running", wanted-len(down), wanted)
	switch {
	case !hasCluster:
		return ""
	case wanted == 0 && isUnknown:
		return "unknown"
	case wanted == 0:
		return "none seen"
	case len(down) > 0:
		text += "; no pod is Ready for " + human.Abbreviate(down, 3)
	}
	if isUnknown {
		text += "; those of another cluster are unknown"
	}
	return text
}

// Backups says in one line how many volumes of the Specs are in a backup, how old those backups are, and how many have passed a test.
func Backups(specs []*controllerv1.StatusResponse, now time.Time) string {
	var all []*homelabv1.VolumeStatus
	tested := 0
	for _, s := range specs {
		for _, v := range AllData(s) {
			if v.GetSelection() != homelabv1.BackupSelection_BACKUP_SELECTION_EXCLUDED {
				all = append(all, v)
			}
			if t := TestOf(s, v); PassedBackup(t, v) != nil && t.GetOutcome() != homelabv1.TestOutcome_TEST_OUTCOME_FAILED {
				tested++
			}
		}
	}
	if len(all) == 0 {
		return "no volume seen"
	}

	saved := xslices.Filter(all, func(v *homelabv1.VolumeStatus) bool { return v.GetCoverage() == homelabv1.Coverage_COVERAGE_BACKED_UP })
	text := fmt.Sprintf("%d of %d volumes in a known backup", len(saved), len(all))
	if len(all) == 1 {
		text = fmt.Sprintf("%d of 1 volume in a known backup", len(saved))
	}
	if len(saved) == 0 {
		return text
	}
	return human.Join(", ", text, GreatestBackupAge(saved, now), fmt.Sprint(tested, " with a tested backup"))
}
