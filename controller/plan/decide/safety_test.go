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
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

func plannerForOneHost(want assess.Desired) *planner {
	want.Spec = &spec.Spec{Hosts: map[string]*spec.Host{"pve1": {Name: "pve1", Enabled: true}}}
	return newPlanner(assess.Of(want, assess.Observed{}, time.Time{}))
}

func TestLedgerRefusesAnUnsafeDecisionThatNoRuleHasChecked(t *testing.T) {
	found := &homelabv1.HostInspection{
		Votes:     &homelabv1.Votes{Known: fact.Yes(""), Own: 1, Total: 2, Needed: 2},
		Watchdogs: &homelabv1.Watchdogs{Armed: []string{"pve2"}},
	}
	p := plannerForOneHost(assess.Desired{
		Operation:  &assess.Operation{Kind: assess.OpHostUpdate, Host: "pve1"},
		Inspection: assess.Inspection{Hosts: map[string]*homelabv1.HostInspection{"pve1": found}},
	})

	p.add(Decision{Kind: Stop, Disrupts: StopsVM, Guest: &assess.Guest{Name: "web", Want: &spec.Guest{Host: "pve1"}}})
	p.add(Decision{Kind: Reboot, Details: Details{Host: p.Fleet.Hosts["pve1"]}})

	if !p.isIdle() {
		t.Errorf("decisions = %v, want only blocked ones", p.result.Decisions)
	}
	if len(p.result.Notes) != 2 {
		t.Errorf("notes = %v, want two refusals", p.result.Notes)
	}
}

func TestAllWorkOfHealCountsAsARepair(t *testing.T) {
	p := plannerForOneHost(assess.Desired{HealOnly: true})
	if got := requestFor(p, &Decision{Kind: Recreate, Guest: &assess.Guest{}}); got != forRepair {
		t.Errorf("got request %d, want %d", got, forRepair)
	}
}

var update = flag.Bool("update", false, "rewrite the table in docs/reference/safety-checks.md")

func TestReferenceShowsTheSafetyPolicy(t *testing.T) {
	const file = "../../../docs/reference/safety-checks.md"
	columns := [requestKinds]string{
		namedGuest: "named guest", includedGuest: "included guest", inWindow: "window", forRepair: "repair",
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
