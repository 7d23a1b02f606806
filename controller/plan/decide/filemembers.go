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
	added []string
	// nights are the requested backups near which all these claims have one, newest first.
	nights []assess.VolumeArchive
}

// CheckMembers returns why the targets of a restore of files must not go back without further claims of the members. The warnings
// name the members that cannot go back.
func CheckMembers(st *assess.State, members []*homelabv1.ClaimUser) (refusal blocker.Reason, warnings []blocker.Reason) {
	set, refusal := newRestoreSet(newPlanner(st), st.Desired.Operation.Files)
	if refusal.Blocks() {
		return refusal, nil
	}

	for _, m := range xslices.Filter(members, set.hasTargetOf) {
		if refusal := set.completePod(m); refusal.Blocks() {
			return refusal, nil
		}
	}
	for _, m := range xslices.Without(members, set.hasTargetOf) {
		if own := ownClaimsOf(m, members); !set.tryAddMember(m, own) {
			warnings = append(warnings, set.warnOfMember(m, own))
		}
	}

	if len(set.added) > 0 {
		text := fmt.Sprintf("%s must not go back without %s, because these claims are only valid together",
			human.Enumerate(set.named), human.Enumerate(set.added))
		return blocker.Refused(text).With(set.commandFix()), warnings
	}
	return set.checkOneArchivePerPod(members), warnings
}

func newRestoreSet(p *planner, req *assess.FilesRequest) (*restoreSet, blocker.Reason) {
	set := &restoreSet{p: p, req: req}
	targets, reason := findFileTargets(p, req.Targets)
	if !reason.Blocks() && !req.Undo {
		set.work, reason = chooseVolumeArchives(p, req, targets)
	}

	for _, t := range targets {
		if t.Claim != "" && t.Path == "" {
			set.named = append(set.named, t.Claim)
		}
		set.nights = append(set.nights, xslices.Filter(t.Archives, func(b assess.VolumeArchive) bool { return isRequested(req, b) })...)
	}
	for _, t := range targets {
		set.nights = nightsWithArchive(set.nights, t)
	}

	slices.SortStableFunc(set.nights, func(a, b assess.VolumeArchive) int { return b.At().Compare(a.At()) })
	return set, reason
}

func nightsWithArchive(nights []assess.VolumeArchive, t *assess.FileTarget) []assess.VolumeArchive {
	return xslices.Filter(nights, func(night assess.VolumeArchive) bool {
		return slices.ContainsFunc(t.Archives, func(b assess.VolumeArchive) bool { return b.At().Sub(night.At()).Abs() <= sameNight })
	})
}

func (s *restoreSet) hasTargetOf(m *homelabv1.ClaimUser) bool {
	return slices.ContainsFunc(m.GetClaims(), func(claim string) bool { return slices.Contains(s.named, claim) })
}

// completePod adds the other claims of an operator's pod. An undo skips those that were not restored.
func (s *restoreSet) completePod(m *homelabv1.ClaimUser) blocker.Reason {
	if !m.GetOfOperator() {
		return blocker.Reason{}
	}

	for _, claim := range m.GetClaims() {
		if !s.tryAdd([]string{claim}) && !s.req.Undo {
			text := fmt.Sprintf("the claims of pod %s are only valid together, and %s has no backup from the same night", m.GetPod(), claim)
			return blocker.Refused(text).With(
				remediation.ListBackups.To("to see the backups", claim),
				remediation.Manual("if the pod does not need that claim to go back, have its operator stop the pod, and repeat this command"))
		}
	}
	return blocker.Reason{}
}

// ownClaimsOf returns the claims of a member that no other member uses.
func ownClaimsOf(m *homelabv1.ClaimUser, members []*homelabv1.ClaimUser) []string {
	return xslices.Without(m.GetClaims(), func(claim string) bool {
		return slices.ContainsFunc(members, func(other *homelabv1.ClaimUser) bool { return other != m && slices.Contains(other.GetClaims(), claim) })
	})
}

// tryAddMember reports whether another member can go back. An operator's pod needs all its own claims for that, and another pod needs one.
func (s *restoreSet) tryAddMember(m *homelabv1.ClaimUser, own []string) bool {
	if m.GetOfOperator() || len(own) == 0 {
		return s.tryAdd(own)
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

		if !hasFrom(s.req) && selectArchives(s.p, s.req, t).Blocks() { // with --from, it would add unproven backups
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

// checkOneArchivePerPod refuses to take the claims of an operator's pod from two backups of its VM, which may be from the same night.
func (s *restoreSet) checkOneArchivePerPod(members []*homelabv1.ClaimUser) blocker.Reason {
	for _, m := range xslices.Filter(members, (*homelabv1.ClaimUser).GetOfOperator) {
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
	args := slices.Concat(s.req.Targets, s.added)
	switch {
	case s.req.Undo:
		args = append(args, "--undo")
	case hasFrom(s.req):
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
