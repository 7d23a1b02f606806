// What the dispatcher does for single actions is in this file. All else reads the table of actions.

package dispatch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// keepAttempts is how many attempts to get a guest well are remembered.
const keepAttempts = 20

// record is what is remembered of the guest that a step is for.
func (d *Dispatcher) record(ctx context.Context, s *homelabv1.Step, w fleet.State) (records.Guest, error) {
	if action.Of(s.GetAction()).ThroughServer() {
		return d.subject(s)
	}
	switch s.GetAction() {
	case homelabv1.Action_ACTION_DESTROY:
		if d.purges(s.GetGuest()) {
			return d.deleted(s, w)
		}
		return d.remembered(s)
	case homelabv1.Action_ACTION_CREATE:
		return d.prepare(ctx, s)
	case homelabv1.Action_ACTION_ROLLBACK:
		return d.halfBuilt(s)
	case homelabv1.Action_ACTION_ADOPT:
		if s.GetVmid() == 0 || s.GetUuid() == "" {
			return records.Guest{}, errdefs.Errorf(errdefs.ErrRefused, "a VM without VMID and uuid cannot be adopted, because homelab could not recognise it later")
		}
		if s.GetWas() != "" {
			return d.renamed(ctx, s)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.adopted(s), nil
	default:
		return d.remembered(s)
	}
}

// fill adds to a request what the agent needs for this action beside the guest.
func (d *Dispatcher) fill(ctx context.Context, s *homelabv1.Step, w fleet.State, rec records.Guest, req *agentv1.RunRequest) (err error) {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_CREATE:
		h := req.GetWant().GetHardware()
		h.DataDisks = slices.DeleteFunc(h.GetDataDisks(), func(disk *homelabv1.Disk) bool { return slices.Contains(s.GetSlots(), disk.GetSlot()) })
		err = d.madeOf(s, rec, req.GetWant())
		d.keepFound(s, rec, h)
	case homelabv1.Action_ACTION_CHANGE:
		err = d.settings(ctx, s, req)
	case homelabv1.Action_ACTION_ADOPT:
		if s.GetWas() != "" {
			rec.Name = s.GetWas()
			req.Renamed = d.fleet.Signer.Identity(rec)
		}
	case homelabv1.Action_ACTION_MIGRATE:
		req.Destination, err = d.destination(s)
	case homelabv1.Action_ACTION_INIT:
		err = d.init(ctx, s, req)
	case homelabv1.Action_ACTION_RESTORE:
		err = d.restore(ctx, s, req)
	case homelabv1.Action_ACTION_JOIN:
		err = d.join(ctx, s, req)
		d.withholdManifests(s.GetGuest(), req.GetK3S())
	case homelabv1.Action_ACTION_STOP:
		req.Force = d.force(s, w)
	case homelabv1.Action_ACTION_UPDATE, homelabv1.Action_ACTION_CHECK:
		req.ListsDeletes = true
		err = d.update(ctx, s, req)
	case homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_ATTACH:
		switch {
		case s.GetKept() == nil:
			err = d.holder(ctx, s, req)
		case s.GetAction() == homelabv1.Action_ACTION_ATTACH:
			err = d.bringBack(ctx, s, req)
		default:
			err = d.keeper(ctx, s, req)
		}
	case homelabv1.Action_ACTION_DESTROY:
		req.DataDisks = d.dataDisks(s.GetGuest(), append(slotsOf(rec.DataDisks), s.GetSlots()...))
		req.Named, req.Purge = d.named(s.GetGuest()), d.state.Request.Op.Deletes()
		if err = d.remadeOf(s, rec, req.GetWant()); err == nil && s.GetKept() != nil {
			err = d.keeper(ctx, s, req)
		}
	case homelabv1.Action_ACTION_SAVE:
		// It changes nothing in the VM; the agent checks what the later steps need.
		req.DataDisks = d.dataDisks(s.GetGuest(), append(slotsOf(rec.DataDisks), d.stepOf(s.GetGuest(), homelabv1.Action_ACTION_DETACH).GetSlots()...))
		req.Named, req.Purge = d.named(s.GetGuest()), d.state.Request.Op.Deletes()
		err = errors.Join(d.remadeOf(s, rec, req.GetWant()), d.rejoins(s, req))
	case homelabv1.Action_ACTION_ROLLBACK:
		// Asked for by name, also what a person left of it when he removed the VM.
		req.Named = d.state.Request.Op != nil && d.state.Request.Op.Kind == plan.OpClearOrphans
	case homelabv1.Action_ACTION_SOAK:
		err = d.soak(s, req)
	default:
	}
	return err
}

// imageStep fills in everything that an agent needs for a step about an image.
func (d *Dispatcher) imageStep(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	if s.GetAction() == homelabv1.Action_ACTION_PRUNE {
		return d.prune(s, req)
	}
	image, host := d.sp.Images[s.GetImage()], d.sp.Hosts[s.GetHost()]
	if image == nil || host == nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "image %s or host %s is not in the Spec", s.GetImage(), s.GetHost())
	}
	kind := "images"
	if image.Type == spec.ImageISO {
		kind = "iso"
	}
	req.ImagesStorage, _ = host.Storage(kind)
	if s.GetAction() == homelabv1.Action_ACTION_TEMPLATE {
		return d.template(s, image, host, req)
	}
	return d.fetch(ctx, s, image, req)
}

// Learned remembers what a step that ended well found out.
func (d *Dispatcher) Learned(ctx context.Context, s *homelabv1.Step, l *agentv1.Learned) error {
	if action.Of(s.GetAction()).Subject == action.Etcd {
		return d.snapshotTaken(ctx, s, l.GetSnapshot())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	guest := s.GetGuest()
	switch action.Of(s.GetAction()).Subject {
	case action.Image:
		return d.imageLearned(ctx, s, l)
	case action.OldDisk:
		if s.GetKept() != nil {
			return nil
		}
		_, err := d.write(ctx, guest, func(rec *records.Guest) error {
			rec.DataDisks, rec.Holder = nil, records.Holder{}
			return nil
		})
		return err
	case action.VM, action.Cluster, action.Etcd:
	}
	switch s.GetAction() {
	case homelabv1.Action_ACTION_ROLLBACK, homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_DRAIN:
		return nil
	case homelabv1.Action_ACTION_SOAK:
		return d.remember(ctx, guest, func(rec *records.Guest) { rec.BackAt = time.Time{} })
	case homelabv1.Action_ACTION_UNCORDON:
		return d.remember(ctx, guest, func(rec *records.Guest) { rec.Cordoned, rec.CordonManaged, rec.BackAt = false, false, d.fleet.Now() })
	case homelabv1.Action_ACTION_LABEL:
		return d.remember(ctx, guest, func(rec *records.Guest) {
			rec.NodeLabels, rec.NodeTaints = d.sp.Guests[guest].K3s.LabelList(), d.sp.Guests[guest].K3s.Taints
		})
	case homelabv1.Action_ACTION_UPDATE:
		d.soaked[guest] = l.GetSoaked()
		d.serverUpdated = d.serverUpdated || d.guests[guest].Role == spec.RoleServer
		return d.remember(ctx, guest, func(rec *records.Guest) {
			if d.updated(rec, d.sp.Guests[guest]); s.GetRestarts() {
				rec.BackAt = d.fleet.Now()
			}
		})
	case homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_HALT:
		d.markAway(guest)
	case homelabv1.Action_ACTION_LEAVE:
		d.markAway(guest)
		if _, known := d.guests[guest]; !known {
			return nil // the cluster held something of a guest that nobody remembers
		}
	case homelabv1.Action_ACTION_DESTROY:
		d.markAway(guest)
		d.fleet.Tracker.Forget(guest)
		if d.purges(guest) && d.guests[guest].Keeper.UUID == "" { // a kept disk sets up the network by the MACs
			delete(d.guests, guest)
			return d.fleet.Store.Guests.Forget(ctx, d.lock, guest)
		}
		return nil
	case homelabv1.Action_ACTION_CREATE:
		d.made[guest] = true
		// It keeps its uuid: what was seen of the VM before is not of this one.
		d.fleet.Tracker.Forget(guest)
	case homelabv1.Action_ACTION_ATTACH:
		if s.GetKept() != nil {
			return nil // whose disk it is was remembered before the step
		}
		if _, known := d.guests[guest]; !known || d.guests[guest].UUID == "" && d.sp.Guests[guest] == nil {
			return nil // an empty holder of a guest that is gone
		}
	default:
	}
	g := d.guests[guest].AsCreated(d.sp.Guests[guest])
	// What a member that only started again has of the CA may be older than a rotation.
	returned := d.guests[guest].Joined && !d.made[guest] && d.cluster.GetCaHash() != ""
	_, err := d.write(ctx, guest, func(rec *records.Guest) error {
		if s.GetAction() == homelabv1.Action_ACTION_ADOPT && s.GetWas() == "" {
			*rec = d.adopted(s)
		}
		if joins(s) && !rec.Joined && g != nil {
			d.joined(rec, g)
		}
		learn(rec, s.GetAction(), l, g != nil && g.IsMember(), d.fleet.Now())
		if action.Of(s.GetAction()).Subject == action.VM && rec.UUID == s.GetUuid() {
			rec.Host = s.GetHost() // Proxmox may have moved it since
		}
		if s.GetAction() == homelabv1.Action_ACTION_MIGRATE {
			rec.MovedFrom, rec.Host = rec.Host, s.GetTarget()
		}
		switch s.GetAction() {
		case homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_CHANGE:
			d.applied(s, rec, false)
		case homelabv1.Action_ACTION_DETACH:
			if s.GetRestarts() {
				rec.Release(s.GetSlots())
			}
		case homelabv1.Action_ACTION_ATTACH:
			if g := d.sp.Guests[guest]; g != nil {
				rec.Attach(s.GetSlots(), fleet.DataDisks(d.sp, g))
			}
		case homelabv1.Action_ACTION_START:
			d.started[guest] = true
		case homelabv1.Action_ACTION_BOOT:
			if inside := change.Seen(rec.Inside, rec.Addresses, d.started[guest]); inside != nil {
				rec.Inside = inside
			}
		case homelabv1.Action_ACTION_ADOPT:
			if rec.Applied == nil {
				d.applied(s, rec, true)
			}
		default:
		}
		if s.GetAction() == homelabv1.Action_ACTION_STOP && !d.remade[guest] && !d.purges(guest) {
			rec.Resting = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	if was := s.GetWas(); was != "" {
		delete(d.guests, was)
		if err := d.fleet.Store.Guests.Forget(ctx, d.lock, was); err != nil {
			return err
		}
	}
	if joins(s) {
		delete(d.away, guest)
		if g != nil && g.IsServer() {
			d.servers = append(d.servers, guest)
		}
		if returned {
			return nil
		}
		return d.clusterSeen(ctx, l.GetCaHash())
	}
	return nil
}

// remember changes what is remembered of a guest, if anything is. d.mu is held.
func (d *Dispatcher) remember(ctx context.Context, guest string, change func(*records.Guest)) error {
	if _, known := d.guests[guest]; !known || d.sp.Guests[guest] == nil {
		return nil
	}
	_, err := d.write(ctx, guest, func(rec *records.Guest) error {
		change(rec)
		return nil
	})
	return err
}

// markAway notes that nobody can join through a guest any more. d.mu is held.
func (d *Dispatcher) markAway(guest string) {
	d.away[guest] = true
	d.servers = slices.DeleteFunc(d.servers, func(name string) bool { return name == guest })
}

// learn writes what a step found out into the guest's record.
func learn(rec *records.Guest, a homelabv1.Action, l *agentv1.Learned, member bool, now time.Time) {
	if len(l.GetMacs()) > 0 {
		rec.MACs = l.GetMacs()
	}
	if len(l.GetHostKeys()) > 0 {
		rec.HostKeys = l.GetHostKeys()
	}
	if l.GetMachineId() != "" {
		rec.MachineID = l.GetMachineId()
	}
	if found := fleet.PlainAddresses(l.GetAddresses()); len(found) > 0 {
		rec.Addresses = found
	}
	if l.GetImageSha256() != "" {
		rec.ImageSHA256 = l.GetImageSha256()
	}
	if l.GetCdromSha256() != "" {
		rec.CDROMSHA256 = l.GetCdromSha256()
	}
	ready := action.Of(a).Joins
	rec.Joined = rec.Joined || ready
	switch a {
	case homelabv1.Action_ACTION_BOOT:
		ready = !member
	case homelabv1.Action_ACTION_START:
		rec.Resting = false
	case homelabv1.Action_ACTION_VERIFY:
		rec.Unverified = false
	case homelabv1.Action_ACTION_SAVE:
		rec.SavedConfig, rec.SavedAt, rec.Volumes = string(l.GetConfig()), now, nil
		for _, v := range l.GetVolumes() {
			rec.Volumes = append(rec.Volumes, v.GetVolid())
		}
	case homelabv1.Action_ACTION_LEAVE:
		rec.Joined, rec.Cordoned, rec.CordonManaged = false, false, false
	case homelabv1.Action_ACTION_ATTACH:
		rec.Holder = records.Holder{}
	case homelabv1.Action_ACTION_ADOPT:
		rec.User = l.GetUser()
	default:
	}
	if !ready {
		return
	}
	rec.Recreating = false
	if rec.ReadyAt.IsZero() {
		rec.ReadyAt = now
	}
}

// Tried remembers an attempt to get a guest well, however it ended, unless it
// never was one: then the next one need not be harsher.
func (d *Dispatcher) Tried(ctx context.Context, s *homelabv1.Step, err error) error {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_RESUME, homelabv1.Action_ACTION_RESET, homelabv1.Action_ACTION_RESTART:
	default:
		return nil
	}
	for _, kind := range []error{errdefs.ErrUnavailable, errdefs.ErrBusy, errdefs.ErrRefused, errdefs.ErrNotFound, errdefs.ErrInvalid, context.Canceled} {
		if errors.Is(err, kind) {
			return nil
		}
	}
	_, changed := d.change(ctx, s.GetGuest(), func(rec *records.Guest) error {
		rec.Attempts = append(rec.Attempts, records.Attempt{Action: s.GetAction(), At: d.fleet.Now()})
		rec.Attempts = rec.Attempts[max(0, len(rec.Attempts)-keepAttempts):]
		return nil
	})
	return changed
}

func creates(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_CREATE }

// joins says whether a step makes a guest a member of the cluster.
func joins(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Joins }

// removesLearner is the step that removes what a join left in etcd, through a server on that host.
func removesLearner(guest, host string, generation int32) *homelabv1.Step {
	return &homelabv1.Step{
		Id: "takeback/" + host + "/" + guest, Action: homelabv1.Action_ACTION_ROLLBACK,
		Guest: guest, Host: host, Reason: "the etcd member of an unfinished join", Generation: generation,
	}
}

// remaking are the guests that a plan destroys and makes again.
func remaking(p *homelabv1.Plan) map[string]bool {
	destroyed, again := make(map[string]bool), make(map[string]bool)
	for _, s := range p.GetSteps() {
		switch s.GetAction() {
		case homelabv1.Action_ACTION_DESTROY:
			destroyed[s.GetGuest()] = true
		case homelabv1.Action_ACTION_CREATE:
			again[s.GetGuest()] = true
		default:
		}
	}
	maps.DeleteFunc(again, func(guest string, _ bool) bool { return !destroyed[guest] })
	return again
}
