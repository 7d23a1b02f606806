package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/cli/selftest"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/text/human"
)

// selftestDoc is the result of a selftest in JSON.
type selftestDoc struct {
	Rows    []selftestRowDoc `json:"rows"`
	Passed  int              `json:"passed"`
	Failed  int              `json:"failed"`
	Skipped int              `json:"skipped"`
	Bundle  string           `json:"bundle,omitempty"` // the file, after a failure
}

type selftestRowDoc struct {
	Check   selftest.Check `json:"check"`
	Host    *string        `json:"host"`
	State   selftest.State `json:"state"`
	Seconds float64        `json:"seconds"`
	Text    string         `json:"text"`
	Fixes   []fixDoc       `json:"waysOut"`
}

func selftestJSON(rows []selftest.Row) (doc selftestDoc) {
	counts := map[selftest.State]int{}
	for _, r := range rows {
		row := selftestRowDoc{Check: r.Check, State: r.State, Seconds: r.Took.Round(time.Millisecond).Seconds(), Text: r.Text, Fixes: fixesJSON(r.Fixes)}
		if r.Host != "" {
			row.Host = &r.Host
		}
		doc.Rows = append(doc.Rows, row)
		counts[r.State]++
	}
	doc.Passed = counts[selftest.Passed]
	doc.Failed = counts[selftest.Failed]
	doc.Skipped = counts[selftest.Skipped]
	return doc
}

// selftestScreen shows a selftest. On a terminal, the last line has the present step. Elsewhere, a row that takes long gets a
// line on standard error now and then.
type selftestScreen struct {
	term               *terminal.Terminal
	row                selftest.Row
	began, lastPrinted time.Time
}

const (
	// selftestProgressInterval is the minimum time between two lines of progress without a terminal.
	selftestProgressInterval = 20 * time.Second
	// selftestIndent is where the text of a row begins.
	selftestIndent = 37
)

func (s *selftestScreen) isLive() bool { return s.term.OutIsTerm && s.term.Format == "table" }

func (s *selftestScreen) clearLine() {
	if s.isLive() {
		fmt.Fprint(s.term.Out, "\r\x1b[K")
	}
}

func (s *selftestScreen) Begin(r selftest.Row) {
	s.row = r
	s.began = s.term.Now().Add(-r.Took)
	s.lastPrinted = s.term.Now()
	s.ShowStep("")
}

func (s *selftestScreen) ShowStep(what string) {
	now := s.term.Now()
	switch line := fmt.Sprintf("%-21s %-7s %6s %s", s.row.Title(), "...", terminal.FormatElapsed(now.Sub(s.began)), what); {
	case s.isLive():
		s.clearLine()
		s.term.Printf("%.*s", max(s.term.Columns-1, selftestIndent), line)
	case now.Sub(s.lastPrinted) >= selftestProgressInterval:
		s.lastPrinted = now
		fmt.Fprintln(s.term.ErrOut, line)
	}
}

func (s *selftestScreen) End(r selftest.Row) {
	out := s.term.Out
	s.clearLine()
	if s.term.Format != "table" {
		out = s.term.ErrOut
	}

	colour := terminal.Green
	took := show.ShortDuration(r.Took)
	switch r.State {
	case selftest.Failed:
		colour = terminal.Red
	case selftest.Skipped:
		colour = terminal.Yellow
		took = ""
	case selftest.Passed:
	}

	state := s.term.Paint(colour, fmt.Sprintf("%-7s", r.State))
	fmt.Fprintf(out, "%-21s %s %6s %s\n", r.Title(), state, took, s.term.Wrap(r.Text, selftestIndent))
	for _, w := range r.Fixes {
		fmt.Fprintln(out, "  "+s.term.Wrap(w.String(), 2))
	}
}

// showLayout shows what a test will create.
func (s *selftestScreen) showLayout(l *selftest.Layout, from string) {
	term := s.term
	if term.Format != "table" {
		return
	}

	term.Println(term.Wrap("This creates the guests hl-selftest-*, tests them, and deletes them. No other guest is changed. The settings are from "+from+":", 0))
	line := func(label, text string) { term.Println(term.WrapAfter(fmt.Sprintf("  %-11s", label), text)) }
	line("image", l.Image)
	line("addresses", cmp.Or(l.Addresses.String(), "by DHCP, because the network has no range"))
	switch skip := l.Skips[selftest.Create]; {
	case skip != "":
		line("k3s", "not tested: "+skip)
	case l.First != l.Last:
		line("k3s", l.First+", then "+l.Last)
	default:
		line("k3s", l.First)
	}
	if len(l.PermanentChanges) > 0 {
		line("permanent", strings.Join(l.PermanentChanges, "; ")+" (your own guests need this too)")
	}

	var rows [][]terminal.Cell
	for _, h := range l.Hosts {
		if h.Skip != "" {
			line("skipped", h.Name+": "+h.Skip)
			continue
		}
		rows = append(rows, terminal.PlainRow(
			h.Name, strconv.Itoa(h.Guests), human.Size(h.Memory), human.Size(h.Disk)+" on "+h.StoragesText(),
		))
	}

	term.Println("\nThe test needs at most:")
	term.PrintTable([]string{"HOST", "GUESTS", "MEMORY", "DISKS"}, rows)
	term.Println()
}
