package redact

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// MaxLogBytes is how much of the end of a log is kept as evidence.
const MaxLogBytes = 64 << 10

// minSecretBytes is the length below which a known value would also hide ordinary words.
const minSecretBytes = 6

var (
	privateKey = regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*-----|$)`)
	k3sToken   = regexp.MustCompile(`K10[0-9a-f]*::[^\s"',;]+`)
	// labelled matches a secret in YAML, JSON, a header or after a flag. Messages have such words before a colon too, so
	// a value without quotes must end its line.
	labelled = regexp.MustCompile(`(?im)((?:token|password|secret)\\?"?[:=] ?\\?["'])[^"'\n]+|((?:token|password|secret): )\S+$|(Bearer |--[a-z-]*(?:token|password|secret) )[^\s"']{8,}`)
	controls = regexp.MustCompile(`\x1b\[[0-9;?=]*[A-Za-z]|[^\PC\n\t]`)
)

// Log returns a log as plain text, without the known values and without anything that looks like a secret.
func Log(text string, known ...string) string {
	text = controls.ReplaceAllString(strings.ToValidUTF8(text, "?"), "")
	longestFirst := slices.SortedFunc(slices.Values(known), func(a, b string) int { return len(b) - len(a) })
	for _, secret := range longestFirst {
		if len(secret) >= minSecretBytes {
			text = strings.ReplaceAll(text, secret, Hidden)
		}
	}

	text = privateKey.ReplaceAllString(text, Hidden)
	text = k3sToken.ReplaceAllString(text, Hidden)
	text = labelled.ReplaceAllString(text, "${1}${2}${3}"+Hidden)

	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(Value("", line))
	}
	return b.String()
}

// Tail returns the end of a log, at most MaxLogBytes. It drops a word that was cut, because Log would not recognise half a secret.
func Tail(text string) string {
	if len(text) <= MaxLogBytes {
		return text
	}
	return strings.TrimLeftFunc(text[len(text)-MaxLogBytes:], func(r rune) bool { return !unicode.IsSpace(r) })
}
