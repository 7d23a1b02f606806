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

// settle is how long a host must have a problem before its incident begins, and how long any subject must be
// healthy before its incident ends. A restarting agent is back sooner. A loose cable causes one incident, and so
// does a host that only one of two controllers reaches.
const settle = time.Minute

// condition is the health of a subject. An unknown condition neither begins nor ends an incident.
type condition int

const (
	unknown condition = iota
	healthy
	unhealthy
)

// subject is anything that can have one incident at a time: a host, a guest, the quorum, a certificate, or the
// runs.
type subject struct {
	key       string
	condition condition
	since     time.Time // when the problem began; zero means now
	urgent    bool
	// text describes the problem, with the command that helps. resolved announces its end.
	text, resolved string
}

// runs is the key of the subject for failed runs.
const runs = "runs"

// subjects returns all subjects of a status. busy reports whether a run works on a guest.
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
			resolved: "The k3s cluster has its quorum again",
		}
		switch {
		case gauges.Lost(c):
			q.condition = unhealthy
		case gauges.Answers(c):
			q.condition = healthy
		}
		list = append(list, q)
	}
	for _, c := range s.GetEnding() {
		who := c.GetRole() + "@" + c.GetName()
		list = append(list, subject{
			key: "certificate " + who, condition: unhealthy, resolved: "The certificate of " + who + " was renewed",
			text: fmt.Sprintf("The certificate of %s expires on %s.\nSee: hlctl trust", who, c.GetNotAfter().AsTime().Local().Format(time.DateOnly)),
		})
	}
	return list
}

func hostSubject(h *homelabv1.HostStatus, now time.Time) subject {
	s := subject{key: "host " + h.GetName(), resolved: "Host " + h.GetName() + " is back"}
	problem := map[homelabv1.HostState]string{
		homelabv1.HostState_HOST_STATE_SILENT:     "is silent",
		homelabv1.HostState_HOST_STATE_AGENT_GONE: "answers, but its agent does not",
		homelabv1.HostState_HOST_STATE_DEGRADED:   "does not work properly",
	}[h.GetState()]
	switch {
	case h.GetDrained() != nil: // somebody is working on the host
	case h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE, h.GetState() == homelabv1.HostState_HOST_STATE_DISABLED:
		s.condition = healthy
	case problem != "" && now.Sub(h.GetSince().AsTime()) >= settle:
		s.condition, s.since = unhealthy, h.GetSince().AsTime()
		s.text = fmt.Sprintf("Host %s %s%s.\nSee: hlctl hosts", h.GetName(), problem, because(h.GetReason()))
	}
	return s
}

func guestSubject(g *controllerv1.GuestStatus, busy bool) subject {
	s := subject{key: "guest " + g.GetName(), resolved: "Guest " + g.GetName() + " is well again"}
	switch {
	case busy:
	case g.GetHealth() == controllerv1.Health_HEALTH_HEALTHY, g.GetHealth() == controllerv1.Health_HEALTH_STANDBY:
		s.condition = healthy
	case g.GetHealth() == controllerv1.Health_HEALTH_UNWELL:
		s.condition = unhealthy
		if g.GetSince() != nil {
			s.since = g.GetSince().AsTime()
		}
		s.text = fmt.Sprintf("Guest %s on %s is unhealthy%s.\nSee: hlctl why %s; to repair it: hlctl apply", g.GetName(), g.GetHost(), because(g.GetReason()), g.GetName())
	}
	return s
}

// because formats the first line of a reason as a suffix. Later lines come from inside a guest, and are not sent.
func because(reason string) string {
	first, _, _ := strings.Cut(reason, "\n")
	if first == "" {
		return ""
	}
	return ": " + strings.TrimSuffix(first, ".")
}

// runSubject returns the condition after a run. It is unknown if the run was interrupted, or never began its plan.
func runSubject(r *controllerv1.RunRecord) subject {
	s := subject{key: runs, resolved: fmt.Sprintf("Run %d succeeded", r.GetRun())}
	sum := r.GetSummary()
	switch {
	case r.GetState() == store.StateInterrupted, sum.GetContinues():
	case r.GetState() == store.StateFailed && sum.GetFailed()+sum.GetSkipped()+sum.GetRefused() == 0:
	case r.GetState() == store.StateFailed || sum.GetFailed() > 0:
		s.condition = unhealthy
		s.text = fmt.Sprintf("Run %d by %s failed: %d done, %d failed, %d skipped.\nSee: hlctl runs show %d",
			r.GetRun(), r.GetBy(), sum.GetDone(), sum.GetFailed(), sum.GetSkipped(), r.GetRun())
	default:
		s.condition = healthy
	}
	return s
}

// change is an incident that begins, changes or ends.
type change struct {
	key  string
	now  store.Incident
	ends bool
	text string // the notification; empty for none
}

// compare returns the incidents that begin, change or end, given the open incidents and the present subjects. With
// all, now is complete, so the incident of a missing subject ends.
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
		case s.condition == unhealthy && !is:
			next = store.Incident{Since: s.since, Urgent: s.urgent}
			if next.Since.IsZero() {
				next.Since = at
			}
			changes = append(changes, change{key: s.key, now: next, text: s.text})
		case s.condition == unhealthy && !was.Resolved.IsZero():
			next.Resolved = time.Time{}
			changes = append(changes, change{key: s.key, now: next})
		case s.condition == healthy && is && s.key == runs: // do not wait to settle: the next run may be far off
			ends(s.key, s.resolved, at)
		case s.condition == healthy && is && was.Resolved.IsZero():
			next.Resolved = at
			changes = append(changes, change{key: s.key, now: next})
		case s.condition == healthy && is && at.Sub(was.Resolved) >= settle:
			ends(s.key, s.resolved, was.Resolved)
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

// rank sorts urgent changes first.
func rank(c change) int {
	if c.now.Urgent {
		return 0
	}
	return 1
}
