package shell

import (
	"context"
	"fmt"
	"strings"
)

// options are a program's parsed arguments.
type options struct {
	set  map[string][]string // by name: "n", "lines"; value "" for a switch
	args []string            // the operands
}

func (o options) has(names ...string) bool {
	for _, n := range names {
		if _, ok := o.set[n]; ok {
			return true
		}
	}
	return false
}

// get returns the last value of the first of the names that was given.
func (o options) get(def string, names ...string) string {
	for _, n := range names {
		if v, ok := o.set[n]; ok {
			return v[len(v)-1]
		}
	}
	return def
}

// withOptions returns a tool that parses its arguments for run, and refuses the options that spec does not list.
func withOptions(spec string, run func(context.Context, *Call, options) int) Tool {
	return func(ctx context.Context, c *Call) int {
		o, err := parseOptions(c.Argv[1:], spec)
		if err != nil {
			return c.Refuse(err.Error())
		}
		return run(ctx, c, o)
	}
}

// parseOptions parses arguments in getopt's way: short switches may be joined, and
// operands and options mixed. spec lists the known ones separated by blanks,
// with ":" after those that take a value: "n: q lines: quiet". An unknown
// option is an error, so a tool never quietly ignores what it does not know.
func parseOptions(args []string, spec string) (options, error) {
	takes := map[string]bool{}
	for s := range strings.FieldsSeq(spec) {
		name, val := strings.CutSuffix(s, ":")
		takes[name] = val
	}

	o := options{set: map[string][]string{}}
	add := func(n, v string) { o.set[n] = append(o.set[n], v) }
	for i := 0; i < len(args); i++ {
		a := args[i]
		switch {
		case a == "--":
			o.args = append(o.args, args[i+1:]...)
			return o, nil
		case strings.HasPrefix(a, "--"):
			name, val, eq := strings.Cut(a[2:], "=")
			takesValue, known := takes[name]
			switch {
			case !known || len(name) == 1:
				return o, fmt.Errorf("option %s", a)
			case takesValue && !eq:
				i++
				if i >= len(args) {
					return o, fmt.Errorf("option %s without its value", a)
				}
				val = args[i]
			case !takesValue && eq:
				return o, fmt.Errorf("option %s", a)
			}
			add(name, val)
		case len(a) > 1 && a[0] == '-':
			for j := 1; j < len(a); j++ {
				name := a[j : j+1]
				takesValue, known := takes[name]
				if !known {
					return o, fmt.Errorf("option -%s", name)
				}
				if !takesValue {
					add(name, "")
					continue
				}

				v := a[j+1:]
				if v == "" {
					i++
					if i >= len(args) {
						return o, fmt.Errorf("option -%s without its value", name)
					}
					v = args[i]
				}
				add(name, v)
				break
			}
		default:
			o.args = append(o.args, a)
		}
	}
	return o, nil
}
