package problem

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/internal/text/human"
)

var update = flag.Bool("update", false, "write the kinds into docs/reference/troubleshooting.md")

const (
	manual     = "../../../docs/reference/troubleshooting.md"
	begin, end = "<!-- go test ./internal/present/problem -run Manual -update writes this from internal/present/problem/kinds.go -->\n", "<!-- end -->\n"
)

// headings begin a table at a kind.
var headings = map[Kind]string{ControllerUnreachable: "The fleet", HostUnreachable: "Hosts and storages", GuestStopped: "Guests", ClusterDown: "The cluster"}

func kindTables() string {
	var b strings.Builder
	for _, k := range Kinds {
		if h := headings[k.Kind]; h != "" {
			fmt.Fprintf(&b, "\n### %s\n\n| kind | severity | meaning |\n|---|---|---|\n", h)
		}
		fmt.Fprintf(&b, "| <a id=\"%s\"></a>`%[1]s` | %s%s | %s |\n", k.Kind, k.Severity, unusualDelay(k.Severity, k.Delay), k.Meaning)
	}
	return b.String() + "\n"
}

// unusualDelay says when a problem is notified, unless the page's table of severities says it.
func unusualDelay(severity Severity, delay time.Duration) string {
	switch {
	case severity == Info, severity == Critical && delay == 0, severity == Warning && delay == 30*time.Minute:
		return ""
	case delay == NotifiedWithRun:
		return " (with its run)"
	case delay == 0:
		return " (at once)"
	}
	return " (" + human.Span(delay) + ")"
}

func TestManualListsAllKinds(t *testing.T) {
	text, err := os.ReadFile(manual)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s lacks the comments around the kinds", manual)
	}
	want := before + begin + kindTables() + end + after
	if *update {
		err = os.WriteFile(manual, []byte(want), 0o600)
	} else if diff := cmp.Diff(string(text), want); diff != "" {
		t.Errorf("run this test with -update:\n%s", diff)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A kind that Kinds lacks would have no severity.
func TestEveryKindIsDescribed(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "kindnames.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	var declared, described []Kind
	for n := range ast.Preorder(file) {
		if v, ok := n.(*ast.ValueSpec); ok && fmt.Sprint(v.Type) == "Kind" {
			name, _ := strconv.Unquote(v.Values[0].(*ast.BasicLit).Value)
			declared = append(declared, Kind(name))
		}
	}
	for _, k := range Kinds {
		described = append(described, k.Kind)
	}

	if !slices.Equal(declared, described) {
		t.Errorf("kinds (-declared +described):\n%s", cmp.Diff(declared, described))
	}
}
