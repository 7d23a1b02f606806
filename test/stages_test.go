package test

import (
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"testing"
)

const planner = "controller/plan"

// stages are the planner's stages, in the direction of the data.
var stages = []string{planner + "/assess", planner + "/decide", planner + "/rollout", planner + "/steps"}

// stageOf returns the index of the stage that a folder belongs to. The values that all stages share come before the
// first stage, and package plan with its test model comes after the last.
func stageOf(dir string) int {
	if dir == planner || dir == planner+"/plantest" {
		return len(stages)
	}
	return slices.IndexFunc(stages, func(stage string) bool { return dir == stage || strings.HasPrefix(dir, stage+"/") })
}

// stageFaults returns where a file of the controller breaks the rules of the planner's stages.
func stageFaults(f file) (all []string) {
	if f.test || !strings.HasPrefix(f.dir, "controller") || f.dir == planner+"/plantest" {
		return nil
	}

	inside := strings.HasPrefix(f.dir, planner)
	stage := stageOf(f.dir)
	for imp := range f.imports {
		to, ours := strings.CutPrefix(imp, module)
		switch toPlanner := strings.HasPrefix(to, planner); {
		case !ours || !strings.HasPrefix(to, "controller"):
		case to == "controller/records": // pure values, which all stages read
		case inside && !toPlanner:
			all = append(all, "imports "+to+": the planner does not know the controller")
		case inside && stageOf(to) > stage:
			all = append(all, "imports "+to+": a stage reads only the stages before it")
		case !inside && stageOf(to) > 0 && stageOf(to) < len(stages):
			all = append(all, "imports "+to+": only package plan runs the stages after assess")
		}
	}

	if f.dir != planner+"/assess/cluster" {
		for _, use := range usedSelectors(f, module+"internal/k3s", []string{"Quorum", "Tolerance", "CanLose", "CanStop"}) {
			all = append(all, "uses "+strings.TrimPrefix(use, module)+": quorum arithmetic belongs to cluster.Tally")
		}
	}

	if !inside || f.dir == planner+"/steps" {
		return all
	}
	// Package decide reads the step that it checks again, and package plan returns steps.
	if (stage == 0 || f.dir == planner+"/rollout") && len(usedSelectors(f, module+"gen/homelab/v1", []string{"Step"})) > 0 {
		all = append(all, "uses the type Step: this stage does not know steps")
	}
	if buildsStep(f) {
		all = append(all, "builds a Step: only package steps does")
	}
	return all
}

func buildsStep(f file) (builds bool) {
	ast.Inspect(f.ast, func(n ast.Node) bool {
		if lit, ok := n.(*ast.CompositeLit); ok {
			sel, ok := lit.Type.(*ast.SelectorExpr)
			builds = builds || ok && sel.Sel.Name == "Step"
		}
		return true
	})
	return builds
}

func TestPlannerStages(t *testing.T) {
	imports := func(dir string) string { return "import _ \"" + module + dir + "\"" }
	const messages, k3s = "import v1 \"" + module + "gen/homelab/v1\"\n", "import \"" + module + "internal/k3s\"\n"

	for _, c := range []struct {
		dir, src string
		ok       bool
	}{
		{planner + "/decide", imports(planner + "/assess"), true},
		{planner + "/assess", imports(planner + "/assess/cluster"), true},
		{planner + "/steps", messages + "var s = v1.Step{}", true},
		{planner + "/decide", messages + "var s *v1.Step", true},
		{planner + "/assess/cluster", k3s + "var n = k3s.Quorum(3)", true},
		{"controller/fleet", imports(planner + "/assess"), true},

		{planner + "/assess", imports(planner + "/steps"), false},
		{planner + "/assess", messages + "var s *v1.Step", false},
		{planner + "/decide", imports(planner + "/rollout"), false},
		{planner + "/decide", messages + "var s = v1.Step{}", false},
		{planner + "/decide", k3s + "var n = k3s.Quorum(3)", false},
		{planner + "/blocker", imports(planner + "/assess"), false},
		{planner, imports("controller/fleet"), false},
		{"controller/engine", imports(planner + "/decide"), false},
		{"controller", k3s + "var n = k3s.Tolerance(3, 2)", false},
	} {
		f, err := parseSource(token.NewFileSet(), c.dir+"/a.go", []byte("package a\n"+c.src))
		if err != nil {
			t.Fatal(err)
		}
		if faults := stageFaults(f); (len(faults) == 0) != c.ok {
			t.Errorf("%s with %q: faults = %q, want allowed: %t", c.dir, c.src, faults, c.ok)
		}
	}
}
