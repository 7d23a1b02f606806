package show

import (
	"fmt"
	"maps"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/outline"
	lost "github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// DestructiveSteps returns the steps of a plan that destroy something, keyed by the VM, template or file.
func DestructiveSteps(p *homelabv1.Plan) map[string]*homelabv1.Step {
	found := map[string]*homelabv1.Step{}
	for _, s := range p.GetSteps() {
		switch {
		case !action.Destroys(s):
		case outline.IsImageStep(s):
			found[fmt.Sprint("image ", s.GetHost(), " ", s.GetVmid(), " ", s.GetStorage(), " ", s.GetImage(), " ", s.GetImageSha256())] = s
		default:
			found[fmt.Sprint(s.GetHost(), " ", s.GetVmid(), " ", s.GetGuest(), " ", s.GetAction() == homelabv1.Action_ACTION_FREE)] = s
		}
	}
	return found
}

// DestroysMore names the guests and images of which now destroys more than shown announced, or returns "". A guest
// for which shown waits counts as announced, because it may be recreated after the wait.
func DestroysMore(shown, now *homelabv1.Plan) string {
	announced := DestructiveSteps(shown)
	destroyed := DestructiveSteps(now)
	waits := AwaitedGuests(shown)
	maps.Copy(announced, DestructiveSteps(shown.GetNext().GetPreview()))
	maps.Copy(destroyed, DestructiveSteps(now.GetNext().GetPreview()))

	names := xslices.Without(now.GetNext().GetRecreates(), func(guest string) bool {
		return slices.Contains(shown.GetNext().GetRecreates(), guest)
	})
	for key, s := range destroyed {
		more := announced[key] == nil || lost.Unlisted(announced[key].GetLoss(), s.GetLoss()) != ""
		if more && !slices.Contains(waits, s.GetGuest()) {
			names = append(names, destroyedName(s))
		}
	}

	slices.Sort(names)
	return human.Enumerate(slices.Compact(names))
}

// AwaitedGuests returns the guests for which apply waits before it acts: their problem must last for a while, or somebody
// is working on them.
func AwaitedGuests(p *homelabv1.Plan) []string {
	var guests []string
	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_WAITING, homelabv1.NoteKind_NOTE_KIND_BUSY:
			if n.GetGuest() != "" {
				guests = append(guests, n.GetGuest())
			}
		}
	}
	return guests
}

// destroyedName names the guest, template or image that a step destroys.
func destroyedName(s *homelabv1.Step) string {
	switch {
	case s.GetGuest() != "" || !outline.IsImageStep(s):
		return s.GetGuest()
	case s.GetVmid() != 0:
		return outline.ImageObject(s) + " on " + s.GetHost()
	}
	return "image " + outline.ImageName(s) + " on " + s.GetHost()
}
