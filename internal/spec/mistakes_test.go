package spec

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

// The file begins with a valid Spec. Each section is a mistake that people made in their Specs, with the expected message.
func TestMistakesGetTheirMessages(t *testing.T) {
	const file = "testdata/slips.txtar"
	archive, err := txtar.ParseFile(file)
	if err != nil {
		t.Fatal(err)
	}

	valid := string(archive.Comment)
	for i, slip := range archive.Files {
		var right, wrong string
		if _, err := fmt.Sscanf(slip.Name, "%q becomes %q", &right, &wrong); err != nil || !strings.Contains(valid, right) {
			t.Fatalf("%s changes nothing (%v)", slip.Name, err)
		}

		got := "valid\n"
		if _, faults := Parse("homelab.yaml", []byte(strings.Replace(valid, right, wrong, 1))); len(faults) > 0 {
			got = strings.TrimSpace(faults.String()) + "\n"
		}
		archive.Files[i].Data = []byte(got)
		if got != string(slip.Data) && !*update {
			t.Errorf("%s:\n%swant:\n%s", slip.Name, got, slip.Data)
		}
	}

	if *update {
		if err := os.WriteFile(file, txtar.Format(archive), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
