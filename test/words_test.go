package test

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var words = flag.Bool("words", false, "print all texts of the programs, by package, for review")

// old are phrases that readers did not understand, each with a plainer one.
var old = map[string]string{
	"anew":               "again",
	"asked for by name":  "you asked for it",
	"bear the loss":      "tolerate the failure",
	"begun and left":     "was interrupted",
	"could be asked":     "answers",
	"gave way":           "was replaced",
	"hands off":          "changes nothing else",
	"looked after":       "managed",
	"looked into":        "checked",
	"nobody can look":    "on a host that cannot be checked",
	"goes on from there": "to continue, run the same command again",
	"(as ":               "(e.g. ",
	"is remembered":      "is recorded",
	"looked at":          "checked",
	"stands where":       "must be",
	"the product":        "homelab",
	"written down":       "stored",
}

// A text is something that a person may read, and where it stands.
type text struct {
	file  string
	line  int
	words string
}

// TestTheProgramsUsePlainWords reads all texts of the programs and their web pages. make words prints them.
func TestTheProgramsUsePlainWords(t *testing.T) {
	byPackage, read := map[string][]text{}, 0
	for _, top := range []string{"cli", "controller", "agent", "internal"} {
		err := filepath.WalkDir(filepath.Join("..", top), func(path string, _ os.DirEntry, err error) error {
			if err != nil || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "test/") {
				return err
			}
			texts, err := textsOf(path)
			folder := strings.TrimPrefix(filepath.Dir(path), "../")
			byPackage[folder], read = append(byPackage[folder], texts...), read+len(texts)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(byPackage)) {
		if *words && len(byPackage[folder]) > 0 {
			fmt.Printf("\n== %s\n", folder)
		}
		for _, one := range byPackage[folder] {
			if *words {
				fmt.Printf("%s:%d: %s\n", one.file, one.line, one.words)
			}
			for phrase, plain := range old {
				if strings.Contains(one.words, phrase) {
					t.Errorf("%s/%s:%d: %q; plainer: %q", folder, one.file, one.line, phrase, plain)
				}
			}
		}
	}
	if read < 1000 {
		t.Errorf("only %d texts were found", read)
	}
}

var markup = regexp.MustCompile(`\{\{.*?\}\}|<[^>]*>`)

// textsOf returns the string literals of a Go file, or the lines of a web page without their markup.
func textsOf(path string) (texts []text, err error) {
	add := func(line int, words string) {
		if strings.Contains(strings.TrimSpace(words), " ") { // else it is a name
			texts = append(texts, text{filepath.Base(path), line, words})
		}
	}
	switch filepath.Ext(path) {
	case ".html":
		page, err := os.ReadFile(path)
		for i, line := range strings.Split(string(page), "\n") {
			add(i+1, strings.Join(strings.Fields(markup.ReplaceAllString(line, " ")), " "))
		}
		return texts, err
	case ".go":
		files := token.NewFileSet()
		tree, err := parser.ParseFile(files, path, nil, 0)
		if err != nil {
			return nil, err
		}
		for n := range ast.Preorder(tree) {
			if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
				words, _ := strconv.Unquote(lit.Value) // the parser has checked it
				add(files.Position(lit.Pos()).Line, words)
			}
		}
	}
	return texts, nil
}
