// Package resolve chooses what a short Spec leaves open. It runs before the planner, which sees only complete Specs.
//
// One rule covers every key: an open key keeps the value that it has. The last complete Spec shows that value, or else the
// guest's VM. After the restore of a backup, the VM comes first. Only what has no value yet gets a choice, from the hosts' facts. So the order of the file, a host that is off
// or new, and another default change nothing.
//
// The package is pure. Where it needs an answer from outside, it returns Needs, and the caller calls it again.
package resolve

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/capacity"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Input holds a short Spec, and all that a choice may depend on.
type Input struct {
	Spec *spec.Spec
	// Last is the complete Spec that was applied last. It is nil if there is none, or if Spec replaces it with other guests.
	Last *spec.Spec
	// Written is Last as the user wrote it. It shows which values were explicit, and which were assigned automatically.
	Written            *spec.Spec
	Records            map[string]records.Guest
	Images             map[string]records.Image
	Others             []assess.OtherSpec
	GuestsOfOtherSpecs map[string]bool               // the guests of Specs with other names
	Hosts              map[string]inventory.Observed // all hosts of the fleet
	Removed            map[string]bool               // the hosts that a person removed permanently
	Drained            map[string]records.Drain
	// VerifyMark checks that a VM is the guest that its mark names.
	VerifyMark func(vm *homelabv1.VirtualMachine, guest string) inventory.Ownership
	SSHKeys    []string // of the person who applies the Spec
	Reserved   []string // the addresses of the host agents, and the virtual IPs of other Specs
	Now        time.Time
	// Tentative asks for choices that only serve to start the existing VMs. What only a running guest can show gets any valid value.
	Tentative bool
	Answers
}

// Needs is what the caller must find out before the choices are final.
type Needs struct {
	Channel k3s.Channel // the channel whose release is needed, or empty
	Probes  []Probe
	// GuestProbes is true if the caller must probe the guests. Once nothing else is needed, the caller completes the Spec with the
	// choices so far, and probes the guests of that Spec.
	GuestProbes bool
}

// Probe asks a host whether machines answer at addresses.
type Probe struct {
	Host, Bridge string
	VLAN         int
	Addresses    []netip.Addr
}

// Answers is what the caller found out for earlier Needs.
type Answers struct {
	K3sVersion string
	K3sRuns    bool                // K3sVersion is what the cluster runs, and not the release of the channel
	InUse      map[netip.Addr]bool // has every address that was probed
	Unprobed   map[string]string   // why a host could not probe, by host
	GuestFacts *GuestFacts         // nil until it was needed
}

// GuestFacts is what the guests themselves show.
type GuestFacts struct {
	K3sVersion string                   // the highest version of the nodes; empty if no node reports one
	Mounts     map[string]assess.Mounts // by guest, for those whose /etc/fstab was read
}

// Result holds the choices. They count only if there are neither Needs nor Questions.
type Result struct {
	Choices   *spec.Choices
	New       []*homelabv1.Choice // the choices that are made now, for the plan
	Notes     []*homelabv1.Note   // mainly about the guests that have no host yet
	Surplus   map[string]string   // our guests beyond their count, with the reason
	Needs     Needs
	Questions Questions
}

// IsSettled reports whether the result rests on earlier choices alone, so that newer facts cannot change it.
func (r Result) IsSettled() bool {
	return len(r.New)+len(r.Notes)+len(r.Needs.Probes)+len(r.Questions.all) == 0 && r.Needs.Channel == "" && !r.Needs.GuestProbes
}

// resolver holds the state of one call of Resolve.
type resolver struct {
	Input
	open             *spec.Open
	fleet            *inventory.Fleet
	hosts            []*host // by name
	hostsByName      map[string]*host
	networks         map[string]*spec.Network
	networkNames     []string          // sorted
	guests           []*guest          // see sortedGuests
	retainedDiskHost map[string]string // the host with a guest's old system disk
	account          *capacity.Account
	files            map[string]*assess.ImageChoice // by the name of the image
	unplaced         []*guest                       // the new guests that fit on no host
	trial            bool                           // the resolver only tests smaller sizes
	result           Result
}

// Resolve returns the choices for a short Spec. It changes none of its input.
func Resolve(in Input) Result {
	r := newResolver(in)
	r.placeGuests()
	r.adviseSmallerSizes()
	r.chooseAddresses()
	r.ensureDNS()
	r.postponeWorkers()
	r.chooseVMIDs()
	r.chooseVersion()
	r.rememberRemovedDisks()
	r.collectChoices()
	if len(r.result.Questions.all) > 0 {
		return Result{Questions: r.result.Questions}
	}
	return r.result
}

// newResolver makes the choices that placement depends on.
func newResolver(in Input) *resolver {
	r := &resolver{Input: in, open: in.Spec.Open, account: capacity.New(), files: map[string]*assess.ImageChoice{}}
	if r.Last == nil {
		r.Last = &spec.Spec{}
		r.Written = &spec.Spec{}
	}
	r.result.Choices = &spec.Choices{
		Networks: map[string]spec.NetworkChoice{}, Hosts: map[string]spec.HostChoice{}, Images: map[string]spec.ImageChoice{},
		Guests: map[string]spec.GuestChoice{},
	}
	r.result.Questions.spec = in.Spec

	r.findHosts()
	assess.ReserveForOtherSpecs(r.account, r.Others, r.Records, r.fleet.Hosts)
	r.findGuests()
	r.findSurplus()
	r.askAboutRemovedServers()

	r.chooseNetworks()
	for _, h := range r.hosts {
		r.chooseBridges(h)
		r.chooseStorages(h)
		h.awaitStorages()
	}
	r.chooseSettings()
	return r
}

// collectChoices moves the choices of the hosts and guests into the result.
func (r *resolver) collectChoices() {
	for _, g := range r.guests {
		if g.skipReason.Blocks() {
			r.addNote(g.Name, g.skipReason)
			continue
		}
		r.addImage(g)
		r.result.Choices.Guests[g.Name] = g.choice
		r.result.New = append(r.result.New, g.chosen...)
	}

	for _, h := range r.hosts {
		if h.removed && !h.used && r.Spec.Hosts[h.Name] == nil {
			continue
		}
		r.result.Choices.Hosts[h.Name] = h.choice
		r.result.New = append(r.result.New, h.chosen...)
		r.result.Questions.hosts = append(r.result.Questions.hosts, h.Name)
	}
}

func (r *resolver) addNote(guest string, why blocker.Reason) {
	r.result.Notes = append(r.result.Notes, why.Note(guest, ""))
}

// keyPosition returns the place of a key in the Spec, such as homelab.yaml:14.
func (r *resolver) keyPosition(key string) string { return assess.Position(r.Spec, key) }

// newChoice describes a new choice. section and name say whose key it is, and are empty for a key of the whole Spec.
func newChoice(section, name, key, value, reason string) *homelabv1.Choice {
	return &homelabv1.Choice{Section: section, Name: name, Key: key, Value: value, Reason: reason}
}

// findSurplus finds our guests that have the name, or the old name, of a count's guest, and a number above the count.
func (r *resolver) findSurplus() {
	renamed := map[string]bool{}
	for _, g := range r.Spec.Guests {
		renamed[g.Was] = true
	}

	r.result.Surplus = map[string]string{}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(r.Records)), slices.Collect(maps.Keys(r.fleet.Ours))) {
		entry, number, ok := spec.SplitNumberedName(name)
		exists := r.Records[name].UUID != "" || len(r.fleet.Ours[name]) > 0
		if _, counted := r.open.Counts[entry]; !counted {
			entry = r.open.Renamed[entry]
		}
		count, counted := r.open.Counts[entry]
		beyondCount := ok && counted && number > count
		if beyondCount && exists && r.inNoSpec(name) && !renamed[name] {
			r.result.Surplus[name] = fmt.Sprintf("the count of %s is now %d", entry, count)
		}
	}
}

// chooseVMIDs takes the first range with room for the guests, and for the VMs that retain their disks.
func (r *resolver) chooseVMIDs() {
	if !r.open.VMIDs {
		return
	}

	ranges := []spec.VMIDRange{r.Last.VMIDs, spec.DefaultVMIDs, {First: 10000, Last: 99999}, {First: 100000, Last: 999999}}
	for i, ids := range ranges {
		room := ids.Last - ids.First + 1
		for _, p := range r.Spec.Protect {
			room -= max(0, min(p.Last, ids.Last)-max(p.First, ids.First)+1)
		}
		hasTemplates := r.Spec.Templates != spec.DefaultTemplates && ids.Overlaps(r.Spec.Templates)
		if ids.First == 0 || room < 2*len(r.Spec.Guests) || hasTemplates {
			continue
		}

		r.result.Choices.VMIDs = ids.String()
		if i > 0 {
			r.result.New = append(r.result.New, newChoice("", "", "vmids", ids.String(), ""))
		}
		return
	}
	r.addQuestion("none of the default VMID ranges is free", "1000000-1999999", "vmids")
}

// chooseVersion keeps the version of k3s while the Spec's channel stays the same.
func (r *resolver) chooseVersion() {
	channel := r.open.Channel
	last := cmp.Or(r.Last.K3s, &spec.K3s{}).Version
	switch {
	case r.Spec.K3s == nil && len(r.result.Surplus) > 0: // they still have to leave the cluster
		r.result.Choices.K3sVersion = last
	case channel == "":
	case r.Tentative:
		r.result.Choices.K3sVersion = channel.Example()
	case last != "" && channel.Allows(last) && (channel == r.Written.Channel() || r.K3sVersion == last):
		r.keepVersion(last)
	case r.K3sVersion == "":
		r.result.Needs.Channel = channel
	default:
		r.result.Choices.K3sVersion = r.K3sVersion
		from := "from channel " + string(channel)
		if r.K3sRuns {
			from = "the version that the cluster runs"
		}
		r.result.New = append(r.result.New, newChoice("k3s", "", "version", r.K3sVersion, from+"; "+remediation.Upgrade.To("to upgrade later").String()))
	}
}

// keepVersion keeps the version of the last Spec, unless that Spec is stale and the nodes run another version.
func (r *resolver) keepVersion(last string) {
	r.result.Choices.K3sVersion = last
	stale := slices.ContainsFunc(r.guests, func(g *guest) bool { return g.earlier.stale && g.IsK3sNode() })
	if !stale || !r.requireGuestProbes() {
		return
	}
	if runs := r.GuestFacts.K3sVersion; runs != "" && runs != last && r.open.Channel.Allows(runs) {
		r.result.Choices.K3sVersion = runs
		r.result.New = append(r.result.New, newChoice("k3s", "", "version", runs, "the version that the cluster runs; "+remediation.Upgrade.To("to upgrade later").String()))
	}
}

// requireGuestProbes reports whether the caller has probed the guests, and otherwise requests the probes.
func (r *resolver) requireGuestProbes() bool {
	r.result.Needs.GuestProbes = r.GuestFacts == nil
	return r.GuestFacts != nil
}

// GuestFactsOf returns what an assessment has found inside the guests.
func GuestFactsOf(st *assess.State) *GuestFacts {
	inside := &GuestFacts{Mounts: map[string]assess.Mounts{}}
	if all, _ := st.NodeVersions(); len(all) > 0 {
		inside.K3sVersion = all[len(all)-1].String()
	}
	for _, g := range st.Guests {
		if g.Probe.GetMountsKnown() {
			inside.Mounts[g.Name] = assess.MountsIn(g.Probe)
		}
	}
	return inside
}
