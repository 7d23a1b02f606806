package command

import (
	"regexp"
	"slices"
	"strings"

	"github.com/hbollon/go-edlib"
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/internal/xslices"
)

// Suggestions say what to suggest for an unknown command. All commands are written without the program's name. A command
// that is in neither list is never suggested, so that a new one that deletes is safe by default.
type Suggestions struct {
	// Reading commands change nothing. Changing commands change something, but are not for deleting.
	Reading, Changing []string
	// Synonyms has, for a command line to suggest, what users of other tools type instead.
	Synonyms map[string][]string
	// Hints are for the habits from other tools that no single command replaces.
	Hints []Hint
}

// Hint is the advice for an unknown command or flag.
type Hint struct {
	// Typed matches the known commands, followed by the unknown word: "guests add", "destroy -f".
	Typed  *regexp.Regexp
	Advice string
}

var unknownCommand = regexp.MustCompile(`^unknown command "([^"]+)" for `)

// unknownWord matches the error for an unknown command or flag.
var unknownWord = regexp.MustCompile(`^unknown (?:command "|flag: |shorthand flag: '.' in )([^"\s]+)`)

// usageErrorMessage returns the message for a usage error of a command.
func (s Suggestions) usageErrorMessage(cmd *cobra.Command, text string) string {
	if advice := s.adviceFor(cmd, text); advice != "" {
		return "error: " + text + "\n  " + advice
	}

	help := []string{cmd.CommandPath() + " --help"}
	if m := unknownCommand.FindStringSubmatch(text); m != nil {
		word := strings.ToLower(m[1])
		if meant := s.forUnknownWord(cmd, word); len(meant) > 0 {
			text += "; did you mean " + strings.Join(meant, " or ") + "?"
		} else if named := commandsNamed(cmd, word); len(named) > 0 {
			// These commands delete. Their group's help shows them beside the safer alternatives.
			help = nil
			for _, c := range named {
				help = append(help, c.Parent().CommandPath()+" --help")
			}
		}
	}
	return "error: " + text + "\n  for help: " + strings.Join(help, " or ")
}

// adviceFor returns the advice of the hint for a usage error, or "".
func (s Suggestions) adviceFor(cmd *cobra.Command, text string) string {
	m := unknownWord.FindStringSubmatch(text)
	if m == nil {
		return ""
	}

	typed := strings.TrimSpace(pathOf(cmd) + " " + strings.ToLower(m[1]))
	for _, h := range s.Hints {
		if h.Typed.MatchString(typed) {
			return h.Advice
		}
	}
	return ""
}

// forUnknownWord returns what to suggest for an unknown word after a command. A suggestion changes something only if the word
// says so, or is one typo away from the command and means nothing else.
func (s Suggestions) forUnknownWord(cmd *cobra.Command, word string) []string {
	lines := s.synonymMatches(strings.TrimSpace(pathOf(cmd) + " " + word))
	if len(lines) == 0 {
		lines = s.exactMatches(cmd, word)
	}
	if len(lines) == 0 {
		lines = s.closestMatches(cmd, word)
	}
	for i, line := range lines {
		lines[i] = cmd.Root().Name() + " " + line
		if !cmd.HasParent() && !strings.Contains(line, " ") {
			lines[i] = line
		}
	}
	return lines
}

func (s Suggestions) synonymMatches(typed string) (lines []string) {
	for line, words := range s.Synonyms {
		if slices.Contains(words, typed) {
			lines = append(lines, line)
		}
	}
	slices.Sort(lines)
	return lines
}

// exactMatches returns the commands that the word names below cmd. Without any, it returns the read-only commands of that name in
// other groups. A changing command of another group would change something that the user has not named.
func (s Suggestions) exactMatches(cmd *cobra.Command, word string) []string {
	named := commandsNamed(cmd, word)
	if i := slices.IndexFunc(named, func(c *cobra.Command) bool { return c.Parent() == cmd }); i >= 0 {
		named = named[i : i+1] // it was typed with capitals
	}
	if below := pathsInList(named, slices.Concat(s.Reading, s.Changing)); len(below) > 0 {
		return below
	}
	lines := slices.DeleteFunc(s.synonymMatches(word), func(line string) bool { return !slices.Contains(s.Reading, line) })
	if len(lines) > 0 {
		return lines
	}
	return pathsInList(commandsNamed(cmd.Root(), word), s.Reading)
}

// closestMatches returns the subcommands that are spelled most like the word.
func (s Suggestions) closestMatches(cmd *cobra.Command, word string) []string {
	meansOther := len(commandsNamed(cmd.Root(), word)) > 0 || len(s.synonymMatches(word)) > 0
	beginsReading := slices.ContainsFunc(s.Reading, func(path string) bool { return strings.HasPrefix(path, word) })

	for slips := range min(3, len(word)) {
		near := xslices.Filter(cmd.Commands(), func(c *cobra.Command) bool {
			return edlib.OSADamerauLevenshteinDistance(word, c.Name()) == slips
		})
		if reading := pathsInList(near, s.Reading); len(reading) > 0 {
			return reading
		}
		if len(near) > 0 && slips <= 1 {
			if meansOther || beginsReading {
				break
			}
			return pathsInList(near, s.Changing)
		}
	}

	begun := xslices.Filter(cmd.Commands(), func(c *cobra.Command) bool { return strings.HasPrefix(c.Name(), word) })
	return pathsInList(begun, s.Reading)
}

// pathsInList returns the paths of those commands that are in a list.
func pathsInList(cmds []*cobra.Command, list []string) (paths []string) {
	for _, c := range cmds {
		if slices.Contains(list, pathOf(c)) {
			paths = append(paths, pathOf(c))
		}
	}
	return paths
}

// pathOf returns a command's path without the program's name.
func pathOf(c *cobra.Command) string {
	_, path, _ := strings.Cut(c.CommandPath(), " ")
	return path
}

// commandsNamed returns all commands with that name, at any depth below c.
func commandsNamed(c *cobra.Command, name string) (found []*cobra.Command) {
	for _, sub := range c.Commands() {
		if sub.Name() == name {
			found = append(found, sub)
		}
		found = append(found, commandsNamed(sub, name)...)
	}
	return found
}
