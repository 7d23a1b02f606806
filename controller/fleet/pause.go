package fleet

import (
	"context"
	"fmt"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/remediation"
)

// PauseReason returns the PauseText of the present pause, or "" if changes are not paused.
func (f *Fleet) PauseReason(ctx context.Context) (string, error) {
	p, on, err := f.Store.Pause.Get(ctx)
	if err != nil || !on {
		return "", err
	}
	return PauseText(p), nil
}

// PauseText says why changes are paused, who paused them, and how to resume.
func PauseText(p store.Pause) string {
	text := fmt.Sprintf("by %s since %s", p.By, p.At.Local().Format("2006-01-02 15:04"))
	if p.Reason != "" {
		text = p.Reason + " (" + text + ")"
	}
	return text + "; " + remediation.EndPause.String()
}
