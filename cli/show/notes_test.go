package show

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// planWithNotes returns a plan in which each guest is unchanged, and has a note whose command names the guest.
func planWithNotes(kind homelabv1.NoteKind, guests ...string) *homelabv1.Plan {
	p := &homelabv1.Plan{}
	for _, guest := range guests {
		n := &homelabv1.Note{Kind: kind, Guest: guest}
		n.Text, n.WaysOut = remediation.Textf("new image\n%v", remediation.Recreate.To("to apply it", guest)).Fields()
		p.Notes = append(p.Notes, n, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Guest: guest})
	}
	return p
}

func TestSharedNoteIsPrintedOnce(t *testing.T) {
	const info, refused = homelabv1.NoteKind_NOTE_KIND_INFO, homelabv1.NoteKind_NOTE_KIND_REFUSED
	differing := planWithNotes(info, "a", "b")
	differing.Notes = append(differing.Notes, &homelabv1.Note{Kind: info, Guest: "a", Text: "cordoned"})

	for _, c := range []struct {
		plan *homelabv1.Plan
		want string
	}{
		{planWithNotes(info, "a", "b"), "a, b note new image to apply it: hlctl guests recreate GUEST All 2 guests"},
		{differing, "a note cordoned a, b note new image to apply it: hlctl guests recreate GUEST All 2 guests"},
		{planWithNotes(info, "a"), "hlctl guests recreate a"},
		{planWithNotes(refused, "a", "b"), "hlctl guests recreate b nothing to do now, 2 refused."},
	} {
		var out strings.Builder
		printerTo(&out).Verbose(true).ShowPlan(c.plan, "")

		if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, c.want) {
			t.Errorf("plan = %q, want it to contain %q", got, c.want)
		}
		if text := c.plan.GetNotes()[0].GetText(); !strings.HasSuffix(text, "recreate a") {
			t.Errorf("the note for JSON = %q, want it to name its guest", text)
		}
	}
}
