package plan

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// A restore and a new cluster have two phases: the first discards the cluster, and the second is an apply. The first cannot be undone,
// so the second is planned in advance, and an obstacle there refuses both.

// SecondPhase returns the expected input of the apply that follows first, a plan that discards the cluster.
func SecondPhase(st *assess.State, seen assess.Observed, first *homelabv1.Plan) (assess.Desired, assess.Observed) {
	want := st.Desired
	op := want.Operation
	want.Operation = nil
	want.AsksForNames = true
	want.Escalate = false
	want.Destroy = maps.Clone(want.Destroy)
	delete(want.Destroy, want.Spec.Name)
	delete(want.Destroy, op.OtherSpec)

	want.DiscardedFor = ""
	want.Unmanaged = nil
	want.Cluster = nil
	if op.Is(assess.OpRestore) {
		want.Cluster = &homelabv1.ClusterRecord{Restoring: op.Snapshot.GetName(), Restoration: &homelabv1.Restoration{Snapshot: op.Snapshot, Hosts: op.SnapshotOn}}
	}
	want.Guests = maps.Clone(want.Guests)
	for name, rec := range want.Guests {
		if rec.Lifecycle().InCluster() && !want.GuestsOfOtherSpecs[name] {
			_ = records.MarkClusterDiscarded(&rec) // that change refuses nothing
			want.Guests[name] = rec
		}
	}

	seen = withKubernetesDown(seen)
	for _, s := range first.GetSteps() {
		switch s.GetAction() {
		case homelabv1.Action_ACTION_CLEAN:
			assumeK3sRemoved(seen, st.Guest(s.GetGuest()))
		case homelabv1.Action_ACTION_DESTROY:
			assumeVMGone(seen, st.Guest(s.GetGuest()), s.GetKept().GetSlot())
		case homelabv1.Action_ACTION_DETACH: // these disks will wait in a placeholder VM, so they do not count as missing
			rec := want.Guests[s.GetGuest()]
			rec.ReleaseDisks(s.GetSlots())
			want.Guests[s.GetGuest()] = rec
		default:
		}
	}
	return want, seen
}

// findPhaseObstacles returns the notes that say why a node would not come back after first, a plan that discards the cluster.
func findPhaseObstacles(st *assess.State, seen assess.Observed, first *homelabv1.Plan) []*homelabv1.Note {
	if own := Obstacles(first); len(own) > 0 { // the run would end between the phases
		return own
	}

	want, seen := SecondPhase(st, seen, first)
	second := decide.All(assess.Of(want, seen, st.Now))
	hasCluster := slices.ContainsFunc(second.Decisions, func(d *decide.Decision) bool { return d.Joins() && !d.Blocked.Blocks() })
	if hasCluster && st.Desired.DiscardedFor != "" {
		return nil // the first phase has begun, so a refusal would only keep the other nodes down
	}

	var joins []*homelabv1.Note
	keptOut := map[string]bool{}
	for _, d := range second.Decisions {
		switch g := d.Guest; {
		case g == nil || !keepsNodeOut(d, first):
		case d.Kind == decide.Join && d.Blocked.Blocks():
			joins = append(joins, d.Blocked.Note(g.Name, g.Want.Host))
		default:
			keptOut[g.Name] = true
		}
	}
	causes := slices.DeleteFunc(sortNotes(second.Notes), func(n *homelabv1.Note) bool {
		offersArchive := n.GetCause() == homelabv1.Cause_CAUSE_HAS_BACKUP && !want.OutageAssumed // a rehearsal has lost nothing
		explains := blocker.IsObstacle(n.GetKind()) || offersArchive
		return !explains || !keptOut[n.GetGuest()]
	})

	// The joins depend on all servers, and a guest that is still to be started cannot be checked yet.
	if len(causes) > 0 || slices.ContainsFunc(first.GetSteps(), startsVM) {
		return causes
	}
	return joins[:min(len(joins), 1)]
}

// keepsNodeOut reports whether a decision of the second phase keeps a node out of the cluster. Other changes can wait. A VM that the
// first phase leaves alone does not count, because that phase has warned of it.
func keepsNodeOut(d *decide.Decision, first *homelabv1.Plan) bool {
	g := d.Guest
	lacksDisk := len(g.Disks().Lacking()) > len(g.Disks().Waiting())
	isHindered := blocker.IsObstacle(d.Blocked.Kind) || (d.Joins() && lacksDisk)
	if !isHindered || !g.Want.IsK3sNode() || !g.HostInService() {
		return false
	}

	own := xslices.Filter(first.GetSteps(), func(s *homelabv1.Step) bool { return s.GetGuest() == g.Name })
	switch {
	case g.VM == nil:
		return true
	case len(own) == 0:
		return false
	case d.Kind == decide.Nothing:
		return d.Blocked.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED && !slices.ContainsFunc(own, startsVM)
	}
	return d.Kind == decide.Attach || d.Kind == decide.Mount || d.Joins()
}

func startsVM(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Starts }

// Obstacles returns the notes of a plan that say what is refused, skipped or awaited.
func Obstacles(p *homelabv1.Plan) []*homelabv1.Note {
	return xslices.Filter(p.GetNotes(), func(n *homelabv1.Note) bool { return blocker.IsObstacle(n.GetKind()) })
}

// RefuseDiscard replaces a plan that discards the cluster with a refusal. It joins the obstacles in one note, because hlctl
// reports only the first note of such a plan.
func RefuseDiscard(p *homelabv1.Plan, obstacles []*homelabv1.Note) {
	joined := blocker.Skipped("").Note("", "")
	for _, n := range obstacles {
		joined.Text = human.Join("\n", joined.GetText(), human.Join(": ", n.GetGuest(), n.GetText()))
		joined.WaysOut = append(joined.WaysOut, n.GetWaysOut()...)
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED {
			joined.Kind = n.GetKind()
		}
	}
	joined.Text = "the cluster could not be rebuilt: " + joined.GetText()
	Refuse(p, joined)
}
