package engine

import (
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// Request says what to plan. For Apply, it also says what was confirmed, and by whom.
type Request struct {
	Spec *spec.Spec // complete
	// Short is nil unless the Spec was written short.
	Short *Short
	// File and Text are the name and the content of the Spec's file. Text is empty for a stored Spec.
	File string
	Text []byte
	// Options hold the operation, if there is one, and the names whose destruction is confirmed.
	Options fleet.Request
	// KeepsDefault is true if the caller has named the Spec. Otherwise a Spec whose file is applied becomes the default.
	KeepsDefault bool
	// Then are the Specs for which the same operation on a host follows.
	Then []*spec.Spec
	// Agenda has the parts of an update or a reboot that follow.
	Agenda []plan.Part
	// AllParts includes the part that follows the plan, if there is one.
	AllParts bool

	// Digest identifies the plan that was confirmed.
	Digest string
	// Yes also confirms another plan, unless it destroys something unannounced. Without a Digest, it confirms any plan.
	Yes bool
	// NewSpec is the name of the Spec, if it is confirmed as a new one.
	NewSpec string
	// RenamesSpec is true if a person has confirmed that the Spec takes over the guests of one with another name.
	RenamesSpec bool
	// GoalID, By and What go into the record of each run.
	GoalID, By, What string

	continues  bool        // the request is a later part, or was resumed
	unattended bool        // no person has asked for the run
	stored     *store.Goal // the record from which the goal was resumed, or nil
}

// becomesDefault reports whether the request's Spec is the default once it is stored.
func (req Request) becomesDefault() bool {
	return len(req.Text) > 0 && !req.KeepsDefault && !req.ofSelftest()
}

func (req Request) ofSelftest() bool { return req.Spec.Name == spec.SelftestName }

// is reports whether the request is for one of the operations.
func (req Request) is(kinds ...assess.OperationKind) bool {
	return req.Options.Op != nil && slices.Contains(kinds, req.Options.Op.Kind)
}

// checkNames returns an error if the request names a guest that is neither in the Spec, nor recorded, nor seen with
// our mark.
func checkNames(sp *spec.Spec, w fleet.State) error {
	op := w.Request.Op
	switch {
	case op != nil && (op.Kind == assess.OpFetchImages || op.Kind == assess.OpDrain || op.Kind == assess.OpUndrain):
		return checkImagesAndHost(sp, op)
	case op != nil && op.Kind == assess.OpUndo:
		return nil // only the guest's old disk may be left
	}
	named := slices.Concat(op.On(), slices.Sorted(maps.Keys(w.Request.IgnoreBudgets)))
	i := slices.IndexFunc(named, func(name string) bool {
		_, remembered := w.Guests[name]
		return sp.Guests[name] == nil && !remembered
	})
	if i < 0 {
		return nil
	}
	names := sp.GuestNames()
	for name := range w.Guests {
		if sp.Guests[name] == nil && !w.Specs.OfAnother(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if op != nil && op.Kind == assess.OpAdopt {
		return errdefs.Errorf(errdefs.ErrNotFound, "the Spec has no guest %s; if your file has it, add -f homelab.yaml; to add the VM to the file first: hlctl import VMID -f homelab.yaml --write", named[i])
	}
	return errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s (there are %s); see: hlctl guests", named[i], strings.Join(names, ", "))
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
