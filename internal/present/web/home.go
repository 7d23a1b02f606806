package web

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/xslices"
)

const (
	// maxListedGuests is how many guests are listed one by one. With more, a host lists only its guests with a
	// problem, and counts the others, unless the user searches.
	maxListedGuests = 60
	// maxProblems is how many problems the home page shows before it folds the others.
	maxProblems = 8
)

// homeView is the fleet on one page.
type homeView struct {
	// Headline is empty if the data are old.
	Headline         state
	Facts            []string
	Problems, Folded []problemRow
	Quorums          []*quorum
	// Plans has the button that plans each Spec.
	Plans  []link
	Runs   []runBar
	Panels []panel
	Hosts  []hostCard
	// IsSmall is true for one host with so few guests that they need no search. The panels then stand beside the host.
	IsSmall bool
	Filter  filter
	Paused  bool
}

// runBar shows the progress of an open request.
type runBar struct {
	runRow
	Text    string
	Percent int
}

func (s *site) buildHomeView(r *http.Request, fleet *report) (any, error) {
	now, _ := s.watch.current()
	q := r.URL.Query()
	return newHome(fleet, now.requests, filter{Query: strings.TrimSpace(q.Get("q")), State: q.Get("state"), Host: q.Get("host")}, s.Admin, s.Now()), nil
}

func newHome(r *report, requests requestLogs, f filter, admin bool, now time.Time) *homeView {
	v := &homeView{Paused: r.GetPaused() != ""}
	for _, one := range r.specs() {
		if q := newQuorum(one); q != nil && (len(q.Voters) > 1 || q.Spare == "") { // one server has no quorum to watch
			v.Quorums = append(v.Quorums, q)
		}
		v.Plans = append(v.Plans, link{Text: strings.TrimSpace("Plan " + one.specName()), Href: withSpecParam("/plan?do=apply", one.specName())})
	}

	open := xslices.Filter(requests, func(logs phaseLogs) bool { return logs.isOpen(now) && !r.stale })
	for _, logs := range open {
		v.Runs = append(v.Runs, newRunBar(logs, now))
	}
	v.Hosts = hostCards(r, open, &f)
	v.Filter = f
	v.IsSmall = len(r.GetHosts()) == 1 && f.All <= maxPanelRows && !f.isSearching()
	if r.stale {
		return v
	}

	v.Headline = newSummary(r, now).Headline
	v.Facts = facts(r)
	if f.isSearching() {
		return v // problems would push the search results off the screen
	}

	v.Panels = newPanels(r, admin, now)
	v.Problems = r.problemRows(r.problems, admin, now)
	if len(v.Problems) > 0 && v.Problems[0].Title == v.Headline.Word {
		v.Problems[0].Title = ""
	}
	if len(v.Problems) > maxProblems+1 {
		v.Problems, v.Folded = v.Problems[:maxProblems], v.Problems[maxProblems:]
	}
	return v
}

func facts(r *report) []string {
	online := countIf(r.GetHosts(), func(h *homelabv1.HostStatus) bool { return h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE })
	enabled := countIf(r.GetHosts(), func(h *homelabv1.HostStatus) bool { return h.GetState() != homelabv1.HostState_HOST_STATE_DISABLED })
	guests := map[string]int{}
	inSpecs := problem.AllGuests(r.StatusResponse)
	for _, g := range inSpecs {
		guests[r.health(g)]++
	}
	unchecked := countIf(inSpecs, func(g *controllerv1.GuestStatus) bool { return problem.IsUnchecked(g, r.hosts[g.GetHost()]) })
	off := guests["stopped"] + guests["standby"] + guests["disabled"]

	all := []string{fmt.Sprintf("%s of %s online", formatNumber(online), countWithNoun(enabled, "host"))}
	if judged := len(inSpecs) - off - unchecked; judged > 0 || unchecked == 0 {
		all = append(all, fmt.Sprintf("%s of %s healthy", formatNumber(guests["healthy"]), countWithNoun(judged, "guest")))
	}
	if unchecked > 0 {
		all = append(all, countWithNoun(unchecked, "guest")+" not checked yet")
	}
	if off > 0 {
		all = append(all, formatNumber(off)+" off on purpose")
	}
	return all
}

func countIf[T any](list []T, is func(T) bool) int {
	n := 0
	for _, v := range list {
		if is(v) {
			n++
		}
	}
	return n
}

func newRunBar(logs phaseLogs, now time.Time) runBar {
	log := logs.last()
	b := runBar{runRow: newRunRow(logs.records(), now), Percent: log.percentDone()}
	b.Took = formatDuration(now.Sub(timeOf(logs[0].record.GetStarted())).Truncate(time.Second))

	switch copying := log.findCopyingStep(); {
	case log.record.GetState() != stateRunning:
		b.Text = "waiting to continue"
	case log.waits != "":
		b.Text = log.waits
	case copying != nil:
		b.Text = copying.about + ": " + copying.text
	default:
		b.Text = fmt.Sprintf("%d of %s done", log.countDone(), countWithNoun(log.countPlanned(), "step"))
	}
	return b
}
