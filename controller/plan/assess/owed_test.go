package assess

import (
	"fmt"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestGuestThatHasRunSinceItsStopIsNotOffSinceOutage(t *testing.T) {
	stop := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	for name, tc := range map[string]struct {
		stoppedAt, started time.Time
		failure            string
		want               bool
	}{
		"started before the stop": {stop, stop.Add(-time.Hour), "", true},
		"started after the stop":  {stop, stop.Add(time.Hour), "", false},
		"a later start failed":    {stop, stop.Add(time.Hour), "no memory", true},
		"only cordoned":           {time.Time{}, stop, "", false},
	} {
		g := &Guest{
			Record: &records.Guest{Outage: records.Outage{Owner: "request", StoppedAt: tc.stoppedAt}, StartFailure: tc.failure},
			VM:     &homelabv1.VirtualMachine{LastStart: fmt.Sprintf("UPID:pve1:00000001:00000001:%08X:qmstart:201:root@pam:", tc.started.Unix())},
		}
		if got := g.isOffSinceOutage(); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}
