//go:build e2e

package e2e

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/homeiac/homelab/cli/remote/remotetest"
	"github.com/homeiac/homelab/test/expect"
)

// sshHost makes a lab's host available to hlctl hosts add. Its sshd runs in this process, enrolment and the daemons use
// the real programs, and dpkg and systemctl are simulated.
type sshHost struct {
	*remotetest.Server
	l        *lab
	identity string
	name     string
	has      []string // addresses
	root     string   // where the host's files are
	daemons  []string // that were started
	mu       sync.Mutex
	version  string
}

func newSSHHost(l *lab, name string, has ...string) *sshHost {
	h := &sshHost{Server: remotetest.Start(l.t), l: l, root: l.path("fresh"), name: name, has: has}
	for _, dir := range []string{"etc/homelab", "var/lib", "var/cache"} {
		if err := os.MkdirAll(filepath.Join(h.root, dir), 0o755); err != nil {
			l.t.Fatal(err)
		}
	}
	h.identity = h.NewIdentityFile(l.t, "")
	h.Run = h.run
	return h
}

// path returns where a file of the host is.
func (h *sshHost) path(file string) string {
	if strings.HasPrefix(file, h.root) || strings.HasPrefix(file, "--") {
		return file
	}
	return h.root + file
}

func (h *sshHost) run(c remotetest.Command) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	argv := c.Argv
	if file, _, _, ok := c.ParsePut(); ok {
		argv[4] = h.path(file)
		return h.runOnRealSystem(c, argv...)
	}

	argv = argv[2:] // env LC_ALL=C
	last := argv[len(argv)-1]
	switch line := strings.Join(argv, " "); {
	case line == "hostname":
		fmt.Fprintln(c.Stdout, h.name)
	case line == "hostname -I":
		fmt.Fprintln(c.Stdout, strings.Join(h.has, " "))
	case line == "dpkg --print-architecture":
		fmt.Fprintln(c.Stdout, "amd64")
	case line == "pveversion":
		fmt.Fprintln(c.Stdout, "pve-manager/9.2.11/1234abcd (running kernel: 6.17.2-1-pve)")
	case line == "sh -c command -v qm", line == "systemctl --version":
	case argv[0] == "dpkg-query" && h.version == "":
		return 1
	case argv[0] == "dpkg-query":
		fmt.Fprint(c.Stdout, "installed "+h.version)
	case strings.Contains(line, "dpkg --install"):
		h.version = strings.Split(filepath.Base(last), "_")[1]
		for _, name := range []string{"agent.yaml", "controller.yaml"} {
			text, err := os.ReadFile("../../deploy/packages/" + name)
			if err == nil {
				err = os.WriteFile(h.path("/etc/homelab/"+name), text, 0o644)
			}
			if err != nil {
				fmt.Fprintln(c.Stderr, err)
				return 1
			}
		}
	case strings.HasPrefix(line, "systemctl show"):
		state := "inactive\nUnitFileState=disabled"
		if slices.Contains(h.daemons, last) {
			state = "active\nUnitFileState=enabled"
		}
		fmt.Fprintln(c.Stdout, "ActiveState="+state)
	case strings.HasPrefix(line, "systemctl enable --now"):
		h.startDaemon(last)
	case strings.HasPrefix(line, "systemctl enable"):
	case strings.HasPrefix(line, "systemctl stop"):
		h.stopDaemon(last)
	case strings.HasPrefix(line, "systemctl restart"):
		h.stopDaemon(last)
		h.startDaemon(last)
	case argv[0] == "/usr/sbin/hl-agent", argv[0] == "/usr/sbin/hl-controller":
		name := filepath.Base(argv[0])
		argv[0] = filepath.Join(bin, name)
		return h.runOnRealSystem(c, append(argv, "--config", h.path("/etc/homelab/"+strings.TrimPrefix(name, "hl-")+".yaml"), "--state", h.path("/var/lib/"+name))...)
	case slices.Contains([]string{"cat", "ls", "mkdir", "sha256sum", "test", "chown", "mv"}, argv[0]):
		for i, word := range argv {
			if strings.HasPrefix(word, "/") {
				argv[i] = h.path(word)
			}
			argv[i] = strings.Replace(argv[i], "--reference=/", "--reference="+h.root+"/", 1)
		}
		return h.runOnRealSystem(c, argv...)
	default:
		fmt.Fprintln(c.Stderr, "not played:", line)
		return 1
	}
	return 0
}

func (h *sshHost) runOnRealSystem(c remotetest.Command, argv ...string) int {
	cmd := inOwnSession(exec.Command(argv[0], argv[1:]...))
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.Stdin, c.Stdout, c.Stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	if err != nil {
		_, _ = io.WriteString(c.Stderr, err.Error())
		return 127
	}
	return 0
}

// startDaemon starts a daemon with its files where this host has them.
func (h *sshHost) startDaemon(service string) {
	name := strings.TrimSuffix(service, ".service")
	config := h.path("/etc/homelab/" + strings.TrimPrefix(name, "hl-") + ".yaml")
	text, err := os.ReadFile(config)
	switch {
	case err != nil:
		h.l.t.Error(err)
	case strings.Contains(string(text), "\nroot: "):
	case name == "hl-agent": // whose Proxmox is the lab's
		err = os.WriteFile(config, append(text, "root: "+h.l.host("pve1")+"\nsshPort: 2222\n"...), 0o600)
	default:
		err = os.WriteFile(config, []byte(strings.ReplaceAll(string(text), " /var/lib/hl-controller", " "+h.path("/var/lib/hl-controller"))), 0o644)
	}
	if err != nil {
		h.l.t.Error(err)
	}
	h.l.start("fresh-"+name, name, "--config", config)
	h.daemons = append(h.daemons, service)
}

// stopDaemon ends a daemon, if it runs.
func (h *sshHost) stopDaemon(service string) {
	name := strings.TrimSuffix(service, ".service")
	find := func() (int, bool) {
		return h.l.find(name, func(argv string) bool { return strings.Contains(argv, name+" --config "+h.root) })
	}
	if pid, ok := find(); ok {
		_ = syscall.Kill(pid, syscall.SIGTERM)
	}
	h.l.eventually(name+" ends", func() (bool, string) { _, runs := find(); return !runs, "it runs" })
	h.daemons = slices.DeleteFunc(h.daemons, func(s string) bool { return s == service })
}

// buildPackage makes the package that hlctl finds, and returns its checksum.
func (h *sshHost) buildPackage() string {
	data := []byte("!<arch>\n")
	err := os.Mkdir(h.l.path("dist"), 0o700)
	if err == nil {
		err = os.WriteFile(h.l.path("dist", "homelab_1.2.3_amd64.deb"), data, 0o600)
	}
	if err != nil {
		h.l.t.Fatal(err)
	}
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// add runs hlctl hosts add for this host.
func (h *sshHost) add(more ...string) result {
	h.l.t.Helper()
	return h.l.hlctl(slices.Concat([]string{"hosts", "add", "--from", h.l.path("dist")}, h.loginArgs(), more)...)
}

// loginArgs returns the arguments with which hlctl reaches this host.
func (h *sshHost) loginArgs() []string {
	// Do not touch the known_hosts of the user who runs the tests.
	config := h.l.path("ssh_config")
	if err := os.WriteFile(config, []byte("UserKnownHostsFile "+h.l.path("known_hosts")+"\n"), 0o600); err != nil {
		h.l.t.Fatal(err)
	}
	return []string{"root@" + h.Address(), "--ssh-config", config, "--identity", h.identity, "--host-key", remotetest.Fingerprint(h.HostKey()), "--address", h.has[0]}
}

// From a fleet that init has made to a host that is online, with the controller on it,
// by one command; and the second time it does nothing.
func hostIsAddedOverSSH(l *lab) {
	t := l.t
	l.config = l.path("laptop", "hlctl.yaml")
	l.hlctl("init", "home", "--controller", "c1@"+l.net+".210", "--out", l.path("home.yaml")).mustExit(t, 0)

	h := newSSHHost(l, "pve1", l.net+".1", l.net+".210")
	sum := h.buildPackage()
	add := func(sum string, more ...string) result { return h.add(append(more, "--checksum", sum)...) }
	wrong := strings.Repeat("0a", 32)
	r := add(wrong)
	r.mustExit(t, 1)
	r.wantStderr(t, "no package in")

	r = add(sum)
	r.mustExit(t, 0)
	r.wantStdout(t, "c1, listening on "+l.net+".210:8401", "pve1 is online.")
	l.awaitOnline("pve1")

	type hosts []struct{ Name, Address, Result string }
	expect.DeepEqual(t, "the second time", decode[hosts](l, 0, add(sum, "-o", "json")), hosts{{"pve1", l.net + ".1", "unchanged"}})
	r = l.hlctl("trust")
	r.wantExit(t, 0)
	r.wantStdout(t, "pve1")
	if !slices.Equal(h.daemons, []string{"hl-controller.service", "hl-agent.service"}) {
		t.Errorf("daemons = %v, want the controller, then the agent", h.daemons)
	}
}
