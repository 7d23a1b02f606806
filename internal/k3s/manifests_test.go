package k3s

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestObjectsThatStoreDataAreGuarded(t *testing.T) {
	const flow = `"objectset.rio.cattle.io/prune": "false", "homelab/guarded": "true"`
	const head = "apiVersion: v1\nkind: Namespace\n"

	for name, tc := range map[string]struct{ text, want string }{
		"no labels":              {head + "metadata:\n  name: db\n", head + "metadata:\n  \"labels\": {" + flow + "}\n  name: db\n"},
		"labels":                 {head + "metadata:\n  labels:\n    a: b\n  name: db\n", head + "metadata:\n  labels:\n    " + strings.Replace(flow, ", ", "\n    ", 1) + "\n    a: b\n  name: db\n"},
		"empty labels":           {head + "metadata: {name: ä, labels: {}}", head + "metadata: {name: ä, labels: {" + flow + "}}"},
		"labels without a value": {head + "metadata:\n  labels: # none\n  name: db\n", head + "metadata:\n  labels: {" + flow + "} # none\n  name: db\n"},
		"the same at the end":    {head + "metadata:\n  name: db\n  labels:", head + "metadata:\n  name: db\n  labels: {" + flow + "}"},
		"null labels":            {head + "metadata: {labels: null, name: db}", head + "metadata: {labels:  {" + flow + "}, name: db}"},
		"a list in JSON": {
			`{"kind":"List","items":[{"kind":"PersistentVolumeClaim","metadata":{"name":"a"}},{"kind":"Namespace","metadata":{"name":"b"}}]}`,
			`{"kind":"List","items":[{"kind":"PersistentVolumeClaim","metadata":{"labels": {` + flow + `}, "name":"a"}},{"kind":"Namespace","metadata":{"labels": {` + flow + `}, "name":"b"}}]}`,
		},
		"no data":               {text: "kind: ConfigMap\nmetadata: {name: a}\n"},
		"its author decided":    {text: head + "metadata: {name: db, labels: {objectset.rio.cattle.io/prune: 'false'}}\n"},
		"labels with an anchor": {text: head + "metadata:\n  name: db\n  labels: &all {a: b}\n  annotations: *all\n"},
		"not YAML":              {text: "{"},
	} {
		if tc.want == "" {
			tc.want = tc.text
		}
		if diff := cmp.Diff(tc.want, GuardDataObjects(tc.text)); diff != "" {
			t.Errorf("%s: Guarded (-want +got):\n%s", name, diff)
		}
	}
}

func TestObjectsRemovedFromManifestAreGoneOrMoved(t *testing.T) {
	const (
		space = "---\n{apiVersion: v1, kind: Namespace, metadata: {name: db}}\n"
		claim = "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: photos, namespace: db}}\n"
		app   = "---\n{apiVersion: apps/v1beta1, kind: Deployment, metadata: {name: web}}\n"
		stays = "---\n{apiVersion: v1, kind: Secret, metadata: {name: mine, labels: {objectset.rio.cattle.io/prune: 'false'}}}\n"
	)
	a, b := ManifestsDir+"hl-a.yaml", ManifestsDir+"hl-b.yaml"
	placed, err := ParseDeployedManifests([]byte(manifestMark + a + "\n" + GuardDataObjects(space+claim+stays) + manifestMark + b + "\n" + app))
	if err != nil {
		t.Fatal(err)
	}

	newerAPI := strings.NewReplacer("v1beta1", "v1", "name: web", "name: web, namespace: default").Replace(app)
	got := placed.Manifests().Diff(ManifestsOf([]File{{Path: b, Text: newerAPI + space}}))
	want := Losses{Gone: []ObjectID{"persistentvolumeclaim/db/photos"}, Moved: []ObjectID{"namespace/db"}, Files: []string{a}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("losses (-want +got):\n%s", diff)
	}
	if names := placed.Names(got.Gone); names != `{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"photos","namespace":"db"}}`+"\n" {
		t.Errorf("Names = %s, want only the claim db/photos", names)
	}

	if _, err := ParseDeployedManifests([]byte(manifestMark + a + "\npassword: {")); err == nil || strings.Contains(err.Error(), "password") {
		t.Errorf("ParseDeployedManifests of broken YAML = %v, want an error that does not quote it", err)
	}
}

func TestLabellingMayFailOnlyForMissingObjects(t *testing.T) {
	const missing = "Error from server (NotFound): namespaces \"no\" not found\n"
	for stderr, want := range map[string]bool{
		missing: true,
		missing + "Error from server (Forbidden): a webhook denied the request\n": false,
		"The connection to the server 127.0.0.1:6443 was refused\n":               false,
		"": false,
	} {
		if OnlyMissing(1, []byte(stderr)) != want {
			t.Errorf("%q: not %t", stderr, want)
		}
	}
	if OnlyMissing(124, []byte(missing)) {
		t.Error("kubectl was ended before the last object")
	}
}

func TestManifestThatLosesExclamationMarkGetsWarning(t *testing.T) {
	const head = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
	for value, doubted := range map[string]bool{
		"! test -e /a":             true,
		"!hunter2":                 true,
		"'! test -e /a'":           false,
		"|\n    key: !secret wifi": false,
	} {
		m, err := ReadManifest(head + "---\n" + head + "data:\n  a: " + value)
		if err != nil {
			t.Fatalf("%s: ReadManifest: %v", value, err)
		}
		if (m.LikelyMistake != nil) != doubted {
			t.Errorf("%s: Doubt = %v, want a doubt: %t", value, m.LikelyMistake, doubted)
		}
	}
}
