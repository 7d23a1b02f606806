//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// The cluster is created without flannel and behind a proxy.
func TestManifestsFollowTheSpec(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	mustWrite(t, l.path("first.yaml"), "apiVersion: v1\nkind: Namespace\nmetadata: {name: first}\n")
	l.applyChanges(withK3sKeys(doc{
		"config":     doc{"flannel-backend": "none", "protect-kernel-defaults": true},
		"env":        doc{"HTTPS_PROXY": "http://127.0.0.1:3128"},
		"registries": doc{"mirrors": doc{"docker.io": doc{"endpoint": []string{"https://127.0.0.1:5000"}}}},
		"region":     "home",
		"manifests":  []string{l.path("first.yaml")},
	}))

	l.stage("the first apply deploys them", manifestsComeWithTheCluster)
	l.stage("only what the plan names is deleted", manifestsKeepTheirObjects)
	l.stage("the CNI comes in a bundle of several MB", manifestsBringTheCNI)
}

func manifestsComeWithTheCluster(l *lab) {
	awaitNamespace := func(want bool) {
		l.eventually("the Namespace follows the Spec", func() (bool, string) {
			r := l.hlctl("exec", "k3s-1", "--", "k3s", "kubectl", "get", "namespace", "first")
			return (r.exit == 0) == want, r.String()
		})
	}
	awaitNamespace(true)
	l.mustChangeNothing(l.spec)

	l.changeSpec(func(d doc) { delete(at(d, "k3s"), "manifests") })
	l.mustDo(0, "apply", "-f", l.spec, "--destroy", "namespace/first")
	awaitNamespace(false)
}

// A manifest that is renamed keeps its objects, and so does one that an earlier release placed. What leaves the
// manifests is named in the plan, and goes with its data only when a person names it.
func manifestsKeepTheirObjects(l *lab) {
	const (
		space  = "---\napiVersion: v1\nkind: Namespace\nmetadata: {name: db}\n"
		claim  = "---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: photos, namespace: db}\n"
		config = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n"
		placed = "/var/lib/rancher/k3s/server/manifests/hl-a.yaml"
	)

	apps := l.path("apps")
	only := func(file, text string) {
		l.t.Helper()
		removeAll(apps)
		expect.NoError(l.t, "os.MkdirAll", os.MkdirAll(filepath.Dir(filepath.Join(apps, file)), 0o700))
		expect.NoError(l.t, "os.WriteFile", os.WriteFile(filepath.Join(apps, file), []byte(text), 0o600))
	}
	field := func(path, object string) string {
		return l.hlctl(append([]string{"exec", "k3s-1", "--", "sudo", "k3s", "kubectl", "get", "-o", "jsonpath={" + path + "}"}, strings.Fields(object)...)...).stdout
	}
	uids := func() string {
		return field(".metadata.uid", "namespace db") + " " + field(".metadata.uid", "-n db pvc photos") + " " + field(".metadata.uid", "configmap web")
	}
	await := func(what string, ok func() bool) {
		l.t.Helper()
		l.eventually(what, func() (bool, string) { return ok(), uids() })
	}

	only("a.yaml", space+claim+config)
	l.applyChanges(withK3sKeys(doc{"manifests": []string{apps}}))
	await("the manifest is deployed", func() bool { return len(strings.Fields(uids())) == 3 })

	before := uids()
	l.hlctl("exec", "k3s-1", "--", "sudo", "sh", "-c", "printf %s '"+space+claim+config+"' >"+placed).mustExit(l.t, 0)
	await("it is as an earlier release placed it", func() bool { return !strings.Contains(field(".metadata", "-n db pvc photos"), "prune") })
	l.mustChangeNothing(l.spec)

	only("z.yaml", space+claim+config)
	l.mustApply(l.spec, 0)
	await("the new manifest has the objects", func() bool { return strings.Contains(field(".metadata", "configmap web"), "hl-z") })
	if now := uids(); now != before {
		l.t.Fatalf("the rename has deleted objects: their uids were %s, and are %s", before, now)
	}

	only("inner/db.namespace.yaml", space)
	r := l.hlctl("apply", "-f", l.spec, "--yes")
	r.mustExit(l.t, 1)
	r.wantStdout(l.t, "configmap/web")
	r.wantStderr(l.t, "--destroy persistentvolumeclaim/db/photos")
	l.mustDo(0, "apply", "-f", l.spec, "--destroy", "persistentvolumeclaim/db/photos")
	await("only the Namespace is left", func() bool { return strings.TrimSpace(uids()) == strings.Fields(before)[0] })
	l.mustChangeNothing(l.spec)
}

func manifestsBringTheCNI(l *lab) {
	in := func(script string) string { return l.hlctl("exec", "k3s-1", "--", "sh", "-c", script).stdout }

	l.awaitStatus("CNI")
	expect.Contains(l.t, in("k3s kubectl get nodes"), "NotReady")
	if got := in("k3s kubectl get nodes -o json"); !strings.Contains(got, `"topology.kubernetes.io/zone": "pve1"`) {
		l.t.Errorf("want the zone label pve1 on the Node, got:\n%s", got)
	}
	got := in("cat /etc/systemd/system/k3s.service.env")
	expect.Contains(l.t, got, "https_proxy=", l.net+".0/24")

	bundle := l.path("Cilium Bundle.YAML")
	text := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: large}\ndata: {a: " + strings.Repeat("x", 5<<20) + "}\n" +
		"---\napiVersion: apps/v1\nkind: DaemonSet\nmetadata: {name: cilium, namespace: kube-system}\n"
	expect.NoError(l.t, "os.WriteFile", os.WriteFile(bundle, []byte(text), 0o600))

	l.mustApply(l.writeEditedSpec(l.spec, func(d doc) { at(d, "k3s")["manifests"] = []string{l.path("apps"), bundle} }), 0)
	l.eventually("the Node is Ready", func() (bool, string) {
		r := l.hlctl("status")
		return !strings.Contains(r.stdout, "CNI"), r.String()
	})
	if r := l.hlctl("plan", "-f", l.spec); !strings.Contains(r.stdout, "daemonset.apps/kube-system/cilium") {
		l.t.Errorf("the end of the bundle is not read back\n%s", r)
	}
}
