package spec

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/text/human"
)

// A Form describes the values that a key accepts. The parser checks enums and number ranges against
// it. docs/reference/spec.md and the JSON Schema are generated from it.
type Form struct {
	Description string   // describes a string value for the docs
	Types       []string // JSON types of a single value; nil if the key only has subkeys
	Pattern     string   // pattern of a string; the parser may be stricter
	Words       []string // the allowed strings of an enum
	Min, Max    int      // range of an integer
	Each        string   // as in Key.Path: [] for a list of values, .* for a map of values
	Required    bool
	Instead     string // a key that can stand in place of this required one
	Default     string // in YAML syntax
	Example     string
}

// Forms that several keys share.
var (
	section   = Form{} // has only subkeys
	yesNo     = Form{Types: []string{"boolean", "string", "integer"}, Pattern: anySpelling(slices.Concat(trueWords, falseWords)...)}
	anyKeys   = Form{Description: "mapping", Types: []string{"object"}}
	vmidRange = Form{Description: "VMID or range", Types: []string{"string", "integer"}, Pattern: `^\d[-–., \d]*$`, Example: "200-299"}
	ipAddress = textForm("address", "192.0.2.1", regexp.MustCompile(`^[0-9a-fA-F.:, ;]+$`))
	anyURL    = textForm("https, http or file address", "https://example.org/noble.img", regexp.MustCompile(`^(/|[A-Za-z]+:/)`))
	source    = textForm("address, or path on the hosts", "/srv/k3s", regexp.MustCompile(`^(/|[A-Za-z]+:/)`))
	archive   = textForm("`release`, address, or path on the hosts", "release", regexp.MustCompile(`^(/|[A-Za-z]+:/|release$)`))
	httpsURL  = textForm("https address", "https://example.org/k3s/releases", regexp.MustCompile(`^https://`))
	taint     = orKeys(textForm("taint", "gpu=yes:NoSchedule", regexp.MustCompile(":"+anySpelling(taintEffects...)[1:])))
	nodeLabel = Form{Description: "text", Types: []string{"string", "number", "boolean", "null"}, Example: "ssd"}
	setting   = Form{Description: "setting", Types: []string{"string", "number", "boolean", "array"}, Example: "disable: [servicelb]"}
)

// Patterns for the JSON Schema only. The parser reads these values without a pattern.
var (
	subnetForm  = regexp.MustCompile(`^[0-9a-fA-F.:]+/\d+$`)
	nicForm     = regexp.MustCompile(`^(dhcp|DHCP|[0-9a-fA-F.:]+(/\d+)?)$`)
	loginForm   = regexp.MustCompile(`^[a-z_][A-Za-z0-9_.-]*@[0-9a-fA-F.:\[\]]+$`)
	memoryForm  = regexp.MustCompile(sizePattern.String() + "|" + percentPattern.String())
	periodForm  = regexp.MustCompile(human.DurationInWords.String() + `|^(\d+|\+?(\d*\.?\d*(ns|us|µs|ms|s|m|h))+)$`)
	versionForm = regexp.MustCompile(`^(v?\d+\.\d+(\.\d+(-[0-9A-Za-z.]+)?[-+]k3s\d+)?|stable|latest)$`)
)

// textForm returns the form of a string. It allows numbers, which the parser reads as they are written.
func textForm(is, example string, pattern *regexp.Regexp) Form {
	f := Form{Description: is, Types: []string{"string", "number"}, Example: example}
	if pattern != nil {
		f.Pattern = pattern.String()
	}
	return f
}

func sizeForm(example string) Form { return textForm("size", example, sizePattern) }

func durationForm(example string) Form { return textForm("time", example, periodForm) }

func digestForm(digits int) Form {
	return textForm(fmt.Sprintf("%d hexadecimal digits", digits), "", regexp.MustCompile(fmt.Sprintf(`^(sha\d+:)?[0-9a-fA-F]{%d}$`, digits)))
}

func oneOf[T ~string](words ...T) Form {
	f := Form{Types: []string{"string"}}
	for _, w := range words {
		f.Words = append(f.Words, string(w))
	}
	return f
}

func numberForm(least, most int) Form {
	return Form{Types: []string{"integer", "string"}, Pattern: wholeNumber.String(), Min: least, Max: most}
}

func anyValue(example string) Form {
	return Form{Description: "setting", Types: []string{"string", "number", "boolean"}, Example: example}
}

// orNothing extends a form to accept a key without a value.
func orNothing(f Form) Form { f.Types = append(slices.Clone(f.Types), "null"); return f }

// orKeys extends a form to accept a mapping with arbitrary keys.
func orKeys(f Form) Form { f.Types = append(f.Types, "object"); return f }

// orList extends a form to accept a list.
func orList(f Form) Form { f.Types = append(f.Types, "array"); return f }

func (f Form) list() Form                    { f.Each = "[]"; return f }
func (f Form) byName() Form                  { f.Each = ".*"; return f }
func (f Form) required() Form                { f.Required = true; return f }
func (f Form) withDefault(value string) Form { f.Default = value; return f }

// String describes the accepted values for the docs.
func (f Form) String() string {
	var one string
	switch {
	case len(f.Words) > 0:
		one = "`" + strings.Join(f.Words, "`, `") + "`"
	case f.Max > 0:
		one = fmt.Sprintf("%d to %d", f.Min, f.Max)
	case f.Description == "" && f.Types != nil:
		one = "`true`, `false`"
	case f.Example != "":
		one = f.Description + ", e.g. `" + f.Example + "`"
	default:
		one = f.Description
	}

	switch f.Each {
	case "[]":
		return human.Join(": ", "list", one)
	case ".*":
		return human.Join(": ", "map", one)
	}
	return one
}

func (f Form) requiredWithout(key string) Form {
	f.Instead = key
	return f.required()
}
