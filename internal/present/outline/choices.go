package outline

import (
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// choiceRow is a line of automatically assigned values, with the subjects that share them.
type choiceRow struct {
	names   []string
	values  []string
	reasons []string
}

func (r *choiceRow) text() string {
	text := strings.Join(r.values, ", ")
	if len(r.reasons) > 0 {
		text += ": " + strings.Join(r.reasons, "; ")
	}
	return text
}

// choiceRows groups the assigned values by their subject. A guest's host and addresses get a row of their own. Subjects whose
// other values are the same share a row.
func choiceRows(choices []*homelabv1.Choice) []*choiceRow {
	type subject struct {
		section, name string
		place         bool
	}

	var order []subject
	rows := map[subject]*choiceRow{}
	for _, c := range choices {
		s := subject{c.GetSection(), c.GetName(), c.GetKey() == "host" || strings.HasSuffix(c.GetKey(), ".ip")}
		if rows[s] == nil {
			order = append(order, s)
			rows[s] = &choiceRow{names: []string{choiceSubject(c)}}
		}
		r := rows[s]
		r.values = append(r.values, choiceText(c))
		if c.GetReason() != "" && !slices.Contains(r.reasons, c.GetReason()) {
			r.reasons = append(r.reasons, c.GetReason())
		}
	}

	sections := []string{"", "k3s", "images", "networks", "hosts", "guests"}
	rank := func(s subject) int {
		if s.place {
			return len(sections)
		}
		return slices.Index(sections, s.section)
	}
	slices.SortStableFunc(order, func(a, b subject) int { return rank(a) - rank(b) })

	var all []*choiceRow
	byText := map[string]*choiceRow{}
	for _, s := range order {
		if same := byText[rows[s].text()]; same != nil && !s.place {
			same.names = append(same.names, rows[s].names...)
			continue
		}
		all = append(all, rows[s])
		byText[rows[s].text()] = rows[s]
	}
	return all
}

func choiceSubject(c *homelabv1.Choice) string {
	switch c.GetSection() {
	case "":
		return c.GetKey()
	case "k3s":
		return "k3s"
	}
	return c.GetName()
}

func choiceText(c *homelabv1.Choice) string {
	section, key, _ := strings.Cut(c.GetKey(), ".")
	switch {
	case c.GetSection() == "", section == "version", section == "url", key == "ip":
		return c.GetValue()
	case section == "host":
		return "on " + c.GetValue()
	case section == "bridges", section == "storage":
		return key + " on " + c.GetValue()
	case key == "slot":
		return "data disk " + c.GetValue()
	}
	return c.GetKey() + " " + c.GetValue()
}

// shortNames lists names, and abbreviates three or more consecutive guests of a pool.
func shortNames(names []string) string {
	var parts []string
	for i := 0; i < len(names); {
		entry, number, _ := spec.SplitNumberedName(names[i])
		n := 1
		for i+n < len(names) && number > 0 && names[i+n] == fmt.Sprintf("%s-%d", entry, number+n) {
			n++
		}

		if n < 3 {
			parts = append(parts, names[i])
			i++
			continue
		}
		parts = append(parts, names[i]+" to "+names[i+n-1])
		i += n
	}
	return strings.Join(parts, ", ")
}

// assignments describes the values that a plan assigns to the keys that its Spec leaves open.
func assignments(choices []*homelabv1.Choice) (all []Assignment) {
	for _, r := range choiceRows(choices) {
		all = append(all, Assignment{Names: shortNames(r.names), Values: r.text()})
	}
	return all
}
