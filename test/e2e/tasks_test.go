//go:build e2e

package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// TestTheTasksInTheDocsWork does what docs/reference/tasks.md says, in its order: it merges each yaml block into the
// Spec, and types each line of the sh blocks. Where a command wants to be confirmed, it confirms as the
// command's message says.
func TestTheTasksInTheDocsWork(t *testing.T) {
	begin(t)
	page, err := os.ReadFile("../../docs/reference/tasks.md")
	if err != nil {
		t.Fatal(err)
	}
	l := newLab(t, options{hosts: 4})
	l.mustApply(l.spec, 0)
	spec := l.edited(l.spec, func(d doc) { delete(at(d, "images", "lab"), "sha256") }) // so that a newer one can be fetched
	blocks := regexp.MustCompile("(?ms)^```(yaml|sh)\n(.*?)^```$").FindAllStringSubmatch(string(page), -1)
	if len(blocks) < 15 {
		t.Fatalf("only %d blocks were found", len(blocks))
	}
	for _, b := range blocks {
		if b[1] == "yaml" {
			var change doc
			if err := yaml.Unmarshal([]byte(b[2]), &change); err != nil {
				t.Fatalf("%v in:\n%s", err, b[2])
			}
			if k3s, ok := change["k3s"].(doc); ok {
				k3s["source"] = doc{"binary": l.release(k3s["version"].(string))}
			}
			spec = l.edited(spec, func(d doc) { merge(d, change) })
			continue
		}
		for line := range strings.Lines(b[2]) {
			command, _, _ := strings.Cut(line, "  #")
			l.typed(strings.Fields(command), spec)
		}
	}
}

// confirmation is what a command says when nobody can be asked.
var confirmation = regexp.MustCompile(`confirm with (--yes.*)`)

// typed runs a command of the docs as a person would, and expects that it succeeds.
func (l *lab) typed(words []string, spec string) {
	l.t.Helper()
	if words[0] != "hlctl" {
		l.t.Fatalf("not a command of hlctl: %q", words)
	}
	if words[1] == "dashboard" {
		return // it runs until Ctrl-C, and has a test of its own
	}
	args := strings.Fields(strings.ReplaceAll(strings.Join(words[1:], " "), "homelab.yaml", spec))
	enter := []string{"env", "KUBECONFIG=" + l.path("kubeconfig")}
	began := time.Now()
	for range 3 {
		r := runIn(l.t, enter, "hlctl", append([]string{"--config", l.config}, args...)...)
		if r.exit == 0 || r.exit == 2 && args[0] == "plan" {
			l.t.Logf("%5.1f s  %s", time.Since(began).Seconds(), strings.Join(words, " "))
			return
		}
		asks := confirmation.FindStringSubmatch(r.stderr)
		if asks == nil {
			l.t.Fatal(r)
		}
		args = append(args, strings.Fields(asks[1])...)
	}
	l.t.Fatalf("%q is never confirmed", args)
}

// merge writes the keys of a change into a document.
func merge(into, change doc) {
	for key, value := range change {
		below, ok := into[key].(doc)
		if sub, is := value.(doc); is && ok {
			merge(below, sub)
		} else {
			into[key] = value
		}
	}
}
