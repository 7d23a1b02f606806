package resolve

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// guest is a guest of the short Spec.
type guest struct {
	*spec.Guest
	// These shadow the fields of the entry, and hold the assigned values of unset keys.
	Image, User string
	CPUs        int
	Memory      spec.Memory
	Disk        int64
	NICs        []spec.NIC

	open           spec.OpenGuest
	entry          string // the name of its count, or its own
	number         int
	earlier        earlierState
	candidateHosts int // the number of hosts on which the guest fits, up to manyHosts
	host           *host
	skipReason     blocker.Reason // why the complete Spec omits the guest
	choice         spec.GuestChoice
	chosen         []*homelabv1.Choice
}

// earlierState holds the sources of a guest's current values. Each field may be empty.
type earlierState struct {
	name        string      // the guest's own, or the one in was
	guest       *spec.Guest // in the last Spec
	record      record
	vm          *homelabv1.VirtualMachine
	vmHost      string
	hardware    *homelabv1.Hardware       // of the VM, or as it was last applied
	placeholder *homelabv1.VirtualMachine // the VM that retains its data disks
	host        string
	// stale is true if the VM may be newer than the record and the last Spec, as after the restore of a backup.
	stale bool
	gone  bool // it is known to have no VM
	// adopted is true if homelab has not built its VM. The VM's marker tells that, also when the records are lost.
	adopted bool
	// ended is true if a person has deleted it, and no undo can bring it back. Its image, sizes and keys are assigned again.
	ended bool
}

// record is the part of a records.Guest that choices depend on.
type record struct {
	Host, UUID, Image, User, SSHKeys string
	Applied                          *homelabv1.Hardware
	Recreating, Deleted              bool
}

// exists reports whether the guest has or may have a VM. Such a guest is never skipped, because it would count as dropped.
func (e earlierState) exists() bool { return e.vm != nil || e.record.UUID != "" }

func (g *guest) recordChoice(key, value, reason string) {
	g.chosen = append(g.chosen, newChoice("guests", g.Name, key, value, reason))
}

// findGuests orders the guests, and finds what each has.
func (r *resolver) findGuests() {
	r.findRetainedDisks()
	for _, explicit := range sortedGuests(r.Spec.Guests) {
		g := &guest{Guest: explicit.Guest, open: r.open.Guests[explicit.Name], entry: explicit.entry, number: explicit.number}
		g.Image = explicit.Image
		g.User = explicit.User
		g.CPUs = explicit.CPUs
		g.Memory = explicit.Memory
		g.Disk = explicit.Disk
		g.NICs = explicit.NICs

		g.earlier = r.findEarlierState(g)
		r.guests = append(r.guests, g)
		if h := r.hostsByName[cmp.Or(g.earlier.vmHost, g.earlier.record.Host)]; h != nil && g.earlier.hardware != nil {
			h.existing = append(h.existing, g)
		}
	}
	r.askAboutUnseenVMs()
}

// findEarlierState returns what a guest has under its name, or under the one in was. A deleted guest may have had its new name,
// and its choices do not pass on.
func (r *resolver) findEarlierState(g *guest) earlierState {
	own := r.earlierOf(g, g.Name)
	if g.Was == "" || r.GuestsOfOtherSpecs[g.Was] || (own.exists() && !own.gone) {
		return own
	}
	renamed := r.earlierOf(g, g.Was)
	hasVM := renamed.exists() && !renamed.gone
	if hasVM || (!own.exists() && renamed.host != "") {
		return renamed
	}
	return own
}

// rankedGuest is a guest of the Spec with its sort keys.
type rankedGuest struct {
	*spec.Guest
	entry        string
	rank, number int
}

// sortedGuests returns the servers first, and then the guests in the natural order of their names.
func sortedGuests(guests map[string]*spec.Guest) []rankedGuest {
	all := make([]rankedGuest, 0, len(guests))
	for name, g := range guests {
		one := rankedGuest{Guest: g, rank: 1}
		one.entry, one.number, _ = spec.SplitNumberedName(name)
		if g.IsServer() {
			one.rank = 0
		}
		all = append(all, one)
	}
	slices.SortFunc(all, func(a, b rankedGuest) int {
		return cmp.Or(a.rank-b.rank, strings.Compare(a.entry, b.entry), a.number-b.number)
	})
	return all
}

// findRetainedDisks notes where the newest old system disk of each guest is. An undo needs the guest on that host.
func (r *resolver) findRetainedDisks() {
	r.retainedDiskHost = map[string]string{}
	newest := map[string]string{}
	for name, places := range r.fleet.Ours {
		if k, ok := mark.ParseRetainedDisk(name); ok && name > newest[k.Guest] { // the name contains the expiry time
			r.retainedDiskHost[k.Guest] = places[0].Host
			newest[k.Guest] = name
		}
	}
}

// askAboutUnseenVMs asks where a guest that the last Spec lacks may have a VM that nobody can read. A new choice for it
// would contradict that VM.
func (r *resolver) askAboutUnseenVMs() {
	const unseen = "the values assigned to %s can only be read from its VM, but %s does not report that VM\n"
	var missing []string
	lost := false
	for _, g := range r.guests {
		e := g.earlier
		elsewhere := slices.IndexFunc(r.fleet.Ours[g.Name], func(p inventory.Place) bool { return r.hostsByName[p.Host] == nil && !r.Removed[p.Host] })
		switch {
		case e.guest != nil, !g.needsEarlier(), r.Tentative:
		case e.vm == nil && elsewhere >= 0:
			r.addQuestion(fmt.Sprintf(unseen+"  start the host agent; if the Spec has a hosts section, add the host there", g.Name, r.fleet.Ours[g.Name][elsewhere].Host), "")
		case e.exists() && e.hardware == nil:
			host := cmp.Or(e.vmHost, e.record.Host)
			remove := r.adviseFix(remediation.RemoveHost.To("if the host is permanently gone", host, "--no-ssh"))
			r.addQuestion(fmt.Sprintf(unseen+"  power on the host, or upgrade its host agent; ", g.Name, host)+remove, "")
		case e.vm != nil:
			lost = lost || e.record.UUID == ""
		case e.host == "" && g.Host == "":
			missing = append(missing, g.Name)
		}
	}

	if lost && len(r.Last.Guests) == 0 && r.open.AllHosts && len(missing) > 0 { // the records also named the hosts that are off
		r.addQuestion(fmt.Sprintf("the controller's records are lost, and no host reports a VM of %s\n  power on all hosts; if there are no other hosts, list the hosts as shown below for one apply",
			blocker.JoinFirst(missing, 5)), "", "hosts")
	}
}

// earlierOf returns what a guest has under a name.
func (r *resolver) earlierOf(g *guest, name string) earlierState {
	e := earlierState{name: name, guest: r.Last.Guests[name]}
	if rec, ok := r.Records[name]; ok {
		deleted := rec.Lifecycle().VM == records.VMDeleted
		e.record = record{rec.Host, rec.UUID, rec.Image, rec.User, rec.GuestSettings[change.SSHKeys], rec.Applied, rec.Recreating, deleted}
	}

	here := func(places []inventory.Place) (found inventory.Place) {
		for _, p := range places {
			if h := r.hostsByName[p.Host]; h != nil && !h.removed && (found.VM == nil || p.Host == e.record.Host) {
				found = p
			}
		}
		return found
	}
	vm := here(r.fleet.Ours[name])
	if renumbered := r.fleet.FindRenumbered(name, r.Records[name].VMIDs()); vm.VM == nil && len(renumbered) > 0 && !e.record.Recreating {
		vm = here([]inventory.Place{renumbered[0].Place})
	}
	placeholder := here(r.fleet.Ours[assess.PlaceholderName(name)])
	e.placeholder = placeholder.VM
	e.vm = vm.VM
	e.vmHost = vm.Host
	e.adopted = vm.VM != nil && vm.Owner.Generation == 0

	e.hardware = cmp.Or(vm.VM.GetHardware(), e.record.Applied)
	if uuid := cmp.Or(vm.VM.GetUuid(), e.record.UUID); e.hardware == nil && uuid != "" { // its host may have shown it before it went off
		for _, seen := range r.Hosts[cmp.Or(vm.Host, e.record.Host)].Observation.GetVms() {
			if seen.GetUuid() == uuid {
				e.hardware = seen.GetHardware()
			}
		}
	}
	if named := here(r.fleet.Named[name]); vm.VM == nil && g.VMID != 0 && int(named.VM.GetVmid()) == g.VMID { // it is to be adopted
		e.vmHost = named.Host
		e.hardware = named.VM.GetHardware()
	}

	rec := r.Records[name]
	e.stale = e.vm != nil && (rec.Stale || rec.UUID != e.vm.GetUuid() || rec.Generation < vm.Owner.Generation)
	if e.guest != nil {
		e.host = e.guest.Host
		e.guest = e.withVMValues(r.Written.Guests[name], r.Written.Open)
	}

	at := e.vmHost
	if at == "" && e.record.UUID != "" && !e.record.Recreating {
		at = e.record.Host
	}
	// A move that has not happened is not kept as an assignment. But a drain moves guests only temporarily.
	if _, drained := r.Drained[e.host]; !drained && r.hostsByName[at] != nil && !r.Removed[at] && g.mayStayOn(at) {
		e.host = at
	}
	e.host = cmp.Or(e.host, e.vmHost, placeholder.Host, e.record.Host)
	if e.host == "" && !g.IsServer() && r.hostsByName[r.retainedDiskHost[name]] != nil { // servers must be spread first
		e.host = r.retainedDiskHost[name]
	}

	h := r.hostsByName[e.record.Host]
	absent := e.vm == nil && (r.Removed[e.record.Host] || (h != nil && r.fleet.ShowsAllVMs(h.Host)))
	if absent && e.hardware == nil {
		e.record.UUID = ""
	}
	e.gone = absent || (e.vm == nil && e.record.Deleted)
	e.ended = absent && e.record.Deleted && r.retainedDiskHost[name] == ""
	return e
}

func (g *guest) mayStayOn(host string) bool {
	return len(g.open.Hosts) == 0 || slices.Contains(g.open.Hosts, host)
}

// withVMValues returns the guest of the last Spec, with the values of its VM for the keys that were set in that Spec. An
// explicit value may have been refused or postponed, and must not become an assigned value when its key is removed. If the
// last Spec is stale, all sizes come from the VM. open lists the unset keys of the last Spec.
func (e earlierState) withVMValues(written *spec.Guest, open *spec.Open) *spec.Guest {
	hw := e.hardware
	if written == nil || !e.exists() || hw.GetSystemDisk() == nil || e.vm.GetHalfBuilt() {
		return e.guest
	}

	statesIP := open == nil || open.Guests[written.Name].IPs != 0
	statesSize := written.CPUs != 0 || written.Memory.Bytes != 0 || written.Disk != 0
	statesNothing := !statesSize && written.Image == "" && !statesIP
	if statesNothing && !e.stale {
		return e.guest
	}

	g := *e.guest
	if written.CPUs != 0 || e.stale {
		g.CPUs = int(hw.GetCpus())
	}
	if written.Memory.Bytes != 0 || (e.stale && g.Memory.Bytes != 0) {
		g.Memory.Bytes = hw.GetMemoryBytes()
	}
	if written.Disk != 0 || (e.stale && !change.HasSize(hw.GetSystemDisk().GetSizeBytes(), g.Disk)) {
		g.Disk = hw.GetSystemDisk().GetSizeBytes() / spec.MiB * spec.MiB
	}
	if written.Image != "" && e.record.Image != "" {
		g.Image = e.record.Image
		g.User = cmp.Or(e.record.User, g.User)
	}

	for i, nic := range hw.GetNics() {
		if len(hw.GetNics()) == len(g.NICs) && (open == nil || open.Guests[g.Name].HasExplicitIP(i)) {
			g.NICs = slices.Clone(g.NICs)
			g.NICs[i].Address, _ = netip.ParsePrefix(nic.GetAddress())
		}
	}
	return &g
}

// needsEarlier reports whether the guest leaves open what only its VM could show.
func (g *guest) needsEarlier() bool {
	sizeOpen := g.CPUs == 0 || g.Disk == 0 || g.Memory == (spec.Memory{})
	addressOpen := len(g.NICs) == 0 || !g.open.HasExplicitIP(0)
	return g.Host == "" || sizeOpen || addressOpen || slices.ContainsFunc(g.DataDisks, func(d spec.DataDisk) bool { return d.Slot == "" })
}

// askAboutRemovedServers asks if all servers of the cluster leave the Spec while new ones come. Those could not join it.
func (r *resolver) askAboutRemovedServers() {
	stays := slices.ContainsFunc(r.guests, func(g *guest) bool { return g.IsServer() && g.earlier.exists() })
	placesServer := len(r.guests) > 0 && r.guests[0].IsServer() && r.guests[0].Host == ""
	if stays || !placesServer || r.Spec.K3s.Existing != nil {
		return
	}

	var left []string
	for name, rec := range r.Records {
		isServer := rec.Role == spec.RoleServer && rec.Lifecycle().InCluster() && len(r.fleet.Ours[name]) > 0
		if isServer && r.inNoSpec(name) {
			left = append(left, name)
		}
	}
	slices.Sort(left)

	if len(left) > 0 {
		g := r.guests[0]
		was := left[0]
		if entry, _, ok := spec.SplitNumberedName(was); ok && g.entryKey(r) != g.Name {
			was = entry
		}
		r.addQuestion(fmt.Sprintf("all servers of the cluster were removed from the Spec (%s), and %s would be new\n  to replace them, keep them until the new servers have joined; if you only renamed them:",
			blocker.JoinFirst(left, 5), g.Name), was, "guests", g.entryKey(r), "was")
	}
}

// inNoSpec reports whether neither this Spec nor another one has a guest.
func (r *resolver) inNoSpec(guest string) bool {
	return r.Spec.Guests[guest] == nil && !r.GuestsOfOtherSpecs[guest]
}

// earlierInterface returns the interface that the guest's VM has in a network, or nil. networks is how many the Spec has.
func (g *guest) earlierInterface(network string, networks int) *homelabv1.Nic {
	i := slices.IndexFunc(g.NICs, func(nic spec.NIC) bool { return nic.Network == network })
	if len(g.NICs) == 0 && networks == 1 {
		i = 0
	}
	if nics := g.earlier.hardware.GetNics(); i >= 0 && i < len(nics) {
		return nics[i]
	}
	return nil
}

// postponeWorkers skips new workers while all servers are skipped.
func (r *resolver) postponeWorkers() {
	isServer := func(g *guest) bool { return g.IsServer() && !g.IsStandby() }
	if r.Spec.K3s == nil || r.Spec.K3s.Existing != nil || slices.ContainsFunc(r.guests, func(g *guest) bool { return isServer(g) && !g.skipReason.Blocks() }) {
		return
	}
	for _, g := range r.guests {
		if g.IsWorker() && !g.skipReason.Blocks() {
			r.skipGuest(g, blocker.Skipped("the worker is not created, because no server could be placed yet"))
		}
	}
}

// skipGuest omits a new guest from the complete Spec. For an existing guest, it ends the resolution with the reason.
func (r *resolver) skipGuest(g *guest, why blocker.Reason) {
	g.skipReason = why
	if g.earlier.exists() {
		r.addQuestion(g.Name+": "+why.Text, "")
	}
}
