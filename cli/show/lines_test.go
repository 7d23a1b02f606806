package show

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestGuestGetsItsResultAndALineForALongStep(t *testing.T) {
	for lasts, want := range map[time.Duration]string{
		25 * time.Second: "booted  0:25\n",
		time.Minute:      "booting  cloud-init is running\nbooted  1:00\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			s := NewRunState(&homelabv1.Plan{Steps: []*homelabv1.Step{stepFor("a", homelabv1.Action_ACTION_BOOT, "")}})
			view := printerTo(&out).NewView(s)
			send := func(kind homelabv1.EventKind, text string) {
				e := &homelabv1.Event{Kind: kind, Step: "boot/a", Guest: "a", Text: text, Time: timestamppb.Now(), Took: durationpb.New(lasts)}
				view.ShowEvent(e, s.RecordEvent(e, time.Now()))
			}

			send(homelabv1.EventKind_EVENT_KIND_STEP_STARTED, "")
			send(homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, "waiting for SSH")
			send(homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, "cloud-init is running")
			<-time.After(lasts)
			send(homelabv1.EventKind_EVENT_KIND_STEP_DONE, "")
			<-time.After(time.Minute)
			view.Close()

			if got := regexp.MustCompile(`.*pve-a  `).ReplaceAllString(out.String(), ""); got != want {
				t.Errorf("lines for a step of %s = %q, want %q", lasts, got, want)
			}
		})
	}
}
