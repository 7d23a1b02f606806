package show

import (
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Older controllers do not set Note.cause, Step.quorum and Step.missing. This file derives them from the texts.

// causeOf returns the cause of a note.
func causeOf(n *homelabv1.Note) homelabv1.Cause {
	text := n.GetText()
	switch {
	case n.GetCause() != homelabv1.Cause_CAUSE_UNSPECIFIED:
		return n.GetCause()
	case text == "nothing to do":
		return homelabv1.Cause_CAUSE_NOTHING_TO_DO
	case strings.HasPrefix(text, "host silent"), strings.HasPrefix(text, "agent gone"), strings.HasPrefix(text, "host never seen"):
		return homelabv1.Cause_CAUSE_HOST_SILENT
	}
	return homelabv1.Cause_CAUSE_OTHER
}

// quorumOf returns a step's effect on the quorum, or "".
func quorumOf(s *homelabv1.Step) string {
	if s.GetQuorum() != "" {
		return s.GetQuorum()
	}
	if _, rest, ok := strings.Cut(s.GetReason(), "("); ok && strings.HasSuffix(rest, ")") && strings.Contains(rest, " -> ") {
		return strings.TrimSuffix(rest, ")")
	}
	return ""
}

// onlyMissing is the reason of a fetch about which there is nothing else to say.
const onlyMissing = "does not have it yet"

// imageReason returns the reason of a step on an image. If the reason begins with the host's name, it cuts that
// name off, and begins is true.
func imageReason(s *homelabv1.Step) (reason string, begins bool) {
	reason, begins = strings.CutPrefix(s.GetReason(), s.GetHost()+" ")
	if !s.GetMissing() || reason == onlyMissing {
		return reason, begins
	}
	if s.GetImageSha256() == "" {
		return onlyMissing + "; the Spec has no checksum, so the first download is trusted", true
	}
	return onlyMissing, true
}
