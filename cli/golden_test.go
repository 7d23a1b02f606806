package cli

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/cli/command"
)

// update makes the tests rewrite their golden files.
var update = flag.Bool("update", false, "write the expected outputs again")

func TestMain(m *testing.M) {
	time.Local = time.UTC // goldens show local times
	flag.Parse()
	os.Exit(m.Run())
}

// TestGoldens runs the command lines of testdata/*.txtar. Each file begins with
// the scene; a section "$ args" holds what was printed: standard output, then
// "stderr:" and standard error, then the exit code where it is not 0. Other
// sections are files that hlctl finds in its folder. Answers to questions are
// written as "$ args < text".
func TestGoldens(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil {
		t.Fatalf("Glob: %v", err)
	}
	if len(files) == 0 {
		t.Fatal("found no golden files in testdata")
	}

	for _, file := range files {
		abs, err := filepath.Abs(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			archive, err := txtar.ParseFile(abs)
			if err != nil {
				t.Fatal(err)
			}
			name, _, _ := strings.Cut(strings.TrimPrefix(string(archive.Comment), "scene: "), "\n")
			scene, ok := scenes[name]
			if !ok {
				t.Fatalf("no scene %q", name)
			}

			r := newRig(t)
			scene(r.Fake)
			var got txtar.Archive
			got.Comment = archive.Comment
			for _, f := range archive.Files {
				line, isCommand := strings.CutPrefix(f.Name, "$ ")
				if !isCommand {
					r.Write(f.Name, string(f.Data))
					got.Files = append(got.Files, f)
					continue
				}
				got.Files = append(got.Files, txtar.File{Name: f.Name, Data: []byte(r.runAndRecord(line))})
			}

			want := string(txtar.Format(archive))
			have := string(txtar.Format(&got))
			if want == have {
				return
			}
			if *update {
				if err := os.WriteFile(abs, []byte(have), 0o600); err != nil {
					t.Fatal(err)
				}
				return
			}
			t.Errorf("-want +got (go test ./cli -update):\n%s", cmp.Diff(want, have))
		})
	}
}

// runAndRecord runs one command line, and returns its output and exit code in the format of a golden file.
func (r *rig) runAndRecord(line string) string {
	line, input, asked := strings.Cut(line, " < ")
	res := r.RunWith(r.T.Context(), strings.NewReader(input+"\n"), func(a *command.Env) { a.InIsTerm = asked }, strings.Fields(line)...)
	text := res.Out
	if res.Err != "" {
		text += "stderr:\n" + res.Err
		if !strings.HasSuffix(text, "\n") {
			text += "\n"
		}
	}
	if res.Code != 0 {
		text += fmt.Sprintf("exit %d\n", res.Code)
	}
	return text
}
