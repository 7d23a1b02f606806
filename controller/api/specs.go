package api

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// parseRequestSpec parses the Spec of a request, and checks that it takes nothing from another Spec.
func (s *Service) parseRequestSpec(ctx context.Context, req request.Request) (*spec.Spec, error) {
	sp, err := specs.Parse(req.File, req.Text)
	if err != nil {
		return nil, err
	}
	if named := rpc.SpecOf(ctx); named != "" && named != sp.Name && named != sp.Was {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "nothing was changed: %s is Spec %s, not %s; leave out --spec, or name the right file with -f", sp.File, sp.Name, named)
	}
	mem, err := s.Fleet.ReadRecords(ctx, sp)
	if err != nil {
		return nil, err
	}
	return sp, mem.Specs.CheckTakeover(sp, req.Options.Op == nil)
}

// specToUse returns the Spec of a call that changes something or gives access. It refuses a default that somebody else has
// moved.
func (s *Service) specToUse(ctx context.Context, guests ...string) (*specs.Spec, error) {
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}
	caller, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return nil, err
	}

	meansDefault := rpc.SpecOf(ctx) == "" && len(guests) == 0
	if meansDefault && caller.Role != pki.RoleViewer {
		if err := set.CheckDefaultUnchanged(caller.String()); err != nil {
			return nil, err
		}
	}
	return set.Choose(rpc.SpecOf(ctx), guests...)
}

// changesOneSpec reports whether a request is part of a command that changes one Spec. A plain plan only shows, and a drain
// covers all Specs.
func changesOneSpec(in planFields, op *assess.Operation) bool {
	if op != nil {
		return !op.Maintains(op.Host)
	}
	planned, onlyPlans := in.(*controllerv1.PlanRequest)
	return !onlyPlans || planned.GetToConfirm()
}

// storedSpec returns the Spec of a request that carries none. Only an apply gets the Spec as it was written, and assigns new values.
func (s *Service) storedSpec(ctx context.Context, in planFields, op *assess.Operation) (*spec.Spec, error) {
	guests := op.NamedGuests()
	if op.Is(assess.OpFree) {
		for _, vmid := range op.VMsToFree() {
			guests = append(guests, s.Fleet.GuestsRetainedIn(op.Host, vmid)...)
		}
	}
	choose := s.Fleet.ChooseSpec
	if changesOneSpec(in, op) {
		choose = s.specToUse
	}

	chosen, err := choose(ctx, guests...)
	switch {
	case err != nil:
		return nil, err
	case chosen.Complete == nil:
		return nil, specs.ErrNone
	case op == nil:
		return chosen.Written, nil
	}
	return chosen.Complete, nil
}

// addSpecsOnHost makes an operation on a host cover all Specs that have guests there.
func (s *Service) addSpecsOnHost(ctx context.Context, req *request.Request) error {
	mem, err := s.Fleet.ReadRecords(ctx, req.Spec)
	if err != nil || len(mem.Others) == 0 {
		return err
	}

	host := req.Options.Op.Host
	all := mem.Specs.OnHost(host)
	var used []*specs.Spec
	for _, one := range all {
		onHost := func(name string) bool {
			rec := mem.Guests[name]
			return rec.Lifecycle().VM != records.VMDeleted && (one.Complete.Guests[name].Host == host || rec.Host == host)
		}
		if slices.ContainsFunc(one.Complete.GuestNames(), onHost) {
			used = append(used, one)
		}
	}
	if len(used) == 0 {
		used = all[:min(len(all), 1)]
	}

	for i, one := range used {
		if i == 0 {
			req.Spec = one.Complete
		} else {
			req.Then = append(req.Then, one.Complete)
		}
	}
	return nil
}

// addSpecToError makes the commands in an error name sp, if the fleet has several Specs. sp and err may be nil.
func (s *Service) addSpecToError(ctx context.Context, sp *spec.Spec, err error) error {
	if err == nil || sp == nil {
		return err
	}
	if set, setErr := s.Fleet.Specs(ctx); setErr == nil && set.HasSeveral() && set.ByName(sp.Name) != nil {
		return remediation.ForSpec(err, sp.Name)
	}
	return err
}
