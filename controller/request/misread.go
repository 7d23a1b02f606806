package request

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// warnOfMisread adds a warning for each value of a stored Spec that does not mean what was written.
func warnOfMisread(sp *spec.Spec, p *homelabv1.Plan) {
	for _, f := range sp.Misread {
		text := "the stored Spec does not mean what it says\n" + f.String() + ", and apply the file"
		p.Notes = append(p.Notes, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_WARNING, Cause: homelabv1.Cause_CAUSE_OTHER, Text: text})
	}
}
