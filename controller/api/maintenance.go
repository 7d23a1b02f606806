package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

func isMaintenance(op *controllerv1.Operation) bool {
	return op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_UPDATE || op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_REBOOT
}

// translateMaintenance translates an update or a reboot. The request covers all Specs, unless the call names one. Even then,
// the guests of all Specs are stopped with their host.
func (s *Service) translateMaintenance(ctx context.Context, in planFields, waitPolicy fleet.WaitPolicy) (request.Request, error) {
	var req request.Request
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return req, err
	}
	chosen, err := set.Choose(rpc.SpecOf(ctx))
	switch {
	case err != nil:
		return req, err
	case chosen.Complete == nil:
		return req, specs.ErrNone
	}

	var all, meant []*spec.Spec
	for _, one := range set.Managed() {
		byDefault := rpc.SpecOf(ctx) == "" && !one.Temporary()
		all = append(all, one.Complete)
		if byDefault || one == chosen {
			meant = append(meant, one.Complete)
		}
	}

	ask, err := maintenanceOf(in.GetOperation(), meant)
	if err != nil {
		return req, err
	}
	ask.Despite = in.GetOperation().GetDespite()
	if err := s.checkDespite(ctx, ask.Despite); err != nil {
		return req, err
	}
	ask.NoRestart = in.GetNoRestart()
	req.Options.NoRestart = in.GetNoRestart()

	last := func(host string) int {
		if s.Fleet.RunsController(host) {
			return 1
		}
		return 0
	}
	slices.SortFunc(ask.Hosts, func(a, b string) int { return cmp.Or(last(a)-last(b), strings.Compare(a, b)) })
	if len(ask.Hosts) == 0 {
		all = meant
	}

	req.WaitPolicy = waitPolicy
	req.Command = typedCommand(in, rpc.SpecOf(ctx))
	return s.Planner.WithStages(ctx, req, ask, all)
}

// checkDespite refuses a name in --despite unless it is an updated machine, a storage, a VM or a container. The machine
// may have left its Spec since its update.
func (s *Service) checkDespite(ctx context.Context, names []string) error {
	all, err := s.Fleet.Store.Maintenance.All(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		host := all[records.HostMachine(name)]
		hasRecord := all[records.Machine(name)].Run != 0 || all[records.GuestMachine(name)].Run != 0 || host.Run != 0 || len(host.Awaited) > 0
		if !hasRecord && !isAwaited(all, name) && !s.isStorageOrVMID(name) {
			return errdefs.Errorf(errdefs.ErrNotFound, "--despite: %s is not a storage, a VMID, or a machine whose update failed; %v", truncateName(name), remediation.Status.See())
		}
	}
	return nil
}

func isAwaited(all map[records.Machine]records.Maintenance, name string) bool {
	for _, m := range all {
		if slices.ContainsFunc(m.Awaited, func(a records.AwaitedVM) bool { return a.IsAmong([]string{name}) }) {
			return true
		}
	}
	return false
}

func (s *Service) isStorageOrVMID(name string) bool {
	for _, seen := range s.Fleet.Observer.All() {
		isStorage := slices.ContainsFunc(seen.Observation.GetStorages(), func(st *homelabv1.Storage) bool { return st.GetName() == name })
		isVMID := slices.ContainsFunc(seen.Observation.GetClusterVmids(), func(v *homelabv1.ClusterVmid) bool { return fmt.Sprint(v.GetVmid()) == name })
		if isStorage || isVMID {
			return true
		}
	}
	return false
}

// maintenanceOf sorts the names of an operation into guests and hosts. A name that both have means both.
func maintenanceOf(op *controllerv1.Operation, all []*spec.Spec) (plan.MaintenanceRequest, error) {
	ask := plan.MaintenanceRequest{Reboots: op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_REBOOT}
	ask.Everyone = len(op.GetNames()) == 0

	var guests, hosts []string
	for _, sp := range all {
		guests = append(guests, sp.GuestNames()...)
		for _, name := range sp.HostNames() {
			if sp.Hosts[name].Enabled {
				hosts = append(hosts, name)
			}
		}
	}
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))

	what := "guest or enabled host"
	if ask.Reboots {
		guests = nil
		what = "enabled host"
	}
	for _, name := range op.GetNames() {
		if !slices.Contains(guests, name) && !slices.Contains(hosts, name) {
			return ask, errdefs.Errorf(errdefs.ErrNotFound, "the Spec has no %s %s; %v", what, truncateName(name), remediation.Status.See())
		}
	}
	if ask.Reboots && ask.Everyone {
		return ask, errdefs.Errorf(errdefs.ErrInvalid, "reboot: name a host; %v", remediation.Hosts.See())
	}

	ask.Guests = slices.DeleteFunc(guests, func(name string) bool { return !ask.Everyone && !slices.Contains(op.GetNames(), name) })
	ask.Hosts = slices.DeleteFunc(hosts, func(name string) bool { return !op.GetAll() && !slices.Contains(op.GetNames(), name) })
	return ask, nil
}

// typedCommand returns the command of an update or a reboot.
func typedCommand(in planFields, specName string) *goal.Command {
	op := in.GetOperation()
	c := &goal.Command{Name: remediation.Update, Args: uniqueNames(op.GetNames()), Spec: specName}
	if op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_REBOOT {
		c.Name = remediation.RebootHost
	}
	if op.GetAll() {
		c.Args = append(c.Args, "--hosts")
	}
	if in.GetNoRestart() {
		c.Args = append(c.Args, "--no-restart")
	}
	return c
}

// maintenanceText returns an update or a reboot as it was typed, without hlctl.
func maintenanceText(req *controllerv1.ApplyRequest) string {
	op := req.GetOperation()
	words := []string{"update"}
	if op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_REBOOT {
		words = []string{"hosts reboot"}
	}

	names := op.GetNames()
	for _, name := range names[:min(len(names), maxAuditWord)] {
		words = append(words, truncateName(name))
	}
	if op.GetAll() {
		words = append(words, "--hosts")
	}
	for _, name := range op.GetDespite() {
		words = append(words, "--despite", truncateName(name))
	}
	if req.GetNoRestart() {
		words = append(words, "--no-restart")
	}
	return strings.Join(words, " ")
}
