package web

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	// maxListedGuests is how many guests are listed one by one. With more, a host lists only its unhealthy guests
	// and counts the others, unless the user searches.
	maxListedGuests = 60
	// mostTroubles is how many troubles the home page lists. The filter shows all.
	mostTroubles = 8
)

// homeView is the fleet on one page.
type homeView struct {
	Fleet    string
	Headline state
	Facts    []string
	Troubles []trouble
	More     int // troubles that are not listed
	// Repair is set if applying the Spec again repairs some of the troubles.
	Repair bool
	Quorum *quorum
	Run    *runBar
	Hosts  []hostCard
	Filter filter
	Paused bool
	Stale  string // why this is not the present state
}

// runBar shows the progress of the current run.
type runBar struct {
	Run             int64
	Href, By, Text  string
	Over, Total, Of int
	Took            string
}

func (s *site) home(r *http.Request) (any, error) {
	resp, err := s.watch.status(r.Context())
	now, _ := s.watch.current()
	if resp == nil {
		resp = now.status
	}
	if resp == nil {
		return nil, err
	}
	q := r.URL.Query()
	v := newHome(resp, now.run, filter{Query: strings.TrimSpace(q.Get("q")), State: q.Get("state"), Host: q.Get("host")}, s.Now())
	if err != nil {
		v.Stale = "The controller does not answer. This is how everything was at " + moment(timeOf(resp.GetAt()), s.Now()) + "."
	}
	return v, nil
}

func newHome(resp *controllerv1.StatusResponse, run *runLog, f filter, now time.Time) *homeView {
	v := &homeView{Fleet: resp.GetFleet(), Paused: resp.GetPaused() != "", Quorum: newQuorum(resp.GetCluster()), Troubles: troubles(resp, now)}
	if run != nil && run.record.GetState() == stateRunning {
		v.Run = newRunBar(run, now)
		v.Troubles = slices.DeleteFunc(v.Troubles, func(t trouble) bool { return run.repairs(t.About) })
	} else {
		run = nil
	}
	v.Headline, v.Facts = headline(resp, v.Troubles, v.Run != nil), facts(resp)
	for i, t := range v.Troubles {
		if t.Do == repair { // one button for all of them
			v.Repair, v.Troubles[i].Do = true, nil
		}
	}
	if len(v.Troubles) > mostTroubles+1 {
		v.More = len(v.Troubles) - mostTroubles
		v.Troubles = v.Troubles[:mostTroubles]
	}
	v.Hosts = hostCards(resp, run, &f, now)
	if v.Filter = f; f.searching() {
		v.Troubles = nil // they would push the search results off the screen
	}
	return v
}

// headline sums up the state of the fleet in a few words.
func headline(resp *controllerv1.StatusResponse, all []trouble, running bool) state {
	worst, broken := good, 0
	for _, t := range all {
		if t.State.Class == bad {
			worst = bad
			broken++
		} else if worst == good {
			worst = warn
		}
	}
	switch {
	case len(resp.GetHosts()) == 0:
		return state{"No host has joined yet", warn}
	case resp.GetFleet() == "":
		return state{"No Spec was applied yet", warn}
	case broken > 0:
		return state{count(broken, "problem"), bad}
	case len(all) > 0:
		return state{count(len(all), "thing") + " to look at", warn}
	}
	if running {
		return state{"Changes are being made", busy}
	}
	for _, g := range resp.GetGuests() {
		if guestState(g).Class == busy {
			return state{"Guests are starting", busy}
		}
	}
	return state{"Everything is healthy", worst}
}

func facts(resp *controllerv1.StatusResponse) []string {
	online, enabled, healthy, off := 0, 0, 0, 0
	for _, h := range resp.GetHosts() {
		if h.GetState() != homelabv1.HostState_HOST_STATE_DISABLED {
			enabled++
		}
		if h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE {
			online++
		}
	}
	stateOf := statesOf(resp)
	for _, g := range resp.GetGuests() {
		switch stateOf(g).Class {
		case good:
			healthy++
		case idle:
			off++
		}
	}
	all := []string{
		fmt.Sprintf("%s of %s online", number(online), count(enabled, "host")),
		fmt.Sprintf("%s of %s healthy", number(healthy), count(len(resp.GetGuests())-off, "guest")),
	}
	if off > 0 {
		all = append(all, number(off)+" off on purpose")
	}
	if outdated := countIf(resp.GetGuests(), (*controllerv1.GuestStatus).GetOutdated); outdated > 0 {
		all = append(all, number(outdated)+" with an older image")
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

// allGuests returns the guests of the Spec, followed by the guests that it no longer names.
func allGuests(resp *controllerv1.StatusResponse) []*controllerv1.GuestStatus {
	return slices.Concat(resp.GetGuests(), resp.GetDropped())
}

func newRunBar(run *runLog, now time.Time) *runBar {
	b := &runBar{Run: run.record.GetRun(), By: run.record.GetBy(), Href: fmt.Sprint("/runs/", run.record.GetRun()), Over: run.countEnded(), Total: run.planned()}
	b.Took = took(now.Sub(timeOf(run.record.GetStarted())).Truncate(time.Second))
	b.Of = max(b.Total, 1)
	b.Text = fmt.Sprintf("%d of %s done", b.Over, count(b.Total, "step"))
	if run.waits != "" {
		b.Text = run.waits
	}
	return b
}
