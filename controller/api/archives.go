package api

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// archiveOperations are the operations on the guests of all Specs. Each Spec gets a run.
var archiveOperations = map[controllerv1.OperationKind]assess.OperationKind{
	controllerv1.OperationKind_OPERATION_KIND_TEST_VOLUMES:   assess.OpTest,
	controllerv1.OperationKind_OPERATION_KIND_BACK_UP_GUESTS: assess.OpBackUp,
}

// translateArchiveOperation checks a test or a backup, and finds the Specs that have its guests.
func (s *Service) translateArchiveOperation(ctx context.Context, in *controllerv1.Operation) (req request.Request, err error) {
	op := &assess.Operation{Kind: archiveOperations[in.GetKind()], Archives: &assess.ArchiveRequest{Names: in.GetNames(), Accept: in.GetAccept()}}
	if in.GetAccept() && len(in.GetNames()) == 0 {
		return req, errdefs.Errorf(errdefs.ErrInvalid, "name the volumes or guests whose new state you accept")
	}
	if err := s.refuseDuringPause(ctx); err != nil {
		return req, err
	}
	all, err := s.addressedSpecs(ctx)
	if err != nil {
		return req, err
	}

	var selected []*spec.Spec
	var known []string
	for _, sp := range all {
		names, err := s.listNames(ctx, sp, op)
		if err != nil {
			return req, err
		}
		known = append(known, names...)
		if op.Archives.Selects(names...) && (op.Is(assess.OpTest) || len(names) > 0) {
			selected = append(selected, sp)
		}
	}

	unknown := xslices.Without(in.GetNames(), func(name string) bool { return slices.Contains(known, name) })
	switch {
	case len(unknown) > 0 && op.Is(assess.OpTest):
		return req, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest or volume %s; %v", unknown[0],
			remediation.ListBackups.To("to see the volumes and their guests"))
	case len(unknown) > 0:
		return req, errdefs.Errorf(errdefs.ErrNotFound, "no guest was backed up, because %s is not a guest that backups.storage covers; %v", unknown[0],
			remediation.Guests.See())
	case len(selected) == 0:
		return req, specs.ErrNone
	}
	return request.Request{Spec: selected[0], Then: selected[1:], AllPhases: true, Options: fleet.PlanOptions{Op: op}}, nil
}

// addressedSpecs returns the Spec that the caller has named, or else all.
func (s *Service) addressedSpecs(ctx context.Context) (all []*spec.Spec, err error) {
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}
	for _, one := range set.Permanent() {
		if named := rpc.SpecOf(ctx) == "" || rpc.SpecOf(ctx) == one.Name; named && !one.Destroyed {
			all = append(all, one.Complete)
		}
	}
	return all, nil
}

// listNames returns the names in a Spec that the operation accepts.
func (s *Service) listNames(ctx context.Context, sp *spec.Spec, op *assess.Operation) (names []string, err error) {
	if op.Is(assess.OpBackUp) {
		return xslices.Filter(sp.GuestNames(), sp.BacksUp), nil
	}
	if len(op.Archives.Names) == 0 {
		return nil, nil
	}

	w, err := s.Fleet.Observe(ctx, sp, fleet.PlanOptions{}, true)
	if err != nil {
		return nil, err
	}
	st := s.Fleet.Assess(sp, w)
	for _, g := range st.Guests {
		names = append(names, st.NamesForTest(g)...)
	}
	return names, nil
}

// prepareArchives lists the backup storages before a plan that takes the newest archive. A viewer gets no plan about archives, because it
// wakes a storage, and may read files in a guest.
func (s *Service) prepareArchives(ctx context.Context, op *assess.Operation) error {
	if !op.Is(assess.OpRestoreFiles, assess.OpTest, assess.OpBackUp) {
		return nil
	}
	if caller, _ := rpc.PeerIdentity(ctx); caller.Role != pki.RoleAdmin {
		return errdefs.Errorf(errdefs.ErrDenied, "only an admin may make, test or restore backups")
	}

	if op.Is(assess.OpTest) || (op.Is(assess.OpRestoreFiles) && !op.Files.Undo) {
		ctx, cancel := context.WithTimeout(ctx, fleet.RequestedListTimeout)
		defer cancel()
		s.Watcher.RefreshArchives(ctx)
	}
	return nil
}
