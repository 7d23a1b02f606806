package k3s

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Longhorn has a budget for each Node, and none of them allows a disruption.
func TestOnlyTheBudgetsOfTheNodesPodsAreNamed(t *testing.T) {
	const pods = `{"items":[
		{"metadata":{"namespace":"longhorn","name":"im-2","labels":{"node":"k3s-2"}}},
		{"metadata":{"namespace":"home","name":"photos-0","labels":{"app":"photos"}}},
		{"metadata":{"namespace":"home","name":"wiki-0","labels":{"app":"wiki"}}},
		{"metadata":{"namespace":"all","name":"logs","ownerReferences":[{"kind":"DaemonSet"}]}},
		{"metadata":{"namespace":"all","name":"evicted","deletionTimestamp":"2026-01-01T00:00:00Z"}}]}`
	const budgets = `{"items":[
		{"metadata":{"namespace":"longhorn","name":"im-1"},"spec":{"selector":{"matchLabels":{"node":"k3s-1"}}}},
		{"metadata":{"namespace":"longhorn","name":"im-2"},"spec":{"selector":{"matchLabels":{"node":"k3s-2"}}}},
		{"metadata":{"namespace":"home","name":"photos"},"spec":{"selector":{"matchExpressions":[{"key":"app","operator":"NotIn","values":["wiki"]},{"key":"app","operator":"Exists"}]}}},
		{"metadata":{"namespace":"home","name":"wiki"},"spec":{"selector":{"matchLabels":{"app":"wiki"}}},"status":{"disruptionsAllowed":1}},
		{"metadata":{"namespace":"home","name":"no-selector"}},
		{"metadata":{"namespace":"all","name":"everything"},"spec":{"selector":{}}}]}`
	kept, by := BlockedPods([]byte(pods), []byte(budgets))
	if diff := cmp.Diff([][]string{{"home/photos-0", "longhorn/im-2"}, {"home/photos", "longhorn/im-2"}}, [][]string{kept, by}); diff != "" {
		t.Error(diff)
	}
}
