package problem

import (
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// judgeRehearsal adds the first lasting obstacle to a restore. While a host or a server has a problem of its own, that may be the
// obstacle, so only a fault of the snapshot itself is added then.
func (j *judge) judgeRehearsal(r *controllerv1.RestoreRehearsal) {
	lasting := slices.IndexFunc(r.GetObstacles(), func(n *homelabv1.Note) bool { return n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED })
	if lasting < 0 {
		return
	}

	obstacle := r.GetObstacles()[lasting]
	fixes := remediation.FromProtos(obstacle.GetWaysOut())
	detail := strings.TrimSuffix(evidence(obstacle.GetText(), fixes...), ":")
	if obstacle.GetCause() == homelabv1.Cause_CAUSE_SNAPSHOT_UNUSABLE {
		fixes = []remediation.Fix{remediation.Snapshot.To("to take a new snapshot")}
	} else if j.status.GetPaused() != "" || slices.ContainsFunc(j.all, j.mayBlockRestore) {
		return
	}

	if obstacle.GetCause() != homelabv1.Cause_CAUSE_ASSUMED_LOSS {
		fixes = append(fixes, remediation.Restore.To("to see the whole refusal", r.GetSnapshot(), "--dry-run"))
	} else if len(fixes) == 0 {
		fixes = append(fixes, remediation.Manual("correct the cause"))
	}

	described := fixes[0].Because // the detail has this obstacle
	for i := range fixes {
		if fixes[i].Because == described {
			fixes[i].Because = ""
		}
	}

	p := j.add(RestoreBlocked, wholeCluster, fixes[0], "The newest etcd snapshot cannot be restored")
	p.Detail = detail
	if len(fixes) > 1 {
		p.Else = fixes[len(fixes)-1]
	}
}

// mayBlockRestore reports whether a problem is a fault, or an intended outage, of a server or of its host.
func (j *judge) mayBlockRestore(p *Problem) bool {
	if p.Severity == Info && !p.Intended && p.Kind != GuestStarting {
		return false
	}
	ofServer := slices.ContainsFunc(j.allGuests(), func(g *controllerv1.GuestStatus) bool {
		ofItsHost := p.Subject.Type != Guest && p.Subject.Host == g.GetHost()
		return g.GetVoter() && (ofItsHost || p.Subject == guestSubject(g))
	})
	return ofServer || p.Kind == UndeclaredNode || p.Kind == QuorumAtRisk
}

// OfRestores returns a remark for each cluster that homelab cannot restore by itself, or not at the moment. Only doctor shows it,
// because the user need not act. known are the problems of the status.
func OfRestores(status *controllerv1.StatusResponse, known List) (all List) {
	for _, s := range Specs(status) {
		r := s.GetCluster().GetRehearsal()
		fixes := remediation.FromProtos(r.GetRemark().GetWaysOut())
		switch {
		case len(r.GetObstacles()) > 0 && len(known) == 0:
			title := "A restore would have to wait: " + human.FirstLine(r.GetObstacles()[0].GetText())
			all = append(all, remarkOnCluster(WithSpec(status, s), RestoreLimited, title, remediation.Restore.To("to see why", r.GetSnapshot(), "--dry-run")))
		case len(fixes) > 0:
			fixes[0].Because = "" // it is the title
			all = append(all, remarkOnCluster(WithSpec(status, s), RestoreLimited, human.FirstLine(r.GetRemark().GetText()), fixes[0]))
		}
	}
	return all
}
