package guest

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/test/expect"
)

func TestCloudInitRunsOncePerInstance(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "web-1")
	g.machine.CloudInit.UserData += "- date +%s%N >> /var/lib/runs\nwrite_files:\n- {path: /etc/x.conf, content: aGk=, encoding: b64, permissions: '0640'}\n"
	g.start().waitForBoot()
	g.wantOutput("hostname; cat /etc/hostname; id -un; sudo -n id -un; sudo cat /etc/x.conf; stat -c %a /etc/x.conf",
		0, "web-1\nweb-1\nubuntu\nroot\nhi640\n")

	var st struct {
		Status, Datasource string
		Errors             []string
	}
	if err := json.Unmarshal([]byte(g.mustRun("cloud-init status --wait --format json")), &st); err != nil {
		t.Fatalf("decode the status: %v", err)
	}
	if st.Status != "done" || len(st.Errors) != 0 {
		t.Errorf("status = %+v, want done without errors", st)
	}
	if st.Datasource != "nocloud" {
		t.Errorf("datasource = %q, want nocloud", st.Datasource)
	}
	g.wantInOutput("cat /run/cloud-init/result.json", 0, `"errors": []`)
	id := g.mustRun("cat /etc/machine-id")

	// The same instance: nothing per-instance runs again.
	g.kill()
	g.start().waitForBoot()
	g.wantOutput("wc -l < /var/lib/runs; cat /etc/machine-id", 0, "1\n"+id)

	// Another instance-id: everything again, with the new host keys.
	g.kill()
	ud, host := l.userData("web-2")
	g.machine.CloudInit.UserData = ud
	g.hostKey = host
	g.machine.CloudInit.InstanceID = "another"
	g.start().waitForBoot()
	g.wantOutput("hostname; ls /etc/ssh | grep -c host_ed", 0, "web-2\n2\n")
}

func TestFailingRuncmdIsAnError(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1")
	g.machine.CloudInit.UserData += "- echo what went wrong; false\n"
	g.start()
	eventually(t, "SSH", func() bool {
		c, err := g.dial()
		if err == nil {
			c.Close()
		}
		return err == nil
	})

	g.wantInOutput("cloud-init status --wait --long", 1, "status: error")
	g.wantInOutput("sudo tail -n 10 /var/log/cloud-init-output.log", 0, "what went wrong")
}

func TestUnknownPackageIsAnError(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1")
	g.machine.CloudInit.UserData = strings.Replace(g.machine.CloudInit.UserData, "[qemu-guest-agent]", "[qemu-guest-agent, no-such-thing]", 1)
	g.start()
	eventually(t, "cloud-init's end", func() bool {
		c, err := g.dial()
		if err != nil {
			return false
		}
		c.Close()
		out, code := g.run("cloud-init status --wait --format json")
		return code == 1 && strings.Contains(out, "Unable to locate package no-such-thing")
	})
}

func TestSSHAcceptsOnlyAuthorizedLogins(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1").start().waitForBoot()
	other := newLab(t)
	for name, cfg := range map[string]*ssh.ClientConfig{
		"another key":      {User: "ubuntu", Auth: []ssh.AuthMethod{ssh.PublicKeys(other.key)}, HostKeyCallback: ssh.FixedHostKey(g.hostKey)},
		"another user":     {User: "root", Auth: []ssh.AuthMethod{ssh.PublicKeys(g.key)}, HostKeyCallback: ssh.FixedHostKey(g.hostKey)},
		"a password":       {User: "ubuntu", Auth: []ssh.AuthMethod{ssh.Password("x")}, HostKeyCallback: ssh.FixedHostKey(g.hostKey)},
		"another host key": {User: "ubuntu", Auth: []ssh.AuthMethod{ssh.PublicKeys(g.key)}, HostKeyCallback: ssh.FixedHostKey(other.key.PublicKey())},
	} {
		if c, err := ssh.Dial("tcp", g.addr+":2222", cfg); err == nil {
			c.Close()
			t.Errorf("%s was let in", name)
		}
	}

	c, err := g.dial()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	// Forwarding reaches the guest's own ports and nothing outside the lab.
	for _, addr := range []string{"127.0.0.1:1", "192.0.2.1:80", "example.com:80", "127.0.0.53:53"} {
		if conn, err := c.Dial("tcp", addr); err == nil {
			conn.Close()
			t.Errorf("forwarded to %s", addr)
		}
	}
	conn, err := c.Dial("tcp", "127.0.0.1:2222")
	if err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "SSH-2.0-") {
		t.Errorf("the forwarded port says %q, %v, want an SSH banner", line, err)
	}
	conn.Close()

	// A signal ends a command.
	s, err := c.NewSession()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start("sleep 1000"); err != nil {
		t.Fatal(err)
	}
	if err := s.Signal(ssh.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := s.Wait(); err == nil || !strings.Contains(err.Error(), "143") {
		t.Errorf("Wait after SIGTERM = %v, want exit code 143", err)
	}
}

func TestSudoNeedsItsRule(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1")
	g.machine.CloudInit.UserData = strings.Replace(g.machine.CloudInit.UserData, "  sudo: ALL=(ALL) NOPASSWD:ALL\n", "", 1)
	g.start().waitForBoot()
	g.wantInOutput("sudo -n true", 1, "a password is required")
}

// call asks the guest agent of an in-process guest.
func (g *testGuest) call(t *testing.T, r *bufio.Reader, cmd string, args any) map[string]any {
	t.Helper()
	b, err := json.Marshal(map[string]any{"execute": cmd, "arguments": args})
	if err != nil {
		t.Fatal(err)
	}
	if err := g.agent.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := g.agent.Write(append(b, '\n')); err != nil {
		t.Fatal(err)
	}

	line, err := r.ReadBytes('\n')
	if err != nil {
		t.Fatalf("read the answer to %s: %v", cmd, err)
	}
	var out map[string]any
	if err := json.Unmarshal(line, &out); err != nil {
		t.Fatalf("the answer to %s is %s, want JSON: %v", cmd, line, err)
	}
	return out
}

func TestGuestAgentRunsCommandsAndReadsFiles(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1").start().waitForBoot()
	eventually(t, "the guest agent to start", g.os.AgentUp) // an earlier request would be lost
	r := bufio.NewReader(g.agent)

	out := g.call(t, r, "guest-exec", map[string]any{
		"path": "/bin/sh", "arg": []string{"-c", "cat; echo err >&2; exit 3"}, "input-data": base64.StdEncoding.EncodeToString([]byte("in")), "capture-output": true,
	})
	pid := out["return"].(map[string]any)["pid"]
	var st map[string]any
	eventually(t, "the command's end", func() bool {
		st = g.call(t, r, "guest-exec-status", map[string]any{"pid": pid})["return"].(map[string]any)
		return st["exited"] == true
	})
	for key, want := range map[string]any{
		"exitcode": 3.0,
		"out-data": base64.StdEncoding.EncodeToString([]byte("in")),
		"err-data": base64.StdEncoding.EncodeToString([]byte("err\n")),
	} {
		if st[key] != want {
			t.Errorf("%s = %v, want %v", key, st[key], want)
		}
	}

	if out := g.call(t, r, "guest-exec-status", map[string]any{"pid": pid}); out["error"] == nil {
		t.Errorf("a result was handed out twice: %v", out)
	}
	out = g.call(t, r, "guest-exec", map[string]any{"path": "/bin/none"})
	expect.Contains(t, fmt.Sprint(out["error"]), "Failed to execute child process")

	h := g.call(t, r, "guest-file-open", map[string]any{"path": "/etc/hostname"})["return"]
	got := g.call(t, r, "guest-file-read", map[string]any{"handle": h})["return"].(map[string]any)
	if got["buf-b64"] != base64.StdEncoding.EncodeToString([]byte("k3s-1\n")) {
		t.Errorf("guest-file-read = %v, want the hostname in base64", got)
	}
	g.call(t, r, "guest-file-close", map[string]any{"handle": h})

	if out := g.call(t, r, "guest-get-host-name", nil); fmt.Sprint(out["return"]) != "map[host-name:k3s-1]" {
		t.Errorf("guest-get-host-name = %v, want k3s-1", out)
	}
	if out := g.call(t, r, "guest-bogus", nil); !strings.Contains(fmt.Sprint(out), "CommandNotFound") {
		t.Errorf("guest-bogus = %v, want CommandNotFound", out)
	}
}

func TestDHCPLeasesAreKept(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	a, b := l.newGuest(1, "a"), l.newGuest(2, "b")
	for _, g := range []*testGuest{a, b} {
		g.machine.CloudInit.NetworkConfig = fmt.Sprintf("version: 1\nconfig:\n- {type: physical, name: eth0, mac_address: '%s', subnets: [{type: dhcp4}]}\n", g.machine.NICs[0].MAC)
		g.start()
		eventually(t, "an address", func() bool { return g.os.Address() != "" })
		g.addr = g.os.Address()
		g.waitForBoot()
	}
	if a.addr == b.addr {
		t.Errorf("both guests got %s, want different addresses", a.addr)
	}
	if want := l.prefix + ".15"; !strings.HasPrefix(a.addr, want) {
		t.Errorf("address = %s, want the prefix %s", a.addr, want)
	}

	was := a.addr
	a.kill()
	a.start().waitForBoot()
	if a.os.Address() != was {
		t.Errorf("%s became %s", was, a.os.Address())
	}
}

// An address that is not in the bridge's network is configured, and nobody can
// reach it.
func TestForeignAddressIsShownButNotServed(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1")
	g.machine.CloudInit.NetworkConfig = networkConfig(g.machine.NICs[0].MAC, "10.9.9.9")
	g.start()
	eventually(t, "the interface", func() bool {
		return slices.ContainsFunc(g.os.Interfaces(), func(i system.NetIface) bool { return slices.Contains(i.Addresses, "10.9.9.9/24") })
	})
	if got := g.os.Address(); got != "" {
		t.Errorf("reachable at %s", got)
	}
}

func TestEveryWaitIsLogged(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.newGuest(1, "k3s-1").start().waitForBoot()
	b, err := os.ReadFile(filepath.Join(l.dir, "waits.jsonl"))
	if err != nil {
		t.Fatal(err)
	}

	var what []string
	for line := range strings.Lines(string(b)) {
		var w system.Wait
		if err := json.Unmarshal([]byte(line), &w); err != nil {
			t.Fatal(err)
		}
		if w.Host != "pve1" || w.Guest != "k3s-1" {
			t.Errorf("wait = %+v, want one of k3s-1 on pve1", w)
		}
		if w.End.Before(w.Start) {
			t.Errorf("wait %+v ends before it starts", w)
		}
		what = append(what, w.What)
	}
	if !slices.Equal(what, []string{"boot", "cloud-init"}) {
		t.Errorf("waits = %v, want boot and cloud-init", what)
	}
}

func TestServicesFollowTheirUnits(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1").start().waitForBoot()
	unit := "[Unit]\\nDescription=Naps\\n[Service]\\nExecStart=/bin/sleep 1000\\nRestart=always\\nRestartSec=5s\\n[Install]\\nWantedBy=multi-user.target\\n"
	g.mustRun("printf '" + unit + "' | sudo tee /etc/systemd/system/nap.service")
	g.wantOutput("systemctl is-active nap; systemctl is-enabled nap; systemctl start nap 2>/dev/null", 1, "inactive\ndisabled\n")

	g.mustRun("sudo systemctl enable --now nap")
	g.mustRun("systemctl is-active --quiet nap")
	g.mustRun("sudo systemctl kill --signal=KILL nap")
	eventually(t, "the restart", func() bool {
		return g.mustRun("systemctl show -p ActiveState,NRestarts nap") == "ActiveState=active\nNRestarts=1\n"
	})
	g.wantInOutput("sudo journalctl -u nap -o cat --no-pager", 0, "Main process exited, code=exited, status=137")

	// A follower sees the latest lines, then each new one.
	seen := g.mustRun("sudo sh -c 'timeout 1 journalctl -f -n 1 -u nap --no-hostname -o short-iso-precise & sleep 0.3; systemctl restart nap; wait'")
	lines := strings.Split(strings.TrimSpace(seen), "\n")
	if len(lines) < 3 {
		t.Errorf("followed lines = %q, want at least 3", lines)
	}
	const example = "2026-12-24T07:00:00.000000+0000"
	if at, _, _ := strings.Cut(lines[0], " systemd[1]: "); len(at) != len(example) {
		t.Errorf("timestamp = %q, want one like %s", at, example)
	}

	// It is part of the boot until it is disabled.
	g.kill()
	g.start().waitForBoot()
	g.mustRun("systemctl is-active nap")
	g.mustRun("sudo systemctl disable --now nap")
	g.wantOutput("systemctl is-active nap", 3, "inactive\n")
	g.wantInOutput("sudo systemctl start nothing", 5, "Unit nothing.service not found")
}

// As on Debian and Ubuntu, cloud-init's final stage runs after multi-user.target.
func TestCloudInitFinalStageWaitsForBootServices(t *testing.T) {
	g := newLab(t).newGuest(1, "k3s-1").start().waitForBoot()
	const unit = "[Unit]\nDescription=never ready\n[Service]\nType=notify\nExecStart=/usr/bin/sleep 1000\n[Install]\nWantedBy=multi-user.target\n"
	if out, code := g.runIn("sudo install -D -m 644 /dev/stdin /etc/systemd/system/slow.service && sudo systemctl enable slow", unit); code != 0 {
		t.Fatalf("install the unit: exit code %d, want 0: %s", code, out)
	}

	g.kill()
	g.start()
	eventually(t, "SSH", func() bool {
		c, err := g.dial()
		if err == nil {
			c.Close()
		}
		return err == nil
	})

	state := func() string { return g.mustRun("cloud-init status; ls /run/cloud-init /var/lib/cloud/instance/") }
	eventually(t, "the second stage", func() bool { return strings.Contains(g.mustRun("cat /run/cloud-init/status.json"), `"stage": null`) })
	got := state()
	expect.Contains(t, got, "status: running")
	for _, file := range []string{"result.json", "boot-finished"} {
		if strings.Contains(got, file) {
			t.Errorf("%s exists while a service still starts:\n%s", file, got)
		}
	}

	g.mustRun("sudo systemctl stop slow")
	eventually(t, "the end of cloud-init", func() bool { return strings.Contains(state(), "status: done") })
}
