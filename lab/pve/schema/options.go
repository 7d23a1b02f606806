package schema

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
)

// Params are the parameters of a call by name, without dashes.
type Params map[string]string

// On reports whether a boolean parameter is set.
func (p Params) On(key string) bool { b, _ := ParseBool(p[key]); return b }

// Positional gives the positional parameters their names. An array takes what is left.
func Positional(s Schema, names, pos []string, p Params) error {
	for _, name := range names {
		switch {
		case s[name].typ == "array":
			p[name] = strings.Join(pos, "\x00")
			pos = nil
		case len(pos) > 0:
			p[name] = pos[0]
			pos = pos[1:]
		case !s[name].Optional:
			return fail.With(2, "400 not enough arguments")
		}
	}
	if len(pos) > 0 {
		return fail.With(2, "400 too many arguments")
	}
	return nil
}

// CheckParams checks parameters against a schema.
func CheckParams(s Schema, p Params) error {
	if faults := s.check("", p); len(faults) > 0 {
		return &fail.BadParams{Code: 2, Faults: faults}
	}
	return nil
}

// findOption finds the option that a name on the command line means.
func (s Schema) findOption(name string) (string, error) {
	if _, ok := s[name]; ok {
		return name, nil
	}

	var candidates []string
	for key := range s {
		if strings.EqualFold(key, name) {
			return key, nil
		}
		if len(key) > len(name) && strings.EqualFold(key[:len(name)], name) {
			candidates = append(candidates, key)
		}
	}

	slices.Sort(candidates)
	switch len(candidates) {
	case 0:
		return "", fail.With(2, "Unknown option: %s\n400 unable to parse option", strings.ToLower(name))
	case 1:
		return candidates[0], nil
	}
	return "", fail.With(2, "Option %s is ambiguous (%s)\n400 unable to parse option", name, strings.Join(candidates, ", "))
}

// ParseOptions splits a command line into options and positional arguments. shortValues
// allows "-name=value" too, which qm does not.
func ParseOptions(s Schema, args []string, shortValues bool) (p Params, pos []string, err error) {
	p = Params{}
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if arg == "--" {
			return p, append(pos, args...), nil
		}
		if len(arg) < 2 || arg[0] != '-' {
			pos = append(pos, arg)
			continue
		}

		name := strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-")
		value := ""
		given := false
		if shortValues || strings.HasPrefix(arg, "--") {
			name, value, given = strings.Cut(name, "=")
		}
		if name, err = s.findOption(name); err != nil {
			return nil, nil, err
		}

		set := s[name]
		switch {
		case set.typ == "boolean":
			if !given && len(args) > 0 && !strings.HasPrefix(args[0], "-") {
				value, args = args[0], args[1:]
			}
			if value == "" {
				value = "1"
			}
			if _, ok := ParseBool(value); !ok {
				return nil, nil, fail.With(2, "400 unable to parse boolean option")
			}
			value = normalBool(value)
		case given:
		case len(args) == 0:
			return nil, nil, fail.With(2, "Option %s requires an argument\n400 unable to parse option", name)
		default:
			value, args = args[0], args[1:]
		}

		if old, twice := p[name]; twice && strings.HasSuffix(set.Format, "-list") {
			value = old + "," + value
		}
		p[name] = value
	}
	return p, pos, nil
}

// Endpoint is one path of the API. In its pattern a word in braces matches one
// element, but a final {volume} matches all the rest.
type Endpoint struct {
	Method  string // get, create, set, delete
	Pattern string
	Options Schema // without what the path says
	Run     func(Params) (any, error)
}

// Match compares the pattern with the elements of a path, and returns the values of its words in braces.
func (e Endpoint) Match(path []string) (Params, bool) {
	pattern := strings.Split(e.Pattern, "/")
	if last := len(pattern) - 1; pattern[last] == "{volume}" && len(path) > last {
		path = append(path[:last:last], strings.Join(path[last:], "/"))
	}
	if len(pattern) != len(path) {
		return nil, false
	}
	p := Params{}
	for i, word := range pattern {
		if name, ok := strings.CutPrefix(word, "{"); ok {
			p[strings.TrimSuffix(name, "}")] = path[i]
		} else if word != path[i] {
			return nil, false
		}
	}
	return p, true
}
