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
		skipForMissing(t, "ssh")
	}

	for line, want := range map[string]string{
		"ssh k3s-1 hostname": "k3s-1\n", "ssh k3s-1 -tt hostname": "k3s-1\r\n", "ssh k3s-1 -tt": "ubuntu$ ", "exec -t k3s-1 -- id -u": "0\n",
	} {
		r := l.hlctl(strings.Fields(line)...)
		r.wantExit(t, 0)
		if !strings.HasSuffix(r.stdout, want) {
			t.Errorf("%s: stdout = %q, want it to end with %q", line, r.stdout, want)
		}
	}
	r := l.hlctl("ssh", "k3s-1", "-o", "PubkeyAuthentication=no", "-o", "BatchMode=yes")
	r.wantExit(t, 255)
	r.wantStderr(t, "hlctl ssh k3s-1 -i KEYFILE")
	r.wantStderr(t, "add the public key to sshKeys")
}
