package problem

import (
	"cmp"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/present/words"
)

// Headline is the state of a fleet in a few words.
type Headline struct {
	Text     string
	Severity Severity
}

const nothingBroken = "Nothing is broken"

// HeadlineOf sums up a status with its problems.
func HeadlineOf(status *controllerv1.StatusResponse, problems List) Headline {
	if doubt := WhyNotHealthy(status, problems); doubt != "" {
		return Headline{doubt, Info}
	}
	return problems.Headline()
}

// WhyNotHealthy says why a fleet must not be called healthy, although its problems would allow that: an application lacks pods, a volume lacks
// a backup, or one of those is unknown. Otherwise it returns "".
func WhyNotHealthy(status *controllerv1.StatusResponse, problems List) string {
	if h := problems.Headline(); h.Severity != None && h.Text != nothingBroken {
		return ""
	}
	specs := Specs(status)
	return cmp.Or(whyApplicationsMayNotRun(specs), whyDataMayNotBeSaved(specs))
}

func whyApplicationsMayNotRun(specs []*controllerv1.StatusResponse) string {
	var down, short []string
	unknown := ""
	for _, s := range specs {
		c := s.GetCluster()
		if c != nil && !words.KnowsApplications(c) && !s.GetSpecState().GetDestroyed() {
			unknown = "The state of the applications is unknown"
			continue
		}

		for _, a := range c.GetApplications() {
			if workload.LacksReadyPod(a) {
				down = append(down, a.GetName())
			} else if a.GetReady() < a.GetWanted() {
				short = append(short, a.GetName())
			}
		}
	}
	return cmp.Or(sayOf("No pod is Ready for ", down, "application"), unknown, sayOf("Not all pods are Ready for ", short, "application"))
}

func whyDataMayNotBeSaved(specs []*controllerv1.StatusResponse) string {
	var none, old, local []string
	for _, s := range specs {
		for _, v := range words.AllData(s) {
			switch name := words.VolumeName(v); {
			case v.GetSelection() == homelabv1.BackupSelection_BACKUP_SELECTION_EXCLUDED:
			case v.GetCoverage() != homelabv1.Coverage_COVERAGE_BACKED_UP:
				none = append(none, name)
			case v.GetAge().GetOverdue():
				old = append(old, name)
			case IsOnlyOnItsHost(v):
				local = append(local, name)
			}
		}
	}
	return cmp.Or(
		sayOf("No backup is known for ", none, "volume"), sayOf("No recent backup is known for ", old, "volume"),
		sayOf("No backup on another machine is known for ", local, "volume"),
	)
}

// sayOf completes a sentence with the only name, or with the number of names. It returns "" for none.
func sayOf(start string, names []string, noun string) string {
	switch len(names) {
	case 0:
		return ""
	case 1:
		return start + names[0]
	}
	return start + countWithNoun(len(names), noun)
}

// Headline sums the list up. It names the worst problem if there is only one, or if the whole fleet or cluster has it.
func (l List) Headline() Headline {
	worst := l.Worst()
	if worst == None {
		return Headline{"Everything is healthy", None}
	}
	entries := slices.DeleteFunc(l.Entries(), func(e Entry) bool { return worst > Info && e.Severity == Info })
	first := entries[0]
	switch whole := first.Subject.Type == Cluster || first.Subject.Type == Controller; {
	case worst == Info:
		return Headline{quietHeadline(entries), Info}
	case len(entries) == 1, whole && first.Severity == Critical:
		return Headline{first.Title, worst}
	}
	return Headline{countWithNoun(len(entries), "problem"), worst}
}

// quietHeadline sums up entries of which none is a fault.
func quietHeadline(entries []Entry) string {
	for _, kind := range []Kind{NoSpec, GuestBusy, ClusterDown, GuestStarting, GuestAbsent, ClusterUnknown, GuestUnknown} {
		for _, e := range entries {
			if e.Kind == kind {
				return e.Title
			}
		}
	}
	return nothingBroken
}
