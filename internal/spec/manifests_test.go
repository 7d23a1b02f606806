package spec

import (
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/homeiac/homelab/test/expect"
)

func TestManifestsAreReadWithTheSpec(t *testing.T) {
	const space = "apiVersion: v1\nkind: Namespace\nmetadata: {name: db}\n"
	files := map[string]string{"./db.yaml": space, "apps/a.yaml": strings.ReplaceAll(space, "\n", "\r\n"), "apps/b.yml": space, "apps/README.md": "no manifest", "sick.yaml": "kind: Namespace"}
	list := func(folder string) ([]string, error) {
		var names []string
		for _, name := range slices.Sorted(maps.Keys(files)) {
			if path.Dir(name) == folder {
				names = append(names, name)
			}
		}
		if len(names) == 0 {
			return nil, fs.ErrInvalid
		}
		return names, nil
	}

	text := "apiVersion: homelab/v1\nname: lab\nk3s:\n  version: v1.35.0+k3s1\n  manifests: [./db.yaml, apps, gone.yaml, sick.yaml]\n"
	inlined, missing, _, faults := InlineFiles("homelab.yaml", []byte(text), fakeFiles(files), list)
	wantMessage(t, "missing file", onlyFault(t, missing).String(), "5:32: k3s.manifests[2]: gone.yaml does not exist")
	wantMessage(t, "invalid file", onlyFault(t, faults).String(), "sick.yaml: line 1: the object has no apiVersion")

	good, _, _ := strings.Cut(string(inlined), ", gone.yaml")
	s := mustParse(t, []byte(good+"]\n"))
	expect.DeepEqual(t, "manifests", s.K3s.Manifests, map[string]string{"db": space, "a": space, "b": space})
	expect.DeepEqual(t, "unread files after inlining", len(s.K3s.ManifestFiles), 0)

	s = mustParse(t, []byte(text))
	expect.DeepEqual(t, "unread files before inlining", len(s.K3s.ManifestFiles), 4)
}

func TestManifestIsInlinedOrReported(t *testing.T) {
	inline := func(entries string, paths ...string) (names, said string) {
		files := fstest.MapFS{}
		for _, p := range paths {
			text := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
			if path.Base(p) == "values.yaml" {
				text = "replicas: 2\n"
			}
			if path.Base(p) == "kustomization.yaml" {
				text = "resources: [a.yaml]\n"
			}
			files[p] = &fstest.MapFile{Data: []byte(text)}
		}
		list := func(folder string) (inner []string, err error) {
			all, err := files.ReadDir(folder)
			for _, e := range all {
				inner = append(inner, path.Join(folder, e.Name()))
			}
			return inner, err
		}

		text := "apiVersion: homelab/v1\nname: lab\nk3s:\n  version: v1.35.0+k3s1\n  manifests: [" + entries + "]\n"
		inlined, _, warnings, faults := InlineFiles("homelab.yaml", []byte(text), files.ReadFile, list)
		s, more := Parse("homelab.yaml", inlined)
		if s != nil {
			names = strings.Join(slices.Sorted(maps.Keys(s.K3s.Manifests)), " ")
		}
		return names, slices.Concat(Faults(warnings), faults, more).String()
	}

	for _, tc := range []struct{ entries, files, names, said string }{
		{
			entries: "m", files: "m/app.deployment.yaml m/app.service.yaml m/monitoring/Grafana_UI.yml",
			names: "app-deployment app-service monitoring--grafana-ui", said: "",
		},
		{
			entries: "app.deployment.yaml, app.service.yaml", files: "app.deployment.yaml app.service.yaml",
			names: "app-deployment app-service", said: "",
		},
		{entries: "m", files: "m/db.v2.yaml m/x/db.yaml", names: "db x--db", said: ""}, // the name that it always had
		{
			entries: "m", files: "m/a.yaml m/README.md m/.git/config m/chart/values.yaml", names: "a",
			said: "not manifests: m/.git, m/README.md, m/chart/values.yaml",
		},
		{entries: "m", files: "m/a.yaml m/a.yml", names: "a a-HASH", said: ""},
		{entries: "a, b", files: "a/namespace.yaml b/namespace.yaml", names: "namespace namespace-HASH", said: ""},
		{entries: "m, m/a.yaml", files: "m/a.yaml", names: "a", said: ""},
		{entries: "m", files: "m/Netz.YAML m/网.json m/kube-vip.yaml", names: "HASH kube-vip-HASH netz", said: ""},
		{entries: "m", files: "m/a.yaml m/values.yaml", names: "a", said: "not manifests: m/values.yaml"},
		{entries: "m", files: "m/a.yaml m/kustomization.yaml", names: "a", said: "does not run kustomize"},
		{entries: "values.yaml", files: "values.yaml", names: "", said: "values.yaml: line 1: the object has no apiVersion"},
	} {
		names, said := inline(tc.entries, strings.Fields(tc.files)...)
		names = regexp.MustCompile(`[0-9a-f]{8}`).ReplaceAllString(names, "HASH")
		expect.DeepEqual(t, "manifests of "+tc.files, names, tc.names)
		wantMessage(t, tc.files, said, tc.said)
	}
}

func TestManifestsPastTheLimitsAreRefused(t *testing.T) {
	// Each of these has 10 KiB, and expands to 10 MiB.
	wide := "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, x: &x " + strings.Repeat("x", 5<<10) + ", y: [" + strings.Repeat("*x,", 2<<10) + "]}"
	for manifests, want := range map[string]string{
		"{a: &m '" + wide + "'}":                         "",
		"{a: &m '" + wide + "', b: *m}":                  "larger than the limit of 16 MiB",
		"{a: \"" + wide + `\n---\n` + wide + "\"}":       "larger than the limit of 16 MiB",
		"{a: '&a {apiVersion: v1, kind: List, <<: *a}'}": "larger than the limit of 16 MiB",
	} {
		_, faults := Parse("homelab.yaml", []byte("apiVersion: homelab/v1\nname: lab\nk3s: {version: v1.35.0+k3s1, manifests: ["+manifests+"]}\n"))
		wantMessage(t, manifests, faults.String(), want)
	}
}
