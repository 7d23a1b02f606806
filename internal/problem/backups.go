package problem

import (
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/human"
)

// backupOverdue is the age of an overdue backup. A controller writes one each day, and checks that each hour.
const backupOverdue = 27 * time.Hour

// BackupPlaces has the word for each kind of place, in ids and in JSON.
var BackupPlaces = map[controllerv1.BackupPlaceKind]string{
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_CONTROLLER: "controller",
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_HOSTS:      "hosts",
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_FOLDER:     "folder",
	controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_S3:         "s3",
}

// backup adds a place whose last backup has failed, or is too old.
func (j *judge) backup(b *controllerv1.BackupStatus) {
	at := timeOf(b.GetAt())
	if b.GetFailed() == "" && (at.IsZero() || j.now.Sub(at) < backupOverdue) {
		return
	}
	word := BackupPlaces[b.GetKind()]
	where := "on the " + word
	if b.GetPlace() != "" {
		where = "in " + b.GetPlace()
	}
	p := j.add(BackupOverdue, Subject{Type: Fleet, Name: word}, hlctl("to write one now", "backup create"), "The backup %s is overdue", where)
	p.Detail = "the last one arrived " + human.Span(j.now.Sub(at)) + " ago"
	if b.GetFailed() != "" {
		p.Title, p.Detail, p.Fix.Purpose = "The backup "+where+" has failed", b.GetFailed(), "correct that, then"
	}
}
