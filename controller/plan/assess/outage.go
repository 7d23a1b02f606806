package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// Shutdown describes machines that go down together.
type Shutdown struct {
	// Host goes down with everything that runs on it, except the guests that are Migrating away. It is nil if one guest goes down alone.
	Host      *inventory.Host
	Migrating []*Guest
	// Guests are the guests that homelab stops itself.
	Guests []*Guest
	// LeavesOff reports whether the same command leaves a guest off. It is nil unless the command stops or destroys guests.
	LeavesOff func(*Guest) bool
	// KeepsVM is true if only k3s stops. Reboots is true if the machines boot again from the same disks.
	KeepsVM, Reboots bool
	// NeedsQuorum is true if one of two servers might not come back from a pause of its cluster.
	NeedsQuorum bool
	// IgnoresEtcd is true if etcd's quorum is not at stake, or a stricter check covers it.
	IgnoresEtcd bool
}

// Hazard is a kind of harm that a shutdown can do. Plans store these names.
type Hazard string

// The hazards. A Caution is a fact that does no harm yet, or that homelab can neither verify nor prevent.
const (
	EtcdQuorum    Hazard = "etcd-quorum"
	ClusterPause  Hazard = "cluster-pause"
	ProxmoxQuorum Hazard = "proxmox-quorum"
	HAReset       Hazard = "ha-reset"
	StorageLoss   Hazard = "storage"
	BlockedKernel Hazard = "blocked-kernel"
	UndrainedNode Hazard = "undrained-node"
	CannotStart   Hazard = "cannot-start"
	Caution       Hazard = "caution"
)

// Risk is a hazard that a shutdown has, or may have.
type Risk struct {
	Hazard Hazard
	// Subject is the name that --despite takes: a storage, a VMID, or a machine whose update has failed. It may be empty.
	Subject string
	Why     blocker.Reason
	// OfFleet is true if the risk is the same for all hosts.
	OfFleet bool
}

// IsUnknown reports whether the observation can neither confirm the risk nor rule it out.
func (r Risk) IsUnknown() bool { return r.Why.Kind == homelabv1.NoteKind_NOTE_KIND_SKIPPED }

// ID identifies the risk across observations.
func (r Risk) ID() string { return strings.TrimSuffix(string(r.Hazard)+":"+r.Subject, ":") }

// outage collects the risks of one shutdown.
type outage struct {
	Shutdown
	st    *State
	risks []Risk
}

// OutageOf returns what is lost if machines go down now. It judges by where VMs really run, whoever owns them or has moved them.
func (st *State) OutageOf(down Shutdown) []Risk {
	o := &outage{Shutdown: down, st: st}
	if down.Host == nil {
		o.addGuest(down.Guests[0])
	} else {
		o.addHost()
	}
	return o.risks
}

func (o *outage) add(hazard Hazard, subject string, why blocker.Reason) {
	if why.Blocks() {
		o.risks = append(o.risks, Risk{Hazard: hazard, Subject: subject, Why: why})
	}
}

func (o *outage) addCaution(text string) { o.add(Caution, "", blocker.Warning(text)) }

// addStartObstacles adds what would keep a VM off that runs now.
func (o *outage) addStartObstacles(g *Guest) {
	o.add(CannotStart, fmt.Sprint(g.VMID), o.st.checkRestartable(g).WithPrefix(g.Name+" would not start again: "))
}

func (o *outage) addGuest(g *Guest) {
	op := o.st.Desired.Operation
	migrates := op.Is(OpDrain) || (op == nil && g.Target != nil)
	if (o.Reboots || op.Is(OpStop, OpUndo)) && !migrates {
		o.addStartObstacles(g)
	}
	if g.Off() || g.Hangs() {
		return // stopping the guest makes nothing worse
	}

	o.add(UndrainedNode, "", o.st.CheckDeclared(g))
	if !o.IgnoresEtcd {
		o.addEtcdWithout(g)
	}
	if !o.KeepsVM {
		o.addStoragesOf(g)
	}
	if o.Reboots {
		o.addKernel(records.GuestMachine(g.Name), o.st.Packages(g))
	}
}

func (o *outage) addHost() {
	st := o.st
	tenants := o.tenants()

	o.addProxmoxVotes()
	o.addHostStorages()
	if !o.IgnoresEtcd {
		o.addEtcdWithoutHost(tenants)
	}
	if o.Reboots {
		o.addKernel(records.HostMachine(o.Host.Name), st.HostPackages(o.Host))
	}

	for _, t := range tenants {
		if !t.Runs {
			continue
		}
		o.addUndrained(t)
		if t.Guest != nil {
			o.addStartObstacles(t.Guest)
		}
		if o.Reboots && t.owner != nil {
			o.addKernel(records.GuestMachine(t.owner.Name), st.Packages(t.owner))
		}
	}
}

// addKernel adds the blocked versions that a machine would boot. A person may name a failed machine to try them there again.
func (o *outage) addKernel(machine records.Machine, pk *homelabv1.Packages) {
	op := o.st.Desired.Operation
	boots := o.st.PackagesAwaitingBoot(machine, pk)
	named := op.Is(OpUpdate, OpHostUpdate) && !op.Everyone && (machine.IsHost() || op.Names(machine.Name()))
	if named && !boots.Intersect(o.st.Maintenance(machine).BlockedVersions()).IsZero() {
		return
	}

	for _, b := range o.st.BlockedUpdates() {
		shared := boots.Intersect(b.Update)
		failed := b.By.Name()
		text := machine.Name() + " would boot " + shared.String() + ", but " + failed
		switch {
		case shared.IsZero():
		case !b.Awaited:
			o.add(BlockedKernel, o.st.DespiteName(b.By), blocker.Refused(text+" failed after the same update"))
		case b.By != machine:
			o.add(BlockedKernel, o.st.DespiteName(b.By), blocker.Skipped(text+" has not yet recovered from the same update"))
		}
	}
}

// tenant is a VM or a container on a host that goes down.
type tenant struct {
	*Instance
	// owner is set if the VM is a guest of this Spec, or was one. Unlike Guest, it may belong on another host.
	owner *Guest
	// marked is the guest that the VM's verified mark names, in any Spec.
	marked string
	node   *homelabv1.Node
}

func (o *outage) tenants() (all []tenant) {
	st := o.st
	for _, r := range st.Instances(o.Host) {
		if r.Host != o.Host.Name || hasGuest(o.Migrating, r) {
			continue
		}

		t := tenant{Instance: r}
		for _, at := range st.Fleet.Used[r.VMID] {
			if at.VM == r.VM {
				t.marked = at.Guest
			}
		}
		if !st.BelongsToOtherSpec(t.marked) {
			t.owner = st.Guest(t.marked)
		}
		t.node = nodeOfTenant(st, t)
		all = append(all, t)
	}
	return all
}

// hasGuest reports whether r is the VM of one of the guests, which may have left the Spec. r may be nil.
func hasGuest(guests []*Guest, r *Instance) bool {
	return r != nil && slices.ContainsFunc(guests, func(g *Guest) bool { return g.VM.GetMark() == r.VM.GetMark() })
}

// nodeOfTenant returns a tenant's Node, or nil. A Node outside the Spec is found by its address, or by its name if the VM reports no address.
func nodeOfTenant(st *State, t tenant) *homelabv1.Node {
	if t.owner != nil && st.InCluster(t.owner) {
		return st.Node(t.owner)
	}
	for _, n := range st.Cluster.Nodes {
		matches := slices.Contains(t.Addresses, n.GetAddress()) || (len(t.Addresses) == 0 && t.Name == n.GetName())
		g := st.GuestOfNode(n.GetName())
		hasOtherVM := g != nil && len(st.Fleet.Ours[g.Name]) > 0
		if matches && t.Runs && !hasOtherVM {
			return n
		}
	}
	return nil
}

// addUndrained adds a node that goes down with the host, and that no plan drains. Nobody can keep HA from moving a node.
func (o *outage) addUndrained(t tenant) {
	switch {
	case t.Guest != nil:
		o.add(UndrainedNode, "", o.st.CheckDeclared(t.Guest))
	case o.isMovedNode(t) && !UnderHA(t.VM):
		key := "guests." + t.marked + ".host"
		fix := remediation.Manual("migrate the VM back, or set " + key + ": " + t.Host + " and apply that Spec")
		o.add(UndrainedNode, "", blocker.Refused(t.marked+" was moved to "+t.Host+" outside its Spec, so its node cannot be drained").With(fix))
	case fact.IsYes(t.node.GetReady()) && !t.node.GetCordoned():
		o.addCaution(fmt.Sprintf("node %s runs in %s, which homelab does not drain; use kubectl drain first", t.node.GetName(), t))
	}
}

// isMovedNode reports whether a tenant is a node that its Spec has on another host.
func (o *outage) isMovedNode(t tenant) bool {
	for _, other := range o.st.Desired.Others {
		if g := other.Spec.Guests[t.marked]; g != nil {
			return g.K3s != nil && g.Host != t.Host && o.st.Desired.Guests[t.marked].Host != t.Host
		}
	}
	return t.owner != nil && t.owner.Situation == Elsewhere && o.st.InCluster(t.owner)
}
