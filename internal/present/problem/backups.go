package problem

import (
	"slices"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// backupOverdue is the age of an overdue backup. A controller writes one each day, and checks that each hour.
const backupOverdue = 27 * time.Hour

// BackupDestinations has the word for each kind of destination, in ids and in JSON.
var BackupDestinations = map[controllerv1.BackupPlaceKind]string{
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_CONTROLLER: "controller",
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_HOSTS:      "hosts",
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_FOLDER:     "folder",
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_S3:         "s3",
}

// judgeBackup adds a destination whose last backup has failed, or is too old.
func (j *judge) judgeBackup(b *controllerv1.BackupStatus) {
	at := timeOf(b.GetAt())
	if b.GetFailed() == "" && (at.IsZero() || j.now.Sub(at) < backupOverdue) {
		return
	}

	word := BackupDestinations[b.GetKind()]
	where := "on the " + word
	if b.GetPlace() != "" {
		where = "in " + b.GetPlace()
	}

	p := j.add(BackupOverdue, Subject{Type: Fleet, Name: word}, remediation.CreateBackup.To("to create a backup now"), "The backup %s is overdue", where)
	p.Detail = "the last backup was stored " + human.Span(j.now.Sub(at)) + " ago"
	if b.GetFailed() != "" {
		p.Title = "The backup " + where + " has failed"
		p.Detail = b.GetFailed()
		p.Fix.Purpose = "fix the cause, then run"
	}
}

// OfCopies returns a remark for each cluster that has all copies of its data on one host. Only doctor shows it,
// because a single host is a valid fleet, and a copy that has failed is a problem of its own.
func OfCopies(status *controllerv1.StatusResponse) (all List) {
	for _, s := range Specs(status) {
		all = append(all, copiesOnOneHost(WithSpec(status, s))...)
	}
	return all
}

func copiesOnOneHost(status *controllerv1.StatusResponse) List {
	on := status.GetCluster().GetLastSnapshotOn()
	if len(on) != 1 || status.GetCluster().GetServerBackedUp() {
		return nil
	}

	fix := remediation.Edit("backups", "", "to keep a copy off-site, set backups.storage, backups.folder or backups.s3 in the Spec").Then(remediation.Apply)
	for _, b := range status.GetBackups() {
		offSite := b.GetPlace() != "" && !b.GetOnRoot()
		elsewhere := offSite || slices.ContainsFunc(b.GetHosts(), func(host string) bool { return host != on[0] })
		if elsewhere && b.GetName() != "" {
			return nil
		}
		if offSite {
			fix = remediation.CreateBackup.To("to write a backup to " + b.GetPlace())
		}
		if b.GetOnRoot() {
			fix = remediation.Manual(b.GetPlace() + " is on the host's root file system; mount a share there, or set backups.s3 in the Spec")
		}
	}

	p := remarkOnCluster(status, CopiesOnOneHost, "All copies of the cluster's data are on "+on[0], fix)
	p.Detail = "there is no snapshot or backup on another host or off-site"
	return List{p}
}

// OfSnippets returns a remark for each Spec with guests whose Proxmox backups do not start without homelab.
func OfSnippets(status *controllerv1.StatusResponse) (all List) {
	for _, s := range Specs(status) {
		var names []string
		for _, g := range WithSpec(status, s).GetGuests() {
			if g.GetNeedsSnippets() && g.GetHealth() == controllerv1.Health_HEALTH_HEALTHY {
				names = append(names, g.GetName())
			}
		}
		if len(names) == 0 {
			continue
		}

		title := "Proxmox backups of " + human.Abbreviate(names, maxNames) + " do not start without homelab yet"
		all = append(all, remarkOnCluster(WithSpec(status, s), NeedsSnippets, title, remediation.Restart.To("a guest's next restart by homelab corrects that", names[0])))
	}
	return all
}

// remarkOnCluster returns a problem of the severity Info about the cluster of a Spec.
func remarkOnCluster(status *controllerv1.StatusResponse, kind Kind, title string, fix remediation.Fix) Problem {
	p := Problem{
		Kind: kind, Subject: Subject{Type: Cluster, Name: Label(status)}, Severity: Info, Spec: NameAmongSeveral(status), Label: Label(status), Fix: fix, Title: title,
	}
	if p.Spec != "" {
		p.Title += " (Spec " + p.Spec + ")"
		p.Fix = fix.ForSpec(p.Spec)
	}
	return p
}
