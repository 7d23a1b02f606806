//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The real kubectl works with the kubeconfig that hlctl prints.
func TestTheRealKubectlWorks(t *testing.T) {
	kubectl, err := exec.LookPath("kubectl")
	if err != nil {
		lacks(t, "kubectl")
	}
	begin(t)
	l := newLab(t, options{hosts: 2})
	l.mustApply(l.spec, 0)
	l.qm("pve2", "stop", "202")
	r := l.hlctl("kubeconfig")
	if err := os.WriteFile(l.path("kubeconfig"), []byte(r.stdout), 0o600); r.exit != 0 || err != nil {
		t.Fatal(r, err)
	}
	for _, c := range []struct{ args, want string }{
		{"get nodes", "control-plane"}, {"get pods -A", "No resources found"}, {"describe node k3s-1", "KubeletReady"},
		{"label node k3s-1 mine=kept", "labeled"}, {"get nodes --show-labels", "mine=kept"},
		{"delete node k3s-2", "deleted"},
	} {
		cmd := exec.Command(kubectl, append([]string{"--kubeconfig", l.path("kubeconfig")}, strings.Fields(c.args)...)...)
		cmd.Env = append(os.Environ(), "HOME="+t.TempDir())
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), c.want) || strings.Contains(string(out), "Warning") {
			t.Errorf("kubectl %s: %v\n%s", c.args, err, out)
		}
	}
}
