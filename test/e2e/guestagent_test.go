//go:build e2e

package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestGuestAgentRunsCommandsWithoutSSH(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1, more: []string{"--agent-output", "1048576"}})
	l.applyChanges(withoutCluster)

	l.stage("more time and output than qm allows", func(l *lab) {
		l.fault("ssh-filter", "k3s-1")
		line := strings.Repeat("-", 1000)
		r := l.hlctl("exec", "k3s-1", "--", "sh", "-c", "sleep 32; i=0; while [ $i -lt 2000 ]; do echo $0; i=$((i+1)); done; echo end >&2; exit 5", line)
		expect.Equal(l.t, "exit code", r.exit, 5)
		expect.Equal(l.t, "stdout is complete", r.stdout == strings.Repeat(line+"\n", 2000), true)
		expect.Equal(l.t, "stderr", r.stderr, "end\n")
		l.fault("ssh-filter", "k3s-1", "off")
	})

	for _, fault := range []string{"ssh-refuse", "ssh-wrong"} {
		l.stage(fault, func(l *lab) {
			l.fault(fault, "k3s-1")
			throughTheAgent(l, "k3s-1")
			_, err := os.Stat(l.path("impostors/k3s-1.jsonl")) // what the other machine has received
			expect.Error(l.t, err, fs.ErrNotExist)
			l.fault(fault, "k3s-1", "off")
		})
	}
}

// throughTheAgent runs commands in a guest that SSH does not reach.
func throughTheAgent(l *lab, guest string) {
	l.t.Helper()
	odd := []string{"a b", "it's", `"quoted"`, "$HOME", "*", "", "-n", "two\nlines", `back\slash`, "tab\there", "ü"}
	r := l.hlctl(append([]string{"exec", guest, "--", "printf", "<%s>"}, odd...)...)
	want := "<" + strings.Join(odd, "><") + ">"
	r.wantExit(l.t, 0)
	if r.stdout != want {
		l.t.Errorf("stdout = %q, want %q\n%s", r.stdout, want, r)
	}

	for _, code := range []int{0, 7, 100} {
		r := l.hlctl("exec", guest, "--", "sh", "-c", fmt.Sprintf("echo out; echo err >&2; exit %d", code))
		r.wantExit(l.t, code)
		if r.stdout != "out\n" {
			l.t.Errorf("stdout = %q, want %q", r.stdout, "out\n")
		}
		if r.stderr != "err\n" {
			l.t.Errorf("stderr = %q, want %q", r.stderr, "err\n")
		}
	}

	if r := l.hlctl("exec", guest, "--", "no-such-command"); r.exit != 127 {
		l.t.Errorf("an unknown command is 127\n%s", r)
	}
	if r := l.hlctl("exec", guest, "--", "hostname"); r.stdout != guest+"\n" {
		l.t.Errorf("another machine answered\n%s", r)
	}
	if r := l.hlctl("exec", guest, "--", "whoami"); r.stdout != "root\n" {
		l.t.Errorf("it is run as root, as over SSH\n%s", r)
	}
}
