//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

var (
	commandSection = regexp.MustCompile(`(?s)\n(?:Available )?Commands(?: to \w+)?:\n(.*?)\n\n`)
	commandLine    = regexp.MustCompile(`(?m)^  (\S+)`)
	// flagLine has the short name, the long name and the type of the value. A switch has no type.
	flagLine = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)(?: (\S+))?`)
)

func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	runInParallel(t)
	var current sync.Map // the help by command: all releases ask for the same
	forEachRelease(t, func(t *testing.T, r release) {
		commands, flags := r.mustStillOffer(&current, nil)
		t.Logf("%d commands, %d flags", commands, flags)
		if commands < 40 {
			t.Errorf("commands in the release's help = %v, want at least 40", commands)
		}
		if flags < commands {
			t.Errorf("flags in the release's help = %v, want at least %v", flags, commands)
		}
	})
}

// mustStillOffer compares the help of a command, and of all below it, and counts what the release has.
func (r release) mustStillOffer(current *sync.Map, path []string) (commands, flags int) {
	r.t.Helper()
	name := strings.Join(slices.Concat([]string{"hlctl"}, path), " ")
	args := slices.Concat(path, []string{"--help"})
	all := slices.Concat([]string{"help", "--all"}, path)
	if r.has(sinceShortHelp) {
		args = all
	}

	help, known := current.Load(name)
	if !known {
		help = run(r.t, "hlctl", all...)
		current.Store(name, help)
	}
	was := runFrom(r.t, r.bin, "hlctl", args...)
	now := help.(result)
	was.mustExit(r.t, 0)
	now.mustExit(r.t, 0)

	offered := flagsOf(now.stdout)
	for _, flag := range flagsOf(was.stdout) {
		flags++
		if !slices.Contains(offered, flag) {
			r.t.Errorf("%s has lost %s", name, flag)
		}
	}

	for _, command := range commandsOf(was.stdout) {
		if !slices.Contains(commandsOf(now.stdout), command) {
			r.t.Errorf("%s has lost the command %s", name, command)
			continue
		}
		c, f := r.mustStillOffer(current, slices.Concat(path, []string{command}))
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
