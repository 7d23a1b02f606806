package firstspec

import (
	"regexp"
	"strings"
)

// Dotenv holds the last value of each key of a .env file. Nothing in the file is expanded or run.
type Dotenv struct {
	Values map[string]string
	// Unread are the numbers of the lines that are not KEY=VALUE. Their text is not kept, because it may be part of
	// a secret.
	Unread []int
	used   map[string]bool // the keys whose values Make wrote into the Spec
	disk   int64           // VM_DISK_SIZE in bytes, once Make has accepted it
}

var dotenvKey = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// ParseDotenv parses KEY=VALUE lines like python-dotenv, which the earlier Python tool uses. It accepts export before a
// key, spaces around =, comments, and quoted values over several lines. It does not expand ${NAME}.
func ParseDotenv(data []byte) *Dotenv {
	d := &Dotenv{Values: map[string]string{}, used: map[string]bool{}}
	rest := strings.ReplaceAll(string(data), "\r\n", "\n")

	for line := 1; rest != ""; {
		text, after, _ := strings.Cut(rest, "\n")
		key, value, ok := strings.Cut(text, "=")
		key = strings.TrimSpace(key)
		if k, found := strings.CutPrefix(key, "export"); found && k != strings.TrimSpace(k) {
			key = strings.TrimSpace(k)
		}
		value = strings.TrimLeft(value, " \t")

		lines := 1
		switch {
		case strings.TrimSpace(text) == "" || strings.HasPrefix(strings.TrimSpace(text), "#"):
		case !ok || !dotenvKey.MatchString(key):
			d.Unread = append(d.Unread, line)
		case strings.HasPrefix(value, `"`) || strings.HasPrefix(value, "'"):
			// A quoted value may continue on the following lines.
			began := len(text) - len(value)
			inside, size, closed := parseQuoted(rest[began:])
			tail, left, _ := strings.Cut(rest[began+size:], "\n")
			tail = strings.TrimSpace(tail)
			endsLine := tail == "" || strings.HasPrefix(tail, "#")
			if !closed || !endsLine {
				d.Unread = append(d.Unread, line)
				break
			}
			d.Values[key] = inside
			lines = 1 + strings.Count(rest[began:began+size], "\n")
			after = left
		default:
			d.Values[key] = parseUnquoted(value)
		}

		rest = after
		line += lines
	}
	return d
}

// parseUnquoted returns a value without quotes, up to a comment. A # begins a comment after a space or tab.
func parseUnquoted(value string) string {
	if strings.HasPrefix(value, "#") {
		return ""
	}
	for i := 1; i < len(value); i++ {
		if value[i] == '#' && (value[i-1] == ' ' || value[i-1] == '\t') {
			value = value[:i]
			break
		}
	}
	return strings.TrimSpace(value)
}

// parseQuoted parses the quoted string at the start of text. size includes both quotes.
func parseQuoted(text string) (inside string, size int, closed bool) {
	var b strings.Builder
	for i := 1; i < len(text); i++ {
		switch c := text[i]; {
		case c == text[0]:
			return b.String(), i + 1, true
		case c == '\\' && i+1 < len(text):
			i++
			switch next := text[i]; {
			case next == text[0] || next == '\\':
				b.WriteByte(next)
			case next == 'n' && text[0] == '"':
				b.WriteByte('\n')
			default:
				b.WriteString(`\` + string(next))
			}
		default:
			b.WriteByte(c)
		}
	}
	return "", len(text), false
}
