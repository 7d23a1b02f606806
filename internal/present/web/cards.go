package web

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/text/human"
)

// filter is the user's search.
type filter struct {
	Query, State, Host string
	All                int
	States             []stateCount
}

type stateCount struct {
	Name, Href string
	N          int
	Current    bool
}

// hostCard is one host with its guests.
type hostCard struct {
	Name, Href string
	State      state
	Load       load
	Guests     []guestRow
	Quiet      int              // guests without a problem that are only counted
	worst      problem.Severity // of the host and its guests
}

// load is the use of a host's memory and CPU. A text is empty if it is not known.
type load struct {
	CPU, Memory   string
	MemoryPercent int
}

func (r *report) loadOf(h *homelabv1.HostStatus) (l load) {
	o := h.GetObservation()
	if r.stale || !problem.IsReachable(h) || o == nil {
		return l
	}
	if o.GetMemoryBytes() > 0 {
		l.Memory = formatUsage(o.GetMemoryUsedBytes(), o.GetMemoryBytes())
		l.MemoryPercent = int(100 * o.GetMemoryUsedBytes() / o.GetMemoryBytes())
	}
	if o.GetCpuLoad() >= 0 {
		l.CPU = fmt.Sprintf("%.0f %%", o.GetCpuLoad()*100)
	}
	return l
}

// guestRow is one guest on its host.
type guestRow struct {
	Name, Href, Detail, Addresses, Note string
	State                               state
}

func (f filter) isSearching() bool { return f.Query != "" || f.State != "" || f.Host != "" }

// matches reports whether the search matches a part of the guest's name, host, address, role, VMID or Spec.
func (f filter) matches(r *report, g *controllerv1.GuestStatus) bool {
	withProblems := f.State == "problems" && len(r.ofGuest[g.GetName()]) > 0
	inState := f.State == "" || f.State == r.health(g) || withProblems
	if onHost := f.Host == "" || g.GetHost() == f.Host; !inState || !onHost {
		return false
	}
	text := strings.ToLower(strings.Join(append([]string{g.GetName(), g.GetHost(), guestDetail(g), r.specOf[g.GetName()]}, g.GetAddresses()...), " "))
	for word := range strings.FieldsSeq(strings.ToLower(f.Query)) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// hostCards groups the guests by host, and counts them in the filter. During a search, it omits hosts without a
// match.
func hostCards(r *report, open requestLogs, f *filter) []hostCard {
	searching := f.isSearching()
	guests := r.allGuests()
	working := runningStepsByGuest(open)
	f.All = len(guests)

	on := map[string][]guestRow{}
	quiet := map[string]int{}
	states := map[string]int{}
	worst := map[string]problem.Severity{}
	for _, g := range guests {
		host := g.GetHost()
		problems := r.ofGuest[g.GetName()]
		step := working[g.GetName()]
		states[r.health(g)]++
		if len(problems) > 0 {
			states["problems"]++
		}
		worst[host] = max(worst[host], problems.Worst())

		switch {
		case !f.matches(r, g):
		case !searching && len(guests) > maxListedGuests && len(problems) == 0 && step == nil:
			quiet[host]++
		default:
			row := newGuestRow(r, g, step)
			if searching && step == nil && len(problems) > 0 { // a search hides the list of problems
				row.Note = problems[0].Detail
			}
			on[host] = append(on[host], row)
		}
	}
	f.States = stateCounts(states, *f)

	var cards []hostCard
	for _, h := range r.GetHosts() {
		if name := h.GetName(); !searching || len(on[name]) > 0 || f.Host == name {
			cards = append(cards, hostCard{
				Name: name, Href: hostPage(name), State: r.hostState(h), Load: r.loadOf(h), Guests: on[name], Quiet: quiet[name],
				worst: max(worst[name], r.ofHost[name].Worst()),
			})
		}
	}

	if len(guests) > maxListedGuests {
		slices.SortStableFunc(cards, func(a, b hostCard) int { return cmp.Compare(b.worst, a.worst) })
	}
	return cards
}

// newGuestRow returns a guest's row. step is the step that works on the guest, or nil.
func newGuestRow(r *report, g *controllerv1.GuestStatus, step *runStep) guestRow {
	row := guestRow{Name: g.GetName(), Href: guestPage(g.GetName()), Detail: guestDetail(g), Addresses: strings.Join(g.GetAddresses(), ", "), State: r.guestState(g)}
	if name := r.specOf[g.GetName()]; name != "" {
		row.Detail = human.Join(", ", name, row.Detail)
	}
	switch {
	case step != nil:
		row.State = state{cmp.Or(step.phase, step.name), busy}
		row.Note = step.text
	case g.GetDropped():
		row.Note = "no longer in the Spec"
	case g.GetOutdated():
		row.Note = "outdated"
	}
	return row
}

// guestDetail returns a guest's role and VMID.
func guestDetail(g *controllerv1.GuestStatus) string {
	var parts []string
	if g.GetRole() != homelabv1.Role_ROLE_UNSPECIFIED {
		parts = append(parts, enumWord(g.GetRole(), "ROLE_"))
	}
	if g.GetVmid() != 0 {
		parts = append(parts, fmt.Sprint("VM ", g.GetVmid()))
	}
	return strings.Join(parts, ", ")
}

// runningStepsByGuest returns the running steps, by guest.
func runningStepsByGuest(open requestLogs) map[string]*runStep {
	working := map[string]*runStep{}
	for _, logs := range open {
		steps := logs.last().steps
		for i, s := range steps {
			if s.state == stateRunning && s.guest != "" {
				working[s.guest] = &steps[i]
			}
		}
	}
	return working
}

// stateCounts returns the choices of the filter: all guests, guests with a problem, and each state that occurs.
func stateCounts(states map[string]int, f filter) []stateCount {
	all := []stateCount{{Name: "all", N: f.All, Current: f.State == ""}}
	for _, name := range []string{"problems", "healthy", "booting", "unhealthy", "stopped", "standby", "disabled", "absent", "unknown"} {
		if states[name] > 0 || f.State == name {
			all = append(all, stateCount{Name: name, N: states[name], Current: f.State == name})
		}
	}

	for i := range all {
		q := url.Values{}
		if all[i].Name != "all" {
			q.Set("state", all[i].Name)
		}
		if f.Query != "" {
			q.Set("q", f.Query)
		}
		all[i].Href = "/?" + q.Encode()
	}
	return all
}
