package goal

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Blockers returns the notes of a plan that end an update or a reboot. What concerns one guest does not.
func Blockers(p *homelabv1.Plan) []*homelabv1.Note {
	return xslices.Without(p.GetNotes(), func(n *homelabv1.Note) bool {
		kind := n.GetKind()
		remark := kind == homelabv1.NoteKind_NOTE_KIND_UNCHANGED || kind == homelabv1.NoteKind_NOTE_KIND_INFO || kind == homelabv1.NoteKind_NOTE_KIND_WARNING
		return remark || n.GetGuest() != ""
	})
}

// BlockedGuests returns the guests that a plan refuses, skips or waits for. The empty name stands for the cluster and the hosts.
func BlockedGuests(p *homelabv1.Plan) map[string]bool {
	guests := map[string]bool{}
	for _, n := range p.GetNotes() {
		if k := n.GetKind(); k == homelabv1.NoteKind_NOTE_KIND_REFUSED || k == homelabv1.NoteKind_NOTE_KIND_SKIPPED || k == homelabv1.NoteKind_NOTE_KIND_WAITING {
			guests[n.GetGuest()] = true
		}
	}
	return guests
}

// PostponedGuests returns the guests whose recreation p leaves to the next plan, because it first brings back other guests,
// or restores their VMs.
func PostponedGuests(p *homelabv1.Plan) []string {
	var guests []string
	for _, n := range p.GetNotes() {
		if n.GetCause() == homelabv1.Cause_CAUSE_ANOTHER_FIRST {
			guests = append(guests, n.GetGuest())
		}
	}
	return guests
}

// Obstacle returns the first thing that a plan skips or waits for, or "". Unlike a refusal, that may end by itself.
func Obstacle(p *homelabv1.Plan) string {
	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_WAITING:
			return human.Join(": ", n.GetGuest(), n.GetText())
		default:
		}
	}
	return ""
}
