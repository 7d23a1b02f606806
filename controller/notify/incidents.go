package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/gauges"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// settle is how long a host must have a problem, and how long anything must be well for its incident to be
// over. An agent that restarts is back sooner. A cable that comes and goes is one incident, and so is a
// host that only one of two controllers reaches.
const settle = time.Minute

// condition says how a subject is. What is not known neither begins an incident nor ends one.
type condition int

const (
	unknown condition = iota
	well
	ill
)

// subject is what can have one incident at a time: a host, a guest, the quorum, a certificate, runs.
type subject struct {
	key    string
	is     condition
	since  time.Time // of an ill one; zero is now
	urgent bool
	// text says what is wrong, with the command that helps; over that it is well again.
	text, over string
}

// runs is the subject for runs that fail.
const runs = "runs"

// subjects are all subjects of a status. busy are the guests that a run works on.
func subjects(s *controllerv1.StatusResponse, busy func(guest string) bool, now time.Time) []subject {
	list := []subject{{key: runs}}
	for _, h := range s.GetHosts() {
		list = append(list, hostSubject(h, now))
	}
	for _, g := range s.GetGuests() {
		list = append(list, guestSubject(g, busy(g.GetName())))
	}
	if c := s.GetCluster(); c != nil {
		q := subject{
			key: "quorum", urgent: true, text: "The k3s cluster has lost its quorum: nothing in it can change.\nSee its servers: hlctl k3s status",
			over: "The k3s cluster has its quorum again",
		}
		switch {
		case gauges.Lost(c):
			q.is = ill
		case gauges.Answers(c):
			q.is = well
		}
		list = append(list, q)
	}
	for _, c := range s.GetEnding() {
		who := c.GetRole() + "@" + c.GetName()
		list = append(list, subject{
			key: "certificate " + who, is: ill, over: "The certificate of " + who + " was renewed",
			text: fmt.Sprintf("The certificate of %s expires on %s.\nSee: hlctl trust", who, c.GetNotAfter().AsTime().Local().Format(time.DateOnly)),
		})
	}
	return list
}

func hostSubject(h *homelabv1.HostStatus, now time.Time) subject {
	s := subject{key: "host " + h.GetName(), over: "Host " + h.GetName() + " is back"}
	problem := map[homelabv1.HostState]string{
		homelabv1.HostState_HOST_STATE_SILENT:     "is silent",
		homelabv1.HostState_HOST_STATE_AGENT_GONE: "answers, but its agent does not",
		homelabv1.HostState_HOST_STATE_DEGRADED:   "does not work properly",
	}[h.GetState()]
	switch {
	case h.GetDrained() != nil: // somebody works on it
	case h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE, h.GetState() == homelabv1.HostState_HOST_STATE_DISABLED:
		s.is = well
	case problem != "" && now.Sub(h.GetSince().AsTime()) >= settle:
		s.is, s.since = ill, h.GetSince().AsTime()
		s.text = fmt.Sprintf("Host %s %s%s.\nSee: hlctl hosts", h.GetName(), problem, because(h.GetReason()))
	}
	return s
}

func guestSubject(g *controllerv1.GuestStatus, busy bool) subject {
	s := subject{key: "guest " + g.GetName(), over: "Guest " + g.GetName() + " is well again"}
	switch {
	case busy:
	case g.GetHealth() == controllerv1.Health_HEALTH_HEALTHY, g.GetHealth() == controllerv1.Health_HEALTH_STANDBY:
		s.is = well
	case g.GetHealth() == controllerv1.Health_HEALTH_UNWELL:
		s.is = ill
		if g.GetSince() != nil {
			s.since = g.GetSince().AsTime()
		}
		s.text = fmt.Sprintf("Guest %s on %s is unhealthy%s.\nSee: hlctl why %s; to repair it: hlctl apply", g.GetName(), g.GetHost(), because(g.GetReason()), g.GetName())
	}
	return s
}

// because adds a reason. What came from inside a guest stands after the first line, and is not told.
func because(reason string) string {
	first, _, _ := strings.Cut(reason, "\n")
	if first == "" {
		return ""
	}
	return ": " + strings.TrimSuffix(first, ".")
}

// runSubject is how the last run ended. One that was interrupted, or never began its plan, says nothing.
func runSubject(r *controllerv1.RunRecord) subject {
	s := subject{key: runs, over: fmt.Sprintf("Run %d succeeded", r.GetRun())}
	sum := r.GetSummary()
	switch {
	case r.GetState() == store.StateInterrupted:
	case r.GetState() == store.StateFailed && sum.GetFailed()+sum.GetSkipped()+sum.GetRefused() == 0:
	case r.GetState() == store.StateFailed || sum.GetFailed() > 0:
		s.is = ill
		s.text = fmt.Sprintf("Run %d by %s failed: %d done, %d failed, %d skipped.\nSee: hlctl runs show %d",
			r.GetRun(), r.GetBy(), sum.GetDone(), sum.GetFailed(), sum.GetSkipped(), r.GetRun())
	default:
		s.is = well
	}
	return s
}

// change is an incident that begins, changes or ends.
type change struct {
	key  string
	now  store.Incident
	ends bool
	text string // for people; empty when nobody need know
}

// compare returns which incidents begin, change and end between what is open and what is seen now. With
// all, now has every subject there is, so the incident of one that is missing is over.
func compare(open map[string]store.Incident, now []subject, all bool, at time.Time) []change {
	var changes []change
	seen := make(map[string]bool)
	ends := func(key, text string, well time.Time) {
		was := open[key]
		changes = append(changes, change{key: key, now: was, ends: true, text: fmt.Sprintf("%s, after %s", text, human.Span(well.Sub(was.Since)))})
	}
	for _, s := range now {
		seen[s.key] = true
		was, is := open[s.key]
		next := was
		switch {
		case s.is == ill && !is:
			next = store.Incident{Since: s.since, Urgent: s.urgent}
			if next.Since.IsZero() {
				next.Since = at
			}
			changes = append(changes, change{key: s.key, now: next, text: s.text})
		case s.is == ill && !was.Resolved.IsZero():
			next.Resolved = time.Time{}
			changes = append(changes, change{key: s.key, now: next})
		case s.is == well && is && s.key == runs: // the next run may be far
			ends(s.key, s.over, at)
		case s.is == well && is && was.Resolved.IsZero():
			next.Resolved = at
			changes = append(changes, change{key: s.key, now: next})
		case s.is == well && is && at.Sub(was.Resolved) >= settle:
			ends(s.key, s.over, was.Resolved)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(open)) {
		if !all || seen[key] {
			continue
		}
		if who, ok := strings.CutPrefix(key, "certificate "); ok {
			ends(key, "The certificate of "+who+" was renewed", at)
		} else {
			ends(key, strings.ToUpper(key[:1])+key[1:]+" is not in the Spec any more", at)
		}
	}
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(rank(a), rank(b)) })
	return changes
}

// rank puts first what matters most.
func rank(c change) int {
	if c.now.Urgent {
		return 0
	}
	return 1
}
