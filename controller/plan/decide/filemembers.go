package decide

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Some claims are only valid together. A database that goes back without its write-ahead log repeats all that has happened since,
// and one member that goes back alone gets today's data from the others.

// restoreSet collects the claims that go back with the targets of a restore.
type restoreSet struct {
	p     *planner
	req   *assess.FilesRequest
	work  []fileWork // empty for an undo
	named []string   // the claims that are targets
	// partial are the targets that are a database's folder within a claim, or may be one.
	partial []*assess.FileTarget
	added   []string
	// bound has the workloads in which the claims of each pod are only valid together.
	bound map[string]bool
	// nights are the requested backups near which all these claims have one, newest first.
	nights []assess.VolumeArchive
}

// PartialClaims returns the claims of which a restore takes back only a database's folder, and the server that can list their pods.
func PartialClaims(st *assess.State) (claims []string, server *assess.Guest, _ blocker.Reason) {
	p := newPlanner(st)
	set, reason := newRestoreSet(p, st.Desired.Operation.Files)
	if reason.Blocks() || len(set.partial) == 0 {
		return nil, nil, blocker.Reason{}
	}

	for _, t := range set.partial {
		claims = append(claims, st.ClaimAround(t))
	}
	server, reason = serverFor(p, nil, "no server can list the other claims of the database's pod")
	return claims, server, reason
}

// CheckMembers returns why the targets of a restore of files must not go back without further claims of the members. The warnings
// name the members that cannot go back.
func CheckMembers(st *assess.State, members []*homelabv1.ClaimUser) (refusal blocker.Reason, warnings []blocker.Reason) {
	set, refusal := newRestoreSet(newPlanner(st), st.Desired.Operation.Files)
	if refusal.Blocks() {
		return refusal, nil
	}
	set.widenPartial(members)
	for _, t := range set.partial {
		if failure := set.req.Folders[t.Name].Failure; failure != "" {
			return explainUnknownDatabase(t.Name, failure), nil
		}
	}

	for _, m := range xslices.Filter(members, set.hasTargetOf) {
		if refusal := set.completePod(m); refusal.Blocks() {
			return refusal, nil
		}
	}
	for _, m := range xslices.Without(members, set.hasTargetOf) {
		isOfTarget := func(other *homelabv1.ClaimUser) bool {
			return other.GetWorkload() == m.GetWorkload() && set.hasTargetOf(other)
		}
		if own := ownClaimsOf(m, members); slices.ContainsFunc(members, isOfTarget) && !set.tryAddMember(m, own) {
			warnings = append(warnings, set.warnOfMember(m, own))
		}
	}

	switch {
	case len(set.partial) > 0:
		text := set.partial[0].Name + " has a database, which must go back with all local claims of its pod"
		return blocker.Refused(text).With(set.commandFix()), warnings
	case len(set.added) > 0:
		text := fmt.Sprintf("%s must not go back without %s, because these claims are only valid together",
			human.Enumerate(set.named), human.Enumerate(set.added))
		return blocker.Refused(text).With(set.commandFix()), warnings
	}
	return set.checkOneArchivePerPod(members), warnings
}

func newRestoreSet(p *planner, req *assess.FilesRequest) (*restoreSet, blocker.Reason) {
	set := &restoreSet{p: p, req: req, bound: map[string]bool{}}
	targets, reason := findFileTargets(p, req.Targets)
	targets = xslices.Without(targets, func(t *assess.FileTarget) bool { return req.Adds(t) || (req.Undo && isAddition(t.LastRestore())) })
	if !reason.Blocks() && !req.Undo {
		set.work, reason = chooseVolumeArchives(p, req, targets)
	}

	for _, t := range targets {
		switch {
		case p.ClaimAround(t) == "":
		case t.Claim != "" && t.Path == "":
			set.named = append(set.named, t.Claim)
		case req.Folders[t.Name].HasServerDatabase(), req.Folders[t.Name].Failure != "":
			set.partial = append(set.partial, t)
		}
		set.nights = append(set.nights, xslices.Filter(t.Archives, func(b assess.VolumeArchive) bool { return isRequested(req, b) })...)
	}
	for _, t := range targets {
		set.nights = nightsWithArchive(set.nights, t)
	}

	slices.SortStableFunc(set.nights, func(a, b assess.VolumeArchive) int { return b.At().Compare(a.At()) })
	return set, reason
}

// widenPartial keeps the folders of databases whose pod has further local claims, and counts their whole claims as targets.
func (s *restoreSet) widenPartial(members []*homelabv1.ClaimUser) {
	var widened []*assess.FileTarget
	for _, t := range s.partial {
		claim := s.p.ClaimAround(t)
		for _, m := range members {
			if slices.Contains(m.GetClaims(), claim) && len(s.p.LocalClaims(m)) > 1 {
				widened = append(widened, t)
				s.named = append(s.named, claim)
				s.bound[m.GetWorkload()] = true
			}
		}
	}
	s.partial = widened
}

func nightsWithArchive(nights []assess.VolumeArchive, t *assess.FileTarget) []assess.VolumeArchive {
	return xslices.Filter(nights, func(night assess.VolumeArchive) bool {
		return slices.ContainsFunc(t.Archives, func(b assess.VolumeArchive) bool { return b.At().Sub(night.At()).Abs() <= sameNight })
	})
}

func (s *restoreSet) hasTargetOf(m *homelabv1.ClaimUser) bool {
	return slices.ContainsFunc(m.GetClaims(), func(claim string) bool { return slices.Contains(s.named, claim) })
}

// completePod adds the other claims of an operator's pod, and the other local claims of a pod with a database. An undo skips those that
// were not restored.
func (s *restoreSet) completePod(m *homelabv1.ClaimUser) blocker.Reason {
	if reason := s.findBinding(m); reason.Blocks() || !s.bound[m.GetWorkload()] {
		return reason
	}

	for _, claim := range s.boundClaims(m, m.GetClaims()) {
		if !s.tryAdd([]string{claim}) && !s.req.Undo {
			text := fmt.Sprintf("the claims of pod %s are only valid together, and %s has no backup from the same night", m.GetPod(), claim)
			return blocker.Refused(text).With(
				remediation.ListBackups.To("to see the backups", claim),
				remediation.Manual("if the pod does not need that claim to go back, have its owner stop the pod, and repeat this command"))
		}
	}
	return blocker.Reason{}
}

// findBinding records whether the claims of a pod are only valid together, or returns why that is unknown.
func (s *restoreSet) findBinding(m *homelabv1.ClaimUser) blocker.Reason {
	local := s.p.LocalClaims(m)
	hasDatabase := len(local) > 1 && slices.ContainsFunc(local, func(claim string) bool { return s.req.Folders[claim].HasServerDatabase() })
	if m.GetOfOperator() || hasDatabase {
		s.bound[m.GetWorkload()] = true
	}
	if s.bound[m.GetWorkload()] || len(local) < 2 {
		return blocker.Reason{}
	}

	for _, claim := range local {
		if failure := s.req.Folders[claim].Failure; failure != "" {
			return explainUnknownDatabase(claim, failure)
		}
	}
	return blocker.Reason{}
}

func explainUnknownDatabase(name, failure string) blocker.Reason {
	return blocker.Skipped("it is unknown whether " + name + " has a database, which must go back with all local claims of its pod: " + failure)
}

// boundClaims returns those of a pod's claims that must go back together.
func (s *restoreSet) boundClaims(m *homelabv1.ClaimUser, claims []string) []string {
	if m.GetOfOperator() {
		return claims
	}
	local := s.p.LocalClaims(m)
	return xslices.Filter(claims, func(claim string) bool { return slices.Contains(local, claim) })
}

// ownClaimsOf returns the claims of a member that no other member uses.
func ownClaimsOf(m *homelabv1.ClaimUser, members []*homelabv1.ClaimUser) []string {
	return xslices.Without(m.GetClaims(), func(claim string) bool {
		return slices.ContainsFunc(members, func(other *homelabv1.ClaimUser) bool { return other != m && slices.Contains(other.GetClaims(), claim) })
	})
}

// tryAddMember reports whether another member can go back. A pod needs all its own claims for that if they are bound, and otherwise one.
func (s *restoreSet) tryAddMember(m *homelabv1.ClaimUser, own []string) bool {
	if bound := s.boundClaims(m, own); len(own) == 0 || (s.bound[m.GetWorkload()] && len(bound) > 0) {
		return s.tryAdd(bound)
	}

	added := false
	for _, claim := range own {
		added = s.tryAdd([]string{claim}) || added
	}
	return added
}

// tryAdd adds the claims if all of them can go back with the others, and reports whether they can.
func (s *restoreSet) tryAdd(claims []string) bool {
	missing := xslices.Without(claims, func(claim string) bool { return slices.Contains(s.named, claim) || slices.Contains(s.added, claim) })
	nights := s.nights
	for _, claim := range missing {
		t, reason := s.p.FindFileTarget(claim)
		if reason.Blocks() {
			return false
		}

		if s.req.Undo {
			if t.LastRestore() == nil {
				return false
			}
			continue
		}

		if !s.req.HasFrom() && selectArchives(s.p, s.req, t).Blocks() { // with --from, it would add unproven backups
			return false
		}
		if nights = nightsWithArchive(nights, t); len(nights) == 0 {
			return false
		}
	}

	s.nights = nights
	s.added = append(s.added, missing...)
	return true
}

// checkOneArchivePerPod refuses to take the bound claims of a pod from two backups of its VM, which may be from the same night.
func (s *restoreSet) checkOneArchivePerPod(members []*homelabv1.ClaimUser) blocker.Reason {
	for _, m := range xslices.Filter(members, func(m *homelabv1.ClaimUser) bool { return s.bound[m.GetWorkload()] }) {
		own := xslices.Filter(s.work, func(w fileWork) bool { return w.Path == "" && slices.Contains(m.GetClaims(), w.Claim) })
		if archives := groupWork(own, func(w fileWork) string { return w.archive.Volid() }); len(archives) > 1 {
			text := "the claims of pod " + m.GetPod() + " are only valid together, but would come from different backups"
			return blocker.Refused(text).With(remediation.ListBackups.To("choose a backup with --from; to see the backups", own[0].Claim))
		}
	}
	return blocker.Reason{}
}

// commandFix returns the requested command with the added claims.
func (s *restoreSet) commandFix() remediation.Fix {
	var args []string
	for _, name := range slices.Concat(s.req.Targets, s.added) {
		if t, reason := s.p.FindFileTarget(name); !reason.Blocks() && slices.Contains(slices.Concat(s.named, s.added), s.p.ClaimAround(t)) {
			name = s.p.ClaimAround(t) // a path in that claim would overlap it
		}
		if !slices.Contains(args, name) {
			args = append(args, name)
		}
	}

	switch {
	case s.req.Undo:
		args = append(args, "--undo")
	case s.req.HasFrom():
		args = append(args, "--from", path.Base(s.nights[0].Volid()))
	}
	return remediation.RestoreFiles.To("to include them", args...)
}

// warnOfMember names a member that keeps today's data.
func (s *restoreSet) warnOfMember(m *homelabv1.ClaimUser, own []string) blocker.Reason {
	why := "has no backup from the same night"
	if s.req.Undo {
		why = "has no restore to undo"
	}

	namespace, pod, _ := strings.Cut(m.GetPod(), "/")
	objects := []any{namespace, "pod/" + pod}
	for _, claim := range own {
		objects = append(objects, "pvc/"+path.Base(claim))
	}

	command := "kubectl -n %s delete" + strings.Repeat(" %s", len(objects)-1)
	return blocker.Warning(fmt.Sprintf("pod %s of %s %s, so it keeps its present data", m.GetPod(), m.GetWorkload(), why)).With(
		remediation.Manual("if that pod is the primary, first switch over to another member"),
		remediation.OnHost("", "if it is a replica, delete its data once the other members work, so that it copies theirs", command, objects...))
}
