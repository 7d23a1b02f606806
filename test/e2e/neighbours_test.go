//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// A cluster without flannel is created behind a proxy, and waits for its CNI. That comes in a bundle of several MB,
// whose objects the next plan still knows.
func TestAClusterGetsItsCNIAfterItWasCreated(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})
	spec := l.hasty(l.spec, func(d doc) {
		at(d, "k3s")["config"] = doc{"flannel-backend": "none"}
		at(d, "k3s")["env"] = doc{"HTTPS_PROXY": "http://127.0.0.1:3128"}
		at(d, "k3s")["region"] = "home"
	})
	in := func(script string) string { return l.hlctl("exec", "k3s-1", "--", "sh", "-c", script).stdout }

	l.mustApply(spec, 0)
	l.mustChangeNothing(spec)
	r := l.hlctl("status")
	r.wantStdout(t, "Nodes are waiting for a CNI")
	expect.Contains(t, in("k3s kubectl get nodes"), "NotReady")
	if got := in("k3s kubectl get nodes -o json"); !strings.Contains(got, `"topology.kubernetes.io/zone": "pve1"`) {
		t.Errorf("want the zone label pve1 on the Node, got:\n%s", got)
	}
	got := in("cat /etc/systemd/system/k3s.service.env")
	expect.Contains(t, got, "https_proxy=", l.net+".0/24")

	bundle := l.path("Cilium Bundle.YAML")
	text := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: large}\ndata: {a: " + strings.Repeat("x", 5<<20) + "}\n" +
		"---\napiVersion: apps/v1\nkind: DaemonSet\nmetadata: {name: cilium, namespace: kube-system}\n"
	if err := os.WriteFile(bundle, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	l.mustApply(l.edited(spec, func(d doc) { at(d, "k3s")["manifests"] = []string{bundle} }), 0)
	l.eventually("the Node is Ready", func() (bool, string) {
		r := l.hlctl("status")
		return !strings.Contains(r.stdout, "CNI"), r.String()
	})
	if r := l.hlctl("plan", "-f", spec); !strings.Contains(r.stdout, "daemonset.apps/kube-system/cilium") {
		t.Errorf("the end of the bundle is not read back\n%s", r)
	}
}
