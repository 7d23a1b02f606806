package resolve

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/capacity"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// load is what the guests of the Spec use on a host.
type load struct {
	used        bool     // a guest of the complete Spec is on it
	existing    []*guest // the guests whose VMs are there
	servers     int
	entryGuests int               // its guests of the count that is being placed
	entries     map[string]int    // its guests, by the name of their count
	images      map[string]int    // its guests, by the name of their image
	uncommitted int64             // memory, in bytes
	devices     map[string]string // the guest that has a device
}

// placeGuests gives each guest a host. Guests that have one come first, so that the others see what is left.
func (r *resolver) placeGuests() {
	for _, h := range r.hosts {
		h.entries = map[string]int{}
		h.images = map[string]int{}
		h.devices = map[string]string{}
		h.uncommitted = r.account.Uncommitted(h.Host)
	}

	var named, promised, open []*guest
	for _, g := range r.guests {
		switch h := r.hostsByName[g.earlier.host]; {
		case !r.checkHostNames(g):
		case g.Host != "" && g.earlier.vm == nil:
			named = append(named, g)
		case g.Host != "":
			r.placeOnHost(g, r.hostsByName[g.Host])
		case h == nil || h.removed || !g.mayStayOn(h.Name):
			open = append(open, g)
		case g.earlier.exists() || g.earlier.placeholder != nil || g.earlier.vmHost != "":
			if last := g.earlier.guest; last != nil && last.Host != h.Name {
				g.recordChoice("host", h.Name, "the VM is already on this host")
			}
			r.placeOnHost(g, h)
		default:
			promised = append(promised, g)
		}
	}

	for _, g := range named { // the planner says what its host lacks
		h := r.hostsByName[g.Host]
		if r.trial && !h.whyUnavailable.Blocks() && len(r.unmetNeeds(h, g)) > 0 {
			r.unplaced = append(r.unplaced, g)
		}
		r.placeOnHost(g, h)
	}
	for _, g := range promised { // it has no VM yet, so it may go elsewhere if it no longer fits
		if h := r.hostsByName[g.earlier.host]; h.whyUnavailable.Blocks() || len(r.unmetNeeds(h, g)) == 0 {
			r.placeOnHost(g, h)
		} else {
			open = append(open, g)
		}
	}

	ranking := ranking{hosts: slices.Clone(r.hosts)}
	for _, g := range r.mostConstrainedFirst(open) {
		ranking.sortFor(g)
		r.placeOnBestHost(g, ranking.hosts)
		ranking.update(g.host)
	}
}

// checkHostNames asks about a host that a guest names, and that the fleet does not have.
func (r *resolver) checkHostNames(g *guest) bool {
	names := g.open.Hosts
	key := ".hosts"
	if g.Host != "" {
		names = []string{g.Host}
		key = ".host"
	}

	for _, name := range names {
		removedCandidate := g.Host == "" && r.Removed[name]
		if r.hostsByName[name] != nil || removedCandidate {
			continue
		}

		var all []string
		for _, h := range r.hosts {
			all = append(all, h.Name)
		}
		g.skipReason = blocker.Refused(fmt.Sprintf("%s: there is no host %s; the fleet has %s\n  %s",
			r.keyPosition("guests."+g.Name+key), name, cmp.Or(blocker.JoinFirst(all, 8), "none"), r.adviseFix(remediation.AddHost.To("correct the name, or add the host", "root@ADDRESS"))))
		r.addQuestion(g.skipReason.Text, "")
		return false
	}
	return true
}

// placeOnBestHost chooses the best host for a guest. Without one, a guest that exists stays where it was.
func (r *resolver) placeOnBestHost(g *guest, ranked []*host) {
	best := r.firstFit(g, ranked)
	var why blocker.Reason
	switch unclear := r.checkDeviceAmbiguity(g); {
	case len(r.fleet.Unseen) > 0 && g.earlier.host == "":
		why = blocker.Skipped("no host is assigned yet, because the guest may exist on a host that cannot be checked: " + blocker.JoinFirstReasons(r.fleet.Unseen, 3))
	case unclear.Blocks():
		why = unclear
	case best == nil:
		why = r.explainNoHostFits(g)
		if !g.earlier.exists() {
			r.unplaced = append(r.unplaced, g)
		}
	case g.IsServer() && !g.IsStandby() && r.hostToWaitFor(g, best) != nil:
		away := r.hostToWaitFor(g, best)
		key := "guests." + g.entryKey(r) + ".hosts"
		why = blocker.Skipped(fmt.Sprintf("waiting for %s, because every other suitable host already has a server\n%s", away.Name, away.whyUnavailable.Text)).
			With(remediation.Edit(key, "", "to place the guest without that host, list the other hosts in "+key))
	default:
		g.recordChoice("host", best.Name, r.whyPlacedOn(g, best))
		r.placeOnHost(g, best)
		return
	}

	if old := r.hostsByName[g.earlier.host]; old != nil && g.earlier.exists() {
		r.addNote(g.Name, why.WithPrefix("the guest cannot move from "+old.Name+": "))
		r.placeOnHost(g, old)
	} else {
		r.skipGuest(g, why)
	}
}

// entryKey returns the name of the entry that describes the guest in the file.
func (g *guest) entryKey(r *resolver) string {
	if _, counted := r.open.Counts[g.entry]; counted && g.number > 0 {
		return g.entry
	}
	return g.Name
}

func (g *guest) mayGoTo(h *host) bool {
	return h.listed && g.mayStayOn(h.Name)
}

// firstFit returns the first of the hosts that takes a guest now, or nil.
func (r *resolver) firstFit(g *guest, hosts []*host) *host {
	for _, h := range hosts {
		if r.acceptsGuest(h, g) {
			return h
		}
	}
	return nil
}

// hostToWaitFor returns the host with the fewest servers among those that may take a server later, if it has fewer than best.
func (r *resolver) hostToWaitFor(g *guest, best *host) (away *host) {
	for _, h := range r.hosts {
		mayReturn := h.whyUnavailable.Blocks() && !h.removed && h.Want.Enabled
		if mayReturn && g.mayGoTo(h) && h.servers < cmp.Or(away, best).servers {
			away = h
		}
	}
	return away
}

// whyPlacedOn gives the reason for a placement in a line.
func (r *resolver) whyPlacedOn(g *guest, h *host) string {
	last := g.earlier.host
	if r.Removed[last] {
		return "moves to " + h.Name + ", because " + last + " was removed"
	}
	if last != "" && !g.mayStayOn(last) {
		return "moves to " + h.Name + ", because the guest's hosts key does not list " + last
	}
	if last != "" {
		return "moves to " + h.Name + ", because it cannot stay on " + last
	}

	var why []string
	switch {
	case g.IsServer() && h.servers == 0:
		why = append(why, "no other server on this host")
	case g.IsServer():
		why = append(why, "suitable host with the fewest servers")
	case g.number > 0 && h.entryGuests == 0:
		why = append(why, "no other "+g.entry+" on this host")
	case g.number > 0:
		why = append(why, "suitable host with the fewest guests of "+g.entry)
	default:
		why = append(why, "suitable host with the most memory")
	}

	free := r.account.Free(h.Host, capacity.Memory{AfterBoot: true})
	why = append(why, human.Size(free)+" free")
	return strings.Join(why, ", ")
}

// explainNoHostFits says what each host lacks. The result is a refusal unless a host is only temporarily unavailable.
func (r *resolver) explainNoHostFits(g *guest) blocker.Reason {
	const most = 10
	kind := homelabv1.NoteKind_NOTE_KIND_REFUSED
	lines := []string{"the guest does not fit on any host"}
	more := 0
	var fixes []remediation.Fix

	for _, h := range r.hosts {
		if !g.mayGoTo(h) {
			continue
		}
		if h.whyUnavailable.Kind == homelabv1.NoteKind_NOTE_KIND_SKIPPED {
			kind = h.whyUnavailable.Kind
		}
		switch {
		case len(lines) > most:
			more++
		case h.whyUnavailable.Blocks():
			lines = append(lines, "  "+h.whyUnavailable.Text)
		default:
			lines = append(lines, "  "+h.Name+": "+strings.Join(r.unmetNeeds(h, g), "; "))
			for _, key := range g.hostKeys() {
				fixes = append(fixes, h.gaps[key].fixes...)
			}
		}
	}
	if more > 0 {
		lines = append(lines, fmt.Sprintf("  and %d more hosts", more))
	}

	if len(r.result.Surplus) > 0 {
		fixes = append(fixes, remediation.Apply.To("the guests that this plan deletes still use resources; to try again afterwards"))
	}
	if unlisted := r.unlistedHostsFor(g); len(unlisted) > 0 {
		fixes = append(fixes, remediation.Edit("hosts", "", "to use "+human.Abbreviate(unlisted, most)+", extend the hosts section of the Spec").Then(remediation.Plan))
	}
	key := "guests." + g.entryKey(r)
	fixes = append(fixes, remediation.Edit(key, "", "change "+key+" in "+r.keyPosition("guests."+g.Name)+", free up resources, or add a host").Then(remediation.Plan))
	why := blocker.New(kind, strings.Join(lines, "\n"))
	for _, w := range fixes {
		if !slices.ContainsFunc(why.Fixes(), func(have remediation.Fix) bool { return have.Purpose == w.Purpose }) {
			why.AddFixes(w)
		}
	}
	return why
}

// unlistedHostsFor returns the hosts of the fleet that a guest could use if the Spec listed them under hosts.
func (r *resolver) unlistedHostsFor(g *guest) (names []string) {
	for name := range r.Hosts {
		listed := r.open.AllHosts || r.Spec.Hosts[name] != nil
		if !listed && !r.Removed[name] && g.mayStayOn(name) {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

// placeOnHost places a guest on a host, and reserves what the guest needs there.
func (r *resolver) placeOnHost(g *guest, h *host) {
	if g.Host == "" {
		g.choice.Host = h.Name
	}
	if !r.fillGaps(g, h) {
		return
	}

	wasListed := r.Written.Hosts[h.Name] != nil
	if wasListed && !h.listed {
		fix := remediation.Edit("defaults.hosts", "", "to move the guest, list only the other hosts in defaults.hosts").Then(remediation.Plan)
		r.addNote(g.Name, blocker.Info("the guest remains on "+h.Name+", although the Spec no longer lists that host under hosts").With(fix))
	}

	g.host = h
	h.used = true
	h.entries[g.entry]++
	h.entryGuests++
	if g.IsServer() && !g.IsStandby() {
		h.servers++
	}
	for _, device := range g.ExclusiveDevices() {
		h.devices[device] = g.Name
	}

	r.reserveCapacity(h, g)
	h.images[g.Image]++
	h.uncommitted = r.account.Uncommitted(h.Host)
}

// fillGaps asks for the bridges and storages that a guest needs on its host, and that could not be assigned. It reports
// whether the guest stays in the Spec.
func (r *resolver) fillGaps(g *guest, h *host) bool {
	r.keepDataStorages(h, g)
	for _, key := range g.hostKeys() {
		all, _ := h.sectionValues(key.section)
		switch gap := h.gaps[key]; {
		case all[key.name] != "" || !h.Want.Enabled:
		case gap.example != "":
			r.addQuestion(gap.fact, gap.example, "hosts", h.Name, key.section, key.name)
		case gap.fact != "":
			r.skipGuest(g, blocker.Refused(h.Name+": "+gap.fact).With(gap.fixes...))
			return false
		default:
			r.skipGuest(g, blocker.Skipped("the bridges and storages of its host are not known yet\n"+h.whyUnavailable.Text).With(remediation.Apply.To("when the host is back")))
			return false
		}
	}
	return true
}
