package plan_test

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

var changesAddress = regexp.MustCompile(`\baddress \S+ -> `)

var update = flag.Bool("update", false, "rewrite the plans in testdata")

// Each file in testdata is a story: what was wanted and seen, and the plan. The section "graph" has the steps and their
// order, and "prose" has all wording, so that a new text cannot hide a new order.
//
// seen/HOST.yaml overrides fields of a healthy host. In it, a VM with `guest` overrides the VM that the Spec would
// create, and a probe result overrides a guest that has booted. The section "like" names another story, over whose sections those of
// this one are laid. If asked.yaml has "upkeep", the story has a plan for each stage.
func TestGoldenPlans(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	if len(files) == 0 {
		t.Fatal("testdata has no golden plans")
	}

	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			archive, err := txtar.ParseFile(file)
			if err != nil {
				t.Fatal(err)
			}

			story := parseStory(t, archive)
			var graphs, texts string
			for _, p := range story.plans() {
				for _, secret := range story.addresses() {
					for _, s := range p.GetSteps() {
						if strings.Contains(s.String(), secret) && !changesAddress.MatchString(s.GetReason()) {
							t.Errorf("step %s holds the address %s", s.GetId(), secret)
						}
					}
				}

				checkFixes(t, p)
				checkDecisions(t, p)
				checkDrains(t, p)
				checkSafety(t, p)
				graphs += renderGraph(p)
				texts += renderProse(p)
			}

			compareSection(t, archive, "graph", graphs)
			compareSection(t, archive, "prose", texts)
			if *update {
				if err := os.WriteFile(file, txtar.Format(archive), 0o600); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// A power cut interrupts a deletion, and the host then starts the VM. It is healthy, so only a finding shows it.
func TestFindingsReportGuestWithoutDataDisks(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/unfinished-runs-without-its-data.txtar")
	if err != nil {
		t.Fatal(err)
	}
	story := parseStory(t, archive)
	all := assess.Of(story.want, story.seen, story.now).Findings()
	if !slices.ContainsFunc(all, func(f assess.Finding) bool {
		return f.Bad && strings.Contains(f.Text, "is running without its data disks")
	}) {
		t.Errorf("findings: %+v", all)
	}
}

func TestHealMovesNoFiles(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/mounts-move-files.txtar")
	if err != nil {
		t.Fatal(err)
	}
	story := parseStory(t, archive)
	story.want.HealOnly = true
	expect.Absent(t, renderGraph(plan.Make(story.want, story.seen, story.now)), "move/", "drain/")
}

func TestFindingsReportRestoreWithoutFirstServer(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/op-restore.txtar")
	if err != nil {
		t.Fatal(err)
	}
	story := parseStory(t, archive)
	story.want.Cluster = &homelabv1.ClusterRecord{Restoration: &homelabv1.Restoration{Snapshot: &homelabv1.Snapshot{Name: "before"}}}
	all := assess.Of(story.want, story.seen, story.now).Findings()
	if !slices.ContainsFunc(all, func(f assess.Finding) bool { return f.Kind == "restore" && f.Name == "before" }) {
		t.Errorf("findings: %+v", all)
	}
}

func TestRestoreWarnsOfSnapshotOfAnotherSpec(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/op-restore.txtar")
	if err != nil {
		t.Fatal(err)
	}

	story := parseStory(t, archive)
	story.want.Operation.Snapshot.Guest = "trial-1"
	story.want.GuestsOfOtherSpecs = map[string]bool{"trial-1": true}
	expect.Contains(t, renderProse(plan.Make(story.want, story.seen, story.now)), "to another cluster: it was taken from trial-1")

	story.want.Operation.OtherSpec = "trial"
	p := plan.Make(story.want, story.seen, story.now)
	expect.Equal(t, "number of names to confirm", len(p.GetByName()), 2)
	expect.Contains(t, renderProse(p), "of Spec trial, whose cluster still exists")
}

// compareSection compares one section of a golden file, or replaces it with -update.
func compareSection(t *testing.T, archive *txtar.Archive, name, got string) {
	t.Helper()
	switch i := slices.IndexFunc(archive.Files, func(f txtar.File) bool { return f.Name == name }); {
	case i < 0:
		t.Fatalf("the file has no -- %s --", name)
	case *update:
		archive.Files[i].Data = []byte(got)
	default:
		if diff := cmp.Diff(string(archive.Files[i].Data), got); diff != "" {
			t.Errorf("%s (-golden +now):\n%s", name, diff)
		}
	}
}

// No step depends on the wording of an agent's reasons.
func TestStepsDoNotDependOnWording(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txtar")
	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}

		s := parseStory(t, archive)
		steps := func() (ids []string) {
			for _, step := range plan.Make(s.want, s.seen, s.now).GetSteps() {
				ids = append(ids, step.GetId()+" after "+strings.Join(step.GetAfter(), ", "))
			}
			return ids
		}
		want := steps()

		var facts []*homelabv1.Fact
		for name, h := range s.seen.Hosts {
			collectFacts(h.Observation.ProtoReflect(), name, &facts, new([]string))
			for guest, probe := range h.Probes {
				collectFacts(probe.ProtoReflect(), guest, &facts, new([]string))
			}
		}
		for _, f := range facts {
			f.Reason = "said in other words"
		}

		if diff := cmp.Diff(want, steps()); diff != "" {
			t.Errorf("%s: steps after rewording (-want +got):\n%s", file, diff)
		}
	}
}
