package plan_test

import (
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/internal/k3s"
)

func TestManifestsThatWereNotProbedAreJudgedByTheLastSpec(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/k3s-files.txtar")
	if err != nil {
		t.Fatal(err)
	}
	space := func(name string) string {
		return "---\n{apiVersion: v1, kind: Namespace, metadata: {name: " + name + "}}\n"
	}

	for name, tc := range map[string]struct {
		had  map[string]string
		want string
	}{
		"another text":   {map[string]string{"db": space("db")}, "update k3s.manifests.db"},
		"an object goes": {map[string]string{"db": space("db") + space("mail")}, "to be confirmed by name: namespace/mail"},
	} {
		s := parseStory(t, archive)
		last := parseStory(t, archive).want.Spec
		last.K3s.Manifests = tc.had
		r := s.want.Guests["k3s-1"]
		r.K3sFiles = k3s.Sums(last.K3s.Files(k3s.Server))
		s.want.Guests["k3s-1"] = r
		s.want.Last = last

		got := render(plan.Make(s.want, s.seen, s.now))
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: want %q, got:\n%s", name, tc.want, got)
		}
		if strings.Contains(got, "refused") == strings.Contains(got, "update/pve1/k3s-1") {
			t.Errorf("%s: want either a refusal or an update, got:\n%s", name, got)
		}
	}
}
