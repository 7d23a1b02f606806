package lab

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestRecreatedGuestKeepsOnlyItsIdentity(t *testing.T) {
	was := guestProperties{host: "pve2", vmid: 202, mac: "BC:24:11:00:00:02", uuid: "u", size: "8G", address: "127.9.9.102", mark: "hl1:f:k3s-2:1:a", node: "n1", member: 1, members: 3}
	now := was
	now.mark = "hl1:f:k3s-2:2:b"
	now.node = "n2"
	now.member = 2
	if err := was.compareRecreated(now); err != nil {
		t.Error(err)
	}

	for want, change := range map[string]func(*guestProperties){
		"became VM 203":           func(p *guestProperties) { p.vmid = 203 },
		"identity changed":        func(p *guestProperties) { p.mac = "BC:24:11:00:00:03" },
		"not recreated":           func(p *guestProperties) { p.mark = was.mark },
		"Node object is the same": func(p *guestProperties) { p.node = was.node },
		"etcd member is the":      func(p *guestProperties) { p.member = was.member },
		"has 4 members, was 3":    func(p *guestProperties) { p.members = 4 },
	} {
		wrong := now
		change(&wrong)
		expect.ErrorText(t, "the call", was.compareRecreated(wrong), want)
	}
}

func TestDemoTellsMutatingCallsFromReads(t *testing.T) {
	for argv, want := range map[string]bool{
		"/r/usr/sbin/qm list": false, "/r/usr/sbin/qm config 201": false, "/r/usr/sbin/pvesm status": false, "/r/usr/bin/pvesh get /nodes": false,
		"/r/usr/sbin/qm start 201": true, "/r/usr/sbin/qm set 201 --memory 1": true, "/r/usr/sbin/pvesm free local:x": true, "/r/usr/sbin/qm listen": true,
	} {
		if got := (programCall{Argv: strings.Fields(argv)}).isMutating(); got != want {
			t.Errorf("%s changes: %v", argv, got)
		}
	}
}

func TestDemoFindsALeakedToken(t *testing.T) {
	dir := t.TempDir()
	d := &demo{dir: dir}
	tree := filepath.Join(dir, "disk.fs")
	token := []byte("K10" + strings.Repeat("a", 64) + "::server:0123456789abcdef0123456789abcdef\n")
	put := func(path string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, token, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	put(filepath.Join(tree, "var/lib/rancher/k3s/server/token"))
	put(filepath.Join(tree, "etc/rancher/k3s/token"))
	put(filepath.Join(dir, "hosts/pve1/agent/state/snapshots/first.token"))
	if err := d.checkTokenNotLeaked(token, []string{tree}); err != nil {
		t.Error(err)
	}

	for _, place := range []string{"calls.jsonl", "log/agent-pve1.log", "disk.fs/tmp/x", "hosts/pve1/agent/state/first.token"} {
		put(filepath.Join(dir, place))
		expect.ErrorText(t, "the call", d.checkTokenNotLeaked(token, []string{tree}), place)
		if err := os.Remove(filepath.Join(dir, place)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDemoListsScenariosAndReportsFailures(t *testing.T) {
	var names []string
	for _, s := range scenarios {
		names = append(names, s.name)
	}
	const want = "stuck-vm new-node second-run api-closed ssl upgrade restore join adopted"
	if got := strings.Join(names, " "); got != want {
		t.Errorf("scenarios = %q, want %q", got, want)
	}

	t.Setenv("TMPDIR", t.TempDir()) // removes the folder that a failed scenario leaves
	var out strings.Builder
	expect.ErrorText(t, "the call", Demo(context.Background(), t.TempDir(), &out, "joins"), "hl-lab demo --help")

	// Without the programs, each scenario fails with a reason, and Demo returns an error.
	if err := Demo(context.Background(), t.TempDir(), &out, "join"); err == nil {
		t.Error("Demo succeeded without its programs, want an error")
	}
	for _, want := range []string{"FAILED", "hl-lab"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}
