package words

import (
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// WaitReason returns what a run waits for, from the event that announces the wait.
func WaitReason(e *homelabv1.Event) string { return strings.TrimPrefix(e.GetText(), "waiting: ") }
