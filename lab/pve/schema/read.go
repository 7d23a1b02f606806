package schema

import (
	_ "embed"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

//go:embed schema.txt
var schemaText string

// Schema holds the settings of one command or of one comma-separated value by name.
type Schema map[string]Setting

// schemaFile parses schema.txt on first use, because every simulated program and process of the lab embeds it.
var schemaFile = sync.OnceValues(func() (map[string]Schema, map[string][]string) { return readSchemas(schemaText) })

// Of returns a section of schema.txt: "config", "command qm create", "format net".
func Of(section string) Schema {
	sections, _ := schemaFile()
	return sections[section]
}

// PositionalOf returns the names of a command's positional parameters.
func PositionalOf(section string) []string {
	_, args := schemaFile()
	return args[section]
}

// readSchemas reads the sections, and the positional parameters of the commands.
func readSchemas(text string) (sections map[string]Schema, args map[string][]string) {
	sections = map[string]Schema{}
	args = map[string][]string{}
	more := map[string][]string{} // the sections that one takes over
	var at string
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		switch name, rest, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case line == "" || line[0] == '#':
		case line[0] != '\t':
			name, positional, _ := strings.Cut(line, ":")
			at = name
			sections[at] = Schema{}
			args[at] = strings.Fields(positional)
		case name[0] == '+':
			more[at] = append(more[at], name[1:])
		default:
			s := readSetting(rest)
			for _, key := range expandNumberedName(name) {
				sections[at][key] = s
			}
		}
	}

	for at, names := range more {
		for _, name := range names {
			maps.Copy(sections[at], sections[name])
		}
	}
	return sections, args
}

var numberRange = regexp.MustCompile(`^(.*)\[(\d+)-(\d+)\]$`)

// expandNumberedName returns the names that NAME[0-3] stands for.
func expandNumberedName(name string) []string {
	m := numberRange.FindStringSubmatch(name)
	if m == nil {
		return []string{name}
	}
	first, _ := strconv.Atoi(m[2])
	last, _ := strconv.Atoi(m[3])
	var names []string
	for i := first; i <= last; i++ {
		names = append(names, m[1]+strconv.Itoa(i))
	}
	return names
}

func readSetting(text string) Setting {
	text, pattern, _ := strings.Cut(text, " pattern=")
	words := strings.Fields(text)
	s := Setting{typ: words[0]}
	if pattern != "" {
		s.pattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("^(?:" + pattern + ")$") })
	}

	for _, word := range words[1:] {
		key, value, _ := strings.Cut(word, "=")
		switch key {
		case "optional":
			s.Optional = true
		case "default":
			s.first = true
		case "format":
			s.Format = value
		case "requires":
			s.requires = value
		case "alias":
			s.alias = value
		case "keyalias":
			s.keyAlias = value
		case "enum":
			s.values = readEnum(value)
		case "min":
			s.min = parseNumber(value)
		case "max":
			s.max = parseNumber(value)
		case "minlength":
			s.minLength, _ = strconv.Atoi(value)
		case "maxlength":
			s.maxLength, _ = strconv.Atoi(value)
		default:
			if !strings.HasPrefix(word, "{") {
				panic(fmt.Sprintf("schema.txt: %q in %q", word, text))
			}
			s.List = strings.Trim(word, "{}")
		}
	}
	return s
}

func readEnum(text string) []string {
	var values []string
	for v := range strings.SplitSeq(text, "|") {
		switch v {
		case "@disks":
			values = append(values, DriveNames...)
		case "@unused":
			values = append(values, expandNumberedName("unused[0-255]")...)
		default:
			values = append(values, v)
		}
	}
	return values
}

func parseNumber(text string) *float64 {
	n, err := strconv.ParseFloat(text, 64)
	if err != nil {
		panic(err)
	}
	return &n
}
