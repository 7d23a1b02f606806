package web

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// filter is the user's search.
type filter struct {
	Query, State, Host string
	Shown, All         int
	States             []stateCount
}

type stateCount struct {
	Name, Href string
	N          int
	Current    bool
}

// hostCard is one host with its guests.
type hostCard struct {
	Name, Href, Since string
	State             state
	CPU, Memory       string
	MemoryPercent     int
	Guests            []guestRow
	Quiet             int // healthy guests that are only counted
}

// rank is higher for hosts that need attention.
func (c hostCard) rank() int {
	switch {
	case c.State.Class == bad:
		return 2
	case slices.ContainsFunc(c.Guests, func(g guestRow) bool { return g.State.Class != good && g.State.Class != idle }):
		return 1
	}
	return 0
}

// guestRow is one guest on its host.
type guestRow struct {
	Name, Href, Detail, Note string
	State                    state
}

func (f filter) searching() bool { return f.Query != "" || f.State != "" || f.Host != "" }

// matches reports whether the search matches a part of the guest's name, host, address, role or VMID.
func (f filter) matches(g *controllerv1.GuestStatus, s state) bool {
	if f.Host != "" && g.GetHost() != f.Host || f.State == "problems" && (s.Class == good || s.Class == idle) || f.State != "" && f.State != "problems" && f.State != s.Word {
		return false
	}
	text := strings.ToLower(strings.Join(append([]string{g.GetName(), g.GetHost(), guestDetail(g)}, g.GetAddresses()...), " "))
	for word := range strings.FieldsSeq(strings.ToLower(f.Query)) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// hostCards groups the guests by host, and counts them in the filter. During a search, it omits hosts without a
// match.
func hostCards(resp *controllerv1.StatusResponse, run *runLog, f *filter, now time.Time) []hostCard {
	searching := f.searching()
	guests := allGuests(resp)
	f.All = len(guests)
	on, quiet, states := map[string][]guestRow{}, map[string]int{}, map[string]int{}
	working, stateOf := workingOn(run), statesOf(resp)
	for _, g := range guests {
		health := stateOf(g)
		row := newGuestRow(g, health, working[g.GetName()])
		states[health.Word]++
		if health.Class != good && health.Class != idle {
			states["problems"]++
		}
		switch {
		case !f.matches(g, health):
		case !searching && len(guests) > maxListedGuests && (row.State.Class == good || row.State.Class == idle):
			quiet[g.GetHost()]++
		default:
			f.Shown++
			on[g.GetHost()] = append(on[g.GetHost()], row)
		}
	}
	f.States = stateCounts(states, *f)
	var cards []hostCard
	for _, h := range resp.GetHosts() {
		name := h.GetName()
		if searching && len(on[name]) == 0 && f.Host != name {
			continue
		}
		c := hostCard{Name: name, State: hostState(h), Guests: on[name], Quiet: quiet[name], Href: "/?host=" + url.QueryEscape(name)}
		o := h.GetObservation()
		if answers(h) && o.GetMemoryBytes() > 0 {
			c.Memory = used(o.GetMemoryUsedBytes(), o.GetMemoryBytes())
			c.MemoryPercent = int(100 * o.GetMemoryUsedBytes() / o.GetMemoryBytes())
		}
		if answers(h) && o != nil && o.GetCpuLoad() >= 0 {
			c.CPU = fmt.Sprintf("%.0f %%", o.GetCpuLoad()*100)
		}
		if c.State.Class == bad {
			c.Since = ago(timeOf(h.GetSince()), now)
		}
		cards = append(cards, c)
	}
	if len(guests) > maxListedGuests { // hosts that need attention come first
		slices.SortStableFunc(cards, func(a, b hostCard) int { return b.rank() - a.rank() })
	}
	return cards
}

func newGuestRow(g *controllerv1.GuestStatus, health state, step *runStep) guestRow {
	row := guestRow{Name: g.GetName(), Href: guestPage(g.GetName()), Detail: guestDetail(g), State: health}
	switch {
	case step != nil:
		row.State = state{cmp.Or(step.phase, step.name), busy}
		row.Note = step.text
	case row.State.Class != good && row.State.Class != idle:
		row.Note = firstLine(g.GetReason())
	case g.GetDropped():
		row.Note = "no longer in the Spec"
	case g.GetOutdated():
		row.Note = "older image"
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

// workingOn returns the running steps, by guest.
func workingOn(run *runLog) map[string]*runStep {
	working := map[string]*runStep{}
	if run == nil {
		return working
	}
	for i, s := range run.steps {
		if s.state == stateRunning && s.guest != "" {
			working[s.guest] = &run.steps[i]
		}
	}
	return working
}

// stateCounts returns the choices of the filter: all guests, guests that need attention, and each state that
// occurs.
func stateCounts(states map[string]int, f filter) []stateCount {
	all := []stateCount{{Name: "all", N: f.All, Current: f.State == ""}}
	for _, name := range []string{"problems", "healthy", "booting", "unhealthy", "standby", "disabled", "absent", "unknown"} {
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
