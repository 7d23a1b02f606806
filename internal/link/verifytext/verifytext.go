// Package verifytext keeps the text of verify commands, which can hold passwords, out of the first line of a message. Viewers,
// records and notifications get that line. It names a command by its place in the Spec, such as guests.app.verify[0].
package verifytext

import (
	"regexp"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Key returns the key of the Spec whose commands a step runs, or "" if it runs none.
func Key(s *homelabv1.Step) string {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_VERIFY:
		return "guests." + s.GetGuest() + ".verify"
	case homelabv1.Action_ACTION_VERIFY_CLUSTER:
		return "k3s.verify"
	default:
		return ""
	}
}

var specKeyPattern = regexp.MustCompile(`\b(guests\.\S+|k3s)\.verify(\[\d+\])?: `)

// NamesSpecKey reports whether the first line of a text names commands by their key in the Spec. Such a line quotes no command.
func NamesSpecKey(text string) bool {
	first, _, _ := strings.Cut(text, "\n")
	return specKeyPattern.MatchString(first)
}
