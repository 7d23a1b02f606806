package status

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestStoppedByNamesOnlyTheUserOfThePresentStop(t *testing.T) {
	since := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		task  string
		ended time.Time
		want  string
	}{
		"the Stop button":           {"qmstop", since, "root@pam"},
		"a restore":                 {"qmrestore", since, ""},
		"a crash after an old stop": {"qmstop", since.Add(-time.Hour), ""},
	} {
		g := &assess.Guest{
			Host:      &inventory.Host{},
			Record:    &records.Guest{},
			VM:        &homelabv1.VirtualMachine{LastStop: &homelabv1.Task{Type: c.task, User: "root@pam", Ended: timestamppb.New(c.ended)}},
			Condition: assess.Condition{Signal: assess.SignalStopped, Since: since},
		}
		expect.Equal(t, name, stoppedBy(g), c.want)
	}
}
