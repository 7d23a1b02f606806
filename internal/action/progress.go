package action

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// estimateAfter is how long a copy must have run before its rate says anything.
const estimateAfter = 10 * time.Second

// CopyProgress returns the event of a step that has copied a fraction of its bytes in a time. It adds the time that is left to the text.
func CopyProgress(phase, text string, fraction float64, took time.Duration) *homelabv1.Event {
	if took >= estimateAfter && fraction > 0 && fraction < 1 {
		text += ", about " + human.Span(time.Duration(float64(took)*(1-fraction)/fraction)) + " left"
	}
	return &homelabv1.Event{
		Time: timestamppb.Now(), Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: phase, Text: text, Percent: int32(100 * fraction),
	}
}
