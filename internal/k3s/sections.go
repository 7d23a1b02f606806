package k3s

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// mark starts the lines that divide the output of our scripts into sections.
const mark = "@@hl "

// prologue is the prefix of our scripts. It sets the C locale and PATH, because sudo's PATH often
// lacks /usr/local/bin. It defines the shell function section, which runs a command with a time
// limit in seconds, marks the start and end of its output, and leaves its exit code in $code.
var prologue = scriptEnv + sectionSh

//go:embed scripts/section.sh
var sectionSh string

// A Section is the output of one command of a script, standard output and standard error together.
type Section struct {
	Text string
	Exit int // 124 or 137: timed out; 127: command not found
	// Reason explains why Text is unreliable: the section did not run or did not finish. It is ""
	// for a finished section, even if its command failed.
	Reason string
}

// unfinished is the reason of a section whose command was still running when the script ended.
const unfinished = "no response in time"

// ParseSections splits the output of one of our scripts. It ignores text outside of sections. A
// section without an end is unfinished. If two sections have the same name, neither is reliable.
func ParseSections(out []byte) map[string]Section {
	sections := map[string]Section{}
	add := func(name string, s Section) {
		if _, twice := sections[name]; twice {
			s = Section{Reason: "was printed twice"}
		}
		sections[name] = s
	}

	var open string
	var text []string
	for line := range strings.SplitSeq(strings.ReplaceAll(string(out), "\r\n", "\n"), "\n") {
		word, rest, _ := strings.Cut(strings.TrimPrefix(line, mark), " ")
		switch {
		case !strings.HasPrefix(line, mark):
			if open != "" {
				text = append(text, line)
			}
		case word == "begin":
			if open != "" {
				add(open, Section{Text: strings.Join(text, "\n"), Reason: unfinished})
			}
			open = rest
			text = nil
		case word == "end":
			name, exit, _ := strings.Cut(rest, " ")
			code, err := strconv.Atoi(exit)
			if open == "" || name != open || err != nil {
				continue
			}
			add(open, Section{Text: strings.TrimSuffix(strings.Join(text, "\n"), "\n"), Exit: code})
			open = ""
			text = nil
		case word == "skip":
			name, reason, _ := strings.Cut(rest, " ")
			add(name, Section{Reason: reason})
		}
	}

	if open != "" {
		add(open, Section{Text: strings.Join(text, "\n"), Reason: unfinished})
	}
	return sections
}

var sectionName = regexp.MustCompile(`(?m)^\s*section (\S+) `)

// ExplainMissing appends a skip line with the reason why for each section of the script that is
// missing from out.
func ExplainMissing(script string, out []byte, why string) []byte {
	out = append(slices.Clone(out), '\n')
	for _, m := range sectionName.FindAllStringSubmatch(script, -1) {
		if !bytes.Contains(out, []byte(mark+"begin "+m[1]+"\n")) && !bytes.Contains(out, []byte(mark+"skip "+m[1]+" ")) {
			out = fmt.Appendf(out, "%sskip %s %s\n", mark, m[1], cmp.Or(strings.ReplaceAll(why, "\n", " "), "was not checked"))
		}
	}
	return out
}

// readSection returns a section's text. It returns a reason instead if the section is unreliable, or if ok
// is not empty and lacks the exit code.
func readSection(sections map[string]Section, name string, ok ...int) (text, reason string) {
	s, there := sections[name]
	switch {
	case !there:
		return "", name + ": was not checked"
	case s.Reason != "":
		return "", name + ": " + s.Reason
	case s.Exit == 124 || s.Exit == 137:
		return "", name + ": no response in time"
	}

	if len(ok) == 0 || slices.Contains(ok, s.Exit) {
		return strings.TrimSpace(s.Text), ""
	}
	return "", fmt.Sprintf("%s: exit %d%s", name, s.Exit, lastLine(s.Text))
}

// lastLine returns ": " and the last line that is not empty, shortened.
func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	last := strings.TrimSpace(lines[len(lines)-1])
	if last == "" {
		return ""
	}
	if runes := []rune(last); len(runes) > 200 {
		last = string(runes[:200]) + "…"
	}
	return ": " + last
}
