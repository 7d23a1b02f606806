package action

import (
	"slices"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Variant tells apart the steps that share one action on the wire.
type Variant int

// The variants.
const (
	Plain             Variant = iota
	RenameVM                  // adopt: gives a guest's VM the guest's new name
	RenamePlaceholder         // adopt: does the same for a placeholder VM of the guest
	ReclaimVM                 // adopt: restores the access to a VM that is ours already
	RetainSystemDisk          // save, detach, destroy: moves the system disk to a placeholder VM
	RestoreSystemDisk         // attach: brings a retained system disk back
	FreeSystemDisk            // free: destroys a retained system disk, and no data disk
	RemoveLearner             // rollback: removes the etcd member of a failed join, and no VM
	StageK3s                  // fetch: copies the host's k3s release into a guest
)

// VariantOf returns the variant of a step of a plan. No other code reads the step's fields to find that out.
func VariantOf(s *homelabv1.Step) Variant {
	switch {
	case s.GetWas() != "" && s.GetHolderVmid() != 0:
		return RenamePlaceholder
	case s.GetWas() != "":
		return RenameVM
	case s.GetTakesBack():
		return ReclaimVM
	case s.GetKept() == nil:
		return Plain
	case s.GetAction() == homelabv1.Action_ACTION_ATTACH:
		return RestoreSystemDisk
	case s.GetAction() == homelabv1.Action_ACTION_FREE:
		return FreeSystemDisk
	}
	return RetainSystemDisk
}

// RequestedVariant is VariantOf for an agent. It also recognises RemoveLearner and StageK3s, which are in no plan.
func RequestedVariant(req *agentv1.RunRequest) Variant {
	info := Of(req.GetStep().GetAction())
	switch {
	case info.AlwaysDestroys && req.GetK3S() != nil:
		return RemoveLearner
	case info.Subject == Image && req.GetK3S().GetRelease() != nil:
		return StageK3s
	}
	return VariantOf(req.GetStep())
}

// Renames reports whether the step is a part of a guest's rename.
func (v Variant) Renames() bool { return v == RenameVM || v == RenamePlaceholder }

// OnRetainedDisk reports whether the step retains, restores or frees a system disk.
func (v Variant) OnRetainedDisk() bool {
	return v == RetainSystemDisk || v == RestoreSystemDisk || v == FreeSystemDisk
}

// AdoptsRestoredVM reports whether a plan adopts an older copy of a guest that is stopped.
func AdoptsRestoredVM(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool { return n.GetCause() == homelabv1.Cause_CAUSE_RESTORED })
}

// IsOfMove reports whether a step is part of a guest's move through the backup storage.
func IsOfMove(s *homelabv1.Step) bool {
	return s.GetTarget() != "" && s.GetAction() != homelabv1.Action_ACTION_MIGRATE && s.GetAction() != homelabv1.Action_ACTION_SNIPPET
}

// MovesGuests reports whether phases of a move through the backup storage follow a plan.
func MovesGuests(p *homelabv1.Plan) bool {
	return len(p.GetNext().GetMoves()) > 0 || p.GetNext().GetMoving() != ""
}
