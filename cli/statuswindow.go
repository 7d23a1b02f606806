package cli

import (
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/text/window"
)

// windowDoc is a Spec's update window in JSON, with its current opening, or else the next one.
type windowDoc struct {
	Text   string  `json:"text"`
	Opens  *string `json:"opens"`
	Closes *string `json:"closes"`
}

// windowInUse returns nil if a Spec has no window, or if the controller does not use it until a person has acted.
func windowInUse(s *controllerv1.SpecState) *window.Window {
	if s.GetDestroyed() || s.GetRecovered() || s.GetWindowStoppedBy() != 0 || s.GetFailedGoal() != nil {
		return nil
	}
	w, _ := window.Parse(s.GetWindow()) // the controller has accepted any text that is not empty
	return w
}

func windowJSON(fleet *controllerv1.StatusResponse, s *controllerv1.SpecState) *windowDoc {
	w := windowInUse(s)
	if w == nil {
		return nil
	}
	opens, closes := w.Next(terminal.Time(fleet.GetAt()))
	return &windowDoc{w.String(), terminal.TimeOrNull(opens), terminal.TimeOrNull(closes)}
}

func (sc statusScreen) showWindow(s *controllerv1.StatusResponse) {
	w := windowInUse(s.GetSpecState())
	if w == nil {
		return
	}
	text := "The maintenance window "
	if name := problem.NameAmongSeveral(s); name != "" {
		text += "of Spec " + name + " "
	}
	sc.term.Printf("\n%s\n", sc.term.Wrap(text+w.Describe(terminal.Time(sc.status.GetAt()))+".", 0))
}
