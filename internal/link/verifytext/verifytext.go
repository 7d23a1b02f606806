// Package verifytext keeps the text of verify commands, which can hold passwords, out of the first line of a message. Viewers,
// records and notifications get that line. It names a command by its place in the Spec, such as guests.app.verify[0].
//
// Earlier releases began the line with the command. Their agents still do, and their runs and records are still stored.
// The Spec may have changed since, so such a line is recognised by its form.
package verifytext

import (
	"regexp"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Failed replaces a reason that may quote a command.
const Failed = "a verify command has failed"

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

var (
	specKeyPattern = regexp.MustCompile(`\b(guests\.\S+|k3s)\.verify(\[\d+\])?: `)
	// step matches what precedes the reason of a failed step.
	step = regexp.MustCompile(`\bverify (the cluster for )?\S+( through \S+)? on \S+: `)
	// repeated matches what an agent appends to a reason while it repeats the commands, and afterwards.
	repeated = regexp.MustCompile(`; it is tried again|, still after [^(]+\(timeouts\.verify\)`)
	exited   = regexp.MustCompile(`: exit -?\d+$`)
)

// NamesSpecKey reports whether the first line of a text names commands by their key in the Spec. Such a line quotes no command.
func NamesSpecKey(text string) bool {
	first, _, _ := strings.Cut(text, "\n")
	return specKeyPattern.MatchString(first)
}

// RedactReason returns the stored reason of a failed verify step without a command.
func RedactReason(line string) string {
	if NamesSpecKey(line) {
		return line
	}
	return Failed
}

// RedactReasonOfAnyStep is like RedactReason, for a record that does not say which step has failed.
func RedactReasonOfAnyStep(line string) string {
	if exited.MatchString(line) {
		return RedactReason(line)
	}
	return RedactLine(line)
}

// RedactLine returns the first line of any message without a command.
func RedactLine(line string) string {
	mayQuote := strings.Contains(line, "verify") || strings.Contains(line, "tried again")
	if !mayQuote || NamesSpecKey(line) {
		return line
	}
	at := step.FindStringIndex(line)
	switch {
	case at != nil && !strings.HasPrefix(line[at[1]:], "cancelled, "):
		return line[:at[1]] + Failed
	case repeated.MatchString(line):
		return Failed
	}
	return line
}
