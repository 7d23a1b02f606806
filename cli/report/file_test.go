package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyAnEarlierReportIsReplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"earlier.md": renderMarkdown(content{}), "empty": "", "homelab.yaml": "name: home\n"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for link, target := range map[string]string{"to-report": "earlier.md", "to-spec": "homelab.yaml", "to-nothing": "gone"} {
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
	}

	for file, refusal := range map[string]string{
		"new.md": "", "earlier.md": "", "empty": "", "to-report": "",
		"homelab.yaml": "is not an earlier report", "to-spec": "is not an earlier report", "to-nothing": "no such file",
		".": "not a regular file", "gone/new.md": "no such file", "empty/new.md": "not a directory", "": "needs the name of a file",
	} {
		got := ""
		if err := CheckPath(file); err != nil {
			got = err.Error()
		}
		if (got == "") != (refusal == "") || !strings.Contains(got, refusal) {
			t.Errorf("%q: got %q, want %q", file, got, refusal)
		}
	}

	if left, _ := filepath.Glob("*"); len(left) != 6 {
		t.Errorf("the checks left %q", left)
	}
}
