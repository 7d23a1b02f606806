package plan_test

import (
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// An older host agent does not list the objects in its manifests, and cannot keep an object that moves to another file.
func TestManifestsThroughAnOlderAgentAreJudgedByTheLastSpec(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/k3s-files.txtar")
	if err != nil {
		t.Fatal(err)
	}
	space := func(name string) string {
		return "---\n{apiVersion: v1, kind: Namespace, metadata: {name: " + name + "}}\n"
	}

	for name, tc := range map[string]struct {
		had      map[string]string
		lastLost bool
		want     string
	}{
		"another text":          {map[string]string{"db": space("db")}, false, "update k3s.manifests.db"},
		"an object goes":        {map[string]string{"db": space("db") + space("mail")}, false, "to be confirmed by name: namespace/mail"},
		"a rename":              {map[string]string{"old": space("db")}, false, "hlctl hosts upgrade"},
		"what it had not known": {map[string]string{"db": space("db")}, true, "hlctl hosts upgrade"},
	} {
		s := parseStory(t, archive)
		last := parseStory(t, archive).want.Spec
		last.K3s.Manifests = tc.had
		r := s.want.Guests["k3s-1"]
		r.K3sFiles = k3s.Sums(last.K3s.Files(k3s.Server))
		s.want.Guests["k3s-1"] = r
		if !tc.lastLost {
			s.want.Last = last
		}

		got := render(plan.Make(s.want, s.seen, s.now))
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: want %q, got:\n%s", name, tc.want, got)
		}
		if strings.Contains(got, "refused") == strings.Contains(got, "update/pve1/k3s-1") {
			t.Errorf("%s: want either a refusal or an update, got:\n%s", name, got)
		}
	}
}

func TestLargeManifestsWaitForANewerAgent(t *testing.T) {
	archive, err := txtar.ParseFile("testdata/k3s-files.txtar")
	if err != nil {
		t.Fatal(err)
	}

	for _, takes := range []bool{false, true} {
		s := parseStory(t, archive)
		s.want.Spec.K3s.Manifests["large"] = "#" + strings.Repeat("x", 1<<20)
		r := s.want.Guests["k3s-1"]
		r.K3sFiles = nil
		s.want.Guests["k3s-1"] = r
		s.seen.Hosts["pve1"].Observation.TakesLargeManifests = takes

		got := render(plan.Make(s.want, s.seen, s.now))
		want, not := "too old for manifests", "update/pve1/k3s-1"
		if takes {
			want, not = not, want
		}
		expect.Contains(t, got, want)
		expect.Absent(t, got, not)
	}
}
