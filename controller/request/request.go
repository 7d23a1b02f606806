// Package request turns a request into the plan that a person confirms. It checks the request's names, observes and plans, and adds
// the cost of drains and a preview of later stages. It changes nothing on a host.
package request

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Request says what to plan. For Apply, it also says what was confirmed, and by whom.
type Request struct {
	Spec *spec.Spec // complete
	// Written is the parsed Text, or nil.
	Written *spec.Spec
	// Defaulting is nil unless the Spec was written short.
	Defaulting *Defaulting
	// CompleteSpec assigns the open values of Spec, unless it is nil. Tentative is true if those values were assigned before an earlier
	// stage brought guests back, which know better.
	CompleteSpec func(context.Context, *Request) error
	Tentative    bool
	// File and Text are the name and the content of the Spec's file. Text is empty for a stored Spec.
	File string
	Text []byte
	// Notes are added to the plan. They say, for example, which values of Text a viewer's plan does not compare.
	Notes []*homelabv1.Note
	// Options hold the operation, if there is one, and the names whose destruction is confirmed.
	Options fleet.PlanOptions
	// KeepsDefault is true if the caller has named the Spec. Otherwise a Spec whose file is applied becomes the default.
	KeepsDefault bool
	// Then are the Specs for which the same operation follows.
	Then []*spec.Spec
	// Stages has the stages of an update or a reboot that follow.
	Stages []plan.Stage
	// AllPhases includes the stage that follows the plan, if there is one.
	AllPhases bool

	// Digest identifies the plan that was confirmed.
	Digest string
	// Yes also confirms another plan, unless it destroys something unannounced. Without a Digest, it confirms any plan.
	Yes bool
	// NewSpec is the name of the Spec, if it is confirmed as a new one.
	NewSpec string
	// RenamesSpec is true if a person has confirmed that the Spec takes over the guests of one with another name.
	RenamesSpec bool
	// ID identifies the request while it runs. It is the GoalID, if there is one.
	ID string
	// GoalID, By and What go into the record of each run.
	GoalID, By, What string
	// Command is nil unless a person has asked for an update or a reboot.
	Command *goal.Command

	// WaitPolicy is zero for a request that only plans, and for one that no person waits for.
	WaitPolicy fleet.WaitPolicy

	Continues  bool       // the request is a later stage, or was resumed
	Unattended bool       // no person has asked for the run
	Stored     *goal.Goal // the record from which the goal was resumed, or nil
}

// BecomesDefault reports whether the request's Spec is the default once it is stored.
func (req Request) BecomesDefault() bool {
	return len(req.Text) > 0 && !req.KeepsDefault && !req.IsSelftest()
}

// UseStoredSpec makes the request continue with the stored Spec in place of its own.
func (req *Request) UseStoredSpec(sp *spec.Spec) {
	req.Spec = sp
	req.Written = nil
	req.Text = nil
	req.Defaulting = nil
	req.Tentative = false
}

// IsSelftest reports whether the request is about the Spec of hlctl selftest.
func (req Request) IsSelftest() bool { return req.Spec.Name == spec.SelftestName }

// Is reports whether the request is for one of the operations.
func (req Request) Is(kinds ...assess.OperationKind) bool {
	return req.Options.Op != nil && slices.Contains(kinds, req.Options.Op.Kind)
}

// StoresSpec reports whether the run of p stores the request's Spec: a person's apply, or the first stage of a goal that ends
// with one.
func (req Request) StoresSpec(p *homelabv1.Plan) bool {
	applyFollows := p.GetForgetsCluster() && p.GetNext() != nil
	applies := (req.Options.Op == nil && !req.PrecedesApply(p)) || applyFollows
	return applies && !req.Unattended && req.Stored == nil
}

// PrecedesApply reports whether p only brings guests back, and leaves the Spec to a later stage.
func (req Request) PrecedesApply(p *homelabv1.Plan) bool {
	return req.Is(assess.OpTakeBack) || len(action.RestoredGuests(p)) > 0
}

// NextCluster returns the record that replaces a forgotten cluster. For a restore, it names the snapshot that the next
// cluster starts with. Otherwise it is nil.
func (req Request) NextCluster() *homelabv1.ClusterRecord {
	if !req.Is(assess.OpRestore) {
		return nil
	}
	op := req.Options.Op
	return &homelabv1.ClusterRecord{
		Restoration: &homelabv1.Restoration{Id: rand.Text(), Snapshot: op.Snapshot, Hosts: op.SnapshotOn}, Restoring: op.Snapshot.GetName(),
		Id: op.NextCluster,
	}
}

// CheckNames returns an error if the request names a guest that is neither in the Spec, nor recorded, nor seen with
// our mark.
func CheckNames(sp *spec.Spec, w fleet.State) error {
	op := w.Request.Op
	switch {
	case op.Is(assess.OpFetchImages, assess.OpDrain, assess.OpUndrain):
		return checkImagesAndHost(sp, op)
	case op.Is(assess.OpUndo):
		return nil // only the guest's old disk may be left
	}

	takenOver := xslices.Without(w.Request.TakeOver, func(name string) bool { return name == sp.Name })
	named := slices.Concat(op.NamedGuests(), takenOver, slices.Sorted(maps.Keys(w.Request.IgnoreBudgets)))
	i := slices.IndexFunc(named, func(name string) bool {
		_, remembered := w.Guests[name]
		return sp.Guests[name] == nil && !remembered
	})
	if i < 0 {
		return nil
	}

	names := sp.GuestNames()
	for name := range w.Guests {
		if sp.Guests[name] == nil && !w.Specs.IsOwnedByOtherSpec(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	if op != nil && op.Kind == assess.OpAdopt {
		return errdefs.Errorf(errdefs.ErrNotFound, "the Spec has no guest %s; if your file has it, add -f homelab.yaml; %v",
			named[i], remediation.Import.To("to add the VM to the file first", "VMID", "-f", "homelab.yaml", "--write"))
	}
	return errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s (there are %s); %v", named[i], strings.Join(names, ", "), remediation.Guests.See())
}

// checkImagesAndHost returns an error if the Spec lacks an image or the host of an operation.
func checkImagesAndHost(sp *spec.Spec, op *assess.Operation) error {
	for _, name := range op.Images {
		if sp.Images[name] == nil {
			return errdefs.Errorf(errdefs.ErrNotFound, "there is no image %s in the Spec (there are %s)", name, strings.Join(sp.ImageNames(), ", "))
		}
	}
	if op.Host != "" && sp.Hosts[op.Host] == nil {
		return errdefs.Errorf(errdefs.ErrNotFound, "there is no host %s in the Spec (there are %s)", op.Host, strings.Join(sp.HostNames(), ", "))
	}
	return nil
}
