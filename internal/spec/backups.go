package spec

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/calendar"
)

// Backups are the destinations for backups of the guests and of the fleet. At least one is set, unless Test is.
type Backups struct {
	// Storage is the Proxmox storage of the Spec's backup job, "" for none. Schedule is "" for DefaultBackupSchedule.
	Storage  string `json:",omitzero"`
	Schedule string `json:",omitzero"`
	// Retention is the value of prune-backups for the job's archives, or "" to leave that to the storage or the default.
	Retention string `json:",omitzero"`
	// Test says how often the controller tests the backups of volumes; "" for the default, which TestSchedule returns.
	Test TestInterval `json:",omitzero"`

	Folder string // absolute path on a host; "" for none
	// S3URL is a bucket, "" for none. S3Credentials is the absolute path of its credentials file on a host.
	S3URL, S3Credentials string
	Keep                 int // how many of the newest backups are retained, and for how many days the last backup of each day
}

// TestInterval is a value of backups.test.
type TestInterval string

// The values of backups.test.
const (
	TestOff     TestInterval = "off"
	TestWeekly  TestInterval = "weekly"
	TestMonthly TestInterval = "monthly"
)

// TestSchedule returns backups.test, or its default.
func (b *Backups) TestSchedule() TestInterval {
	if b.Storage == "" {
		return cmp.Or(b.Test, TestOff)
	}
	return cmp.Or(b.Test, TestWeekly)
}

// TimeBetweenTests returns how often the controller tests the backups of the Spec's volumes, or 0 for never.
func (s *Spec) TimeBetweenTests() time.Duration {
	const day = 24 * time.Hour
	if s.Backups == nil {
		return 0
	}
	return map[TestInterval]time.Duration{TestWeekly: 7 * day, TestMonthly: 30 * day}[s.Backups.TestSchedule()]
}

// DefaultBackupsKeep applies if the Spec has no backups.keep.
const DefaultBackupsKeep = 14

// DefaultBackupSchedule applies if the Spec has no backups.schedule.
const DefaultBackupSchedule = "02:00"

// BackupStorage returns the storage of the Spec's backup job, or "" if the Spec has no job.
func (s *Spec) BackupStorage() string {
	if s.Backups == nil {
		return ""
	}
	return s.Backups.Storage
}

var (
	hostPathPattern = regexp.MustCompile(`^/[^\x00-\x1f\x7f]*$`)
	// bucketPattern matches HOST/BUCKET or BUCKET.HOST, and then folders.
	bucketPattern = regexp.MustCompile(`^https?://([A-Za-z0-9.:\[\]-]+/[A-Za-z0-9][A-Za-z0-9._-]{2,62}|[a-z0-9-]{3,63}\.[a-z0-9.-]*[a-z](:[0-9]+)?)(/[A-Za-z0-9._-]+)*/?$`)
)

func readBackups(r *reader, key, n *yaml.Node) *Backups {
	m := r.readMapping(n, "backups")
	b := &Backups{Folder: readHostPath(m, "folder"), Keep: DefaultBackupsKeep}
	readBackupJob(m, b)
	setWord(m, "test", &b.Test)

	if n := m.value("s3"); n != nil {
		s3 := r.readMapping(n, m.pathOf("s3"))
		if v, ok := s3.readText("url"); ok {
			// The text is not quoted, because it may hold a password.
			b.S3URL = v
			if !bucketPattern.MatchString(v) {
				s3.addFault("url", "write it as https://HOST/BUCKET or https://HOST/BUCKET/FOLDER")
			}
		} else if !s3.has("url") {
			s3.reportMissing(m.by["s3"].key, "url", " (e.g. https://s3.example.org/bucket)")
		}

		b.S3Credentials = readHostPath(s3, "credentials")
		if !s3.has("credentials") {
			s3.reportMissing(m.by["s3"].key, "credentials", " (a file on a host, e.g. /var/lib/homelab/s3.env)")
		}
		s3.reportUnknownKeys()
	} else if !m.has("folder") && !m.has("storage") && !m.has("test") {
		m.reportMissing(key, "storage", ", no folder and no s3")
	}

	m.setInteger("keep", &b.Keep)
	m.reportUnknownKeys()
	return b
}

func readBackupJob(m *mapping, b *Backups) {
	m.setText("storage", &b.Storage)
	if b.Storage != "" && !storagePattern.MatchString(b.Storage) {
		m.addFault("storage", "%s is not the name of a Proxmox storage (e.g. nas)", showValue(b.Storage))
	}

	retention, ok := m.readText("retention")
	switch {
	case !ok:
	case !m.has("storage"):
		m.addFault("retention", "needs backups.storage")
	case !backupjob.RetentionPattern.MatchString(retention):
		m.addFault("retention", "%q is not a retention in Proxmox's syntax (e.g. keep-daily=7,keep-monthly=6, or keep-all=1)", retention)
	default:
		b.Retention = backupjob.ParseRetention(retention).Option()
	}

	schedule, ok := m.readText("schedule")
	switch {
	case !ok:
	case !m.has("storage"):
		m.addFault("schedule", "needs backups.storage")
	case !calendar.IsEvent(schedule):
		m.addFault("schedule", "%q is not a schedule in Proxmox's syntax (e.g. 03:30, or sun 01:00)", schedule)
	case calendar.LacksHour(strings.TrimSpace(schedule)) && m.r.origin == newText:
		m.addFault("schedule", "%q runs every hour, because Proxmox reads a number alone as a minute: write the hour too (e.g. 03:00, or sun 03:00)", schedule)
	default:
		b.Schedule = strings.TrimSpace(schedule) // as Proxmox stores it
	}
}

// readHostPath reads an absolute path on a host. A fault does not quote the value, which may be a secret in place of its
// file.
func readHostPath(m *mapping, key string) string {
	v, ok := m.readText(key)
	if ok && !hostPathPattern.MatchString(v) {
		m.addFault(key, "is not an absolute path on a host (e.g. %s)", m.form(key).Example)
	}
	return v
}
