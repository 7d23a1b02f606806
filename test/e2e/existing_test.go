//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// A cluster that was made elsewhere gets the guests of a Spec. Until its server lets the agent in, the plan
// says which key it needs, and while it uses SQLite, how to convert that. Its own server goes on, and is called no leftover.
func TestExistingClusterGetsNewNodes(t *testing.T) {
	runInParallel(t)
	old := newSteadyLab(t, options{hosts: 1})
	l := newSteadyLab(t, options{hosts: 1})
	for _, one := range []*lab{old, l} { // their guests reach each other
		file := filepath.Join(one.dir, "lab.json")
		text, err := os.ReadFile(file)
		if err == nil {
			text = regexp.MustCompile(`"subnet": *"[^"]*"`).ReplaceAll(text, []byte(`"subnet": "127.0.0.0/8"`))
			err = os.WriteFile(file, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	old.mustApply(old.spec, 0)
	inOld := func(script string) {
		t.Helper()
		old.hlctl("exec", "k3s-1", "--", "sh", "-c", script).mustExit(t, 0)
	}

	inOld("systemctl stop k3s && rm -r /var/lib/rancher/k3s/server/db && sed -i /cluster-init/d /etc/rancher/k3s/config.yaml && systemctl start k3s")
	hostKey := old.hlctl("exec", "k3s-1", "--", "cat", "/etc/ssh/ssh_host_ed25519_key.pub").stdout
	spec := l.writeEditedSpec(l.spec, func(d doc) {
		at(d, "k3s")["existing"] = doc{"server": "ubuntu@" + old.net + ".101:2222", "hostKey": strings.Join(strings.Fields(hostKey)[:2], " ")}
		guests := at(d, "guests")
		guests["new-1"] = guests["k3s-1"]
		delete(guests, "k3s-1")
	})

	open := l.writeEditedSpec(spec, func(d doc) { delete(at(d, "k3s"), "version") })
	var key string
	for _, file := range []string{spec, open} {
		r := l.hlctl("plan", "-f", file)
		key = regexp.MustCompile(`ssh-ed25519 \S+ hl-agent`).FindString(inOneLine(r.stdout + r.stderr))
		if key == "" {
			t.Fatalf("it names no key to let in: %s", r)
		}
	}

	inOld("echo '" + key + "' >>/home/ubuntu/.ssh/authorized_keys")
	l.fault("k3s-channel", "stable", "v1.36.0+k3s1")
	if r := l.hlctl("plan", "-f", open, "--verbose"); !strings.Contains(inOneLine(r.stdout), "v1.35.0+k3s1: the version that the cluster runs") {
		t.Errorf("an open version is not that of the cluster: %s", r)
	}

	sqlite := l.mustApply(spec, 1).notes("refused", "new-1")
	if !strings.Contains(sqlite, "SQLite") {
		t.Fatalf("refusal = %q, want it to contain %q", sqlite, "SQLite")
	}
	if got := l.qm("pve1", "list"); strings.Contains(got, "new-1") {
		t.Fatalf("VMs on pve1 = %q, want it not to contain %q", got, "new-1")
	}

	inOld("printf 'debug: false' >>/etc/rancher/k3s/config.yaml") // without a final newline
	inOld(printedCommands(l.hlctl("plan", "-f", spec)))
	l.eventually("its Node shows the etcd member", func() (bool, string) {
		p, _ := l.plan(spec)
		return len(p.Steps) > 0, ""
	})

	l.mustApply(spec, 0)
	l.mustChangeNothing(spec)
	r := l.hlctl("k3s", "status")
	expect.Absent(t, r.stdout, "stale")
	r.wantStdout(t, "2 members, 2 healthy")
	if got := old.versions(); !strings.HasPrefix(got, "v") {
		t.Errorf("the old server runs %q", got)
	}
}
