package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// resolveDelay is how long a problem must be gone before its incident ends. So a loose cable causes one incident, and so
// does a host that only one of two controllers reaches.
const resolveDelay = time.Minute

// failedRunsKey is the key of the incident for failed runs.
const failedRunsKey = "runs"

// change is an incident that begins, changes or ends.
type change struct {
	key  string
	now  store.Incident
	ends bool
	text string // the notification; empty for none
	// critical is true if the notification is about a critical problem.
	critical bool
	// boot is set if the change is about the boot of the host that key names, and not about an incident.
	boot *store.Boot
}

// keyOf returns the key under which the store has the incident of a topic and a subject.
func keyOf(topic problem.Topic, name string) string {
	return strings.TrimSpace(string(topic) + " " + name)
}

func incidentKey(p problem.Problem) string { return keyOf(p.Kind.Info().Topic, p.Subject.Name) }

// incidentChanges returns the incidents that begin, change or end. Only a root cause begins an incident. A problem of any
// severity keeps its incident open: a guest that is being repaired is not healthy yet.
func incidentChanges(open map[string]store.Incident, s *controllerv1.StatusResponse, problems problem.List, healing []string, at time.Time) []change {
	var changes []change
	present := map[string]bool{}
	for _, p := range problems {
		key := incidentKey(p)
		present[key] = true
		if was := open[key]; !was.Resolved.IsZero() {
			was.Resolved = time.Time{}
			changes = append(changes, change{key: key, now: was})
		}
	}

	roots := problems.Filter(func(p problem.Problem) bool { return p.Severity > problem.Info }).Roots()
	for _, e := range withSharedOnset(roots, open) {
		was, is := open[incidentKey(e.Problem)]
		since := cmp.Or(e.Since, at)
		inRepair := guestsInRepair(e, was, s, healing)
		tooEarly := at.Sub(since) < e.Kind.Info().Delay && len(inRepair) == 0
		repairIsNews := (len(inRepair) > 0) != (len(was.Healing) > 0)
		announced := is && !needsNewNotification(e.Problem, was) && !repairIsNews
		if tooEarly || announced || e.Kind == problem.GuestBusy {
			continue
		}

		next := newIncident(e.Problem, cmp.Or(was.Since, since))
		next.Kinds = append(slices.Clone(was.Kinds), string(e.Kind))
		next.Healing = inRepair
		next.Repairs = withGuests(was.Repairs, unhealthyGuests(e))
		changes = append(changes, change{key: incidentKey(e.Problem), now: next, text: problemText(e, s, inRepair), critical: !next.Warning})
	}

	for _, key := range slices.Sorted(maps.Keys(open)) {
		was := open[key]
		hidden := slices.ContainsFunc(was.HiddenBy, func(k string) bool { return present[k] })
		switch {
		case key == failedRunsKey, present[key], hidden:
		case was.Resolved.IsZero():
			was.Resolved = at
			changes = append(changes, change{key: key, now: was})
		case at.Sub(was.Resolved) >= resolveDelay:
			changes = append(changes, incidentEnd(key, was, s))
		}
	}
	return mergeApplicationTexts(changes)
}

// needsNewNotification reports whether a problem needs another notification within its incident. An outage of Kubernetes gets one.
func needsNewNotification(p problem.Problem, was store.Incident) bool {
	another := len(was.Kinds) > 0 && !slices.Contains(was.Kinds, string(p.Kind)) && p.Kind.Info().Topic != problem.TopicQuorum
	return p.Severity == problem.Critical && (was.Warning || another)
}

func newIncident(p problem.Problem, since time.Time) store.Incident {
	info := p.Kind.Info()
	i := store.Incident{Since: since, Title: p.Title, Warning: p.Severity == problem.Warning}
	i.Urgent = !i.Warning && (info.Topic == problem.TopicQuorum || info.Topic == problem.TopicEtcd)
	if p.Subject.Host != "" {
		i.HiddenBy = append(i.HiddenBy, keyOf(problem.TopicHost, p.Subject.Host))
	}
	if p.Subject.Type == problem.Guest {
		i.HiddenBy = append(i.HiddenBy, keyOf(problem.TopicGuest, p.Subject.Name))
	}
	if info.Check == problem.CheckCluster {
		i.HiddenBy = append(i.HiddenBy, keyOf(problem.TopicQuorum, p.Label))
	}
	return i
}

func incidentEnd(key string, was store.Incident, s *controllerv1.StatusResponse) change {
	text := fmt.Sprintf("%s, after %s", resolvedText(key, was, s), human.Span(was.Resolved.Sub(was.Since)))
	if repairs := repairsText(key, was, s); repairs != "" {
		text += ". " + repairs
	}
	return change{key: key, now: was, ends: true, text: text}
}

// problemText returns the notification of a problem: what it is, what follows from it, and what to type. During a repair it
// advises no command of hlctl, which would compete with the repair.
func problemText(e problem.Entry, s *controllerv1.StatusResponse, inRepair []string) string {
	lines := []string{e.Text()}
	if len(inRepair) > 0 {
		lines[0] = repairHeadline(e.Problem, s, inRepair)
	}
	for _, p := range e.Below {
		lines = append(lines, "- "+p.Text())
	}

	for _, fix := range e.Fixes() {
		if len(inRepair) == 0 || fix.FirstCommand().Command == "" {
			advice := fix.Explained().String()
			lines = append(lines, strings.ToUpper(advice[:1])+advice[1:])
		}
	}
	return strings.Join(append(lines, fmt.Sprintf("(%s, %s)", e.Severity, e.Kind)), "\n")
}

// resolvedText says that an incident is over.
func resolvedText(key string, was store.Incident, s *controllerv1.StatusResponse) string {
	topic, name, _ := strings.Cut(key, " ")
	switch problem.Topic(topic) {
	case problem.TopicHost:
		if !hasName(s.GetHosts(), name) {
			return "Host " + name + " is not in the Spec any more"
		}
		return "Host " + name + " is back"
	case problem.TopicGuest:
		if !hasName(problem.AllGuests(s), name) {
			return "Guest " + name + " is not in the Spec any more"
		}
		return "Guest " + name + " is healthy again"
	case problem.TopicQuorum:
		return clusterResolution(s, name)
	case problem.TopicCertificate:
		return "The certificate of " + name + " was renewed"
	default:
		return "Resolved: " + was.Title
	}
}

// clusterResolution says that the outage of the cluster with a label is over.
func clusterResolution(s *controllerv1.StatusResponse, label string) string {
	for _, one := range problem.Specs(s) {
		if problem.Label(one) != label || one.GetCluster().GetVoters() == 0 {
			continue
		}
		if name := problem.NameAmongSeveral(one); name != "" {
			return "Kubernetes is up again (Spec " + name + ")"
		}
		return "Kubernetes is up again"
	}
	return "The k3s cluster does not exist any more"
}

func hasName[T interface{ GetName() string }](list []T, name string) bool {
	return slices.ContainsFunc(list, func(item T) bool { return item.GetName() == name })
}

// incidentChangesAfterRun begins the incident of a failed run, or ends it after a run that succeeded. A run does neither if it was
// interrupted, if a stronger repair follows, or if it only refused what a person asked for and has seen. A run in a window
// for updates tells its own result instead.
func incidentChangesAfterRun(open map[string]store.Incident, r *controllerv1.RunRecord, at time.Time) []change {
	was, is := open[failedRunsKey]
	sum := r.GetSummary()
	goalRefused := r.GetState() == store.StateFailed && r.GetGoalId() != "" && sum.GetRefused() > 0
	failed := sum.GetFailed() > 0 || goalRefused
	onlySuccesses := sum.GetDone() > 0 && sum.GetFailed()+sum.GetRefused() == 0
	succeeded := r.GetState() == store.StateDone || onlySuccesses

	switch {
	case r.GetResult() != "":
		return []change{{key: "window", ends: true, text: r.GetResult()}}
	case r.GetState() == store.StateInterrupted, sum.GetContinues():
	case failed && !is:
		text := fmt.Sprintf("Run %d by %s failed: %d done, %d failed, %d skipped.\n%v",
			r.GetRun(), r.GetBy(), sum.GetDone(), sum.GetFailed()+sum.GetRefused(), sum.GetSkipped(), remediation.ShowRun.To("See", fmt.Sprint(r.GetRun())))
		return []change{{key: failedRunsKey, now: store.Incident{Since: at}, text: text}}
	case succeeded && is && !r.GetReturns(): // without resolveDelay, because the next run may be far off
		text := fmt.Sprintf("Run %d succeeded, %s after the failure", r.GetRun(), human.Span(at.Sub(was.Since)))
		return []change{{key: failedRunsKey, now: was, ends: true, text: text}}
	}
	return nil
}
