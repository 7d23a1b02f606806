package plan_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan/assess"
)

// testdata/advice.txt has what status advises in each golden story of an apply.
func TestGoldenAdvice(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txtar")
	var b strings.Builder
	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}

		if s := parseStory(t, archive); isPlainApply(s.want) {
			heading := "# " + strings.TrimSuffix(filepath.Base(file), ".txtar") + "\n"
			for _, p := range problemsOf(s.want, s.seen, s.now) {
				if why, _ := refusedAdvice(p, s.want, s.seen, s.now); why != "" {
					t.Errorf("%s: want advice that the planner accepts, got: %s", file, why)
				}
				if p.Cause == "" && !isCommonAdvice(p.Advice()) {
					fmt.Fprintf(&b, "%s%s\n    %s\n", heading, p.ID(), strings.ReplaceAll(strings.Join(p.Advice(), "\n"), "\n", "\n    "))
					heading = ""
				}
			}
		}
	}

	compareFile(t, "testdata/advice.txt", b.String())
}

// testdata/commands.txt has the arguments of each command that a note of a golden plan advises. A test of hlctl parses them.
func TestGoldenCommands(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txtar")
	lines := map[string]bool{}
	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range parseStory(t, archive).plans() {
			for _, fix := range fixesOf(p) {
				for w := &fix; w != nil; w = w.Next {
					lines[strings.Join(w.Argv(), " ")] = true
				}
			}
		}
	}
	delete(lines, "")
	compareFile(t, "testdata/commands.txt", strings.Join(slices.Sorted(maps.Keys(lines)), "\n")+"\n")
}

func compareFile(t *testing.T, golden, got string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, _ := os.ReadFile(golden)
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s (-golden +now):\n%s", golden, diff)
	}
}

func isPlainApply(want assess.Desired) bool {
	return want.Operation == nil && !want.HealOnly && !want.NoRestart && !want.Prune && len(want.Destroy) == 0
}

// isCommonAdvice reports whether most stories have this advice, which would only lengthen the golden file.
func isCommonAdvice(advice []string) bool {
	return len(advice) == 1 && (advice[0] == "to create what is missing: hlctl apply" || strings.HasPrefix(advice[0], "to see ") || strings.HasSuffix(advice[0], "hlctl hosts"))
}
