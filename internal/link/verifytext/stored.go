package verifytext

import (
	"regexp"
	"strings"

	"github.com/homeiac/homelab/internal/text/redact"
)

// The messages that earlier releases have stored begin with the command. The store's migration redacts them with these
// functions. The Spec may have changed since, so such a message is recognised by its form.

// Failed replaces a reason that may quote a command.
const Failed = "a verify command has failed"

var (
	// step matches what precedes the reason of a failed step.
	step = regexp.MustCompile(`\bverify (the cluster for )?\S+( through \S+)? on \S+: `)
	// repeated matches what was appended to a reason while the commands were repeated, and afterwards.
	repeated = regexp.MustCompile(`; it is tried again|, still after [^(]+\(timeouts\.verify\)`)
	exited   = regexp.MustCompile(`: exit -?\d+$`)
	// echoed matches the command below a first line that names its key.
	echoed = regexp.MustCompile(`(?m)^  \$ .*(\n    .*)*`)
)

// wrapped ends a line that was put before a message that begins with the command.
const wrapped = ".verify: did not succeed"

// RedactReason returns the stored reason of a failed verify step without a command.
func RedactReason(line string) string {
	if line == "" || NamesSpecKey(line) {
		return line
	}
	return Failed
}

// RedactReasonOfAnyStep is like RedactReason, for a record that does not say which step has failed.
func RedactReasonOfAnyStep(line string) string {
	if exited.MatchString(line) {
		return RedactReason(line)
	}
	return redactLine(line)
}

// RedactMessage returns any message without a command. If the command begins in the first line, it drops the other lines,
// because the command may continue there.
func RedactMessage(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	if redacted := redactLine(first); redacted != first || strings.HasSuffix(first, wrapped) {
		return redacted
	}
	if NamesSpecKey(first) {
		return echoed.ReplaceAllLiteralString(text, "  $ "+redact.Hidden)
	}
	return text
}

// RedactLines redacts a text that consists of the first lines of several messages.
func RedactLines(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = redactLine(line)
	}
	return strings.Join(lines, "\n")
}

func redactLine(line string) string {
	if NamesSpecKey(line) {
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
