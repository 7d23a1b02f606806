package web

import (
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
)

// report is a status with its problems. The colour of a host, a guest or the cluster comes from these problems alone.
type report struct {
	*controllerv1.StatusResponse // nil if the controller has never answered
	problems                     problem.List
	ofHost, ofGuest              map[string]problem.List
	hosts                        map[string]*homelabv1.HostStatus
	specOf                       map[string]string // by guest; empty unless the fleet has several Specs
	// stale is set if the status may no longer be true. Every state is then unknown.
	stale bool
}

func newReport(status *controllerv1.StatusResponse, problems problem.List) *report {
	r := &report{StatusResponse: status, problems: problems, hosts: map[string]*homelabv1.HostStatus{}, specOf: map[string]string{}}
	r.ofHost, r.ofGuest = problems.Index()
	for _, h := range status.GetHosts() {
		r.hosts[h.GetName()] = h
	}
	for _, s := range problem.Specs(status) {
		if name := problem.NameAmongSeveral(s); name != "" {
			for _, g := range slices.Concat(s.GetGuests(), s.GetDropped()) {
				r.specOf[g.GetName()] = name
			}
		}
	}
	return r
}

// specs returns a report for each Spec, the default first. Each has only the problems that concern it.
func (r *report) specs() []*report {
	if len(r.GetOtherSpecs()) == 0 {
		return []*report{r}
	}
	var all []*report
	for _, s := range problem.Specs(r.StatusResponse) {
		one := *r
		one.StatusResponse = problem.WithSpec(r.StatusResponse, s)
		one.problems = r.problems.OfSpec(s)
		all = append(all, &one)
	}
	return all
}

// ofSpec returns the report of the Spec with a name, or else that of the default.
func (r *report) ofSpec(name string) *report {
	all := r.specs()
	return all[max(0, slices.IndexFunc(all, func(one *report) bool { return one.GetSpec() == name }))]
}

// specName returns the name of the report's Spec if the fleet has several, and otherwise "".
func (r *report) specName() string { return problem.NameAmongSeveral(r.StatusResponse) }

// allGuests returns the guests of each Spec, followed by the guests that it no longer names.
func (r *report) allGuests() (all []*controllerv1.GuestStatus) {
	for _, s := range problem.Specs(r.StatusResponse) {
		all = slices.Concat(all, s.GetGuests(), s.GetDropped())
	}
	return all
}

// retainedDisks returns the old system disks of all Specs.
func (r *report) retainedDisks() (all []*homelabv1.KeptDisk) {
	for _, s := range problem.Specs(r.StatusResponse) {
		all = append(all, s.GetKept()...)
	}
	return all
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

// kindWords turns the stable name of a kind into the words of the screens.
var kindWords = strings.NewReplacer("-", " ", "silent", "unreachable")

// problemState names a problem next to its guest, host or cluster: guest-stopped is "stopped".
func problemState(p problem.Problem) state {
	word := string(p.Kind)
	for _, subject := range []problem.SubjectType{problem.Guest, problem.Host, problem.Cluster} {
		word = strings.TrimPrefix(word, string(subject)+"-")
	}
	return state{kindWords.Replace(word), classOf(p)}
}

// stateOf returns the state of a thing with these problems, of which the first is the worst. Without a problem, the
// state is word: green if the thing works, and grey if it is off or was not checked.
func (r *report) stateOf(problems problem.List, word string, works bool) state {
	switch {
	case r.stale:
		return state{"unknown", idle}
	case len(problems) > 0:
		return problemState(problems[0])
	case works:
		return state{word, good}
	}
	return state{word, idle}
}

func (r *report) hostState(h *homelabv1.HostStatus) state {
	word := words.HostState(enumWord(h.GetState(), "HOST_STATE_"))
	return r.stateOf(r.ofHost[h.GetName()], word, h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE)
}

func (r *report) guestState(g *controllerv1.GuestStatus) state {
	word := r.health(g)
	return r.stateOf(r.ofGuest[g.GetName()], word, word == "healthy")
}

// health returns the word by which guests are counted and filtered.
func (r *report) health(g *controllerv1.GuestStatus) string {
	switch {
	case r.stale:
		return "unknown"
	case r.hosts[g.GetHost()].GetState() == homelabv1.HostState_HOST_STATE_DISABLED:
		return "disabled"
	case g.GetHealth() == controllerv1.Health_HEALTH_UNKNOWN && g.GetPower() == homelabv1.Power_POWER_ABSENT:
		return "absent"
	}
	return words.Health(g)
}

func (r *report) problemsOfGuest(name string) problem.List {
	return r.problems.About(func(p problem.Problem) bool { return p.Subject.Type == problem.Guest && p.Subject.Name == name })
}

// problemsOfSubject returns the problems of one subject.
func (r *report) problemsOfSubject(t problem.SubjectType, name string) problem.List {
	return r.problems.Filter(func(p problem.Problem) bool { return p.Subject.Type == t && p.Subject.Name == name })
}
