package workload_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/test/expect"
)

func withClaim(name string) string {
	return "spec: {volumes: [{persistentVolumeClaim: {claimName: " + name + "}}]}"
}

func TestClaimsAreRestoredOnlyIfTheirPodsReturn(t *testing.T) {
	const bare = "metadata: {ownerReferences: []}"

	for name, tc := range map[string]struct {
		pods pods
		want string
	}{
		"a Deployment":                {pods{wt.Pod("web-1", "a", withClaim("first")), wt.Pod("web-2", "a", withClaim("first"))}, ""},
		"a bare pod":                  {pods{wt.Pod("shell-1", "a", bare, withClaim("first"))}, "pod home/shell-1 has no controller"},
		"a bare pod that has ended":   {pods{wt.Pod("shell-1", "a", bare, withClaim("first"), "status: {phase: Succeeded}")}, ""},
		"a bare pod of another claim": {pods{wt.Pod("shell-1", "a", bare, withClaim("second"))}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			why := twoNodes("", "", tc.pods).WhyNotReplaceable([]string{"home/first"})

			expect.Equal(t, "refused", why.Exists(), tc.want != "")
			expect.Contains(t, why.String(), tc.want)
		})
	}
}

func TestMembersAreAClaimsUsersAndTheOtherPodsOfTheirStatefulSetOrOperator(t *testing.T) {
	ofSet := func(name string) string {
		return "metadata: {ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: " + name + "}]}"
	}
	const operated = "metadata: {namespace: home, name: %s, ownerReferences: [{apiVersion: example.org/v1, kind: Postgres, name: db, controller: true}]}"
	sets := []workload.Owner{wt.Object[workload.Owner](fmt.Sprintf(operated, "one")), wt.Object[workload.Owner](fmt.Sprintf(operated, "two"))}

	for name, tc := range map[string]struct{ first, second, want string }{
		"a Deployment":             {"", "", "[home/first] false "},
		"a StatefulSet":            {ofSet("db"), ofSet("db"), "[home/first] false [home/second] false "},
		"another StatefulSet":      {ofSet("db"), ofSet("cache"), "[home/first] false "},
		"an operator":              {ofOperator, ofOperator, "[home/first] true [home/second] true "},
		"a StatefulSet per member": {ofSet("one"), ofSet("two"), "[home/first] true [home/second] true "},
	} {
		c := twoNodes("", "", pods{wt.Pod("db-0", "a", tc.first, withClaim("first")), wt.Pod("db-1", "b", tc.second, withClaim("second"))})
		c.Owners = map[workload.ID]workload.Owner{}
		c.AddOwners(workload.StatefulSet, sets)

		var got strings.Builder
		for _, m := range c.MembersOf([]string{"home/first"}) {
			fmt.Fprint(&got, m.GetClaims(), m.GetOfOperator(), " ")
		}
		expect.Equal(t, name, got.String(), tc.want)
	}
}

func TestReplacementAwaitsTheOldPodAndItsSuccessor(t *testing.T) {
	claims := []string{"home/local"}
	old := wt.Pod("web-1", "a", onLocal)
	ending := wt.Pod("web-1", "a", onLocal, wt.Terminating(time.Now()))
	other := wt.Pod("db-1", "a", onLonghorn)
	replacement := twoNodes("", "", pods{old, other}).PlanReplacement(claims)
	expect.Equal(t, "the deletions", len(replacement.Deletions()), 1)
	expect.Equal(t, "the result", replacement.String(), "replaced home/web-1")

	for name, tc := range map[string]struct {
		now  pods
		want string
	}{
		"beside its successor":      {pods{ending, wt.Pod("web-2", "a", onLocal)}, "the end of pod home/web-1"},
		"no successor":              {pods{other}, "new pods with home/local"},
		"a successor that crashes":  {pods{wt.Pod("web-2", "a", onLocal, wt.Crashing)}, "pod home/web-2: CrashLoopBackOff"},
		"a Ready successor":         {pods{wt.Pod("web-2", "a", onLocal)}, ""},
		"a successor with its name": {pods{wt.Pod("web-1", "a", onLocal, "metadata: {uid: next}")}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			awaited := replacement.Awaited(twoNodes("", "", tc.now))

			expect.Equal(t, "done", awaited == "", tc.want == "")
			expect.Contains(t, awaited, tc.want)
		})
	}

	broken := twoNodes("", "", pods{wt.Pod("web-1", "a", onLocal, wt.Crashing)}).PlanReplacement(claims)
	expect.Equal(t, "the wait after a pod that was not Ready", broken.Awaited(twoNodes("", "", nil)), "")
}
