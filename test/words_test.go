package test

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

var words = flag.Bool("words", false, "print all texts of the programs, by file, for review")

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

// TestTheProgramsUsePlainWords reads all texts of the programs. make words prints them.
func TestTheProgramsUsePlainWords(t *testing.T) {
	read := 0
	for _, top := range []string{"cli", "controller", "agent", "internal"} {
		err := filepath.WalkDir(filepath.Join("..", top), func(path string, _ os.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "test/") {
				return err
			}
			files := token.NewFileSet()
			tree, err := parser.ParseFile(files, path, nil, 0)
			if err != nil {
				return err
			}
			ast.Inspect(tree, func(n ast.Node) bool {
				lit, ok := n.(*ast.BasicLit)
				if !ok || lit.Kind != token.STRING {
					return true
				}
				text, err := strconv.Unquote(lit.Value)
				if err != nil || !strings.Contains(strings.TrimSpace(text), " ") {
					return true // a name, not a text
				}
				read++
				place := files.Position(lit.Pos())
				if *words {
					fmt.Printf("%s:%d: %s\n", strings.TrimPrefix(place.Filename, "../"), place.Line, text)
				}
				for phrase, plain := range old {
					if strings.Contains(text, phrase) {
						t.Errorf("%s: %q; plainer: %q", place, phrase, plain)
					}
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if read < 1000 {
		t.Errorf("only %d texts were found", read)
	}
}
