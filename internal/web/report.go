package web

import (
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/problem"
)

// report is a status with its problems. The colour of a host, a guest or the cluster comes from these problems alone.
type report struct {
	*controllerv1.StatusResponse // nil if the controller has never answered
	problems                     problem.List
	ofHost, ofGuest              map[string]problem.List
	hosts                        map[string]*homelabv1.HostStatus
	// old is set if the status may no longer be true. Every state is then unknown.
	old bool
}

func newReport(status *controllerv1.StatusResponse, problems problem.List) *report {
	r := &report{StatusResponse: status, problems: problems, hosts: map[string]*homelabv1.HostStatus{}}
	r.ofHost, r.ofGuest = problems.Index()
	for _, h := range status.GetHosts() {
		r.hosts[h.GetName()] = h
	}
	return r
}

// allGuests returns the guests of the Spec, followed by the guests that it no longer names.
func (r *report) allGuests() []*controllerv1.GuestStatus {
	return slices.Concat(r.GetGuests(), r.GetDropped())
}

// guest returns the guest with that name, or nil.
func (r *report) guest(name string) *controllerv1.GuestStatus {
	for _, g := range r.allGuests() {
		if g.GetName() == name {
			return g
		}
	}
	return nil
}

var severityClasses = map[problem.Severity]string{problem.None: good, problem.Info: info, problem.Warning: warn, problem.Critical: bad}

// classOf returns the colour of a problem. What is only unknown because of another problem leaves the colour to that.
func classOf(p problem.Problem) string {
	if p.Cause != "" && (p.Kind == problem.GuestUnknown || p.Kind == problem.ClusterUnknown) {
		return idle
	}
	return severityClasses[p.Severity]
}

// problemState names a problem next to its guest, host or cluster: guest-stopped is "stopped".
func problemState(p problem.Problem) state {
	word := string(p.Kind)
	for _, subject := range []problem.SubjectType{problem.Guest, problem.Host, problem.Cluster} {
		word = strings.TrimPrefix(word, string(subject)+"-")
	}
	return state{strings.ReplaceAll(word, "-", " "), classOf(p)}
}

// stateOf returns the state of a thing with these problems, of which the first is the worst. Without a problem, the
// state is word: green if the thing works, and grey if it is off or was not checked.
func (r *report) stateOf(problems problem.List, word string, works bool) state {
	switch {
	case r.old:
		return state{"unknown", idle}
	case len(problems) > 0:
		return problemState(problems[0])
	case works:
		return state{word, good}
	}
	return state{word, idle}
}

func (r *report) hostState(h *homelabv1.HostStatus) state {
	return r.stateOf(r.ofHost[h.GetName()], enumWord(h.GetState(), "HOST_STATE_"), h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE)
}

func (r *report) guestState(g *controllerv1.GuestStatus) state {
	word := r.health(g)
	return r.stateOf(r.ofGuest[g.GetName()], word, word == "healthy")
}

// health returns the word by which guests are counted and filtered.
func (r *report) health(g *controllerv1.GuestStatus) string {
	switch {
	case r.old:
		return "unknown"
	case r.hosts[g.GetHost()].GetState() == homelabv1.HostState_HOST_STATE_DISABLED:
		return "disabled"
	case g.GetHealth() == controllerv1.Health_HEALTH_UNWELL:
		return "unhealthy"
	case g.GetHealth() == controllerv1.Health_HEALTH_UNKNOWN && g.GetPower() == homelabv1.Power_POWER_ABSENT:
		return "absent"
	}
	return enumWord(g.GetHealth(), "HEALTH_")
}

func (r *report) aboutGuest(name string) problem.List {
	return r.problems.About(func(p problem.Problem) bool { return p.Subject.Type == problem.Guest && p.Subject.Name == name })
}

// named returns the problems of one subject.
func (r *report) named(t problem.SubjectType, name string) problem.List {
	return r.problems.Filter(func(p problem.Problem) bool { return p.Subject.Type == t && p.Subject.Name == name })
}
