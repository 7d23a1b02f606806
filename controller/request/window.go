package request

import (
	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// noteWindow says in the plan that sets a window how its text was read.
func (pl *Planner) noteWindow(req Request, w fleet.State, p *homelabv1.Plan) {
	window := req.Spec.Window
	if window == nil || !req.StoresSpec(p) {
		return
	}
	if last := w.Specs.Own.Complete; last != nil && last.Window.String() == window.String() {
		return
	}
	text := "the update window " + window.Describe(pl.fleet.Now())
	p.Notes = append(p.Notes, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Cause: homelabv1.Cause_CAUSE_OTHER, Text: text})
}
