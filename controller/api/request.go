package api

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

var operations = map[controllerv1.OperationKind]assess.OperationKind{
	controllerv1.OperationKind_OPERATION_KIND_RECREATE:      assess.OpRecreate,
	controllerv1.OperationKind_OPERATION_KIND_DELETE:        assess.OpDelete,
	controllerv1.OperationKind_OPERATION_KIND_ADOPT:         assess.OpAdopt,
	controllerv1.OperationKind_OPERATION_KIND_START:         assess.OpStart,
	controllerv1.OperationKind_OPERATION_KIND_STOP:          assess.OpStop,
	controllerv1.OperationKind_OPERATION_KIND_RESTART:       assess.OpRestart,
	controllerv1.OperationKind_OPERATION_KIND_JOIN:          assess.OpJoin,
	controllerv1.OperationKind_OPERATION_KIND_REMOVE:        assess.OpRemove,
	controllerv1.OperationKind_OPERATION_KIND_REJOIN:        assess.OpRejoin,
	controllerv1.OperationKind_OPERATION_KIND_UNDO:          assess.OpUndo,
	controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT:      assess.OpSnapshot,
	controllerv1.OperationKind_OPERATION_KIND_DEFRAG:        assess.OpDefrag,
	controllerv1.OperationKind_OPERATION_KIND_CLEAR_ORPHANS: assess.OpClearOrphans,
	controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES:  assess.OpFetchImages,
	controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES:  assess.OpPruneImages,
	controllerv1.OperationKind_OPERATION_KIND_RESTORE:       assess.OpRestore,

	controllerv1.OperationKind_OPERATION_KIND_RECREATE_OUTDATED: assess.OpRecreateOutdated,
	controllerv1.OperationKind_OPERATION_KIND_UPGRADE:           assess.OpUpgrade,
	controllerv1.OperationKind_OPERATION_KIND_DRAIN:             assess.OpDrain,
	controllerv1.OperationKind_OPERATION_KIND_UNDRAIN:           assess.OpUndrain,

	controllerv1.OperationKind_OPERATION_KIND_DESTROY:        assess.OpDestroy,
	controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL:    assess.OpDestroy,
	controllerv1.OperationKind_OPERATION_KIND_FREE:           assess.OpFree,
	controllerv1.OperationKind_OPERATION_KIND_FORGET_CLUSTER: assess.OpForgetCluster,
}

// parseOperation checks an operation, and translates it for the planner. It returns nil for a plain apply.
func parseOperation(op *controllerv1.Operation) (*assess.Operation, error) {
	if op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_UNSPECIFIED {
		return nil, nil //nolint:nilnil // no operation is the usual case
	}
	if op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_RESTORE_FILES {
		return parseFilesRequest(op.GetFiles())
	}
	kind, ok := operations[op.GetKind()]
	if !ok {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "unknown operation %d", op.GetKind())
	}

	ofFleet := []assess.OperationKind{
		assess.OpSnapshot, assess.OpRestore, assess.OpClearOrphans, assess.OpFetchImages, assess.OpPruneImages, assess.OpRecreateOutdated, assess.OpUpgrade, assess.OpDestroy, assess.OpForgetCluster,
		assess.OpDefrag, assess.OpFree,
	}
	host := kind == assess.OpDrain || kind == assess.OpUndrain
	if host && op.GetHost() == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: name a host; %v", kind, remediation.Hosts.See())
	}

	switches := kind == assess.OpStart || kind == assess.OpStop
	if everyone := switches && op.GetAll(); everyone {
		return &assess.Operation{Kind: kind, Everyone: true}, nil
	}
	if namesNone := op.GetGuest() == "" && len(op.GetGuests()) == 0; namesNone && !host && !slices.Contains(ofFleet, kind) {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: name a guest; %v", kind, remediation.Guests.See())
	}
	if len(op.GetGuests()) > 0 && !switches && kind != assess.OpRestart {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s takes one guest at a time", kind)
	}

	out := &assess.Operation{
		Kind: kind, Guest: op.GetGuest(), Guests: uniqueNames(op.GetGuests()), Host: op.GetHost(), VMID: op.GetVmid(), VMIDs: op.GetVmids(), Images: op.GetImages(), Newest: op.GetNewest(),
		Version: op.GetK3SVersion(), Back: op.GetBack(), Migrate: op.GetMigrate(), WithoutQuorum: op.GetWithoutQuorum(), Despite: op.GetDespite(),
		All: op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL, Force: op.GetForce() && kind == assess.OpRestart,
	}
	out.DataDisks = op.GetDataDisks() || out.All
	if op.GetSnapshot() != "" {
		out.Snapshot = &homelabv1.Snapshot{Name: op.GetSnapshot()}
	}
	return out, nil
}

// planFields are the fields that PlanRequest and ApplyRequest share.
type planFields interface {
	GetSpec() []byte
	GetSpecName() string
	GetOperation() *controllerv1.Operation
	GetDestroy() []string
	GetNoRestart() bool
	GetIgnoreBudgets() []string
	GetSshKeys() []string
	GetPrune() bool
	GetTakeOver() []string
}

// parseRequest checks a request, and translates it for the Planner. Without a Spec, it uses a stored one.
func (s *Service) parseRequest(ctx context.Context, in planFields, waitPolicy fleet.WaitPolicy) (request.Request, error) {
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return request.Request{}, err
	}
	expandPools(set, in.GetOperation())

	if isMaintenance(in.GetOperation()) {
		return s.translateMaintenance(ctx, in, waitPolicy)
	}
	if archiveOperations[in.GetOperation().GetKind()] != "" {
		return s.translateArchiveOperation(ctx, in.GetOperation())
	}
	op, err := parseOperation(in.GetOperation())
	if err != nil {
		return request.Request{}, err
	}

	req := request.Request{
		File: in.GetSpecName(), Text: in.GetSpec(), AllPhases: true, KeepsDefault: rpc.SpecOf(ctx) != "", WaitPolicy: waitPolicy,
		Options: fleet.PlanOptions{
			Op: op, Destroy: setOf(in.GetDestroy()), NoRestart: in.GetNoRestart(), IgnoreBudgets: setOf(set.ExpandPools(in.GetIgnoreBudgets()...)),
			Escalate: op == nil, Prune: op == nil && in.GetPrune(), TakeOver: in.GetTakeOver(),
		},
	}

	if len(req.Text) > 0 {
		if req.Spec, err = s.parseRequestSpec(ctx, req); err == nil {
			err = s.hideSecretChanges(ctx, &req)
		}
		req.Written = req.Spec
	} else {
		req.Spec, err = s.storedSpec(ctx, in, op)
	}
	if err == nil && !slices.Contains(in.GetTakeOver(), req.Spec.Name) { // that name means all guests, even if a pool has it too
		req.Options.TakeOver = set.ExpandPools(in.GetTakeOver()...)
	}

	if err == nil {
		err = s.completeSpec(ctx, &req, in.GetSshKeys())
	}
	if err == nil && op.Is(assess.OpUpgrade) && req.Spec.K3s != nil {
		req.Spec, err = s.Chooser.UpgradeSpec(ctx, req.Spec, op)
	}

	switch {
	case err != nil:
	case req.Options.Op == nil:
		req.Options.Inspection.K3s = s.inspectNodesToAdopt(ctx, req.Spec)
	case op == nil: // the apply begins with another stage, and its own plan is not shown
	case op.Maintains(op.Host):
		err = s.addSpecsOnHost(ctx, &req)
	case op.Kind == assess.OpAdopt:
		req.Options.Inspection.K3s = s.inspectForAdoption(ctx, req.Spec, op)
	case op.Kind == assess.OpRestore:
		if err := s.findSnapshot(ctx, req.Spec, op); err != nil {
			return req, err
		}
		req.Options.Inspection.K3s, err = s.inspectUnmanaged(ctx, req.Spec, op)
		return req, err
	case op.Kind == assess.OpSnapshot && op.Snapshot != nil:
		err = s.checkSnapshotName(ctx, req.Spec, op.Snapshot.GetName())
	}

	if err == nil && op != nil && len(op.Despite) > 0 && !op.Recreates() {
		err = s.checkDespite(ctx, op.Despite)
	}
	if err == nil && op.Is(assess.OpDrain) && req.Spec.Hosts[op.Host] != nil {
		req.Options.Inspection, err = s.inspectForDrain(ctx, op.Host, waitPolicy)
	}
	return req, err
}

// expandPools replaces the pools in an operation that takes several guests.
func expandPools(set *specs.Set, op *controllerv1.Operation) {
	switch op.GetKind() {
	case controllerv1.OperationKind_OPERATION_KIND_UPDATE, controllerv1.OperationKind_OPERATION_KIND_TEST_VOLUMES:
		op.Names = set.ExpandPools(op.GetNames()...)
	case controllerv1.OperationKind_OPERATION_KIND_START, controllerv1.OperationKind_OPERATION_KIND_STOP, controllerv1.OperationKind_OPERATION_KIND_RESTART:
		op.Guests = set.ExpandPools(op.GetGuests()...)
		if guests := set.ExpandPools(op.GetGuest()); guests[0] != op.GetGuest() {
			op.Guest = ""
			op.Guests = guests
		}
	default:
	}
}

// inspectForDrain asks what depends on a host. The planner does without that for a host that is off. Any other agent
// must answer.
func (s *Service) inspectForDrain(ctx context.Context, host string, waitPolicy fleet.WaitPolicy) (assess.Inspection, error) {
	found, err := s.Fleet.InspectWithRetries(ctx, fleet.Machines{Hosts: []string{host}}, waitPolicy)
	if err == nil && s.Fleet.IsInspectionIncomplete(host, found) {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "nothing was changed: the host agent of %s did not report whether Proxmox keeps its quorum without that host; %v",
			host, remediation.Status.See())
	}
	return found, err
}

// uniqueNames returns the names without repetitions, in their order.
func uniqueNames(names []string) (list []string) {
	for _, name := range names {
		if !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	return list
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
