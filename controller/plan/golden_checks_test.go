package plan_test

import (
	"maps"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

// checkFixes checks that the text of each note names exactly the note's fixes, each on separate lines.
func checkFixes(t *testing.T, p *homelabv1.Plan) {
	t.Helper()
	for _, n := range p.GetNotes() {
		rest := n.GetText() + "\n"
		for _, w := range remediation.FromProtos(n.GetWaysOut()) {
			before, after, found := strings.Cut(rest, "\n"+w.String()+"\n")
			if !found {
				t.Errorf("the note lacks the way out %q:\n%s", w, n.GetText())
			}
			rest = before + "\n" + after
		}
		expect.Absent(t, rest, ": hlctl ", ": qm set ") // commands that exist only as text
	}
}

// checkDrains checks that each drain names its Node, without which the host agent would evict no pods.
func checkDrains(t *testing.T, p *homelabv1.Plan) {
	t.Helper()
	for _, s := range stepsOfAction(p, homelabv1.Action_ACTION_DRAIN) {
		if s.GetNode() == "" {
			t.Errorf("step %s names no Node", s.GetId())
		}
	}
}

// checkDecisions checks that each guest with steps has a decision, described by the same word as its steps are.
func checkDecisions(t *testing.T, p *homelabv1.Plan) {
	t.Helper()
	effects := words.Of(p)
	guessed := words.Of(&homelabv1.Plan{Steps: p.GetSteps()})
	if len(p.GetDecisions()) != len(effects) {
		t.Errorf("%d decisions for %d guests", len(p.GetDecisions()), len(effects))
	}
	if !maps.Equal(effects, guessed) {
		for guest, e := range effects {
			t.Errorf("%s: the decision is %s, and its steps say %s", guest, e.Word, guessed[guest].Word)
		}
	}
}
