package plan

import (
	"slices"
	"strconv"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/internal/remediation"
)

// guestOperations are the commands whose arguments are guests.
var guestOperations = map[remediation.Command]assess.OperationKind{
	remediation.Start: assess.OpStart, remediation.Stop: assess.OpStop, remediation.Restart: assess.OpRestart, remediation.Recreate: assess.OpRecreate,
	remediation.Delete: assess.OpDelete, remediation.Undo: assess.OpUndo, remediation.Adopt: assess.OpAdopt,
	remediation.Join: assess.OpJoin, remediation.Remove: assess.OpRemove, remediation.Rejoin: assess.OpRejoin,
}

// otherOperations are the other commands that need nothing but the stored Spec and the observations.
var otherOperations = map[remediation.Command]assess.OperationKind{
	remediation.RecreateOutdated: assess.OpRecreateOutdated, remediation.Snapshot: assess.OpSnapshot, remediation.Defrag: assess.OpDefrag, remediation.NewCluster: assess.OpForgetCluster,
	remediation.Undrain: assess.OpUndrain, remediation.PruneImages: assess.OpPruneImages, remediation.ClearOrphans: assess.OpClearOrphans,
}

// DesiredFor returns what the planner is asked when a person types the first step of a fix. It reports false for a step that
// runs no plan, or that needs more than want has: a snapshot, another release, a name that the person chooses.
func DesiredFor(want assess.Desired, w remediation.Fix) (assess.Desired, bool) {
	want.Escalate = true
	want.Prune = slices.Contains(w.Args, "--prune")
	want.Destroy = map[string]bool{}
	for _, name := range w.Flag("--destroy") {
		want.Destroy[name] = true
	}

	op := &assess.Operation{Kind: guestOperations[w.Command]}
	names := w.Names()
	switch {
	case w.Command == remediation.Apply:
		return want, true
	case w.Command == remediation.Upgrade && want.Spec.K3s != nil && names[0] == want.Spec.K3s.Version:
		want.Operation = &assess.Operation{Kind: assess.OpUpgrade, Version: names[0], Pinned: names[0], Back: slices.Contains(w.Args, "--back")}
		return want, true
	case w.Command == remediation.Update:
		want.Operation = &assess.Operation{Kind: assess.OpUpdate, Guests: names, Maintenance: &assess.MaintenanceStage{Despite: w.Flag("--despite")}}
		return want, len(names) > 0
	case slices.Contains(w.Args, "--all"):
		want.Operation = &assess.Operation{Kind: op.Kind, Everyone: true}
		return want, op.Kind != ""
	case slices.Contains(names, "NAME"):
		return want, false
	case op.Kind == "":
		op.Kind = otherOperations[w.Command]
	}

	switch {
	case op.Kind == assess.OpUndrain:
		op.Host = names[0]
	case len(names) == 1:
		op.Guest = names[0]
	default:
		op.Guests = names
	}
	for _, text := range w.Flag("--vmid") {
		vmid, _ := strconv.ParseInt(text, 10, 32) // the planner has written it
		op.VMID = int32(vmid)
	}

	want.Operation = op
	return want, op.Kind != ""
}
