package spec

import (
	"regexp"
	"strings"
)

// readVerify reads the key verify of a guest or of k3s.
func readVerify(m *mapping) []string {
	commands, nodes := m.readTexts("verify")
	for i, command := range commands {
		if ignoresAFailure(command) {
			m.r.warn(nodes[i], indexPath(m.pathOf("verify"), i), "only the exit code of the last line is checked; join the lines with &&, or make each line a list entry")
		}
	}
	return commands
}

var (
	// shellText matches what the shell does not read as commands: escapes, quotes and comments.
	shellText = regexp.MustCompile(`(?s)\\.|'[^']*'|"(\\.|[^"\\])*"|(?m:^|[ \t])#[^\n]*`)
	// shellGoesOn matches the end of a line whose command goes on in the next.
	shellGoesOn = regexp.MustCompile(`(&&|\|)\s*\n`)
	// shellCompound matches a line after which lines are no longer commands of their own.
	shellCompound = regexp.MustCompile(`(^|[;&|]\s*)(if|for|while|until|case)\b|<<|\([^)]*$|\{[^}]*$`)
	// shellNoCheck matches a line that only prepares, or that handles its own failure.
	shellNoCheck = regexp.MustCompile(`^$|^\w+=|^(set|export|cd|echo|sleep|source|\.)(\s[^|]*)?$|\bexit\b|\|\|\s*(true|:)$`)
	shellErrexit = regexp.MustCompile(`^set\s.*(-[a-z]*e|errexit)`)
)

// ignoresAFailure reports whether a script plainly has a command before its last line whose failure changes nothing.
func ignoresAFailure(script string) bool {
	if !strings.Contains(script, "\n") {
		return false
	}
	script = shellGoesOn.ReplaceAllString(shellText.ReplaceAllString(script, " "), "$1")
	if strings.Contains(script, "$?") {
		return false
	}

	lines := strings.Split(strings.TrimSpace(script), "\n")
	errexit := false
	for _, line := range lines[:len(lines)-1] {
		line = strings.TrimSpace(line)
		switch {
		case shellCompound.MatchString(line):
			return false
		case shellErrexit.MatchString(line):
			errexit = true
		case shellNoCheck.MatchString(line):
		case !errexit, strings.HasPrefix(line, "! "): // set -e ignores a negated command
			return true
		}
	}
	return false
}
