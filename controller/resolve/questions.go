package resolve

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// question is a choice that the facts do not make clear.
type question struct {
	fact    string
	path    []string // the key that answers it; empty if no key does
	example string
}

// Questions are the choices that a person must make.
type Questions struct {
	// Fixes are the fixes that String mentions.
	Fixes []remediation.Fix

	spec  *spec.Spec
	hosts []string // of the complete Spec
	all   []question
}

func (r *resolver) addQuestion(fact, example string, path ...string) {
	r.result.Questions.add(question{fact, path, example})
}

// adviseFix records a fix, and returns its text for a question.
func (r *resolver) adviseFix(fix remediation.Fix) string {
	r.result.Questions.Fixes = append(r.result.Questions.Fixes, fix)
	return fix.String()
}

func (qs *Questions) add(q question) {
	if !slices.ContainsFunc(qs.all, func(other question) bool {
		return slices.Equal(other.path, q.path) && (len(q.path) > 0 || other.fact == q.fact)
	}) {
		qs.all = append(qs.all, q)
	}
}

// String returns the questions with the lines that answer them, or "" if there are none.
func (qs Questions) String() string {
	var lines []string
	hosts := yamlTree{}
	listHosts := false
	for _, q := range qs.all {
		lines = append(lines, q.fact)
		switch path := strings.Join(q.path, "."); {
		case path == "":
		case q.path[0] == "hosts" && qs.spec.Open.AllHosts:
			hosts.put(q.path[1:], q.example)
			listHosts = true
		default:
			tree := yamlTree{}
			tree.put(q.path[1:], q.example)
			lines = append(lines, fmt.Sprintf("  set %s in %s, for example: %s: %s", path, assess.Position(qs.spec, path), q.path[0], tree))
		}
	}

	if listHosts {
		for _, name := range qs.hosts { // a hosts section has only the hosts that it names
			hosts.put([]string{name}, "")
		}
		lines = append(lines, "  add this line to "+qs.spec.File+", and correct it where needed:", "  hosts: "+hosts.String())
	}
	return strings.Join(lines, "\n")
}

// yamlTree is a mapping in YAML's flow style. A key that begins with = is a value.
type yamlTree map[string]yamlTree

func (t yamlTree) put(path []string, value string) {
	for _, key := range path {
		if t[key] == nil {
			t[key] = yamlTree{}
		}
		t = t[key]
	}
	if value != "" {
		t["="+value] = nil
	}
}

func (t yamlTree) String() string {
	var parts []string
	for key, below := range t {
		if value, ok := strings.CutPrefix(key, "="); ok {
			return value
		}
		parts = append(parts, key+": "+below.String())
	}
	slices.SortFunc(parts, cmp.Compare)
	return "{" + strings.Join(parts, ", ") + "}"
}
