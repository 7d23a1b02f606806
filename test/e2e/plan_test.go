//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// randomSpec returns a Spec of stopped guests. Two in a row may differ by a rename, a second Spec, a lower count or other settings.
func randomSpec(r *rand.Rand) string {
	mostly := func(usual string, others ...string) string {
		if r.IntN(3) > 0 {
			return usual
		}
		return others[r.IntN(len(others))]
	}
	name := mostly("home", "prod", "prod\nwas: home", "home\nwas: prod")
	pool := mostly("web", "app")
	if r.IntN(6) == 0 {
		name, pool = "trial", "try"
	}
	settings := mostly("", ", cpus: 1", ", disk: 9G", ", disk: 7G", ", dataDisks: [{size: 1G}]", ", memory: 900G", ", cloudInit: {packages: [jq]}")
	const text = "apiVersion: homelab/v1\nname: %s\ndefaults: {state: stopped, memory: 512M, disk: 8G}\nguests:\n  %s: {count: %d%s}\n%s"
	return fmt.Sprintf(text, name, pool, 1+r.IntN(3), settings, mostly("", "heal: auto\n", "vmids: 300-399\n"))
}

func TestPlanAcceptsNothingThatApplyRefuses(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	random := rand.New(rand.NewPCG(68, 1))

	accepted := 0
	rounds := len(sample(make([]struct{}, 60), 30))
	for range rounds {
		text := randomSpec(random)
		args := []string{"-f", l.specFile(text)}
		if random.IntN(2) == 0 {
			args = append(args, "--prune")
		}
		pauses := random.IntN(10) == 0
		if pauses {
			l.mustSay(l.hlctl("pause"), 0)
		}

		plan := l.hlctl(append([]string{"plan"}, args...)...)
		if plan.exit == 0 || plan.exit == 2 {
			accepted++
			_, confirmations, _ := strings.Cut(plan.stdout, "apply also needs:")
			if apply := l.hlctl(slices.Concat([]string{"apply", "--yes"}, args, strings.Fields(confirmations))...); apply.exit != 0 {
				t.Errorf("apply has failed for an accepted plan of:\n%s\n%s\n%s", text, plan, apply)
			}
		}
		if pauses {
			l.mustSay(l.hlctl("resume"), 0)
		}
	}

	if accepted < rounds/3 {
		t.Errorf("%d of %d plans were accepted, want at least a third", accepted, rounds)
	}
}
