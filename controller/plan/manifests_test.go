package plan_test

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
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

// newDeletionStory returns a server with a manifest whose object has left the Spec.
func newDeletionStory(t *testing.T, object string) *story {
	archive, err := txtar.ParseFile("testdata/k3s-manifests-lose-objects.txtar")
	if err != nil {
		t.Fatal(err)
	}

	s := parseStory(t, archive)
	s.seen.Hosts["pve1"].Probes["k3s-1"].K3S.Manifests.Files[0].Objects = []string{object}
	return s
}

func TestDeletionOfDataNeedsANameAndASnapshot(t *testing.T) {
	for object, want := range map[string]struct{ name, snapshot bool }{
		"cluster.postgresql.cnpg.io/db": {name: true, snapshot: true},
		"secret/key":                    {snapshot: true},
		"ingressroute.traefik.io/web":   {},
	} {
		p := newDeletionStory(t, object).plan()

		expect.Equal(t, object+" needs its name", slices.Contains(p.GetByName(), object), want.name)
		expect.Equal(t, object+" waits for a snapshot", strings.Contains(renderGraph(p), "after snapshot/pve1/k3s-1"), want.snapshot)
	}
}

func TestDeletionGoesOnIfNoSnapshotIsPossible(t *testing.T) {
	s := newDeletionStory(t, "secret/key")
	s.seen.Hosts["pve1"].Probes["k3s-1"].K3S.Datastore = homelabv1.Datastore_DATASTORE_SQLITE

	p := s.plan()
	expect.DeepEqual(t, "the steps", actionsOf(p), []homelabv1.Action{homelabv1.Action_ACTION_UPDATE})
	expect.Contains(t, renderProse(p), "no etcd snapshot is taken", "SQLite")
}
