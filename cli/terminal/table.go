package terminal

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// sentenceHeadings are the headings of columns that hold sentences.
var sentenceHeadings = []string{"", "WHY", "HOLDS", "WHAT, STEPS"}

// PrintTable prints aligned rows under their headings. Columns are two spaces apart, or one if the table would be too
// wide. If the last heading is in sentenceHeadings, a sentence that does not fit is printed below its row.
func (t *Terminal) PrintTable(heading []string, rows [][]Cell) {
	columns := len(heading)
	sentences := slices.Contains(sentenceHeadings, heading[columns-1])
	if sentences {
		columns--
	}

	widths := make([]int, columns)
	total := 0
	for i := range widths {
		widths[i] = utf8.RuneCountInString(heading[i])
		for _, row := range rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i].Text))
		}
		total += widths[i]
	}

	gap := 2
	if total+gap*(columns-1) > t.Columns {
		gap = 1
	}
	indent := total + gap*columns

	line := func(row []Cell) {
		var b strings.Builder
		for i, c := range row[:columns] {
			b.WriteString(t.Paint(c.Colour, c.Text))
			b.WriteString(strings.Repeat(" ", widths[i]-utf8.RuneCountInString(c.Text)+gap))
		}

		text := ""
		if sentences {
			text = row[columns].Text
		}
		if fits := indent+utf8.RuneCountInString(text) <= t.Columns && !strings.Contains(text, "\n"); text == "" || fits {
			t.Println(strings.TrimRight(b.String()+text, " "))
			return
		}
		t.Printf("%s\n    %s\n", strings.TrimRight(b.String(), " "), t.Wrap(text, 4))
	}

	head := make([]Cell, len(heading))
	for i, h := range heading {
		head[i].Text = h
	}
	if sentences && indent+len(heading[columns]) > t.Columns {
		head[columns].Text = ""
	}
	line(head)
	for _, row := range rows {
		line(row)
	}
}

// Cell is one field of a table.
type Cell struct{ Text, Colour string }

// Plain returns a cell without colour.
func Plain(text string) Cell { return Cell{Text: text} }

// PlainRow returns a row of cells without colour.
func PlainRow(texts ...string) (row []Cell) {
	for _, text := range texts {
		row = append(row, Plain(text))
	}
	return row
}
