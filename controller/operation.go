package controller

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

var operations = map[controllerv1.OperationKind]plan.OperationKind{
	controllerv1.OperationKind_OPERATION_KIND_RECREATE:      plan.OpRecreate,
	controllerv1.OperationKind_OPERATION_KIND_DELETE:        plan.OpDelete,
	controllerv1.OperationKind_OPERATION_KIND_ADOPT:         plan.OpAdopt,
	controllerv1.OperationKind_OPERATION_KIND_START:         plan.OpStart,
	controllerv1.OperationKind_OPERATION_KIND_STOP:          plan.OpStop,
	controllerv1.OperationKind_OPERATION_KIND_RESTART:       plan.OpRestart,
	controllerv1.OperationKind_OPERATION_KIND_JOIN:          plan.OpJoin,
	controllerv1.OperationKind_OPERATION_KIND_REMOVE:        plan.OpRemove,
	controllerv1.OperationKind_OPERATION_KIND_REJOIN:        plan.OpRejoin,
	controllerv1.OperationKind_OPERATION_KIND_UNDO:          plan.OpUndo,
	controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT:      plan.OpSnapshot,
	controllerv1.OperationKind_OPERATION_KIND_CLEAR_ORPHANS: plan.OpClearOrphans,
	controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES:  plan.OpFetchImages,
	controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES:  plan.OpPruneImages,
	controllerv1.OperationKind_OPERATION_KIND_RESTORE:       plan.OpRestore,

	controllerv1.OperationKind_OPERATION_KIND_RECREATE_OUTDATED: plan.OpRecreateOutdated,
	controllerv1.OperationKind_OPERATION_KIND_UPGRADE:           plan.OpUpgrade,
	controllerv1.OperationKind_OPERATION_KIND_DRAIN:             plan.OpDrain,
	controllerv1.OperationKind_OPERATION_KIND_UNDRAIN:           plan.OpUndrain,

	controllerv1.OperationKind_OPERATION_KIND_DESTROY:        plan.OpDestroy,
	controllerv1.OperationKind_OPERATION_KIND_FORGET_CLUSTER: plan.OpForgetCluster,
}

// operation is what a request asks for beside the Spec; nil for nothing.
func operation(op *controllerv1.Operation) (*plan.Operation, error) {
	if op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_UNSPECIFIED {
		return nil, nil //nolint:nilnil // no operation is the usual case
	}
	kind, ok := operations[op.GetKind()]
	if !ok {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this controller does not know operation %d, because it is older than hlctl; see: hlctl version", op.GetKind())
	}
	ofFleet := []plan.OperationKind{
		plan.OpSnapshot, plan.OpRestore, plan.OpClearOrphans, plan.OpFetchImages, plan.OpPruneImages, plan.OpRecreateOutdated, plan.OpUpgrade, plan.OpDestroy, plan.OpForgetCluster,
	}
	host := kind == plan.OpDrain || kind == plan.OpUndrain
	if host && op.GetHost() == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: name a host; see: hlctl hosts", kind)
	}
	if !slices.Contains(ofFleet, kind) && !host && op.GetGuest() == "" && len(op.GetGuests()) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: name a guest; see: hlctl guests", kind)
	}
	if len(op.GetGuests()) > 0 && kind != plan.OpStart && kind != plan.OpStop {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s takes one guest at a time", kind)
	}
	out := &plan.Operation{
		Kind: kind, Guest: op.GetGuest(), Guests: op.GetGuests(), Host: op.GetHost(), VMID: op.GetVmid(), Images: op.GetImages(), Newest: op.GetNewest(),
		Version: op.GetK3SVersion(), Back: op.GetBack(), Migrate: op.GetMigrate(), WithoutQuorum: op.GetWithoutQuorum(),
		DataDisks: op.GetDataDisks(),
	}
	if op.GetSnapshot() != "" {
		out.Snapshot = &homelabv1.Snapshot{Name: op.GetSnapshot()}
	}
	return out, nil
}

// wanted is the Spec that a request is about, and what it asks for beside. A request
// without a Spec is about the one that was applied last; last says so.
func (c *Controller) wanted(ctx context.Context, name string, text []byte, op *controllerv1.Operation, destroy []string) (sp *spec.Spec, ask fleet.Request, last bool, err error) {
	if ask.Op, err = operation(op); err != nil {
		return nil, ask, false, err
	}
	ask.Destroy = setOf(destroy)
	if last = len(text) == 0; last {
		sp, err = c.LastSpec(ctx)
	} else {
		sp, err = parseSpec(name, text)
	}
	switch {
	case err != nil:
		return nil, ask, last, err
	case sp == nil:
		return nil, ask, last, errdefs.Errorf(errdefs.ErrNotFound, "no Spec was applied yet; start with: hlctl apply -f homelab.yaml")
	case ask.Op != nil && ask.Op.Version != "" && sp.K3s != nil:
		sp, err = withVersion(sp, ask.Op)
	}
	if err == nil && ask.Op != nil && ask.Op.Kind == plan.OpRestore {
		err = c.findSnapshot(ctx, sp, ask.Op)
	}
	if err == nil && ask.Op != nil && ask.Op.Kind == plan.OpSnapshot && op.GetSnapshot() != "" {
		err = c.checkSnapshotName(ctx, sp, op.GetSnapshot())
	}
	return sp, ask, last, err
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// withVersion is a Spec with the version of k3s that a person asks for. The file stays as it is.
func withVersion(sp *spec.Spec, op *plan.Operation) (*spec.Spec, error) {
	if _, err := k3s.ParseVersion(op.Version); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	op.Pinned = sp.K3s.Version
	with, cluster := *sp, *sp.K3s
	cluster.Version, with.K3s = op.Version, &cluster
	return &with, nil
}

// known says whether the guests of an operation are in the Spec, remembered, or
// were seen as ours.
func known(sp *spec.Spec, w fleet.State) error {
	op := w.Request.Op
	switch {
	case op != nil && (op.Kind == plan.OpFetchImages || op.Kind == plan.OpDrain || op.Kind == plan.OpUndrain):
		return knownImages(sp, op)
	case op != nil && op.Kind == plan.OpUndo:
		return nil // only its old disk may be left of it
	case op != nil && op.Kind == plan.OpForgetCluster && w.ReplacedSpec(sp) != nil:
		return errdefs.Errorf(errdefs.ErrRefused, "the cluster that would be given up is of Spec %s, and this is %s; apply this one first: hlctl apply --new-spec %[2]s", w.LastSpec.Name, sp.Name)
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
		if sp.Guests[name] == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if op != nil && op.Kind == plan.OpAdopt {
		return errdefs.Errorf(errdefs.ErrNotFound, "the Spec has no guest %s; to add the VM to it: hlctl import VMID -f homelab.yaml --write, then the same command with -f homelab.yaml", named[i])
	}
	return errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s (there are %s); see: hlctl guests", named[i], strings.Join(names, ", "))
}

// knownImages says whether the images and the host of an operation are in the Spec.
func knownImages(sp *spec.Spec, op *plan.Operation) error {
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

// faultsError are the faults of a Spec. They quote it, so the audit only counts them.
type faultsError struct{ faults spec.Faults }

func (e *faultsError) Error() string { return e.faults.String() }

// parseSpec reads a Spec that was sent. Its error names all faults.
func parseSpec(name string, text []byte) (*spec.Spec, error) {
	if name == "" {
		name = "homelab.yaml"
	}
	sp, faults := spec.Parse(name, text)
	if len(faults) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%w", &faultsError{faults})
	}
	for _, g := range sp.GuestNames() {
		if files := sp.Guests[g].KeyFiles; len(files) > 0 {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: guests.%s.sshKeys: %s is a file, and its content was not sent; hlctl sends it", name, g, files[0])
		}
		if file := sp.Guests[g].CloudInitFile; file != "" {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: guests.%s.cloudInit: %s is a file, and its content was not sent; hlctl sends it", name, g, file)
		}
	}
	if sp.K3s != nil && len(sp.K3s.ManifestFiles) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: k3s.manifests: %s is a file, and its content was not sent; hlctl sends it", name, sp.K3s.ManifestFiles[0])
	}
	return sp, nil
}

func (c *Controller) plan(sp *spec.Spec, w fleet.State) *homelabv1.Plan {
	p := c.make(c.Want(sp, w), fleet.Seen(sp, w), c.Now())
	if w.Request.Op == nil && !w.Request.Heal {
		p.SpecChange = specChange(sp, w.LastSpec, w.Guests, c.Observer.All())
	}
	return p
}
