//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strings"
)

var (
	commandSection = regexp.MustCompile(`(?s)\n(?:Available )?Commands(?: to \w+)?:\n(.*?)\n\n`)
	commandLine    = regexp.MustCompile(`(?m)^  (\S+)`)
	// flagLine has the short name, the long name and the type of the value. A switch has no type.
	flagLine = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)(?: (\S+))?`)
)

// removedFlags have an upgrade step in the changelog.
var removedFlags = []string{"hlctl volumes restore --storage STORAGE", "hlctl volumes test --storage STORAGE"}

func (s releasedSite) mustStillOfferCommands() {
	commands, flags := s.mustStillOffer(nil)
	s.t.Logf("%d commands, %d flags", commands, flags)
	if commands < 40 {
		s.t.Errorf("commands in the release's help = %v, want at least 40", commands)
	}
	if flags < commands {
		s.t.Errorf("flags in the release's help = %v, want at least %v", flags, commands)
	}
}

// mustStillOffer compares the help of a command, and of all below it, and counts what the release has.
func (s releasedSite) mustStillOffer(path []string) (commands, flags int) {
	s.t.Helper()
	name := strings.Join(slices.Concat([]string{"hlctl"}, path), " ")
	help := slices.Concat([]string{"help", "--all"}, path)
	was := s.releasedHlctl(help...)
	now := s.hlctl(help...)
	was.mustExit(s.t, 0)
	now.mustExit(s.t, 0)

	offered := flagsOf(now.stdout)
	for _, flag := range flagsOf(was.stdout) {
		flags++
		if !slices.Contains(offered, flag) && !slices.Contains(removedFlags, name+" "+flag) {
			s.t.Errorf("%s has lost %s", name, flag)
		}
	}

	for _, command := range commandsOf(was.stdout) {
		if !slices.Contains(commandsOf(now.stdout), command) {
			s.t.Errorf("%s has lost the command %s", name, command)
			continue
		}
		c, f := s.mustStillOffer(slices.Concat(path, []string{command}))
		commands += c
		flags += f
	}
	return commands + 1, flags
}

func commandsOf(help string) (names []string) {
	// Two sections share an empty line, which a match uses up.
	for _, section := range commandSection.FindAllStringSubmatch(strings.ReplaceAll(help, "\n\n", "\n\n\n"), -1) {
		for _, line := range commandLine.FindAllStringSubmatch(section[1], -1) {
			names = append(names, line[1])
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))) // hosts add has a line of its own
}

// flagsOf returns each long and each short flag, with the type of its value.
func flagsOf(help string) (flags []string) {
	_, section, _ := strings.Cut(help, "Flags:\n")
	for _, line := range flagLine.FindAllStringSubmatch(section, -1) {
		flags = append(flags, strings.TrimSpace(line[2]+" "+line[3]))
		if line[1] != "" {
			flags = append(flags, line[1]+" for "+line[2])
		}
	}
	return flags
}
