//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A manifest that is renamed keeps its objects, and so does one that an earlier release placed. What leaves the
// manifests is named in the plan, and goes with its data only when a person names it.
func TestManifestsDeleteOnlyWhatThePlanNames(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})
	const (
		space  = "---\napiVersion: v1\nkind: Namespace\nmetadata: {name: db}\n"
		claim  = "---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: photos, namespace: db}\n"
		config = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n"
		placed = "/var/lib/rancher/k3s/server/manifests/hl-a.yaml"
	)

	apps := l.path("apps")
	only := func(file, text string) {
		t.Helper()
		removeAll(apps)
		if err := os.MkdirAll(filepath.Dir(filepath.Join(apps, file)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(apps, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	field := func(path, object string) string {
		return l.hlctl(append([]string{"exec", "k3s-1", "--", "sudo", "k3s", "kubectl", "get", "-o", "jsonpath={" + path + "}"}, strings.Fields(object)...)...).stdout
	}
	uids := func() string {
		return field(".metadata.uid", "namespace db") + " " + field(".metadata.uid", "-n db pvc photos") + " " + field(".metadata.uid", "configmap web")
	}
	await := func(what string, ok func() bool) {
		t.Helper()
		l.eventually(what, func() (bool, string) { return ok(), uids() })
	}

	only("a.yaml", space+claim+config)
	spec := l.edited(l.hasty(l.spec), func(d doc) { at(d, "k3s")["manifests"] = []string{apps} })
	l.mustApply(spec, 0)
	await("the manifest is deployed", func() bool { return len(strings.Fields(uids())) == 3 })

	before := uids()
	l.hlctl("exec", "k3s-1", "--", "sudo", "sh", "-c", "printf %s '"+space+claim+config+"' >"+placed).mustExit(t, 0)
	await("it is as an earlier release placed it", func() bool { return !strings.Contains(field(".metadata", "-n db pvc photos"), "prune") })
	l.mustChangeNothing(spec)

	only("z.yaml", space+claim+config)
	l.mustApply(spec, 0)
	await("the new manifest has the objects", func() bool { return strings.Contains(field(".metadata", "configmap web"), "hl-z") })
	if now := uids(); now != before {
		t.Fatalf("the rename has deleted objects: their uids were %s, and are %s", before, now)
	}

	only("inner/db.namespace.yaml", space)
	r := l.hlctl("apply", "-f", spec, "--yes")
	r.mustExit(t, 1)
	r.wantStdout(t, "configmap/web")
	r.wantStderr(t, "--destroy persistentvolumeclaim/db/photos")
	l.mustDo(0, "apply", "-f", spec, "--destroy", "persistentvolumeclaim/db/photos")
	await("only the Namespace is left", func() bool { return strings.TrimSpace(uids()) == strings.Fields(before)[0] })
	l.mustChangeNothing(spec)
}
