package k3s

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// FuzzGuestTexts checks that arbitrary output of a guest causes nothing worse than a wrong result.
func FuzzGuestTexts(f *testing.F) {
	for _, s := range []string{
		"@@hl begin cloudinit\n{\"status\":\"error\",\"errors\":[\"x\"]}\n@@hl end cloudinit 1\n", "@@hl begin cloudinit\nstatus: running\n@@hl end cloudinit 0\n",
		`{"kind":"NodeList","items":[{"kind":"Node","metadata":{"name":"--all"}}]}`, "K10aaaa::server:x", "v1.35.0+k3s1", "k3s version v1.35.0+k3s1 (x)\ngo",
		"apiVersion: v1\nkind: Config\nclusters: [{name: default, cluster: {server: 'https://127.0.0.1:6443'}}]\n", "clusters: {a: *x}", "a'b", "\x00\n'",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		_, _ = ParseProbe([]byte(s))
		_, _ = ParseNodes([]byte(s))
		_, _ = ParseUnits([]byte(s), Server)
		_, _ = PasswordMatches([]byte(s), NewSecret("a"))
		_ = ParseStopResult([]byte(s), true)
		_ = ParseInstall([]byte(s))
		_, _ = ParseEtcdFiles([]byte(s))
		_, _ = ParseToken(NewSecret(s))
		_, _ = ParseVersionOutput(s)
		_, _ = RewriteKubeconfig([]byte(s), "https://10.0.0.1:6443", "home")

		if v, err := ParseVersion(s); err == nil && strings.ContainsAny(v.String(), " '\"$`;\n") {
			t.Fatalf("version %q", v)
		}
		if got, ok := shellUnquote(quote(s)); !ok || got != s {
			t.Fatalf("%q is quoted as %s, which a shell reads as %q", s, quote(s), got)
		}
	})
}

// printedByte matches the quoted form of a byte that is not UTF-8.
var printedByte = regexp.MustCompile(`^"\$\(printf '\\([23][0-7]{2})'\)"`)

// shellUnquote unquotes one word of single quotes, escaped quotes and printed bytes, as a POSIX shell does.
// ok is false if the shell would expand a part of the text, or split it into several words.
func shellUnquote(word string) (text string, ok bool) {
	var b strings.Builder
	for word != "" {
		switch {
		case word[0] == '\'':
			inside, rest, closed := strings.Cut(word[1:], "'")
			if !closed {
				return b.String(), false
			}
			b.WriteString(inside)
			word = rest
		case strings.HasPrefix(word, `\'`):
			b.WriteByte('\'')
			word = word[2:]
		case printedByte.MatchString(word):
			match := printedByte.FindStringSubmatch(word)
			value, _ := strconv.ParseUint(match[1], 8, 8) // the pattern allows only a byte
			b.WriteByte(byte(value))
			word = word[len(match[0]):]
		default:
			return b.String(), false
		}
	}
	return b.String(), true
}
