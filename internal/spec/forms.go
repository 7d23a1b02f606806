package spec

import (
	"fmt"
	"regexp"
	"strings"
)

// A Form is which values a key takes. The parser compares words and numbers with it, docs/spec.md shows it, and the
// JSON Schema is made from it.
type Form struct {
	Is          string   // what a text is, for people
	Types       []string // the JSON types of a single value; none where a key only has keys of its own
	Pattern     string   // of a text; the parser may be stricter
	Words       []string // the only texts
	Least, Most int      // of a whole number
	Each        string   // as in Key.Path: [] for a list of such values, .* for such values by name
	Required    bool     // of a guest: there or under defaults
	Default     string   // as it would be written
	Example     string
}

// Forms of more than one key.
var (
	section   = Form{} // has keys of its own only
	yesNo     = Form{Types: []string{"boolean"}}
	anyKeys   = Form{Is: "mapping", Types: []string{"object"}}
	vmidRange = Form{Is: "VMID or range", Types: []string{"string", "integer"}, Pattern: rangePattern.String(), Example: "200-299"}
	ipAddress = text("address", "192.0.2.1", regexp.MustCompile(`^[0-9a-fA-F.:]+$`))
	anyURL    = text("https, http or file address", "https://example.org/noble.img", regexp.MustCompile(`^[A-Za-z]+:/`))
	source    = text("address, or path on the hosts", "/srv/k3s", regexp.MustCompile(`^(/|[A-Za-z]+:/)`))
	taint     = text("taint", "gpu=yes:NoSchedule", regexp.MustCompile(`:(NoSchedule|PreferNoSchedule|NoExecute)$`))
	setting   = Form{Is: "setting", Types: []string{"string", "number", "boolean", "array"}, Example: "disable: [servicelb]"}
)

// Patterns of texts that the parser reads without one.
var (
	subnetForm  = regexp.MustCompile(`^[0-9a-fA-F.:]+/\d+$`)
	nicForm     = regexp.MustCompile(`^(dhcp|[0-9a-fA-F.:]+(/\d+)?)$`)
	loginForm   = regexp.MustCompile(`^[a-z_][a-z0-9_-]*@[0-9a-fA-F.:\[\]]+$`)
	sizeForm    = regexp.MustCompile(`^\d+(\.\d+)?\s?[KMGT]iB$`)
	memoryForm  = regexp.MustCompile(`^(\d+(\.\d+)?\s?[KMGT]iB|\d+%)$`)
	rateForm    = regexp.MustCompile(`^\d+(\.\d+)?\s?[KMGT]iB */s$`)
	periodForm  = regexp.MustCompile(`^(0|\+?\d+d|\+?(\d*\.?\d*(ns|us|µs|ms|s|m|h))+)$`)
	versionForm = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z.]+)?\+k3s\d+$`)
)

func text(is, example string, pattern *regexp.Regexp) Form {
	f := Form{Is: is, Types: []string{"string"}, Example: example}
	if pattern != nil {
		f.Pattern = pattern.String()
	}
	return f
}

func size(example string) Form { return text("size", example, sizeForm) }

// period is a time. 0 is one without quotes too.
func period(example string) Form {
	f := text("time", example, periodForm)
	f.Types = []string{"string", "integer"}
	return f
}

// digest is a checksum. One of decimal digits alone is a number to YAML.
func digest(digits int) Form {
	f := text(fmt.Sprintf("%d hexadecimal digits", digits), "", regexp.MustCompile(fmt.Sprintf("^[0-9a-fA-F]{%d}$", digits)))
	f.Types = []string{"string", "number"}
	return f
}

func oneOf[T ~string](words ...T) Form {
	f := Form{Types: []string{"string"}}
	for _, w := range words {
		f.Words = append(f.Words, string(w))
	}
	return f
}

func number(least, most int) Form {
	return Form{Types: []string{"integer"}, Least: least, Most: most}
}

func anyValue(example string) Form {
	return Form{Is: "setting", Types: []string{"string", "number", "boolean"}, Example: example}
}

// orKeys may be a mapping too, whose keys are anybody's.
func orKeys(f Form) Form { f.Types = append(f.Types, "object"); return f }

// orList may be a list too.
func orList(f Form) Form { f.Types = append(f.Types, "array"); return f }

func (f Form) list() Form                { f.Each = "[]"; return f }
func (f Form) byName() Form              { f.Each = ".*"; return f }
func (f Form) required() Form            { f.Required = true; return f }
func (f Form) unless(stated string) Form { f.Default = stated; return f }

// String says in words which values they are.
func (f Form) String() string {
	var one string
	switch {
	case len(f.Words) > 0:
		one = "`" + strings.Join(f.Words, "`, `") + "`"
	case f.Most > 0:
		one = fmt.Sprintf("%d to %d", f.Least, f.Most)
	case f.Is == "" && f.Types != nil:
		one = "`true`, `false`"
	case f.Example != "":
		one = f.Is + ", e.g. `" + f.Example + "`"
	default:
		one = f.Is
	}
	switch f.Each {
	case "[]":
		return strings.TrimSuffix("list: "+one, ": ")
	case ".*":
		return strings.TrimSuffix("by name: "+one, ": ")
	}
	return one
}
