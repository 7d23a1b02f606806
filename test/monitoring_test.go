package test

import (
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const monitoring = "../deploy/monitoring"

var metricName = regexp.MustCompile(`\bhomelab_[a-z_]+[a-z]\b`)

// metricsOfTheCode returns all metrics that the programs have.
func metricsOfTheCode(t *testing.T) map[string]bool {
	t.Helper()
	names := make(map[string]bool)
	for _, top := range []string{"agent", "controller", "internal"} {
		err := filepath.WalkDir(filepath.Join("..", top), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			data, err := os.ReadFile(path)
			for _, m := range regexp.MustCompile(`"(homelab_[a-z_]+)"`).FindAllStringSubmatch(string(data), -1) {
				names[m[1]] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}

// A rule about a metric that does not exist never fires.
func TestMonitoringNamesMetricsThatExist(t *testing.T) {
	exist := metricsOfTheCode(t)
	if len(exist) < 10 {
		t.Fatalf("only %d metrics were found", len(exist))
	}

	explained := make(map[string]bool)
	for _, file := range []string{"homelab.rules.yml", "homelab.rules.test.yml", "grafana-dashboard.json", "../../docs/reference/monitoring.md"} {
		data, err := os.ReadFile(filepath.Join(monitoring, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range metricName.FindAllString(string(data), -1) {
			explained[name] = strings.HasSuffix(file, ".md")
			for _, part := range []string{"_bucket", "_sum", "_count"} {
				if whole, ok := strings.CutSuffix(name, part); ok && exist[whole] {
					name = whole
				}
			}
			if !exist[name] {
				t.Errorf("%s: no program has the metric %s", file, name)
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(exist)) {
		if !explained[name] {
			t.Errorf("docs/reference/monitoring.md does not explain %s", name)
		}
	}
}

func TestDashboardIsComplete(t *testing.T) {
	data, err := os.ReadFile(filepath.Join(monitoring, "grafana-dashboard.json"))
	if err != nil {
		t.Fatal(err)
	}

	var board struct {
		UID    string
		Panels []struct {
			ID      int
			Title   string
			GridPos struct{ X, Y, W, H int }
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(data, &board); err != nil {
		t.Fatal(err)
	}

	ids := make(map[int]bool)
	for _, p := range board.Panels {
		if ids[p.ID] {
			t.Errorf("panel %d %q: its id is in use, want a unique one", p.ID, p.Title)
		}
		if p.Title == "" {
			t.Errorf("panel %d %q: Title is empty, want a value", p.ID, p.Title)
		}
		if p.GridPos.W < 1 || p.GridPos.X+p.GridPos.W > 24 {
			t.Errorf("panel %d %q: position = %+v, want it within the 24 columns", p.ID, p.Title, p.GridPos)
		}
		if len(p.Targets) == 0 {
			t.Fatalf("panel %d %q: Targets is empty, want at least one", p.ID, p.Title)
		}
		if p.Targets[0].Expr == "" {
			t.Errorf("panel %d %q: Targets[0].Expr is empty, want a value", p.ID, p.Title)
		}
		ids[p.ID] = true
	}
	if board.UID == "" {
		t.Error("board.UID is empty, want a value")
	}
	if len(ids) < 10 {
		t.Errorf("panels = %v, want at least 10 of them", ids)
	}
}

func TestAlertRules(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("no promtool here; it is in Debian's package prometheus")
	}
	for _, args := range [][]string{{"check", "rules", "homelab.rules.yml"}, {"test", "rules", "homelab.rules.test.yml"}} {
		cmd := exec.CommandContext(t.Context(), promtool, args...)
		cmd.Dir = monitoring
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
