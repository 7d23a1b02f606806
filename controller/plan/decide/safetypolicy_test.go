package decide

import (
	"cmp"
	"flag"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table in docs/reference/safety.md")

func TestReferenceShowsTheSafetyPolicy(t *testing.T) {
	const file = "../../../docs/reference/safety.md"
	columns := [requestKinds]string{
		namedGuest: "named guest", sweptGuest: "included guest", inWindow: "window", forRepair: "repair",
		hostDrain: "host drain", hostReboot: "host reboot", emergencyExit: "emergency exit",
	}
	want := "| policy | " + strings.Join(columns[:], " | ") + " |\n" + strings.Repeat("|---", len(columns)+1) + "|\n"
	for _, hazard := range slices.Sorted(maps.Keys(safetyPolicy)) {
		want += "| `" + string(hazard) + "` |"
		for _, r := range safetyPolicy[hazard] {
			want += " " + cmp.Or(string(r), "-") + " |"
		}
		want += "\n"
	}

	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(`\| policy .*\n(\|.*\n)*`)
	if *update {
		page = table.ReplaceAllLiteral(page, []byte(want))
		if err := os.WriteFile(file, page, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := string(table.Find(page)); got != want {
		t.Errorf("%s has\n%s\nwant (run with -update)\n%s", file, got, want)
	}
}
