// Package yamlsyntax turns a YAML parser error into the line to correct and advice on how to
// correct it. Packages spec and config handle the meaning of the keys.
package yamlsyntax

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

var (
	syntaxLine  = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)$`)
	parserError = regexp.MustCompile(`^did not find expected (['<]|key|node)`)
	anchorError = regexp.MustCompile(`^unknown anchor '(.*)' referenced`)
	openQuote   = regexp.MustCompile(`^[^#"']*[:-] +("[^"]*|'[^']*)$`)
	twoKeys     = regexp.MustCompile(`: .*:(\s|$)`)
)

const unclosed = "a quote is not closed: add the second one"

const misaligned = "this line does not fit the lines above: indent all keys of one block by the same number of spaces"

// mistakes maps the YAML parser's messages to advice for the user.
var mistakes = map[string]string{
	"did not find expected key":                              misaligned,
	"did not find expected '-' indicator":                    misaligned,
	"mapping values are not allowed in this context":         misaligned + ", and write a space after each colon",
	"block sequence entries are not allowed in this context": "a list cannot begin here: begin each entry on a new line, or write [a, b]",
	"could not find expected ':'":                            "this is not key: value; write a colon and a space after the key",
	"found unexpected end of stream":                         unclosed,
	"did not find expected ',' or '}'":                       "a { is not closed, or a comma is missing: write {a: 1, b: 2}",
	"did not find expected ',' or ']'":                       "a [ is not closed, or a comma is missing: write [a, b]",
	"found character that cannot start any token":            "a value begins with a special character: write it in quotes",
}

// Mistake is one syntax error. Line and Column count from 1, and are 0 if unknown.
type Mistake struct {
	Line, Column int
	Message      string
}

// Explain locates a YAML syntax error and says how to correct it. isTop reports whether a key is
// valid at the top level.
func Explain(data []byte, err error, isTop func(key string) bool) []Mistake {
	if space := SpecialSpaceBehind(data, err); space != nil {
		return []Mistake{*space}
	}

	lines := Lines(data)
	var tabs []Mistake
	for i, line := range lines {
		indent := line[:len(line)-len(bytes.TrimLeft(line, " \t"))]
		if at := bytes.IndexByte(indent, '\t'); at >= 0 && len(bytes.TrimSpace(line)) > 0 {
			tabs = append(tabs, Mistake{Line: i + 1, Column: at + 1, Message: "a tab in the indentation: use spaces"})
		}
	}
	if len(tabs) > 0 {
		return tabs
	}

	n, said := locateSyntax(lines, err)
	f := Mistake{Line: n, Column: min(n, 1), Message: "not YAML: " + said}
	if mistake, known := mistakes[said]; known {
		f.Message = mistake
	}

	if n > 0 && n <= len(lines) {
		line := lines[n-1]
		f.Column = indentOf(line) + 1
		if strings.HasPrefix(said, "mapping values") && twoKeys.Match(line) && !bytes.Contains(line, []byte("{")) {
			f.Message = "this line has two colons: write the value in quotes, or begin a new line"
		}
		if i, mistake := findEarlierMistake(lines, n-1, f.Message, isTop); mistake != "" {
			f.Line = i + 1
			f.Column = indentOf(lines[i]) + 1
			f.Message = mistake
		}
	}
	return []Mistake{f}
}

func indentOf(line []byte) int { return len(line) - len(bytes.TrimLeft(line, " ")) }

// findEarlierMistake finds a mistake that the parser only notices at a later line. Lines count from 0.
func findEarlierMistake(lines [][]byte, noticed int, message string, isTop func(string) bool) (line int, mistake string) {
	for i := noticed - 1; i >= 0; i-- {
		if m := openQuote.FindSubmatch(lines[i]); m != nil {
			closed := slices.Clone(lines)
			closed[i] = slices.Concat(bytes.TrimRight(lines[i], "\r\n"), m[1][:1], []byte("\n"))
			if isYAML(closed[:noticed+1]) {
				return i, unclosed
			}
			break
		}
	}

	indent := indentOf(lines[noticed])
	for i := noticed - 1; i >= 0 && message == misaligned; i-- {
		text := string(bytes.TrimSpace(lines[i]))
		key, opens := strings.CutSuffix(text, ":")
		switch at := indentOf(lines[i]); {
		case text == "" || text[0] == '#' || at > indent:
			continue
		case at == indent && strings.HasPrefix(text, "- name:"):
			return i, fmt.Sprintf("this is an entry of a list, and line %d is not; for a host or a guest, write NAME: instead of - name: NAME", noticed+1)
		case at == 0 && indent > 0 && opens && !isTop(key):
			return i, fmt.Sprintf("this line is not indented: put %d spaces before it, as in line %d", indent, noticed+1)
		}
		break
	}
	return 0, ""
}

func isYAML(lines [][]byte) bool {
	return yaml.Unmarshal(bytes.Join(lines, nil), new(yaml.Node)) == nil
}

// locateSyntax returns the line of a parser error (0 if unknown) and the parser's message.
func locateSyntax(lines [][]byte, err error) (line int, said string) {
	m := syntaxLine.FindStringSubmatch(err.Error())
	if m == nil {
		return 0, err.Error()
	}

	said = m[2]
	if at := anchorError.FindStringSubmatch(said); at != nil {
		hasAlias := func(line []byte) bool { return bytes.Contains(line, []byte("*"+at[1])) }
		return 1 + max(0, slices.IndexFunc(lines, hasAlias)), said
	}

	if mistakes[said] == misaligned {
		// The parser reports the line where the block begins. The real mistake is on the first line
		// that reproduces the error.
		fails := func(i int) bool {
			e := yaml.Unmarshal(bytes.Join(lines[:i+1], nil), new(yaml.Node))
			return e != nil && e.Error() == err.Error()
		}
		if i := sort.Search(len(lines), fails); i < len(lines) {
			return i + 1, said
		}
	}

	line, _ = strconv.Atoi(m[1])
	if line > 0 && parserError.MatchString(said) {
		line++ // the parser counts from 0 for these errors
	}
	return line, said
}

// Lines splits text into lines and keeps the line breaks. Like YAML, it recognizes more line breaks
// than \n.
func Lines(data []byte) [][]byte {
	var lines [][]byte
	start := 0
	for at := 0; at < len(data); {
		r, size := utf8.DecodeRune(data[at:])
		at += size
		switch r {
		case '\r':
			if at < len(data) && data[at] == '\n' {
				at++
			}
		case '\n', '\u0085', '\u2028', '\u2029':
		default:
			continue
		}
		lines = append(lines, data[start:at])
		start = at
	}
	return append(lines, data[start:])
}

// Document parses a file that should hold one YAML document. It skips empty documents, as after a
// closing ---. root is nil if all are empty. second is a further document that is not empty.
func Document(data []byte) (root, second *yaml.Node, err error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		doc := new(yaml.Node)
		switch err := decoder.Decode(doc); {
		case errors.Is(err, io.EOF):
			return root, nil, nil
		case err != nil:
			return nil, nil, err
		case doc.Content[0].Tag == "!!null":
		case root != nil:
			return root, doc, nil
		default:
			root = doc.Content[0]
		}
	}
}
