package k3s

import (
	"slices"
	"testing"
)

func TestAnnotationsReturnOnlyIfTheyAreInput(t *testing.T) {
	nodes, err := ParseNodes([]byte(`{"kind":"List","items":[{"metadata":{"name":"a",
"annotations":{"flannel.alpha.coreos.com/backend-data":"x","k3s.io/hostname":"a","node.longhorn.io/default-node-tags":"ssd","room":"attic\r"},
"managedFields":[{"manager":"k3s","fieldsV1":{"f:metadata":{"f:annotations":{".":{},"f:flannel.alpha.coreos.com/backend-data":{}}}}},
{"manager":"kubectl-annotate","fieldsV1":{"f:metadata":{"f:annotations":{"f:room":{},"f:k3s.io/hostname":{}}}}}]}}]}`))
	if err != nil {
		t.Fatalf("ParseNodes: %v", err)
	}
	if want := []string{"node.longhorn.io/default-node-tags=ssd", "room=attic"}; !slices.Equal(nodes[0].Annotations, want) {
		t.Errorf("Annotations = %q, want %q", nodes[0].Annotations, want)
	}
}
