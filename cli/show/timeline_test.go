package show

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestEachStepOfARunHasABar(t *testing.T) {
	noon := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	var line Timeline
	step := func(id, guest string, from, to int) {
		line.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Step: id, Guest: guest, Time: timestamppb.New(noon.Add(time.Duration(from) * time.Second))})
		line.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_DONE, Step: id, Guest: guest, Time: timestamppb.New(noon.Add(time.Duration(to) * time.Second))})
	}

	step("fetch/pve1/lab", "", 0, 10)
	var b strings.Builder
	line.Print(&b, 50)
	if b.Len() > 0 {
		t.Errorf("one step alone: %q", b.String())
	}

	step("create/pve1/k3s-1", "k3s-1", 10, 12)
	step("join/pve1/k3s-1", "k3s-1", 12, 40)
	line.Print(&b, 50)
	const want = `
pve1 lab fetch  ======                      0:10
k3s-1 create          =                     2.0 s
k3s-1 join             ===================  0:28
slowest: join k3s-1, 0:28
`
	if b.String() != want {
		t.Errorf("%s\nwant%s", b.String(), want)
	}
}
