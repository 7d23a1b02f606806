package plan_test

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/test/expect"
)

// wantReason checks that a reason contains part. If part is empty, the reason must be empty too.
func wantReason(t *testing.T, got, part string) {
	t.Helper()
	if part == "" && got != "" {
		t.Errorf("reason = %q, want none", got)
	}
	expect.Contains(t, got, part)
}

// mustNotViolate ends the test if a step has broken a rule of the model.
func mustNotViolate(t *rapid.T, w *plantest.World) {
	t.Helper()
	if len(w.Violations) > 0 {
		t.Fatalf("want no violations, got:\n%s", strings.Join(w.Violations, "\n"))
	}
}
