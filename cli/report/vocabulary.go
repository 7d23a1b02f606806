package report

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/text/human"
)

// ownWords has the words of homelab's messages and of the system's errors, sorted. A word that it lacks is only omitted
// from reports. go test ./cli/report -run Vocabulary -update writes it.
//
//go:embed words.txt
var ownWords string

// omitted stands for one or more words that the filter removed.
const omitted = "…"

// filtered is a text that has passed the vocabulary, or a constant.
type filtered string

// vocabulary is the set of the words that a report may have. A secret has no shape by which it could be recognised,
// so the filter does not look for secrets. It keeps what it knows.
type vocabulary map[string]bool

// newVocabulary returns homelab's own words, and the names of a fleet.
func newVocabulary(names []string) vocabulary {
	v := vocabulary{}
	for _, w := range slices.Concat(strings.Fields(ownWords), names) {
		v[w] = true
	}
	return v
}

var (
	// quotation matches from the first opening quote to the last quote, or to the end if there is no other. Quotes can nest.
	quotation = regexp.MustCompile("(?:[\"`]|\\B')(?:.*[\"`]|.*'\\B|.*)")
	// verifyCommand matches what follows the mention of verify. Messages have the command there without quotes.
	verifyCommand = regexp.MustCompile(`(?i)(\bverif[^:(]*)[:(].*?(: exit \d{1,3}(?:, still after .*)?)?$`)
	// measure matches a count, a size or a duration. A longer number could be a PIN.
	measure = regexp.MustCompile(`^(%|\d{1,3}(\.\d{1,2})?(%|[KMGT](iB)?|ms|s)?|(\d{1,3}h)?\d{1,2}m(\d{1,2}s)?|\d{1,2}(:\d\d){1,2})$`)
	// release matches a version of k3s, Proxmox or a kernel.
	release = regexp.MustCompile(`^v?\d{1,2}\.\d{1,2}\.\d{1,3}(-rc\d)?(\+k3s\d|-\d{1,3}-pve)?$`)
)

// filter returns what a report may have of a message:
//
//   - only its first line, because logs and the output of commands follow in later lines
//   - nothing in quotes, and no verify command, even if that consists of known words
//   - of the rest, the words of the vocabulary, short numbers and versions
//
// A word ends only at a space. So a URL, an address, a path or NAME=VALUE is one word, and is omitted as a whole.
func (v vocabulary) filter(message string) filtered {
	line := human.FirstLine(message)
	line = verifyCommand.ReplaceAllString(line, "$1: "+omitted+"$2")
	line = quotation.ReplaceAllString(line, omitted)
	var kept []string
	for field := range strings.FieldsSeq(line) {
		if before, w, after := splitPunctuation(field); !v.allows(w) {
			field = before + omitted + after
		}
		if last := len(kept) - 1; last >= 0 && kept[last] == omitted && strings.HasPrefix(field, omitted) {
			kept = kept[:last]
		}
		kept = append(kept, field)
	}
	return filtered(strings.Join(kept, " "))
}

var punctuated = regexp.MustCompile(`^(\(?)(.*?)(\)?[.,:;]?)$`)

// splitPunctuation separates a word from the bracket before it, and the bracket and the mark after it.
func splitPunctuation(field string) (before, word, after string) {
	parts := punctuated.FindStringSubmatch(field)
	return parts[1], parts[2], parts[3]
}

func (v vocabulary) allows(w string) bool {
	if w == "" {
		return true
	}
	known := v[w] || v[strings.ToLower(w[:1])+w[1:]] || v[strings.TrimSuffix(w, "'s")]
	return known || measure.MatchString(w) || release.MatchString(w)
}
