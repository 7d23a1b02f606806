package backupjob

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Tag is a word in the first line of an archive's notes. It says that homelab has made the archive.
type Tag string

// JobTag returns the tag of the archives that the fleet's jobs make. The salt is derived from the fleet's key.
func JobTag(salt []byte) Tag { return newTag("job", salt) }

// ManualTag is JobTag for the archives of hlctl backup create.
func ManualTag(salt []byte) Tag { return newTag("manual", slices.Concat(salt, []byte("with words"))) }

// MoveTag returns the tag of the archive that a move makes. The tag changes with each start of the VM, so an archive with the VM's
// present tag has all of that VM's data.
func MoveTag(moveID, lastStart string) Tag { return newTag("move", []byte(moveID+" "+lastStart)) }

// ManualNotes returns the template of the notes of a manual archive. move is empty unless the archive is for a move.
func ManualNotes(salt []byte, move Tag) string {
	return strings.TrimSpace(ManualTag(salt).AddTo("") + " " + string(move))
}

var moveTag = regexp.MustCompile(`homelab-move-[0-9a-f]{10}`)

// IsManual reports whether hlctl backup create or a move has made an archive.
func IsManual(a *homelabv1.Archive, salt []byte) bool {
	return hasManualNotes(a, ManualTag(salt)) || IsManualOfRelease(a, salt)
}

// IsManualOfRelease is IsManual for the archives of f3ac961c and earlier releases, whose tag also says that their flag is homelab's.
func IsManualOfRelease(a *homelabv1.Archive, salt []byte) bool {
	return hasManualNotes(a, newTag("manual", salt))
}

func hasManualNotes(a *homelabv1.Archive, tag Tag) bool {
	return strings.Contains(a.GetNotes(), string(tag)) && HasNotesOf(a, JoinNotes(tag.AddTo(""), moveTag.FindString(a.GetNotes())))
}

func newTag(kind string, salt []byte) Tag {
	sum := sha256.Sum256(slices.Concat(salt, []byte("tag "+kind)))
	return Tag(fmt.Sprintf("homelab-%s-%x", kind, sum[:5]))
}

var anyTag = regexp.MustCompile(` ?homelab-(job|manual)-[0-9a-f]{10}`)

// HasAnyTag reports whether a text has a word in the form of a tag.
func HasAnyTag(text string) bool { return anyTag.MatchString(text) }

// templateNewline is a line break in a template of notes.
const templateNewline = `\n`

// In reports whether the first line of a template has the tag.
func (t Tag) In(template string) bool {
	first, _, _ := strings.Cut(template, templateNewline)
	return strings.Contains(first, string(t))
}

// AddTo returns a template with the tag in its first line, and without any other tag. An empty template gets the guest's name.
func (t Tag) AddTo(template string) string {
	if t.In(template) {
		return template
	}

	text := cmp.Or(anyTag.ReplaceAllString(template, ""), "{{guestname}}")
	first, rest, hasMore := strings.Cut(text, templateNewline)
	first = strings.TrimSpace(first + " " + string(t))
	if hasMore {
		return first + templateNewline + rest
	}
	return first
}

// unknownValue stands for the node and the cluster in a template, because an archive does not say where it was written.
const unknownValue = "\x00"

// HasNotesOf reports whether an archive's notes are exactly what Proxmox makes of a template. A Proxmox Backup Server lists only the
// first line.
func HasNotesOf(a *homelabv1.Archive, template string) bool {
	vmid := fmt.Sprint(a.GetVmid())
	whole := strings.NewReplacer(`\\`, `\`, templateNewline, "\n", "{{guestname}}", cmp.Or(a.GetName(), "VM "+vmid), "{{vmid}}", vmid,
		"{{node}}", unknownValue, "{{cluster}}", unknownValue).Replace(template)

	want := strings.TrimSpace(whole)
	if strings.Contains(a.GetVolid(), ":backup/vm/") {
		want, _, _ = strings.Cut(want, "\n")
	}
	if !strings.Contains(want, unknownValue) {
		return a.GetNotes() == want
	}

	pattern := strings.ReplaceAll(regexp.QuoteMeta(want), unknownValue, `(\S+|standalone node)`)
	matches, _ := regexp.MatchString("^"+pattern+"$", a.GetNotes()) // a template that is no valid text matches nothing
	return matches
}
