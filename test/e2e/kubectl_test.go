//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// realKubectlWorks uses the kubeconfig that hlctl prints, in a lab of five hosts. It deletes the Node k3s-5.
func realKubectlWorks(l *lab) {
	t := l.t
	kubectl, err := exec.LookPath("kubectl")
	if err != nil {
		skipForMissing(t, "kubectl")
	}

	l.qm("pve5", "stop", "205")
	r := l.hlctl("kubeconfig")
	err = os.WriteFile(l.path("kubeconfig"), []byte(r.stdout), 0o600)
	r.mustExit(t, 0)
	if err != nil {
		t.Fatalf("os.WriteFile: %v\n%v", err, r)
	}

	for _, c := range []struct{ args, want string }{
		{"get nodes", "control-plane"}, {"get pods -A", "coredns-"}, {"describe node k3s-1", "KubeletReady"},
		{"label node k3s-1 mine=kept", "labeled"}, {"get nodes --show-labels", "mine=kept"},
		{"delete node k3s-5", "deleted"},
	} {
		cmd := inOwnSession(exec.Command(kubectl, append([]string{"--kubeconfig", l.path("kubeconfig")}, strings.Fields(c.args)...)...))
		cmd.Env = append(os.Environ(), "HOME="+t.TempDir())
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("kubectl %s: cmd.CombinedOutput: %v\n%s", c.args, err, out)
		}
		expect.Contains(t, string(out), c.want)
		expect.Absent(t, string(out), "Warning")
	}
}
