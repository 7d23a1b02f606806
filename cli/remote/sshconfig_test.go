package remote

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func needsSSH(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("it needs ssh: ", err)
	}
}

// The files are the configurations that distributions ship, and that programs add to users' own files.
func TestSSHConfigurationsOfOrdinaryWorkstations(t *testing.T) {
	needsSSH(t)
	home := t.TempDir()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", home)
	t.Setenv("SHELL", "/bin/sh")
	t.Setenv("SSH_AUTH_SOCK", "/agent")
	t.Setenv("SSH_TTY", "")

	keys := func(names ...string) (list []string) {
		for _, name := range names {
			list = append(list, "~/.ssh/id_"+name)
		}
		return list
	}
	own := []string{"~/.ssh/known_hosts", "~/.ssh/known_hosts2", "/etc/ssh/ssh_known_hosts", "/etc/ssh/ssh_known_hosts2"}
	// usual returns the default endpoint, with a change.
	usual := func(change func(*endpoint)) endpoint {
		p := endpoint{alias: "pve1", user: "root", name: "pve1", port: 22, known: "pve1", agent: "/agent", knownFiles: own, writeTo: own[0]}
		change(&p)
		return p
	}
	same := func(*endpoint) {}

	for _, tc := range []struct {
		file, host string
		want       endpoint
	}{
		{"debian", "", usual(func(p *endpoint) { p.hash = true })},
		{"fedora", "", usual(same)},
		{"freeipa", "", usual(func(p *endpoint) {
			p.proxy = []string{"/bin/sh", "-c", "exec /usr/bin/sss_ssh_knownhostsproxy -p 22 pve1"}
			p.knownFiles = []string{own[0], own[1], "/var/lib/sss/pubconf/known_hosts"}
		})},
		{"systemd", "", usual(same)},
		{"opensuse", "", usual(same)},
		{"macos", "", usual(func(p *endpoint) { p.identities = keys("ed25519") })},
		{"1password", "", usual(func(p *endpoint) {
			p.agent = "~/Library/Group Containers/2BUA8C4S2C.com.1password/t/agent.sock"
		})},
		{"orbstack", "", usual(same)},
		{"lima", "", usual(func(p *endpoint) {
			p.user = "me"
			p.name = "127.0.0.1"
			p.port = 60022
			p.known = "127.0.0.1"
			p.only = true
			p.identities = []string{"/home/me/.lima/_config/user"}
			p.knownFiles = []string{"/dev/null", own[2], own[3]}
			p.writeTo = "/dev/null"
		})},
		{"vagrant", "", usual(func(p *endpoint) {
			p.user = "vagrant"
			p.name = "127.0.0.1"
			p.port = 2222
			p.known = "127.0.0.1"
			p.only = true
			p.identities = []string{"/home/me/lab/.vagrant/machines/pve1/virtualbox/private_key"}
			p.knownFiles = []string{"/dev/null", own[2], own[3]}
			p.writeTo = "/dev/null"
		})},
		{"teleport", "", usual(same)},
		{"teleport", "pve1.example.com", usual(func(p *endpoint) {
			p.alias = "pve1.example.com"
			p.name = "pve1.example.com"
			p.known = "pve1.example.com"
			p.port = 3022
			p.identities = []string{"/home/me/.tsh/keys/example.com/me"}
			p.proxy = []string{"/bin/sh", "-c", `exec "/usr/local/bin/tsh" proxy ssh --cluster=example.com --proxy=example.com:443 root@pve1.example.com:3022`}
			p.knownFiles = []string{"/home/me/.tsh/known_hosts", own[2], own[3]}
			p.writeTo = "/home/me/.tsh/known_hosts"
		})},
		{"docker", "", usual(func(p *endpoint) { p.identities = []string{"~/.ssh/docker_root"} })},
		{"jump", "", usual(func(p *endpoint) {
			p.name = "192.0.2.11"
			p.known = "192.0.2.11"
			p.proxy = []string{"ssh", "-F", "testdata/ssh_config/jump", "-J", "me@gate.example.com:2222", "-W", "[192.0.2.11]:22", "--", "ssh://inner"}
		})},
	} {
		t.Run(tc.file+" "+tc.host, func(t *testing.T) {
			host := tc.host
			if host == "" {
				host = "pve1"
			}
			// Without a user in the target, the user is that of the configuration, or root, whoever the local user is.
			got, err := resolveEndpoint(t.Context(), Target{Address: host}, Options{Config: filepath.Join("testdata", "ssh_config", tc.file)})
			if err != nil {
				t.Fatal(err)
			}

			for _, list := range [][]string{got.identities, got.knownFiles} {
				for i := range list {
					list[i] = strings.Replace(list[i], home, "~", 1)
				}
			}
			got.writeTo = strings.Replace(got.writeTo, home, "~", 1)
			got.agent = strings.Replace(got.agent, me.HomeDir, "~", 1) // ssh expands it
			if tc.want.identities == nil {                             // ssh's default identities differ between its versions
				if len(got.identities) < 3 {
					t.Errorf("keys = %q, want at least three defaults", got.identities)
				}
				got.identities = nil
			}

			if diff := cmp.Diff(tc.want, got, cmp.AllowUnexported(endpoint{})); diff != "" {
				t.Errorf("endpoint (-want +got):\n%s", diff)
			}
		})
	}
}

func TestSSHConfigurationThatSSHRefuses(t *testing.T) {
	needsSSH(t)
	p := newDialRig(t)
	p.options.Config = filepath.Join(p.home, "config")
	p.write(p.options.Config, "Host *\n  Port many\n")
	_, err := p.dial()
	expect.Error(t, err, errdefs.ErrInvalid, "line 2", "--ssh-config none")

	p.write(p.options.Config, "Host *\n  ProxyCommand helper\n  ProxyUseFdpass yes\n")
	_, err = p.dial()
	expect.Error(t, err, errdefs.ErrUnsupported, "ProxyUseFdpass")
}

func TestConfigurationIsNotIgnoredWhereSSHIsNotInstalled(t *testing.T) {
	p := newDialRig(t)
	t.Setenv("PATH", p.home)
	resolve := func(file string) error {
		_, err := resolveEndpoint(t.Context(), Target{Address: "pve"}, Options{Config: file})
		return err
	}
	expect.NoError(t, "resolve without a configuration", resolve(""))

	own := filepath.Join(p.home, ".ssh", "config")
	p.write(own, "Host pve\n  Port 2222\n")
	expect.Error(t, resolve(""), errdefs.ErrUnsupported, "ssh is not installed here", own, "--ssh-config none")
	expect.Error(t, resolve(own), errdefs.ErrUnsupported, "ssh is not installed here")
	expect.NoError(t, "resolve with --ssh-config none", resolve(NoConfig))
}

// TestHelperProxy is not a test. It is the program of a ProxyCommand.
func TestHelperProxy(*testing.T) {
	at := os.Getenv("HLCTL_TEST_PROXY_TO")
	if at == "" {
		return
	}
	conn, err := net.Dial("tcp", at)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	go func() { _, _ = io.Copy(conn, os.Stdin) }()
	_, _ = io.Copy(os.Stdout, conn)
	os.Exit(0)
}

func TestHostIsReachedThroughAProxyCommand(t *testing.T) {
	needsSSH(t)
	p := newDialRig(t)
	p.answerKeyPrompt(true)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("HLCTL_TEST_PROXY_TO", fmt.Sprintf("127.0.0.1:%d", p.host.Port()))
	config := filepath.Join(p.home, "config")
	p.options.Config = config
	p.options.KnownHosts = nil

	// With /dev/null, as in Vagrant's configuration, the key is confirmed and accepted, but not stored.
	p.write(config, fmt.Sprintf("Host pve1\n  UserKnownHostsFile /dev/null\n  ProxyCommand '%s' -test.run=^TestHelperProxy$\n", self))
	h, err := Dial(t.Context(), Target{Address: "pve1"}, p.options)
	if err != nil {
		t.Fatal(err)
	}
	if h.IP().IsValid() {
		t.Errorf("IP = %v, want none behind a proxy", h.IP())
	}
	if got, want := h.Name(), "pve1"; got != want {
		t.Errorf("Name = %q, want %q", got, want)
	}
	if len(p.asked) != 1 {
		t.Errorf("questions = %q, want one", p.asked)
	}
	if err := h.Close(); err != nil {
		t.Error(err)
	}

	p.write(config, "Host pve1\n  ProxyCommand false\n")
	_, err = Dial(t.Context(), Target{Address: "pve1"}, p.options)
	expect.Error(t, err, errdefs.ErrUnavailable, "did not connect\n  to test the connection: ssh root@pve1")
}

func TestPortWithoutAnSSHServer(t *testing.T) {
	p := newDialRig(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_ = conn.Close()
		}
	}()
	_, err = Dial(t.Context(), Target{Address: "127.0.0.1", Port: l.Addr().(*net.TCPAddr).Port}, p.options)
	p.wantRefused(err, errdefs.ErrUnavailable, "closed the connection immediately", "check the SSH port")
}
