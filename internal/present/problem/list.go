package problem

import (
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// List holds the most severe roots first, each followed by the problems below it.
type List []Problem

// Worst returns the highest severity in the list.
func (l List) Worst() Severity {
	worst := None
	for _, p := range l {
		worst = max(worst, p.Severity)
	}
	return worst
}

// Filter returns the problems for which keep is true.
func (l List) Filter(keep func(Problem) bool) List {
	return xslices.Filter(l, func(p Problem) bool { return keep(p) })
}

// About returns the problems for which concerns is true, with their causes.
func (l List) About(concerns func(Problem) bool) List {
	wanted := map[ID]bool{}
	for _, p := range slices.Backward(l) { // a cause precedes its effects
		if concerns(p) || wanted[p.ID()] {
			wanted[p.ID()] = true
			wanted[p.Cause] = true
		}
	}
	return l.Filter(func(p Problem) bool { return wanted[p.ID()] })
}

// AboutCluster returns the problems of the cluster, its applications and its nodes among the guests, with their causes.
func (l List) AboutCluster(guests []*controllerv1.GuestStatus) List {
	isNode := map[string]bool{}
	for _, g := range guests {
		isNode[g.GetName()] = g.GetNodeName() != ""
	}
	return l.About(func(p Problem) bool {
		ofNode := p.Subject.Type == Guest && isNode[p.Subject.Name]
		return p.Subject.Type == Cluster || p.Subject.Type == Application || ofNode
	})
}

// NoQuorum reports whether the cluster is known to have no quorum, on purpose or not.
func (l List) NoQuorum() bool {
	return slices.ContainsFunc(l, func(p Problem) bool { return p.Kind == ClusterDown || p.Kind == ClusterLost })
}

// Index groups the problems by the host or guest that they belong to. The parts of a host belong to that host. The
// most severe problem comes first in each group.
func (l List) Index() (hosts, guests map[string]List) {
	hosts = map[string]List{}
	guests = map[string]List{}
	for _, p := range l.sortedBySeverity() {
		switch s := p.Subject; {
		case s.Type == Guest:
			guests[s.Name] = append(guests[s.Name], p)
		case s.Host != "":
			hosts[s.Host] = append(hosts[s.Host], p)
		}
	}
	return hosts, guests
}

// OfCluster returns the problems of the cluster as a whole, the most severe first.
func (l List) OfCluster() List {
	return l.Filter(func(p Problem) bool { return p.Subject.Type == Cluster }).sortedBySeverity()
}

func (l List) sortedBySeverity() List {
	return slices.SortedStableFunc(slices.Values(l), func(a, b Problem) int { return int(b.Severity - a.Severity) })
}

// Entry is a root with all problems below it, as people read it.
type Entry struct {
	Problem
	// Below has a Fix only where that adds to the root's.
	Below List
}

// Entries returns Roots for a screen: guests that only start, or cannot be checked, share one entry.
func (l List) Entries() []Entry {
	return mergeAcrossGuests(l.Roots(), func(e *Entry) *Problem {
		if len(e.Below) > 0 {
			return nil
		}
		return &e.Problem
	})
}

// Roots returns an entry for each root. A problem whose cause is not in the list counts as a root.
func (l List) Roots() []Entry {
	var entries []Entry
	entryOf := map[ID]int{}
	for _, p := range l {
		i, below := entryOf[p.Cause]
		if !below {
			i = len(entries)
			entries = append(entries, Entry{Problem: p})
		} else {
			entries[i].Below = append(entries[i].Below, p)
		}
		entryOf[p.ID()] = i
	}

	for i := range entries {
		e := &entries[i]
		e.Below = mergeAcrossGuests(e.Below, func(p *Problem) *Problem { return p })
		e.dropLaterFixes()
	}
	return entries
}

// dropLaterFixes removes the commands that cannot help before the root is resolved, or that the root has already.
// Only the failures that make up an outage of the cluster keep their own fixes.
func (e *Entry) dropLaterFixes() {
	for i := range e.Below {
		p := &e.Below[i]
		part := e.Subject.Type == Cluster && p.Cause == e.ID() && p.Severity == Critical && p.Subject.Type != Cluster
		repeats := p.Fix.Line() == e.Fix.Line() && p.Fix.Host == e.Fix.Host
		included := p.Fix.Command == remediation.Start && slices.Contains(e.Fix.Names(), p.Subject.Name)
		p.Else = (remediation.Fix{})
		if !part || repeats || included {
			p.Fix = remediation.Fix{}
		}
	}
}

// plurals are the titles of the kinds whose problems are merged.
var plurals = map[Kind]string{
	GuestUnknown: " cannot be checked", GuestStarting: " are starting", GuestBusy: " are being changed", GuestAbsent: " have no VM",
}

// mergeAcrossGuests replaces the items whose problems differ only in their guest with one item. problemOf returns nil for an item
// that must stay as it is. A merged problem has no subject name.
func mergeAcrossGuests[T any](items []T, problemOf func(*T) *Problem) []T {
	type group struct {
		kind     Kind
		severity Severity
		fix      string
	}
	first := map[group]int{}
	names := map[group][]string{}
	var merged []T

	for _, item := range items {
		p := problemOf(&item)
		if p == nil || plurals[p.Kind] == "" || (p.Kind == GuestBusy && !p.Intended) {
			merged = append(merged, item)
			continue
		}

		g := group{p.Kind, p.Severity, p.Fix.String()}
		names[g] = append(names[g], p.Subject.Name)
		if len(names[g]) == 1 {
			first[g] = len(merged)
			merged = append(merged, item)
			continue
		}

		all := problemOf(&merged[first[g]])
		all.Title = human.Abbreviate(names[g], maxNames) + plurals[p.Kind]
		all.Subject = Subject{Type: Guest}
		if all.Detail != p.Detail {
			all.Detail = ""
		}
	}
	return merged
}
