package cli

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// showProblem prints one problem, followed by its details or its remedy.
func showProblem(term *terminal.Terminal, text, more string) {
	showRemark(term, term.Paint(terminal.Red, "!"), text, more)
}

// showRemark prints a mark and a text, followed by details.
func showRemark(term *terminal.Terminal, mark, text, more string) {
	const column = 37 // where the details begin after a short text
	switch {
	case more == "":
		fmt.Fprintf(term.Out, "%s %s\n", mark, term.Wrap(text, 2))
	case len([]rune(text)) <= column:
		fmt.Fprintf(term.Out, "%s %-*s  %s\n", mark, column, text, term.Wrap(more, column+4))
	default:
		fmt.Fprintf(term.Out, "%s %s\n", mark, term.Wrap(text+"; "+more, 2))
	}
}

// showUnknown prints the hosts that could not be asked.
func showUnknown(term *terminal.Terminal, notes []*homelabv1.Note) {
	for _, n := range notes {
		showProblem(term, n.GetHost()+" did not answer", n.GetText())
	}
}

// withNext appends the next command to a text, unless the text contains it.
func withNext(text, next string) string {
	if strings.Contains(text, next) {
		return text
	}
	return text + "; " + next
}

// bracketed returns " (text)", or "" for an empty text.
func bracketed(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}
