package setup

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/internal/spec"
)

// update makes the tests rewrite their golden files.
var update = flag.Bool("update", false, "write the expected outputs again")

// checkSpecGoldens generates a Spec from each archive that matches the pattern, and compares it with the archive's homelab.yaml.
func checkSpecGoldens(t *testing.T, pattern string, of func(*txtar.Archive) []byte) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatalf("Glob: %v", err)
	}
	if len(files) == 0 {
		t.Fatalf("found no golden files in %s", pattern)
	}

	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}
		got := of(archive)
		if _, faults := spec.Parse("homelab.yaml", got); len(faults) > 0 {
			t.Errorf("%s: want a valid Spec, got %v\n%s", file, faults, got)
		}

		var want []byte
		if last := len(archive.Files) - 1; last >= 0 && archive.Files[last].Name == "homelab.yaml" {
			want = archive.Files[last].Data
			archive.Files = archive.Files[:last]
		}
		if *update {
			archive.Files = append(archive.Files, txtar.File{Name: "homelab.yaml", Data: got})
			if err := os.WriteFile(file, txtar.Format(archive), 0o600); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if diff := cmp.Diff(string(want), string(got)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", file, diff)
		}
	}
}
