package test

import (
	"go/ast"
	"os"
	"strings"
	"testing"
)

// A test that is renamed must not drop out of its list unseen.
func TestTheListsNameTestsThatExist(t *testing.T) {
	folders := map[string]string{}
	for _, f := range parse(t, "..") {
		for _, decl := range f.ast.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && f.test {
				folders[fn.Name.Name] = f.dir
			}
		}
	}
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
