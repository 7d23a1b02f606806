package assess

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestOnlyTheArchivesOfTheOldestLossesAreHeld(t *testing.T) {
	var losses []*homelabv1.FileLoss
	for _, volid := range []string{"monday", "monday", "tuesday", "friday", "tuesday"} {
		losses = append(losses, &homelabv1.FileLoss{Held: &homelabv1.ArchiveTime{Volid: volid}})
	}

	limitHolds(losses)

	for _, loss := range losses {
		volid := loss.GetHeld().GetVolid()
		expect.Equal(t, volid+" may be pruned", loss.GetMayBePruned(), volid == "friday")
	}
}
