package backupjob

import (
	"regexp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// homelab appends these words to the first line of an archive's notes, where they outlive a host and the controller's records.
const (
	// Passed holds the newest archive that has passed a test.
	Passed = "homelab-passed"
	// BeforeLoss holds an archive that has what later archives lack.
	BeforeLoss = "homelab-before-loss"
	// Stale marks an archive of a VM that is no longer the guest.
	Stale = "homelab-stale"
	// Protected says that homelab has set Proxmox's flag. Without this word, the flag is the owner's.
	Protected = "homelab-protected"
)

var anyWord = regexp.MustCompile(`(?:^| )(?:` + Passed + "|" + BeforeLoss + "|" + Stale + "|" + Protected + `)\b`)

// IsHold reports whether a word keeps its archive from being pruned.
func IsHold(word string) bool { return word == Passed || word == BeforeLoss }

// SplitNotes returns an archive's notes without homelab's words, and those words in sorted order.
func SplitNotes(notes string) (text string, words []string) {
	first, rest, _ := strings.Cut(strings.TrimSpace(notes), "\n")
	first = anyWord.ReplaceAllStringFunc(first, func(word string) string {
		words = append(words, strings.TrimSpace(word))
		return ""
	})

	slices.Sort(words)
	return strings.TrimSpace(first + "\n" + rest), slices.Compact(words)
}

// JoinNotes appends words to the first line of a text.
func JoinNotes(text string, words ...string) string {
	first, rest, _ := strings.Cut(text, "\n")
	first = strings.Join(append([]string{first}, words...), " ")
	return strings.TrimSpace(first + "\n" + rest)
}

// SetNotes gives a listed archive its words, and its other notes if their first line has a tag. A person's notes stay on the host.
func SetNotes(a *homelabv1.Archive, notes string) {
	text, words := SplitNotes(notes)
	a.Words = words
	if first, _, _ := strings.Cut(text, "\n"); HasAnyTag(first) {
		a.Notes = text
	}
}

// ChangeNotes returns the notes of an archive after a change. It returns ErrRefused unless the archive's words and flag are as they were
// listed, so that homelab never claims or clears a flag that a person has set meanwhile.
func ChangeNotes(notes string, isProtected bool, c *homelabv1.ArchiveChange) (string, error) {
	text, words := SplitNotes(notes)
	if listed := c.GetArchive(); isProtected != listed.GetProtected() || !slices.Equal(words, listed.GetWords()) {
		return "", errdefs.Errorf(errdefs.ErrRefused, "%s has changed since it was listed", listed.GetVolid())
	}

	switch {
	case c.GetTag() == "":
	case HasAnyTag(text):
		text = anyTag.ReplaceAllLiteralString(text, " "+c.GetTag())
	default:
		text = JoinNotes(text, c.GetTag())
	}
	return JoinNotes(text, c.GetWords()...), nil
}

// EndsHold reports whether a change takes a hold or the protection from its archive.
func EndsHold(c *homelabv1.ArchiveChange) bool {
	return slices.ContainsFunc(c.GetArchive().GetWords(), func(word string) bool { return word != Stale && !slices.Contains(c.GetWords(), word) }) ||
		(c.GetArchive().GetProtected() && !c.GetProtected())
}
