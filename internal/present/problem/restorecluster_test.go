package problem_test

import (
	"slices"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

func TestRehearsalIsReportedOnce(t *testing.T) {
	t.Parallel()
	refused := &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED, Text: "the VM is protected"}
	damaged := &homelabv1.Note{Kind: refused.GetKind(), Text: "the file is damaged", Cause: homelabv1.Cause_CAUSE_SNAPSHOT_UNUSABLE}
	skipped := &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_SKIPPED, Text: "the VM is locked"}

	for name, c := range map[string]struct {
		obstacle *homelabv1.Note
		off      []int
		want     []problem.Kind
	}{
		"lasting":                      {refused, nil, []problem.Kind{problem.RestoreBlocked}},
		"lasting, and a worker is off": {refused, []int{4}, []problem.Kind{problem.RestoreBlocked}},
		"lasting, and a server is off": {refused, []int{1}, nil},
		"damaged, and a server is off": {damaged, []int{1}, []problem.Kind{problem.RestoreBlocked}},
		"passing":                      {skipped, nil, []problem.Kind{problem.RestoreLimited}},
		"passing, and a server is off": {skipped, []int{1}, nil},
	} {
		now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
		f := problemtest.Healthy(now)
		f.PowerOff(c.off...)
		f.Status.Cluster.Rehearsal = &controllerv1.RestoreRehearsal{Snapshot: "newest", Obstacles: []*homelabv1.Note{c.obstacle}}

		var got []problem.Kind
		known := problem.Of(f.Status, now)
		for _, p := range slices.Concat(known, problem.OfRestores(f.Status, known)) {
			if p.Kind == problem.RestoreBlocked || p.Kind == problem.RestoreLimited {
				got = append(got, p.Kind)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: problems = %v, want %v", name, got, c.want)
		}
	}
}

// A dry run plans with the VMs that exist, so it would show no refusal.
func TestAssumedLossOffersNoDryRun(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := problemtest.Healthy(now)
	obstacle := &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED, Text: "the bridge is missing", Cause: homelabv1.Cause_CAUSE_ASSUMED_LOSS}
	f.Status.Cluster.Rehearsal = &controllerv1.RestoreRehearsal{Snapshot: "newest", Obstacles: []*homelabv1.Note{obstacle}}

	p := problem.Of(f.Status, now)[0]
	if p.Kind != problem.RestoreBlocked || p.Fix.Command != "" {
		t.Errorf("problem = %v with the fix %q, want %v without a command", p.Kind, p.Fix, problem.RestoreBlocked)
	}
}

func TestObstacleIsNotRepeatedBeforeItsFixes(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := problemtest.Healthy(now)
	fix := remediation.Orphans.To("to see the volume")
	fix.Because = "a volume is in the way"
	obstacle := &homelabv1.Note{
		Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED, Text: fix.Because, Cause: homelabv1.Cause_CAUSE_ASSUMED_LOSS, WaysOut: remediation.ToProtos([]remediation.Fix{fix, fix}),
	}
	f.Status.Cluster.Rehearsal = &controllerv1.RestoreRehearsal{Snapshot: "newest", Obstacles: []*homelabv1.Note{obstacle}}

	p := problem.Of(f.Status, now)[0]
	expect.Equal(t, "detail", p.Detail, fix.Because)
	expect.Equal(t, "obstacles of the fixes", p.Fix.Because+p.Else.Because, "")
}
