package plan_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

func (s *story) offers() plan.Offers {
	return plan.NewAdviser(assess.Of(s.want, s.seen, s.now), s.seen).Offers()
}

func TestAdviceForRetainedDiskIsNeverRefused(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txtar")
	undoes := map[bool]int{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(text, []byte("undo")) {
			continue
		}

		s := parseStory(t, txtar.Parse(text))
		s.want.Operation = nil
		for _, k := range assess.Of(s.want, s.seen, s.now).DescribeRetainedDisks() {
			fixes := s.offers().RetainedDiskFixes(k)
			if len(fixes) == 0 {
				t.Fatalf("%s: no advice for %v", file, k)
			}
			undoes[fixes[0].Command == remediation.Undo]++
			if why, _ := refusedAdvice(problem.Problem{Fix: fixes[0]}, s.want, s.seen, s.now); why != "" {
				t.Errorf("%s: want advice that the planner accepts, got:%s", file, why)
			}
		}
	}

	if len(undoes) != 2 {
		t.Errorf("the stories must have both an undo and another way: %v", undoes)
	}
}

func TestUpdateIsNotOfferedDuringPause(t *testing.T) {
	s := newVolumeStory(t, volumeScene{folders: "{}"})
	assess.Of(s.want, s.seen, s.now).Guest("worker").Probe.Packages = &homelabv1.Packages{Known: fact.Yes(""), Manager: "apt", Updates: 1}
	const patch = "v1.35.1+k3s1"
	if why := s.offers().UpgradeObstacle(patch) + s.offers().UpdateObstacle(); why != "" {
		t.Errorf("obstacles before the pause = %q, want none", why)
	}

	s.want.Paused = "by me"
	for _, why := range []string{s.offers().UpgradeObstacle(patch), s.offers().UpdateObstacle()} {
		wantReason(t, why, "paused")
	}
}
