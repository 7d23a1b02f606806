package action_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/test/expect"
)

func TestCopySaysHowLongItStillTakesOnceThatIsKnown(t *testing.T) {
	for _, c := range []struct {
		fraction float64
		took     time.Duration
		want     string
	}{
		{0.25, 10 * time.Minute, "25 copied, about 30 min left"},
		{0.25, time.Second, "25 copied"},
		{0, time.Hour, "0 copied"},
		{1, time.Hour, "100 copied"},
	} {
		e := action.CopyProgress("backing up", "copied", c.fraction, c.took)
		expect.Equal(t, "the event", fmt.Sprint(e.GetPercent(), " ", e.GetText()), c.want)
	}
}
