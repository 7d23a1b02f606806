package command

import (
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/text/flaghelp"
)

const (
	// minTextWidth is the narrowest column for the text of a row. With less, the text goes below its label.
	minTextWidth = 30
	// belowLabelIndent is the indentation of such a text. It is deeper than that of a flag.
	belowLabelIndent = 10
)

// layout breaks the parts of a help page at a width. It never breaks a command to type.
type layout struct{ *terminal.Terminal }

func layoutFor(width int) layout { return layout{&terminal.Terminal{Columns: width}} }

// row is a label and its explanation.
type row struct{ label, text string }

func (l layout) formatTable(rows []row) string {
	width := 0
	for _, r := range rows {
		width = max(width, len(r.label))
	}
	var lines []string
	for _, r := range rows {
		lines = append(lines, l.labelWithText("  "+r.label+strings.Repeat(" ", width-len(r.label)+2), r.text))
	}
	return strings.Join(lines, "\n")
}

// labelWithText returns a padded label with its text.
func (l layout) labelWithText(label, text string) string {
	if l.Columns-len(label) < minTextWidth && strings.TrimSpace(label) != "" {
		return strings.TrimRight(label, " ") + "\n" + strings.Repeat(" ", belowLabelIndent) + l.Wrap(text, belowLabelIndent)
	}
	return label + l.Wrap(text, len(label))
}

// labelledLine splits an indented line after its last gap of two spaces, or else after its number or its indentation.
var labelledLine = regexp.MustCompile(`^( +\S.*  +| +\d\. | +)(\S.*)$`)

func (l layout) formatFlags(flags *pflag.FlagSet) string {
	var lines []string
	for line := range strings.SplitSeq(flaghelp.Usages(flags, 0), "\n") {
		if m := labelledLine.FindStringSubmatch(line); m != nil {
			lines = append(lines, l.labelWithText(m[1], m[2]))
		}
	}
	return strings.Join(lines, "\n")
}

// wrapProse rewraps a text. A paragraph is one run of lines that are not indented. An indented line is a row, or
// continues one if it is indented more and has no label.
func (l layout) wrapProse(text string) string {
	var rows []row
	for line := range strings.SplitSeq(strings.Trim(text, "\n"), "\n") {
		next := row{text: line}
		if m := labelledLine.FindStringSubmatch(line); m != nil {
			next = row{m[1], m[2]}
		}
		if n := len(rows); n > 0 && next.continues(rows[n-1]) {
			rows[n-1].text += " " + next.text
			continue
		}
		rows = append(rows, next)
	}

	var lines []string
	for _, r := range rows {
		if r.isCopyable() {
			lines = append(lines, r.label+r.text)
		} else {
			lines = append(lines, l.labelWithText(r.label, r.text))
		}
	}
	return strings.Join(lines, "\n")
}

func (r row) continues(above row) bool {
	switch {
	case r.text == "" || above.text == "":
		return false
	case r.label == "":
		return above.label == ""
	}
	return len(r.label) > 2 && strings.TrimSpace(r.label) == ""
}

// copyableLine matches what people copy from a row without a label: a command, or a comment for a file.
var copyableLine = regexp.MustCompile(`^(#|echo |source |hlctl )`)

func (r row) isCopyable() bool { return r.label == "  " && copyableLine.MatchString(r.text) }

// formatExamples returns the commands as they are. If a comment does not fit beside its command, all comments go above.
func (l layout) formatExamples(text string) string {
	fits := true
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		command, comment, commented := strings.Cut(line, "  # ")
		if commented {
			fits = fits && len(line) <= l.Columns
			lines = append(lines, "  # "+strings.ReplaceAll(l.Wrap(comment, 4), "\n    ", "\n  # "))
		}
		lines = append(lines, strings.TrimRight(command, " "))
	}
	if fits {
		return text
	}
	return strings.Join(lines, "\n")
}
