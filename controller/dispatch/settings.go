package dispatch

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// hardwareOf is what a step's VM was seen to have when the run began; nil when there was none.
func (d *Dispatcher) hardwareOf(s *homelabv1.Step) *homelabv1.Hardware {
	for _, vm := range d.state.Hosts[s.GetHost()].Observation.GetVms() {
		if vm.GetVmid() == s.GetVmid() && vm.GetUuid() == s.GetUuid() {
			return vm.GetHardware()
		}
	}
	return nil
}

// settings fills in what a VM is to have. A new interface gets its hardware address, and that is
// remembered, before the agent is asked: each attempt then adds the same one.
func (d *Dispatcher) settings(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	g, have := d.sp.Guests[s.GetGuest()], d.hardwareOf(s)
	inVM := slices.ContainsFunc(s.GetChanges(), func(c *homelabv1.Change) bool {
		return !change.InGuest(c.GetSetting()) || change.IsAddress(c.GetSetting())
	})
	if g == nil || have == nil && inVM {
		return errdefs.Errorf(errdefs.ErrRefused, "the settings of guest %s are unknown", s.GetGuest())
	}
	_, err := d.change(ctx, s.GetGuest(), func(rec *records.Guest) error {
		applied := rec.LastApplied()
		g = rec.AsCreated(g)
		rec.MACs = d.macs(g, *rec)
		want, err := change.Hardware(d.sp, d.sp.Hosts[s.GetHost()], g, rec.MACs, rec.MemoryBytes)
		if err != nil {
			return err
		}
		req.Want.Hardware = change.Target(want, have, applied)
		if slices.ContainsFunc(s.GetChanges(), func(c *homelabv1.Change) bool { return change.IsAddress(c.GetSetting()) }) {
			if err := d.newAddresses(s, *rec, req.Want.GetHardware()); err != nil {
				return err
			}
		}
		// Until it is heard how the step ended, the VM may have what the Spec wanted before and
		// what it wants now. All of that is taken away again when it leaves the Spec.
		rec.Applied = change.Target(want, applied, nil)
		inside := change.Inside(d.sp, d.sp.Guests[s.GetGuest()])
		for _, c := range s.GetChanges() {
			if setting := c.GetSetting(); change.InGuest(setting) && rec.Inside != nil {
				rec.Inside[setting] = change.Sent(setting, rec.Inside[setting], inside[setting])
			}
		}
		return nil
	})
	return err
}

// newAddresses gives a guest's interfaces the addresses of the Spec. Until it is started again, the
// guest is reached at those that it has.
func (d *Dispatcher) newAddresses(s *homelabv1.Step, rec records.Guest, h *homelabv1.Hardware) error {
	want, err := change.Hardware(d.sp, d.sp.Hosts[s.GetHost()], d.sp.Guests[s.GetGuest()], rec.MACs, rec.MemoryBytes)
	if err != nil {
		return err
	}
	for i, nic := range want.GetNics() {
		if rec.Unused(i) || i >= len(h.GetNics()) {
			continue
		}
		now := h.GetNics()[i]
		if nic.GetAddress() != now.GetAddress() {
			now.NextAddress = cmp.Or(now.GetAddress(), "dhcp")
		}
		now.Address, now.Gateway = nic.GetAddress(), nic.GetGateway()
	}
	return nil
}

// keepFound has a recreated VM keep what people set in Proxmox beside the Spec. Disks are not
// among that: those of the Spec travel, and with others nothing is recreated unless it is named.
func (d *Dispatcher) keepFound(s *homelabv1.Step, rec records.Guest, h *homelabv1.Hardware) {
	if !d.remade[s.GetGuest()] && !rec.Recreating || rec.Found == nil {
		return
	}
	target := change.Target(h, rec.Found, rec.LastApplied())
	target.DataDisks = h.GetDataDisks()
	proto.Reset(h)
	proto.Merge(h, target)
}

// joined remembers what a guest gets when it joins.
func (d *Dispatcher) joined(rec *records.Guest, g *spec.Guest) {
	rec.Role = fleet.RoleOf(g)
	d.updated(rec, g)
	d.forgetWithheld(rec)
	rec.NodeLabels, rec.NodeTaints = g.K3s.LabelList(), g.K3s.Taints
	if rec.Inside == nil {
		return
	}
	inside := change.Inside(d.sp, g)
	for _, setting := range []string{"k3s.role", "k3s.labels"} {
		rec.Inside[setting] = inside[setting]
	}
}

// updated remembers the settings that a member's k3s has from the Spec.
func (d *Dispatcher) updated(rec *records.Guest, g *spec.Guest) {
	rec.K3s, rec.Updating = k3s.Comparable(k3s.OfRole(g.K3s.Role, d.sp.K3s.ConfigOf(g.K3s))), false
	rec.K3sFiles = k3s.Sums(d.sp.K3s.FilesOf(g.K3s))
}

// has tells whether a VM that is adopted has what the guest's own entry wants. Then a setting that
// leaves the entry later is taken away, as from a VM that we created.
func has(have, want *homelabv1.Hardware, g *spec.Guest) bool {
	return have != nil && !slices.ContainsFunc(change.Diff(change.Target(want, have, nil), have), func(c *homelabv1.Change) bool {
		return g.Own[change.Key(c.GetSetting())]
	})
}

// applied remembers what the Spec wanted of a VM that now has it.
func (d *Dispatcher) applied(s *homelabv1.Step, rec *records.Guest, adopts bool) {
	g := d.sp.Guests[s.GetGuest()]
	if g == nil {
		return
	}
	here := *g
	here.Host = s.GetHost() // also when the Spec moves it
	if want, err := change.Hardware(d.sp, d.sp.Hosts[here.Host], g, rec.MACs, rec.MemoryBytes); err == nil && (!adopts || has(d.hardwareOf(s), want, g)) {
		if len(s.GetChanges()) > 0 {
			rec.Changed(want, d.hardwareOf(s), s.GetChanges())
		} else {
			rec.Applied, rec.DataDisks = want, fleet.DataDisks(d.sp, &here)
		}
	}
	inside := change.Inside(d.sp, g)
	for _, c := range s.GetChanges() {
		switch setting := c.GetSetting(); {
		case rec.Inside == nil:
		case change.IsAddress(setting):
			rec.Inside[setting] = change.Arrived(rec.Inside[setting])
		case change.InGuest(setting):
			rec.Inside[setting] = inside[setting]
		}
	}
}

// destination is where a guest moves to inside its PVE cluster.
func (d *Dispatcher) destination(s *homelabv1.Step) (*homelabv1.Destination, error) {
	from, to := d.sp.Hosts[s.GetHost()], d.sp.Hosts[s.GetTarget()]
	node := d.state.Hosts[s.GetTarget()].Observation.GetNodeName()
	if from == nil || to == nil || node == "" {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the Proxmox node name of host %q is unknown", s.GetTarget())
	}
	there := &homelabv1.Destination{Node: node, Storages: make(map[string]string)}
	for kind, name := range from.Storages {
		if other, ok := to.Storage(kind); ok && other != name {
			there.Storages[name] = other
		}
	}
	return there, nil
}
