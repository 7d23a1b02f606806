package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/mark"
)

// guard looks once more, right before a step that takes something away, whether
// it may be carried out: the plan is as old as all that was done before. When the
// step is repeated so is the look for what stops a guest: meanwhile it may have got
// well, or be needed. Of others the own first attempt is what it would find; the
// agent compares identities each time. The world is what was seen, for steps that
// need it.
func (d *Dispatcher) guard(ctx context.Context, s *homelabv1.Step) (fleet.State, error) {
	d.mu.Lock()
	known := d.allowed[s.GetId()]
	d.mu.Unlock()
	i := action.Of(s.GetAction())
	if known && !i.StopsK3s || i.Check == action.NoCheck || d.fleet.Now().Sub(d.observed) < i.FreshFor {
		return d.state, nil
	}
	w, err := d.fleet.Observe(ctx, d.sp, d.state.Request, true)
	if err != nil {
		return fleet.State{}, err
	}
	if err := ctx.Err(); err != nil {
		return fleet.State{}, err
	}
	blocked := plan.Blocked
	if known {
		blocked = plan.BlockedAgain
	}
	if why := blocked(d.fleet.Want(d.sp, w), fleet.Seen(d.sp, w), s, d.fleet.Now()); why != "" {
		return fleet.State{}, errdefs.Errorf(errdefs.ErrRefused, "%s", why)
	}
	if why := d.losesMore(s, w); why != "" {
		return fleet.State{}, errdefs.Errorf(errdefs.ErrRefused, "%s\n  nothing of it was destroyed; run the same command again for a new plan", why)
	}
	if i.StopsK3s {
		if err := d.mayLeave(ctx, s, w); err != nil {
			return fleet.State{}, err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.allowed[s.GetId()] = true
	return w, nil
}

// losesMore is why a step must not lead to the destruction of its guest's VM: that would take more than the
// plan named. It is empty when the plan destroys no VM of the guest.
func (d *Dispatcher) losesMore(s *homelabv1.Step, w fleet.State) string {
	destroy := d.stepOf(s.GetGuest(), homelabv1.Action_ACTION_DESTROY)
	if destroy.GetLoss() == nil || destroy.GetGeneration() != s.GetGeneration() {
		return ""
	}
	moved := d.stepOf(s.GetGuest(), homelabv1.Action_ACTION_DETACH).GetSlots()
	return plan.LosesMore(d.fleet.Want(d.sp, w), fleet.Seen(d.sp, w), destroy, moved, d.fleet.Now())
}

// stepOf is the plan's step of an action for a guest; nil for none.
func (d *Dispatcher) stepOf(guest string, a homelabv1.Action) *homelabv1.Step {
	for _, s := range d.steps {
		if s.GetGuest() == guest && s.GetAction() == a {
			return s
		}
	}
	return nil
}

// begun notes, before it is sent, that a step begins or carries on a recreation:
// what is found half done later is then known to be ours to end. It also notes that
// a guest is stopped on purpose: if the run is cut off then, the guest is started
// again, and not recreated.
func (d *Dispatcher) begun(ctx context.Context, s *homelabv1.Step) error {
	d.mu.Lock()
	rec, known := d.guests[s.GetGuest()]
	d.mu.Unlock()
	remade := d.remade[s.GetGuest()]
	rests := !remade && action.Of(s.GetAction()).StopsVM && !d.purges(s.GetGuest())
	if !known || !rests && (!remade || rec.Recreating || !action.Of(s.GetAction()).Disruptive) {
		return nil
	}
	_, err := d.change(ctx, s.GetGuest(), func(g *records.Guest) error {
		if rests {
			g.Resting, g.Restarting = true, d.stepOf(s.GetGuest(), homelabv1.Action_ACTION_START) != nil
		} else {
			g.Recreating, g.Found = true, d.hardwareOf(s)
		}
		return nil
	})
	return err
}

// deleted is the guest that goes for good. When its VM is gone already, or none
// was ever made, what is remembered is all that goes.
func (d *Dispatcher) deleted(s *homelabv1.Step, w fleet.State) (records.Guest, error) {
	there := slices.ContainsFunc(w.Hosts[s.GetHost()].Observation.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == s.GetVmid() })
	d.mu.Lock()
	rec, known := d.guests[s.GetGuest()]
	d.mu.Unlock()
	if there || known && rec.UUID != "" && rec.Host != s.GetHost() {
		return d.remembered(s)
	}
	if !known || rec.UUID == "" {
		rec.Name, rec.Host, rec.VMID, rec.UUID, rec.Generation = s.GetGuest(), s.GetHost(), s.GetVmid(), s.GetUuid(), s.GetGeneration()
	}
	return rec, nil
}

// subject returns the record of the guest that a cluster step is about. It may be on another
// host, or may no longer exist. A snapshot may be about no guest.
func (d *Dispatcher) subject(s *homelabv1.Step) (records.Guest, error) {
	name := s.GetGuest()
	if name == "" {
		name = s.GetThrough()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	rec, ok := d.guests[name]
	if !ok {
		if d.sp.Guests[name] == nil {
			return rec, errdefs.Errorf(errdefs.ErrNotFound, "guest %s is neither in the Spec nor in the controller's records", name)
		}
		rec.Name = name
	}
	if s.GetGuest() != "" && s.GetUuid() != "" && rec.UUID != s.GetUuid() {
		return rec, errdefs.Errorf(errdefs.ErrRefused, "guest %s is recorded with uuid %s, the step is for %s", name, rec.UUID, s.GetUuid())
	}
	return rec, nil
}

// through fills in the healthy server that a step is done through, and what the
// cluster holds of the guest. What it held before the first attempt stays what is
// asked for: the attempt may have removed some of it.
func (d *Dispatcher) through(s *homelabv1.Step, w fleet.State, req *agentv1.RunRequest) error {
	d.mu.Lock()
	rec, ok := d.guests[s.GetThrough()]
	d.mu.Unlock()
	if !ok || rec.Host != s.GetHost() {
		return errdefs.Errorf(errdefs.ErrRefused, "%s needs server %q on %s, which is unknown", s.GetId(), s.GetThrough(), s.GetHost())
	}
	var err error
	if req.Through, err = d.fleet.Signer.GuestWant(d.sp, rec); err != nil {
		return err
	}
	if action.Of(s.GetAction()).Subject == action.Etcd {
		d.snapshot(req)
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.members[s.GetId()] == nil {
		d.members[s.GetId()] = plan.MemberOf(d.fleet.Want(d.sp, w), fleet.Seen(d.sp, w), s.GetGuest())
	}
	if req.Member = d.members[s.GetId()]; req.GetMember() == nil {
		return errdefs.Errorf(errdefs.ErrRefused, "the cluster's members of %s are unknown; see: hlctl k3s status", s.GetGuest())
	}
	return nil
}

// force says whether a VM is stopped without being asked. One that a person wants
// stopped is asked as long as it runs; any other only when something in it answers,
// so that nobody waits for a guest that is mute.
func (d *Dispatcher) force(s *homelabv1.Step, w fleet.State) bool {
	host := w.Hosts[s.GetHost()]
	vm := fleet.VMOf(host, records.Guest{VMID: s.GetVmid(), UUID: s.GetUuid()})
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		return true
	}
	if op := d.state.Request.Op; op != nil && (op.Kind == plan.OpDrain || op.Names(s.GetGuest()) && (op.Kind == plan.OpStop || op.Kind == plan.OpRestart || op.Kind == plan.OpUndo)) {
		return false
	}
	look := host.Looks[s.GetGuest()]
	return !fact.IsYes(vm.GetGuestAgent()) && !fact.IsYes(look.GetGuestAgent()) && !fact.IsYes(look.GetSsh())
}

// holder fills in the guest's holder VM and the disks that travel. A new holder
// is remembered before the step is sent: every attempt then makes the same one.
func (d *Dispatcher) holder(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	d.mu.Lock()
	rec := d.guests[s.GetGuest()]
	d.mu.Unlock()
	have := rec.Holder
	seen, err := mark.Parse(fleet.VMOf(d.state.Hosts[s.GetHost()], records.Guest{VMID: s.GetHolderVmid(), UUID: s.GetHolderUuid()}).GetMark())
	switch {
	case err == nil && seen.Guest == plan.HolderName(s.GetGuest()): // the record knows only one of a guest's holders
		rec.Name, rec.Holder = s.GetGuest(), records.Holder{VMID: s.GetHolderVmid(), UUID: s.GetHolderUuid(), Generation: seen.Generation}
	case s.GetHolderVmid() == 0:
		return errdefs.Errorf(errdefs.ErrInvalid, "%s names no holder VM", s.GetId())
	case have.UUID != "" && have.VMID == s.GetHolderVmid() && (s.GetHolderUuid() == "" || s.GetHolderUuid() == have.UUID):
	case s.GetHolderUuid() != "" || !action.Of(s.GetAction()).Disruptive: // only a detach makes one
		return errdefs.Errorf(errdefs.ErrRefused, "the holder of %s is recorded as VM %d (%s), the step is for VM %d (%s)",
			s.GetGuest(), have.VMID, have.UUID, s.GetHolderVmid(), s.GetHolderUuid())
	default:
		rec, err = d.change(ctx, s.GetGuest(), func(g *records.Guest) error {
			g.Holder = records.Holder{VMID: s.GetHolderVmid(), UUID: uuid.NewString(), Generation: g.Generation}
			return nil
		})
		if err != nil {
			return err
		}
	}
	req.Holder = d.fleet.Signer.Holder(rec)
	req.DataDisks = d.dataDisks(s.GetGuest(), s.GetSlots())
	return nil
}

// keeper fills in the VM that keeps the guest's system disk, or an earlier one of it. A new one is
// remembered before the step is sent: every attempt then makes the same one.
func (d *Dispatcher) keeper(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	if action.Of(s.GetAction()).Check != action.MayDestroy { // whose data disks are those that were moved before
		req.DataDisks = []*homelabv1.Disk{{Slot: s.GetKept().GetSlot(), Storage: s.GetKept().GetStorage(), SizeBytes: s.GetKept().GetSizeBytes()}}
	}
	if s.GetHolderUuid() != "" {
		if req.Holder = d.keeperSeen(s); req.GetHolder() == nil {
			return errdefs.Errorf(errdefs.ErrRefused, "VM %d on %s does not keep a disk of %s", s.GetHolderVmid(), s.GetHost(), s.GetGuest())
		}
		return nil
	}
	rec, err := d.change(ctx, s.GetGuest(), func(g *records.Guest) error {
		of := g.SystemDiskOf(s.GetUuid(), s.GetGeneration())
		old, ok := mark.KeptOf(g.Keeper.Name)
		if ok && g.Keeper.VMID == s.GetHolderVmid() && g.Keeper.Generation == of.Generation && old.UUID == of.UUID && old.Until.After(d.fleet.Now()) {
			return nil
		}
		name := mark.Kept{Guest: s.GetGuest(), Until: s.GetKept().GetUntil().AsTime(), UUID: of.UUID, Member: g.Role != ""}.Name()
		g.Keeper = records.Keeper{VMID: s.GetHolderVmid(), UUID: uuid.NewString(), Generation: of.Generation, Name: name}
		return nil
	})
	k := rec.Keeper
	req.Holder = d.fleet.Signer.Identity(records.Guest{Name: k.Name, VMID: k.VMID, UUID: k.UUID, Generation: k.Generation})
	return err
}

// keeperSeen is the identity of a VM that keeps a disk of the step's guest, as its host showed it;
// nil when it is none.
func (d *Dispatcher) keeperSeen(s *homelabv1.Step) *homelabv1.Identity {
	vm := fleet.VMOf(d.state.Hosts[s.GetHost()], records.Guest{VMID: s.GetHolderVmid(), UUID: s.GetHolderUuid()})
	m, err := mark.Parse(vm.GetMark())
	if kept, ok := mark.KeptOf(m.Guest); err != nil || !ok || kept.Guest != s.GetGuest() {
		return nil
	}
	return d.fleet.Signer.Identity(records.Guest{Name: m.Guest, VMID: vm.GetVmid(), UUID: vm.GetUuid(), Generation: m.Generation})
}

// bringBack fills in the earlier system disk that the guest gets back. Before the step is sent it is
// remembered whose disk that is: what is known of the present one is not true of it.
func (d *Dispatcher) bringBack(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	if err := d.keeper(ctx, s, req); err != nil {
		return err
	}
	kept, _ := mark.KeptOf(req.GetHolder().GetGuest())
	rec, err := d.change(ctx, s.GetGuest(), func(g *records.Guest) error {
		g.Disk = records.DiskOf{UUID: kept.UUID, Generation: req.GetHolder().GetGeneration()}
		g.HostKeys, g.MachineID, g.Made, g.Joined, g.ReadyAt = nil, "", false, false, time.Time{}
		g.Image, g.ImageSHA256 = "", "" // an older one, or the same
		return nil
	})
	if err != nil {
		return err
	}
	req.Want, err = d.fleet.Signer.GuestWant(d.sp, rec)
	return err
}

// change works on what is remembered of a guest, and keeps what became of it.
func (d *Dispatcher) change(ctx context.Context, guest string, change func(*records.Guest) error) (records.Guest, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.write(ctx, guest, change)
}

// write changes what is remembered of a guest, and keeps it. d.mu is held, but not while the disk is waited
// for, since other guests go on then. The steps of one guest come one after the other.
func (d *Dispatcher) write(ctx context.Context, guest string, change func(*records.Guest) error) (records.Guest, error) {
	d.mu.Unlock()
	rec, err := d.fleet.Store.Guests.Change(ctx, d.lock, guest, func(rec *records.Guest) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		return change(rec)
	})
	d.mu.Lock()
	if err == nil {
		d.guests[rec.Name] = rec
	}
	return rec, err
}

func slotsOf(disks []records.Disk) []string {
	var slots []string
	for _, d := range disks {
		slots = append(slots, d.Slot)
	}
	return slots
}

// dataDisks are the disks at the slots, each once: as the guest was made with,
// else as the Spec has them, else by their slot alone.
func (d *Dispatcher) dataDisks(guest string, slots []string) []*homelabv1.Disk {
	d.mu.Lock()
	known := d.guests[guest].DataDisks
	d.mu.Unlock()
	if g := d.sp.Guests[guest]; g != nil && d.sp.Hosts[g.Host] != nil {
		known = append(slices.Clone(known), fleet.DataDisks(d.sp, g)...)
	}
	slices.Sort(slots)
	var disks []*homelabv1.Disk
	for _, slot := range slices.Compact(slots) {
		disk := &homelabv1.Disk{Slot: slot}
		if i := slices.IndexFunc(known, func(k records.Disk) bool { return k.Slot == slot }); i >= 0 {
			disk.Storage, disk.SizeBytes = known[i].Storage, known[i].Size
		}
		disks = append(disks, disk)
	}
	return disks
}

// named says whether a person named the guest for its destruction.
func (d *Dispatcher) named(guest string) bool {
	op := d.state.Request.Op
	return d.state.Request.Destroy[guest] || op != nil && (op.Names(guest) && op.Kind == plan.OpRecreate || op.Deletes())
}

// purges says whether the guest goes for good, with all that is remembered of it. One that the Spec names is
// made again, with the MACs that its old system disk knows.
func (d *Dispatcher) purges(guest string) bool {
	op := d.state.Request.Op
	return op != nil && op.Guest == guest && op.Kind == plan.OpDelete && d.sp.Guests[guest] == nil
}

// soak fills in how long a guest is watched, and as what.
func (d *Dispatcher) soak(s *homelabv1.Step, req *agentv1.RunRequest) error {
	g := d.sp.Guests[s.GetGuest()]
	if g == nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "guest %s is not in the Spec", s.GetGuest())
	}
	req.Soak = durationpb.New(g.Timeouts.Soak)
	if !g.IsMember() || d.sp.K3s == nil {
		return nil
	}
	d.mu.Lock()
	cluster := d.cluster
	if d.soaked[g.Name] && !d.started[g.Name] {
		req.Soak = nil
	}
	d.mu.Unlock()
	var err error
	req.K3S, err = d.k3sWant(g.Name, cluster)
	return err
}

// adopted is the record of a VM that is taken over as it stands. d.mu is held.
func (d *Dispatcher) adopted(s *homelabv1.Step) records.Guest {
	if rec := d.guests[s.GetGuest()]; s.GetGeneration() > 0 && rec.Generation == s.GetGeneration() &&
		rec.Host == s.GetHost() && rec.VMID == s.GetVmid() && rec.UUID == s.GetUuid() {
		return rec // it only lost its mark
	}
	rec := records.Guest{
		Name: s.GetGuest(), Host: s.GetHost(), VMID: s.GetVmid(), UUID: s.GetUuid(),
		Inside: map[string]string{change.SSHKeys: ""}, // none of ours
	}
	g := d.sp.Guests[s.GetGuest()]
	if g == nil {
		return rec
	}
	rec.NodeName, rec.Role = g.NodeName(), fleet.RoleOf(g)
	if vm := fleet.VMOf(d.state.Hosts[s.GetHost()], rec); vm != nil {
		rec.MACs, rec.MemoryBytes, rec.Addresses = vm.GetMacs(), vm.GetMemoryBytes(), vm.GetAddresses()
		rec.DataDisks = fleet.AttachedDisks(fleet.DataDisks(d.sp, g), vm)
	}
	return rec
}

// renamed remembers a guest under its new name, before its VM gets that.
func (d *Dispatcher) renamed(ctx context.Context, s *homelabv1.Step) (records.Guest, error) {
	d.mu.Lock()
	old, ok := d.guests[s.GetWas()]
	if !ok { // an earlier attempt was cut off
		old, ok = d.guests[s.GetGuest()]
	}
	d.mu.Unlock()
	if !ok || old.UUID != s.GetUuid() || old.VMID != s.GetVmid() {
		return old, errdefs.Errorf(errdefs.ErrRefused, "guest %s is not recorded as VM %d (%s)", s.GetWas(), s.GetVmid(), s.GetUuid())
	}
	return d.change(ctx, s.GetGuest(), func(rec *records.Guest) error {
		*rec = old
		rec.Name = s.GetGuest()
		return nil
	})
}
