package guest

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/lab/guest/system"
)

// writeWireFile writes the guest's wire file, or removes it if modes is nil.
func (g *testGuest) writeWireFile(modes map[string]string) {
	g.t.Helper()
	file := system.WireFile(g.dir, g.machine.Host, g.name)
	if modes == nil {
		if err := os.Remove(file); err != nil {
			g.t.Fatal(err)
		}
		return
	}
	b, err := json.Marshal(modes)
	if err != nil {
		g.t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		g.t.Fatal(err)
	}
	if err := os.WriteFile(file+".new", b, 0o644); err != nil {
		g.t.Fatal(err)
	}
	if err := os.Rename(file+".new", file); err != nil {
		g.t.Fatal(err)
	}
}

// probePort says how a connection to a port of the guest ends: "open", "refused" or
// "timeout".
func (g *testGuest) probePort(port int) string {
	c, err := net.DialTimeout("tcp", fmt.Sprintf("%s:%d", g.addr, port), 250*time.Millisecond)
	var timeout net.Error
	switch {
	case err == nil:
		c.Close()
		return "open"
	case errors.As(err, &timeout) && timeout.Timeout():
		return "timeout"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	}
	return err.Error()
}

func TestPortCanBeUnreachableOrRefused(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	g := l.newGuest(1, "k3s-1").start().waitForBoot()
	old, err := g.dial()
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()

	answers := func() <-chan error {
		done := make(chan error, 1)
		go func() {
			_, _, err := old.SendRequest("keepalive@openssh.com", true, nil)
			done <- err
		}()
		return done
	}
	if err := <-answers(); err != nil {
		t.Fatal(err)
	}

	g.writeWireFile(map[string]string{"2222": "drop"})
	eventually(t, "silence", func() bool { return g.probePort(2222) == "timeout" })
	for range 3 {
		if got := g.probePort(2222); got != "timeout" {
			t.Fatalf("a silent port gave %s", got)
		}
	}
	late := answers()
	select {
	case err := <-late:
		t.Fatalf("an open connection was heard: %v", err)
	case <-time.After(200 * time.Millisecond):
	}

	// The rest of the guest keeps working.
	if out := g.o().Hostname(); out != "k3s-1" {
		t.Errorf("hostname = %q, want k3s-1", out)
	}

	g.writeWireFile(nil)
	if err := <-late; err != nil {
		t.Errorf("the old connection did not go on: %v", err)
	}
	g.waitForBoot()

	g.writeWireFile(map[string]string{"2222": "refuse"})
	eventually(t, "refusal", func() bool { return g.probePort(2222) == "refused" })
	if err := <-answers(); err == nil {
		t.Error("an open connection survived")
	}
	g.writeWireFile(nil)
	eventually(t, "sshd", func() bool { return g.probePort(2222) == "open" })
	g.waitForBoot()

	// A restart changes nothing about the wire.
	g.writeWireFile(map[string]string{"2222": "refuse"})
	g.kill()
	g.start()
	eventually(t, "the end of cloud-init", func() bool {
		return g.probePort(2222) == "refused" && g.queryGuestAgent(`{"execute":"guest-ping"}`) == `{"return":{}}`
	})
	g.writeWireFile(nil)
	g.waitForBoot()
}

func (g *testGuest) o() *system.OS { return g.os }

// queryGuestAgent asks the guest agent over its channel.
func (g *testGuest) queryGuestAgent(cmd string) string {
	if err := g.agent.SetDeadline(time.Now().Add(300 * time.Millisecond)); err != nil {
		g.t.Fatal(err)
	}
	defer func() { _ = g.agent.SetDeadline(time.Time{}) }()
	if _, err := io.WriteString(g.agent, cmd); err != nil {
		return ""
	}
	b := make([]byte, 4096)
	n, err := g.agent.Read(b)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b[:n]))
}

func TestK3sCanBeUnreachableInAHealthyGuest(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	s1 := l.newGuest(1, "k3s-1")
	s2 := l.newGuest(2, "k3s-2")
	s3 := l.newGuest(3, "k3s-3")
	boot(s1, s2, s3)
	s1.mustInstall("server", "cluster-init: true\ntls-san: [10.9.8.7, k3s.lan]\n")
	s2.mustInstall("server", serverConfig(s1, s1.token()))
	s3.mustInstall("server", serverConfig(s1, s1.token()))
	etcd := s1.etcd()

	t.Run("the certificate has the names of tls-san", func(t *testing.T) {
		c, err := tls.Dial("tcp", s1.addr+":6443", &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		cert := c.ConnectionState().PeerCertificates[0]
		if !slices.Contains(cert.DNSNames, "k3s.lan") {
			t.Errorf("names = %v, want k3s.lan among them", cert.DNSNames)
		}
		for address, want := range map[string]bool{"10.9.8.7": true, "10.9.8.8": false} {
			if got := cert.VerifyHostname(address) == nil; got != want {
				t.Errorf("valid for %s = %t, want %t", address, got, want)
			}
		}
		if out := s2.mustRun("sudo cat /etc/rancher/k3s/config.yaml"); strings.Contains(out, "tls-san") {
			t.Errorf("another server's configuration has them: %s", out)
		}
	})

	t.Run("etcd gives a snapshot to a client", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		r, err := etcd.Snapshot(ctx)
		if err != nil {
			t.Fatal(err)
		}
		n, err := io.Copy(io.Discard, r)
		if err = errors.Join(err, r.Close()); err != nil {
			t.Fatalf("read the snapshot: %v", err)
		}
		if n < 16<<10 {
			t.Errorf("the snapshot has %d bytes, want at least 16 KiB", n)
		}
	})

	t.Run("API and etcd time out, SSH answers, the others keep their quorum", func(t *testing.T) {
		s2.writeWireFile(map[string]string{"6443": "drop", "2379": "drop"})
		for _, port := range []int{6443, 2379} {
			eventually(t, "silence", func() bool { return s2.probePort(port) == "timeout" })
		}
		if got := s2.probePort(2380); got != "open" {
			t.Errorf("etcd's peer port = %s, want open", got)
		}
		if got := strings.TrimSpace(s2.mustRun("systemctl is-active k3s")); got != "active" {
			t.Errorf("k3s is %s, want active", got)
		}

		s2.wantInOutput("timeout 5 sudo k3s kubectl get nodes --request-timeout=500ms", 1, "Unable to connect to the server")
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := s2.etcd().MemberList(ctx); err == nil {
			t.Error("its etcd answered")
		}
		if got := etcdMembers(t, etcd); !slices.Equal(got, []string{"k3s-1 voter", "k3s-2 voter", "k3s-3 voter"}) {
			t.Errorf("members = %v, want three voters", got)
		}

		s2.writeWireFile(nil)
		eventually(t, "k3s-2 Ready", func() bool { return slices.Contains(s1.readyNodes(), "k3s-2") })
		s2.mustRun("sudo k3s kubectl get nodes")
	})

	t.Run("a Node of another version is shown with it", func(t *testing.T) {
		a := l.newGuest(4, "k3s-4").start().waitForBoot()
		a.mustRun("sudo sh -c 'echo \"#!hl-lab-k3s v1.34.1+k3s1\" > /usr/local/bin/k3s; chmod 755 /usr/local/bin/k3s'")
		a.mustRun("sudo mkdir -p /etc/rancher/k3s")
		a.mustRun("echo server: https://" + s1.addr + ":6443 | sudo tee /etc/rancher/k3s/config.yaml; echo token: " + s1.token() + " | sudo tee -a /etc/rancher/k3s/config.yaml")

		c, err := a.dial()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		session, err := c.NewSession()
		if err != nil {
			t.Fatal(err)
		}
		if err := session.Start("sudo k3s agent"); err != nil {
			t.Fatal(err)
		}

		eventually(t, "k3s-4 Ready", func() bool { return slices.Contains(s1.readyNodes(), "k3s-4") })
		s1.wantInOutput("sudo k3s kubectl get node k3s-4", 0, "v1.34.1+k3s1")
		s1.wantInOutput("sudo k3s kubectl cordon k3s-4 && sudo k3s kubectl uncordon k3s-4 && sudo k3s kubectl delete secret -n kube-system k3s-4.node-password.k3s",
			0, "node/k3s-4 uncordoned")
	})
}

func TestDiskWhoseStorageIsGoneStopsTheGuest(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	v := l.newVM(1, "k3s-1").startKVM()
	v.waitForBoot()
	vz := filepath.Join(v.root, "var/lib/vz")
	if err := os.Rename(vz, vz+".away"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the I/O error", func() bool { return v.status() == "io-error" })
	if err := os.Rename(vz+".away", vz); err != nil {
		t.Fatal(err)
	}
	if got := v.status(); got != "io-error" {
		t.Errorf("it went on by itself: %s", got)
	}
	v.monitor("cont")
	v.waitForBoot()
}

func TestGuestAgentCutsLongOutput(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.set.AgentOutputBytes = 1000
	g := l.newGuest(1, "k3s-1").start().waitForBoot()
	run := func(script string) map[string]any {
		cmd, err := json.Marshal(map[string]any{"execute": "guest-exec", "arguments": map[string]any{
			"path": "/bin/sh", "arg": []string{"-c", script}, "capture-output": true}})
		if err != nil {
			t.Fatal(err)
		}

		var pid struct{ Return struct{ PID int } }
		eventually(t, "the guest agent", func() bool {
			return json.Unmarshal([]byte(g.queryGuestAgent(string(cmd))), &pid) == nil && pid.Return.PID > 0
		})
		var st struct{ Return map[string]any }
		eventually(t, "the command's end", func() bool {
			said := g.queryGuestAgent(fmt.Sprintf(`{"execute":"guest-exec-status","arguments":{"pid":%d}}`, pid.Return.PID))
			return json.Unmarshal([]byte(said), &st) == nil && st.Return["exited"] == true
		})
		return st.Return
	}

	if got := run("echo short"); got["out-truncated"] != false || got["exitcode"] != 0.0 {
		t.Errorf("short output = %v, want all of it and exit code 0", got)
	}
	if got := run("yes x | head -c 5000"); got["out-truncated"] != true || len(got["out-data"].(string)) != 1336 {
		t.Errorf("long output = %v, want it truncated to 1336 characters of base64", got)
	}
}
