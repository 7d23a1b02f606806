// Package test checks the whole code base, such as its import rules, and tests the system with real processes.
package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const (
	module   = "github.com/homeiac/homelab/"
	maxLines = 600 // without blank lines
)

// mains are the packages main; nothing may import them.
var mains = []string{
	"agent/hl-agent", "controller/hl-controller", "cli/hlctl", "lab/hl-lab", "agent/driver/example",
	"test/kubernetes/app", "test/kubernetes/hl-lab", "test/kubernetes/k3s-stand-in",
}

// pure packages decide on values alone: no files, network, clocks, cancellation.
var pure = []string{
	"controller/plan", "controller/plan/assess", "controller/plan/assess/cluster", "controller/plan/decide", "controller/plan/rollout", "controller/plan/steps",
	"controller/plan/capacity", "controller/plan/blocker", "controller/plan/change", "controller/plan/inventory", "controller/records", "controller/records/correct", "controller/status", "controller/goal",
	"agent/driver/proxmox/args", "agent/driver/proxmox/vmconfig",
	"internal/guestos/cloudinit", "internal/guestos/cloudinit/schema", "internal/guestos/cloudinit/yamlnode",
	"internal/pve/backupjob", "internal/pve/bridge", "internal/pve/calendar", "internal/pve/requirement", "internal/guestos/catalogue",
	"internal/pve/diskslot", "internal/pve/fencing", "internal/pve/hardware", "internal/text/human", "internal/k3s", "internal/pve/loss", "internal/pve/mark",
	"internal/guestos/packages", "internal/present/problem", "internal/pve/parse", "internal/sys/sh", "internal/setting", "internal/snapshot",
	"internal/pve/space", "internal/spec", "internal/pve/storagerule", "internal/pve/vma", "internal/link/verifytext", "internal/text/window",
	"internal/k3s/workload", "internal/text/filename", "internal/text/yamlsyntax",
	"internal/xslices", "internal/pve/onboot",
}

// impure are imports that a pure package must not have, with all below them.
var impure = []string{
	"context", "crypto/rand", "io/ioutil", "log", "math/rand", "net", "os", "plugin", "runtime", "syscall",
	"google.golang.org/grpc", "golang.org/x/sys",
}

// writers are the names in package slog that a pure package must not use. A type may still define how it is logged, as secrets do.
var writers = []string{"Debug", "Info", "Warn", "Error", "Log", "LogAttrs", "Default", "New"}

// clocks are the functions of package time that a pure package must not use.
var clocks = []string{"After", "AfterFunc", "NewTicker", "NewTimer", "Now", "Since", "Sleep", "Tick", "Until"}

// file is one parsed Go file.
type file struct {
	name    string // from the root, with slashes
	dir     string
	lines   int
	test    bool
	pkg     string
	doc     string
	imports map[string]string // path to name in the file, "" when not given
	ast     *ast.File
}

func TestLayout(t *testing.T) {
	files := parseGoFiles(t)
	if len(files) < 20 {
		t.Fatalf("only %d Go files: this looks at the wrong place", len(files))
	}

	docs := make(map[string][]string)
	for _, f := range files {
		for _, fault := range faults(f) {
			t.Errorf("%s breaks a layout rule: %s", f.name, fault)
		}
		if _, ok := docs[f.dir]; !ok {
			docs[f.dir] = nil
		}
		// package test has test files only; elsewhere they do not describe the package.
		if f.doc != "" && (!f.test || f.dir == "test") {
			docs[f.dir] = append(docs[f.dir], f.name)
		}
	}

	for dir, in := range docs {
		if len(in) != 1 {
			t.Errorf("%s: %d package comments %v, there should be one", dir, len(in), in)
		}
	}
}

// faults returns the layout violations of one file.
func faults(f file) []string {
	var all []string
	if f.lines > maxLines {
		all = append(all, strconv.Itoa(f.lines)+" lines; "+strconv.Itoa(maxLines)+" is the limit, split it")
	}
	if (f.pkg == "main") != slices.Contains(mains, f.dir) && !f.test {
		all = append(all, "package "+f.pkg+" does not belong into "+f.dir)
	}

	for imp := range f.imports {
		if inner, ok := strings.CutPrefix(imp, module); ok {
			if why := whyImportForbidden(f.dir, inner, f.test); why != "" {
				all = append(all, "imports "+inner+": "+why)
			}
		}
		if strings.HasPrefix(imp, "github.com/Telmate/") && f.dir != "cli/pveapi" {
			all = append(all, "imports "+imp+": only cli/pveapi uses Proxmox's API")
		}
		if isPure(f) && isInTrees(imp, impure) {
			all = append(all, "imports "+imp+" in a pure package")
		}
	}

	for _, name := range usedSelectors(f, "github.com/Telmate/proxmox-api-go/proxmox", []string{"Client", "NewClient", "Debug"}) {
		all = append(all, "uses "+name+": only Session is safe")
	}
	all = append(all, stageFaults(f)...)
	all = append(all, commandFaults(f)...)

	if isPure(f) {
		for _, w := range usedSelectors(f, "log/slog", writers) {
			all = append(all, "uses "+w+" in a pure package")
		}
		for _, c := range usedSelectors(f, "time", clocks) {
			all = append(all, "uses "+c+" in a pure package: time is an argument")
		}
	}

	slices.Sort(all)
	return all
}

func isPure(f file) bool { return slices.Contains(pure, f.dir) && !f.test }

// whyImportForbidden says why code in folder from may not import folder to, empty when it may.
func whyImportForbidden(from, to string, test bool) string {
	top := func(dir string) string { first, _, _ := strings.Cut(dir, "/"); return first }
	of := top(from)
	at := top(to)
	switch {
	case slices.Contains(mains, to):
		return "nothing imports a main package"
	case from == "test":
		return "" // these tests cover the whole code base
	case from == "test/kubernetes/hl-lab" && at == "lab":
		return "" // it is the lab, with another guest OS
	case strings.HasPrefix(from, "test/years") && to == "test/years/oracle":
		return "" // the oracle is a package so that it cannot see the product's records
	case at == "gen", test && to == "test/expect":
		return ""
	case at == "internal":
		if of == "gen" {
			return "generated code imports generated code only"
		}
		if of == "lab" && to == "internal/pve/parse" && !test {
			return "the lab shares no parser with the driver: common errors would cancel"
		}
		return ""
	case of == "internal" || of == "gen":
		return "imports go down only, and nothing is below internal but gen"
	case at == "test":
		return "nothing imports the tests"
	case test:
		// Tests may import across components, and may use the lab.
		return ""
	case of != at:
		return "agent, controller, cli and lab do not know each other"
	case slices.Contains(mains, from) || from == of:
		return "" // a main, or the package at the top, uses its own sub folders
	case to == at:
		return "a sub folder does not import the package above it"
	case strings.HasPrefix(from, "lab/pve") && to == "lab/guest" || from == "lab/guest" && strings.HasPrefix(to, "lab/pve"):
		return "a simulated host starts its guests as programs, as a real one does"
	}
	return ""
}

// isInTrees reports whether one of the trees holds the import.
func isInTrees(imp string, trees []string) bool {
	for _, t := range trees {
		if imp == t || strings.HasPrefix(imp, t+"/") {
			// These compute, they do not connect or write.
			return imp != "net/netip" && imp != "net/url" && imp != "log/slog"
		}
	}
	return false
}

// usedSelectors lists the selectors of package pkg that the file has, of those named.
func usedSelectors(f file, pkg string, names []string) []string {
	local, ok := f.imports[pkg]
	if !ok {
		return nil
	}
	if local == "" {
		local = path.Base(pkg)
	}
	var found []string
	ast.Inspect(f.ast, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if id, ok := sel.X.(*ast.Ident); ok && id.Name == local && slices.Contains(names, sel.Sel.Name) {
			found = append(found, pkg+"."+sel.Sel.Name)
		}
		return true
	})
	return found
}

// parseGoFiles returns all Go files of the repository but the generated ones. The tests share the result, and must not change it.
func parseGoFiles(t *testing.T) []file {
	t.Helper()
	files, err := parseGoFilesOnce()
	if err != nil {
		t.Fatal(err)
	}
	return files
}

var parseGoFilesOnce = sync.OnceValues(func() ([]file, error) {
	const root = ".."
	var files []file
	set := token.NewFileSet()
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)

		if d.IsDir() {
			base := d.Name()
			if rel == "gen" || rel == "bin" || base == "testdata" || (rel != "." && strings.HasPrefix(base, ".")) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(rel, ".go") {
			return nil
		}

		src, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		f, err := parseSource(set, rel, src)
		files = append(files, f)
		return err
	})
	return files, err
})

func parseSource(set *token.FileSet, name string, src []byte) (file, error) {
	tree, err := parser.ParseFile(set, name, src, parser.ParseComments)
	if err != nil {
		return file{}, err
	}
	f := file{
		name: name, dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go"), pkg: tree.Name.Name,
		lines: len(strings.FieldsFunc(string(src), func(r rune) bool { return r == '\n' })), doc: tree.Doc.Text(), imports: make(map[string]string), ast: tree,
	}
	for _, spec := range tree.Imports {
		imp, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return file{}, err
		}
		f.imports[imp] = ""
		if spec.Name != nil {
			f.imports[imp] = spec.Name.Name
		}
	}
	return f, nil
}

// The import rules need a test of their own, because rules that allow everything would also report no violation.
func TestImportRules(t *testing.T) {
	for _, c := range []struct {
		from, to string
		test, ok bool
	}{
		{from: "agent", to: "agent/host", test: false, ok: true},
		{from: "agent/hl-agent", to: "agent", test: false, ok: true},
		{from: "agent/hl-agent", to: "agent/driver/proxmox", test: false, ok: true},
		{from: "agent/driver/proxmox", to: "agent/driver", test: false, ok: true},
		{from: "agent/driver", to: "gen/homelab/v1", test: false, ok: true},
		{from: "agent/driver", to: "internal/link/rpc", test: false, ok: true},
		{from: "internal/link/gossip", to: "internal/link/rpc", test: false, ok: true},
		{from: "controller/plan", to: "internal/k3s", test: false, ok: true},
		{from: "test", to: "lab/pve", test: true, ok: true},
		{from: "agent/driver/proxmox", to: "lab/pve", test: true, ok: true},

		{from: "agent", to: "controller", test: false, ok: false},
		{from: "controller", to: "agent", test: false, ok: false},
		{from: "cli", to: "controller/plan", test: false, ok: false},
		{from: "lab", to: "agent/driver/proxmox", test: false, ok: false},
		{from: "lab/pve", to: "agent/driver/proxmox", test: false, ok: false},
		{from: "lab/pve", to: "internal/pve/parse", test: false, ok: false},
		{from: "agent", to: "lab", test: false, ok: false},
		{from: "agent/host", to: "agent", test: false, ok: false},
		{from: "lab/pve", to: "lab/guest", test: false, ok: false},
		{from: "lab/guest", to: "lab/pve", test: false, ok: false},
		{from: "lab/pve/qm", to: "lab/guest", test: false, ok: false},
		{from: "internal/link/rpc", to: "agent", test: false, ok: false},
		{from: "internal/link/rpc", to: "lab/pve", test: true, ok: false},
		{from: "gen/homelab/v1", to: "internal/link/rpc", test: false, ok: false},
		{from: "cli", to: "cli/hlctl", test: false, ok: false},
		{from: "cli", to: "cli/hlctl", test: true, ok: false},
		{from: "agent", to: "test", test: true, ok: false},
	} {
		if why := whyImportForbidden(c.from, c.to, c.test); (why == "") != c.ok {
			t.Errorf("wall(%s, %s, test %t) = %q, want allowed: %t", c.from, c.to, c.test, why, c.ok)
		}
	}
}

func TestPurityRules(t *testing.T) {
	for _, c := range []struct {
		name, src string
		want      []string
	}{
		{"controller/plan/a.go", "package plan\nimport (\"time\"; \"net/netip\"; \"strings\")\nvar _ = time.Second", nil},
		{"controller/plan/a.go", "package plan\nimport \"time\"\nfunc f() { time.Sleep(1); _ = time.Now() }", []string{
			"uses time.Now in a pure package: time is an argument", "uses time.Sleep in a pure package: time is an argument",
		}},
		{"internal/k3s/a.go", "package k3s\nimport clock \"time\"\nvar f = clock.Since", []string{"uses time.Since in a pure package: time is an argument"}},
		{"internal/spec/a.go", "package spec\nimport (\"os\"; \"context\"; \"net/http\")", []string{
			"imports context in a pure package", "imports net/http in a pure package", "imports os in a pure package",
		}},
		{"internal/spec/a_test.go", "package spec\nimport \"os\"", nil},
		{"agent/a.go", "package agent\nimport (\"os\"; \"time\")\nvar _ = time.Now", nil},
		{"agent/a.go", "package main", []string{"package main does not belong into agent"}},
		{"agent/a.go", "package agent" + strings.Repeat("\n\n//", maxLines), []string{"601 lines; 600 is the limit, split it"}},
	} {
		f, err := parseSource(token.NewFileSet(), c.name, []byte(c.src))
		if err != nil {
			t.Fatal(err)
		}
		if got := faults(f); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q\nfaults %q\nwant   %q", c.name, c.src, got, c.want)
		}
	}
}
