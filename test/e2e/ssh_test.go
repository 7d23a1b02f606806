//go:build e2e

package e2e

import (
	"os/exec"
	"strings"
)

// realSSHLogsIn wants hlctl ssh and exec -t to work in a lab as they stand.
func realSSHLogsIn(l *lab) {
	t := l.t
	if _, err := exec.LookPath("ssh"); err != nil {
		lacks(t, "ssh")
	}
	for line, want := range map[string]string{
		"ssh k3s-1 hostname": "k3s-1\n", "ssh k3s-1 -tt hostname": "k3s-1\r\n", "ssh k3s-1 -tt": "ubuntu$ ", "exec -t k3s-1 -- id -u": "0\n",
	} {
		if r := l.hlctl(strings.Fields(line)...); r.exit != 0 || !strings.HasSuffix(r.stdout, want) {
			t.Errorf("%s: %s", line, r)
		}
	}
	if r := l.hlctl("ssh", "k3s-1", "-o", "PubkeyAuthentication=no", "-o", "BatchMode=yes"); r.exit != 255 || !strings.Contains(r.stderr, "hlctl ssh k3s-1 -i KEYFILE") {
		t.Errorf("a refused login names no way in: %s", r)
	}
}
