package test

import (
	"go/ast"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// findTestFolders returns the folder of each function in a test file, by the function's name.
func findTestFolders(t *testing.T) map[string]string {
	t.Helper()
	folders := map[string]string{}
	for _, f := range parseGoFiles(t) {
		for _, decl := range f.ast.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && f.test {
				folders[fn.Name.Name] = f.dir
			}
		}
	}
	return folders
}

// A test that is renamed must not drop out of its list unseen.
func TestListsNameTestsThatExist(t *testing.T) {
	folders := findTestFolders(t)
	for list, runsThere := range map[string]func(folder, name string) bool{
		"long.txt":          func(folder, _ string) bool { return folder != "test/e2e" },
		"release-check.txt": func(folder, name string) bool { return folder == "test/e2e" || strings.HasPrefix(name, "TestDist") },
	} {
		text, err := os.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}

		for line := range strings.Lines(string(text)) {
			name := strings.TrimSpace(line)
			if name == "" || strings.HasPrefix(name, "#") {
				continue
			}
			if folder, ok := folders[name]; !ok {
				t.Errorf("%s: there is no test %s", list, name)
			} else if !runsThere(folder, name) {
				t.Errorf("%s: %s is in %s, where nothing would run it", list, name, folder)
			}
		}
	}
}

// go test succeeds if its pattern matches no test, so a target would check nothing after a test is renamed.
func TestMakefilePatternsMatchTests(t *testing.T) {
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}

	names := slices.Collect(maps.Keys(findTestFolders(t)))
	for _, m := range regexp.MustCompile(`-run '(\^?\w[\w|]*)(\$\$)?'`).FindAllStringSubmatch(string(makefile), -1) {
		for pattern := range strings.SplitSeq(m[1], "|") {
			if !slices.ContainsFunc(names, regexp.MustCompile(pattern).MatchString) {
				t.Errorf("Makefile: the pattern %s matches no test", pattern)
			}
		}
	}
}

// Tests that CI skips, by a list or by a build tag, must run on a schedule.
func TestEveryTestHasASchedule(t *testing.T) {
	targetOfTag := map[string]string{
		"e2e": "release-check", "dist": "release-check", "e2e && dist": "release-check", "kubernetes": "release-check",
		"bench": "bench", "e2e && bench": "bench", "kubernetes && bench": "bench-kubernetes", "soak": "soak",
	}
	inCI := []string{"race", "!race", "unix"}
	const recorder = "manual" // writes a fixture, and checks nothing
	scheduled := scheduledTargets(t)
	for _, f := range parseGoFiles(t) {
		if !f.test || len(f.ast.Comments) == 0 {
			continue
		}
		tag, tagged := strings.CutPrefix(f.ast.Comments[0].List[0].Text, "//go:build ")
		if tagged && tag != recorder && !slices.Contains(inCI, tag) && !slices.Contains(scheduled, targetOfTag[tag]) {
			t.Errorf("%s: no workflow with a schedule runs the tests tagged %s", f.name, tag)
		}
	}
}

func scheduledTargets(t *testing.T) (targets []string) {
	t.Helper()
	for _, name := range []string{"nightly.yml", "weekly.yml"} {
		text, err := os.ReadFile("../.github/workflows/" + name)
		if err != nil {
			t.Fatalf("os.ReadFile: %v\n%s", err, name)
		}
		if !strings.Contains(string(text), "cron:") {
			t.Fatalf("%s has no schedule, want a cron entry", name)
		}
		// A workflow names its targets, or calls a workflow that runs the parts of the target with its name.
		for _, m := range regexp.MustCompile(`(?:target: \[?|uses: \./\.github/workflows/)([a-z, -]+)`).FindAllStringSubmatch(string(text), -1) {
			targets = append(targets, strings.Split(m[1], ", ")...)
		}
	}
	return targets
}
