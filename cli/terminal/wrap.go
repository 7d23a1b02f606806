package terminal

import (
	"regexp"
	"slices"
	"strings"
)

// minWidth is the narrowest column that text is wrapped in.
const minWidth = 30

// Wrap breaks a text at the terminal's width (80 columns without a terminal), and indents the further lines.
func (t *Terminal) Wrap(text string, indent int) string {
	width := max(t.Columns-indent, minWidth)
	var b strings.Builder
	for i, line := range strings.Split(strings.TrimSpace(text), "\n") {
		if i > 0 {
			b.WriteString("\n" + strings.Repeat(" ", indent))
		}
		column := 0
		for _, word := range wordsOf(line, width) {
			n := len([]rune(word))
			if column > 0 && column+1+n > width {
				b.WriteString("\n" + strings.Repeat(" ", indent))
				column = 0
			}
			if column > 0 {
				b.WriteByte(' ')
				column++
			}
			b.WriteString(word)
			column += n
		}
	}
	return b.String()
}

// After returns start followed by text. A text that does not fit is wrapped: beside start if that leaves room, else
// below it.
func (t *Terminal) After(start, text string) string {
	switch indent := len([]rune(start)); {
	case indent+len([]rune(text)) <= t.Columns && !strings.Contains(text, "\n"):
		return start + text
	case t.Columns-indent >= minWidth:
		return start + t.Wrap(text, indent)
	}
	return strings.TrimRight(start, " ") + "\n    " + t.Wrap(text, 4)
}

// Beside returns text followed by more: on the same line if both fit, else on the next.
func (t *Terminal) Beside(text, more, colour string, indent, below int) string {
	fits := indent+len([]rune(text))+3+len([]rune(more)) <= t.Columns && !strings.Contains(text+more, "\n")
	switch {
	case more == "":
		return t.Wrap(text, indent)
	case text == "":
		return t.Paint(colour, t.Wrap(more, indent))
	case fits:
		return text + "   " + t.Paint(colour, more)
	}
	return t.Wrap(text, indent) + "\n" + strings.Repeat(" ", below) + t.Paint(colour, t.Wrap(more, below))
}

// commandToType matches a command up to the end of the line or the next semicolon.
var commandToType = regexp.MustCompile(`^(hlctl|qm|scp) [^;]*;?`)

// unit matches a word that begins with the unit of a size.
var unit = regexp.MustCompile(`^[KMGT]iB\b`)

// wordsOf splits a line into words. A size with its unit counts as one word. So does a command after a colon if it
// fits, so that people can copy it.
func wordsOf(line string, width int) []string {
	words := strings.Fields(line)
	for i := 1; i < len(words); i++ {
		if unit.MatchString(words[i]) {
			words = slices.Replace(words, i-1, i+1, words[i-1]+" "+words[i])
			i--
			continue
		}
		if !strings.HasSuffix(words[i-1], ":") {
			continue
		}
		command := words[i : i+len(strings.Fields(commandToType.FindString(strings.Join(words[i:], " "))))]
		if text := strings.Join(command, " "); text != "" && len([]rune(text)) <= width {
			words = slices.Replace(words, i, i+len(command), text)
		}
	}
	return words
}
