package dispatch

import (
	"cmp"
	"context"
	"errors"
	"uuid"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// Request checks that a step may still be carried out, and returns everything that an agent needs for it.
func (d *Dispatcher) Request(ctx context.Context, s *homelabv1.Step) (*agentv1.RunRequest, error) {
	release, err := d.Release.waitForFiles(ctx, s) // first, because the checks must be fresh
	if err != nil {
		return nil, err
	}
	req, err := d.buildRequest(ctx, s)
	if req.GetK3S() != nil {
		req.K3S.Release = release
	}
	return req, err
}

func (d *Dispatcher) buildRequest(ctx context.Context, s *homelabv1.Step) (*agentv1.RunRequest, error) {
	req := &agentv1.RunRequest{Fence: d.run.fence, Step: s}
	switch action.Of(s.GetAction()).Subject {
	case action.Image:
		return req, d.fillImageStep(ctx, s, req)
	case action.OldDisk:
		if !action.VariantOf(s).OnRetainedDisk() { // data disks, which a person wants destroyed
			req.Named = true
			return req, d.disks.fillPlaceholder(s, req)
		}
		req.Named = d.run.state.Request.Op != nil // an apply frees only disks whose time is over
		return req, d.disks.fillRollbackDiskVM(s, req)
	case action.Host:
		_, err := d.preflight.checkStep(ctx, s)
		return req, err
	case action.VM, action.Cluster, action.Etcd:
	}
	if records.RenamesPlaceholder(s) {
		return req, d.disks.fillRename(s, req)
	}
	if s.GetVmRestore() != nil {
		req.Want = d.run.prepareVMRestore(ctx, s)
		if action.IsOfMove(s) || d.guests.get(s.GetGuest()).Move.Copy.Host != "" {
			return req, d.guests.write(ctx, records.RecordVMRestore(s))
		}
		return req, nil
	}

	w, err := d.preflight.checkStep(ctx, s)
	if err != nil {
		return nil, err
	}
	if s.GetAction() == homelabv1.Action_ACTION_RETIRE {
		d.run.fillRetirement(s, req)
		return req, nil
	}
	rec, err := d.recordStepStart(ctx, s, w)
	if err != nil {
		return nil, err
	}
	if req.Want, err = d.run.guestWant(rec); err != nil {
		return nil, err
	}

	if action.Of(s.GetAction()).ThroughServer() {
		return req, d.fillClusterStep(ctx, s, w, req)
	}

	req.HandOverVip = d.run.vipToHandOver(s, w)
	if d.run.needsAuthorization(s, rec) {
		req.AwaitsAuthorization = !d.run.authorizeHost(ctx, s, rec, req.GetWant())
	}
	err = d.fillGuestStep(ctx, s, w, rec, req)
	if want := req.GetK3S(); want != nil {
		want.RetriesCharts = d.run.retriesCharts()
	}
	if op := d.run.state.Request.Op; op != nil && op.DataDisks && d.run.StepOf(s.GetGuest(), homelabv1.Action_ACTION_DETACH) == nil {
		// They go with the VM, as the step's loss says.
		req.DataDisks = nil
		req.Want.Hardware.DataDisks = nil
	}
	return req, err
}

// recordStepStart stores what must be known before a step is sent. It returns the record by which the agent finds the step's VM.
func (d *Dispatcher) recordStepStart(ctx context.Context, s *homelabv1.Step, w fleet.State) (records.Guest, error) {
	b := records.StepInput{Now: d.run.fleet.Now(), UUID: uuid.NewV4().String(), NewMAC: d.macs.generate}
	switch {
	case isCreateStep(s):
		return d.creator.storeGuestRecord(ctx, s, b)
	case action.VariantOf(s).Renames():
		return d.guests.recordStepStart(ctx, s, b)
	}
	rec, err := d.subjects.recordForStep(s, w)
	if err == nil {
		_, err = d.guests.recordStepStart(ctx, s, b)
	}
	return rec, err
}

// fillClusterStep completes a step that a server carries out.
func (d *Dispatcher) fillClusterStep(ctx context.Context, s *homelabv1.Step, w fleet.State, req *agentv1.RunRequest) error {
	d.Cordons.fillRequest(s, w, req)
	d.tokens.addTo(ctx, req)
	if err := d.Workloads.fillRequest(ctx, s, req); err != nil {
		return err
	}
	if err := d.delegates.fillRequest(ctx, s, w, req); err != nil {
		return err
	}
	if s.GetAction() != homelabv1.Action_ACTION_LEAVE {
		return nil
	}
	req.KeepsPasswords = d.run.StepOf(s.GetGuest(), homelabv1.Action_ACTION_JOIN) != nil
	return d.Nodes.storeNodeSettings(ctx, req, w)
}

// fillGuestStep adds what the step's action needs besides the guest.
func (d *Dispatcher) fillGuestStep(ctx context.Context, s *homelabv1.Step, w fleet.State, rec records.Guest, req *agentv1.RunRequest) (err error) {
	guest := s.GetGuest()
	op := d.run.state.Request.Op

	switch s.GetAction() {
	case homelabv1.Action_ACTION_CREATE:
		err = d.creator.fillWant(s, rec, req.GetWant())
	case homelabv1.Action_ACTION_CHANGE:
		err = fillSettings(d.run, s, rec, d.guests.get(guest), req)
	case homelabv1.Action_ACTION_ADOPT:
		if action.VariantOf(s).Renames() {
			rec.Name = s.GetWas()
			req.Renamed = d.run.fleet.Signer.Identity(rec)
		} else if generation, ok := d.run.OlderCopyGeneration(s); ok || s.GetFormerVmid() != 0 {
			rec.Generation = generation
			rec.VMID = cmp.Or(s.GetFormerVmid(), rec.VMID)
			req.Renamed = d.run.fleet.Signer.Identity(rec)
		}
	case homelabv1.Action_ACTION_MIGRATE:
		req.Destination, err = migrationDestination(d.run, s)
	case homelabv1.Action_ACTION_INIT:
		err = d.initializer.fillInit(ctx, s, req)
	case homelabv1.Action_ACTION_RESTORE:
		err = d.initializer.fillRestore(ctx, s, req)
	case homelabv1.Action_ACTION_JOIN:
		req.ReturningTaints = d.Nodes.taintsUntilRestored(guest)
		err = d.joiner.fillRequest(ctx, s, req)
	case homelabv1.Action_ACTION_STOP:
		d.run.fillStop(s, w, req)
	case homelabv1.Action_ACTION_CLEAN:
		req.K3S, _ = k3sWant(d.run.sp, d.guests.all(), guest, nil) // for the install script; a guest that left the Spec has none
	case homelabv1.Action_ACTION_UPDATE, homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_TAKEOVER:
		err = d.updater.fillUpdate(ctx, s, req)
	case homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_ATTACH:
		switch {
		case !action.VariantOf(s).OnRetainedDisk():
			err = d.disks.fillPlaceholder(s, req)
		case s.GetAction() == homelabv1.Action_ACTION_ATTACH:
			err = d.disks.fillUndo(s, req)
		default:
			err = d.disks.fillRollbackDiskVM(s, req)
		}
	case homelabv1.Action_ACTION_DESTROY:
		req.DataDisks = d.disks.dataDisks(guest, append(slotsOf(rec.DataDisks), s.GetSlots()...))
		req.Named = d.run.isNamedForDestroy(guest)
		req.Purge = op.Deletes() || d.run.Purges(guest)
		req.RecreatesElsewhere = d.run.findNewHost(s) != ""
		if err = d.images.fillNextGeneration(s, rec, req.GetWant()); err == nil && action.VariantOf(s).OnRetainedDisk() {
			err = d.disks.fillRollbackDiskVM(s, req)
		}
	case homelabv1.Action_ACTION_SAVE:
		// A save changes nothing in the VM. The agent uses it to check what the later steps need.
		detached := d.run.StepOf(guest, homelabv1.Action_ACTION_DETACH).GetSlots()
		req.DataDisks = d.disks.dataDisks(guest, append(slotsOf(rec.DataDisks), detached...))
		req.Named = d.run.isNamedForDestroy(guest)
		req.Purge = op.Deletes() || d.run.Purges(guest)
		err = errors.Join(
			d.images.fillNextGeneration(s, rec, req.GetWant()),
			d.joiner.fillRejoinCheck(ctx, s, req),
			checkNewHostStorages(ctx, d.run, s, req.GetWant().GetIdentity()),
		)
	case homelabv1.Action_ACTION_ROLLBACK:
		// Named lets the agent also free the leftovers of a VM that a person removed.
		req.Named = op != nil && op.Kind == assess.OpClearOrphans
	case homelabv1.Action_ACTION_SOAK:
		err = d.updater.fillSoak(s, req)
	default:
	}
	return err
}

// fillImageStep fills in a fetch, a template or a prune.
func (d *Dispatcher) fillImageStep(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	if s.GetAction() == homelabv1.Action_ACTION_PRUNE {
		return d.images.fillPrune(s, req)
	}
	image := d.run.sp.Images[s.GetImage()]
	host := d.run.sp.Hosts[s.GetHost()]
	if image == nil || host == nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "image %s or host %s is not in the Spec", s.GetImage(), s.GetHost())
	}

	kind := "images"
	if image.Type == spec.ImageISO {
		kind = "iso"
	}
	req.ImagesStorage, _ = host.Storage(kind)

	if s.GetAction() == homelabv1.Action_ACTION_TEMPLATE {
		return d.images.fillTemplate(s, image, host, req)
	}
	return d.Fetches.fillRequest(ctx, s, image, req)
}

// migrationDestination returns where a guest migrates to, and how.
func migrationDestination(r *run, s *homelabv1.Step) (*homelabv1.Destination, error) {
	node := r.state.Hosts[s.GetTarget()].Observation.GetNodeName()
	if node == "" {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the Proxmox node name of host %q is unknown", s.GetTarget())
	}
	return &homelabv1.Destination{Node: node, Storages: s.GetStorages(), Unlink: s.GetSlots()}, nil
}
