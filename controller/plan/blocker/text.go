package blocker

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/text/human"
)

// Since returns a text such as " since 13:58 (4 min)", or "" for the zero time.
func Since(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	layout := "15:04"
	age := now.Sub(t)
	if age >= 20*time.Hour {
		layout = "2006-01-02 15:04"
	}
	return fmt.Sprintf(" since %s (%s)", t.Format(layout), human.Span(age))
}

var ageInSince = regexp.MustCompile(`( since [-0-9: ]+) \(\d+ \w+\)`)

// WithoutAges removes the ages that Since has put into a text, so that texts from different times can be compared.
func WithoutAges(text string) string { return ageInSince.ReplaceAllString(text, "$1") }

// JoinVMIDs lists VMIDs in order, each once.
func JoinVMIDs(vmids []int32) string {
	var words []string
	for _, n := range slices.Compact(slices.Sorted(slices.Values(vmids))) {
		words = append(words, strconv.Itoa(int(n)))
	}
	return strings.Join(words, ", ")
}

// JoinFirstReasons joins the first reasons, and counts the others.
func JoinFirstReasons(reasons []string, most int) string {
	if len(reasons) <= most {
		return strings.Join(reasons, "; ")
	}
	return fmt.Sprintf("%s; and %d more", strings.Join(reasons[:most], "; "), len(reasons)-most)
}

// JoinFirst joins the first names, and counts the others.
func JoinFirst(names []string, most int) string {
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
