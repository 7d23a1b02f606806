package backupjob

import "regexp"

// Comment is what apply records in the comment of homelab's job. The record is in Proxmox, so it outlives the controller's store.
type Comment struct {
	// Retention is the value of prune-backups by which homelab prunes. It is empty while the job keeps all archives by its
	// owner's choice.
	Retention string
	// Unconfirmed is true while the job keeps all archives, because nobody has confirmed its first retention.
	Unconfirmed bool
	// HandedOver is true if Proxmox prunes by Retention, because homelab was removed from the job's hosts.
	HandedOver bool
	// Fleecing is the storage on which homelab has turned fleecing on, or empty.
	Fleecing string
}

const (
	managed    = "Managed by homelab (backups.storage). "
	prunes     = "Unless this job has a retention, homelab prunes its archives to "
	keepsAll   = "homelab prunes its archives once backups.retention is set"
	awaitsUser = "homelab prunes its archives once an apply has confirmed the retention"
	handedOver = "homelab was removed, so Proxmox prunes its archives to "
	fleeces    = ". homelab has turned on fleecing on "
)

// String returns the text of the comment.
func (c Comment) String() string {
	text := managed + prunes + c.Retention
	switch {
	case c.HandedOver:
		text = managed + handedOver + c.Retention
	case c.Unconfirmed:
		text = managed + awaitsUser
	case c.Retention == "":
		text = managed + keepsAll
	}

	if c.Fleecing != "" {
		text += fleeces + c.Fleecing
	}
	return text
}

var commentPattern = regexp.MustCompile("^" + regexp.QuoteMeta(managed) +
	"(?:(" + prunes + "|" + handedOver + ")(keep-[a-z0-9=,-]+)|" + keepsAll + "|(" + awaitsUser + "))(?:" + fleeces + `(\S+))?$`)

// ParseComment reads the comment of a job. ok is false unless String has written the text.
func ParseComment(text string) (c Comment, ok bool) {
	m := commentPattern.FindStringSubmatch(text)
	if m == nil {
		return Comment{}, false
	}
	return Comment{Retention: m[2], HandedOver: m[1] == handedOver, Unconfirmed: m[3] != "", Fleecing: m[4]}, true
}
