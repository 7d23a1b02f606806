package plan_test

import (
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestTeardownKeepsOldImagesOfAnotherSpec(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/op-destroy-all.txtar")
	if err != nil {
		t.Fatal(err)
	}
	story := parseStory(t, archive)
	seen := story.seen.Hosts["pve1"].Observation
	seen.Images = append(seen.Images, &homelabv1.ImageCopy{Name: "debian", Storage: "local", Sha256: strings.Repeat("cd", 32)})

	for _, others := range [][]assess.OtherSpec{nil, {{Spec: &spec.Spec{Name: "home"}}}} {
		story.want.Others = others
		text := renderProse(plan.Make(story.want, story.seen, story.now))
		expect.Contains(t, text, "prune/pve1/noble")
		expect.Equal(t, "prunes the image debian", strings.Contains(text, "prune/pve1/debian"), others == nil)
	}
}

func TestDestroySparesAnAdoptedDiskAfterAnUndo(t *testing.T) {
	s := newBackupStory(t)
	rec := s.want.Guests["worker"]
	rec.Disk = records.DiskOrigin{UUID: rec.UUID}
	s.want.Guests["worker"] = rec
	s.want.Operation = &assess.Operation{Kind: assess.OpDestroy}
	expect.Contains(t, renderProse(s.plan()), "worker was adopted")
}
