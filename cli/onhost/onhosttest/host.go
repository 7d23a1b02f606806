// Package onhosttest fakes our installation on a Proxmox VE host: the package, its services, files and journal. The
// fake keeps state between commands. It does not run our daemons, but reports the identity and state that they would
// have.
package onhosttest

import (
	"crypto"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/remote/remotetest"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/version"
)

// PowerFails is the DisconnectAt that cuts the power after the controller has issued a certificate and before it is written.
const PowerFails = "power"

// Host is a host behind a real SSH server. Its fields may be changed under Lock, and
// without it while nothing runs there.
type Host struct {
	*remotetest.Server
	Hostname, Arch string
	Missing        []string          // programs that are not there
	Files, Modes   map[string]string // by path
	Units          map[string]*Unit
	// Installed is the package's version, or empty. HalfInstalled means that dpkg did not finish installing it.
	Installed     string
	HalfInstalled bool
	// Off means that the host has no power.
	Off bool
	// Calls are the commands that ran on the host. An upload is recorded as put PATH MODE, and dpkg without its wrapper script.
	Calls [][]string

	// PortsClosed says why Proxmox's firewall blocks our daemons. It is empty if the ports are open.
	PortsClosed string

	// Fails maps the first words of a command line to an error message. Such a command fails and changes nothing.
	Fails map[string]string
	// BrokenVersions are versions whose daemons fail permanently at startup (exit code 78).
	BrokenVersions map[string]bool
	// DisconnectAt cuts the connection after the command with these first words has run. See also PowerFails.
	DisconnectAt string
	// Before is called before each program, without the lock.
	Before func(argv []string)
	// Enrol stands in for the controller that issues certificates.
	Enrol func(token string, key crypto.PublicKey) (cert []byte, is pki.Token, err error)

	leftovers string // the removed version whose configuration is still there
	journal   map[string][]string
	done      []string
}

// Unit is the state of a systemd service.
type Unit struct{ Active, Enabled, Failed bool }

// Start starts a host at 127.0.0.1 without our package. The host stops at the end of the test.
func Start(t testing.TB, hostname string) *Host {
	t.Helper()
	h := &Host{
		Server: remotetest.Start(t), Hostname: hostname, Arch: "amd64", Files: map[string]string{}, Modes: map[string]string{},
		Units: map[string]*Unit{onhost.AgentService: {}, onhost.ControllerService: {}},
		Fails: map[string]string{}, BrokenVersions: map[string]bool{}, journal: map[string][]string{},
	}
	h.Lock()
	defer h.Unlock()
	h.Run = h.run
	return h
}

// Target returns root@IP:PORT.
func (h *Host) Target() string { return "root@" + h.Address() }

// AddToKnownHosts adds the host's key to known_hosts in a home folder.
func (h *Host) AddToKnownHosts(t testing.TB, home string) {
	t.Helper()
	file := filepath.Join(home, ".ssh", "known_hosts")
	err := os.MkdirAll(filepath.Dir(file), 0o700)
	var known *os.File
	if err == nil {
		known, err = os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	}
	if err == nil {
		_, err = fmt.Fprintln(known, knownhosts.Line([]string{h.Address()}, h.HostKey()))
		_ = known.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// PowerOff powers the host off.
func (h *Host) PowerOff() {
	h.Lock()
	h.Off = true
	h.Unlock()
	h.Stop()
}

// Deb returns the contents of the fake package of a version.
func Deb(version string) string { return "!<arch>\nhomelab " + version }

// Current is the version of the package whose programs have the version of the hlctl under test.
const Current = "1.3.0"

// ProgramVersion returns the version that the programs of a package report.
func ProgramVersion(packageVersion string) string {
	if packageVersion == Current {
		return version.String()
	}
	return "v" + packageVersion
}

// InstallAgent installs the package of a version, and starts an agent with the host's name.
func (h *Host) InstallAgent(version string) {
	h.Lock()
	defer h.Unlock()
	packagePath := onhost.PackagePath(version)
	h.Files[packagePath] = Deb(version)
	_, _ = h.dpkg("--install", packagePath)
	h.done = nil
	h.Files[onhost.AgentConfig] = "name: " + h.Hostname + "\n"
	h.Files["/var/lib/hl-agent/ssh_key"] = "a key"
	*h.Units[onhost.AgentService] = Unit{Active: true, Enabled: true}
}

// InstallController configures and starts a controller on the host.
func (h *Host) InstallController(name string) {
	h.Lock()
	defer h.Unlock()
	h.Files[onhost.ControllerConfig] = "name: " + name + "\nadvertise: 127.0.0.1\n"
	*h.Units[onhost.ControllerService] = Unit{Active: true, Enabled: true}
}

// Daemon is one of our daemons as its peers see it. Version is empty unless the daemon runs. Serial is that of its certificate.
type Daemon struct{ Name, Serial, Version string }

// Daemon returns the daemon of a service.
func (h *Host) Daemon(service string) (d Daemon) {
	h.Lock()
	defer h.Unlock()
	role := strings.TrimSuffix(strings.TrimPrefix(service, "hl-"), ".service")
	_ = yaml.Unmarshal([]byte(h.Files["/etc/homelab/"+role+".yaml"]), &d)
	if cert, _ := onhost.ParseCertificate(h.Files[stateDir(role)+role+".crt"]); cert != nil {
		d.Serial = pki.Serial(cert)
	}
	if h.Units[service].Active && !h.Off {
		d.Version = ProgramVersion(h.Installed)
	}
	return d
}

// TakeMutatingCalls returns the mutating commands that ran since its last call.
func (h *Host) TakeMutatingCalls() (list []string) {
	h.Lock()
	defer h.Unlock()
	readOnly := []string{
		"hostname", "dpkg --print-architecture", "dpkg --compare-versions", "dpkg-deb", "dpkg-query", "pveversion", "sh -c command -v qm",
		"systemctl show", "systemctl is-active", "systemctl --version", "cat", "ls", "sha256sum", "journalctl", "test", "/usr/sbin/hl-agent version", "/usr/sbin/hl-agent ports",
	}
	for _, argv := range h.Calls {
		line := strings.Join(argv, " ")
		if !slices.ContainsFunc(readOnly, func(l string) bool { return strings.HasPrefix(line, l) }) {
			list = append(list, line)
		}
	}
	h.Calls = nil
	return list
}

// TakePackageChanges returns what happened to the package since its last call, including whether daemons were disabled or stopped.
func (h *Host) TakePackageChanges() string {
	h.Lock()
	defer h.Unlock()
	text := strings.Join(h.done, ", ")
	h.done = nil
	return text
}

// DumpCallsAndFiles returns all commands that the host received, and the contents of all its files.
func (h *Host) DumpCallsAndFiles() string {
	h.Lock()
	defer h.Unlock()
	return fmt.Sprint(h.Calls, h.Files)
}

func (h *Host) run(c remotetest.Command) int {
	argv, err := commandWords(c)
	if err != nil {
		fmt.Fprintln(c.Stderr, err)
		return 1
	}
	if h.Before != nil {
		h.Before(argv)
	}

	var input []byte
	if argv[0] == "put" || slices.Contains(argv, "enrol") {
		if input, err = io.ReadAll(c.Stdin); err != nil {
			return 1
		}
	}

	h.Lock()
	h.Calls = append(h.Calls, argv)
	line := strings.Join(argv, " ")
	cut := h.DisconnectAt != "" && strings.HasPrefix(line, h.DisconnectAt)
	out, err := h.answer(line, argv, string(input))
	if _, _, size, ok := c.ParsePut(); ok && err == nil && fmt.Sprint(len(input)) == size {
		h.Files[argv[1]] = string(input)
		h.Modes[argv[1]] = argv[2]
	} else if ok {
		err = exitError{1, "it is not all of it"}
	}
	h.Unlock()

	if cut {
		h.CloseConnections()
	}
	fmt.Fprint(c.Stdout, out)
	if err == nil {
		return 0
	}

	var f exitError
	if !errors.As(err, &f) {
		f = exitError{1, err.Error()}
	}
	to := c.Stderr
	if argv[0] == "dpkg" {
		to = c.Stdout // into its log, which is shown
	}
	fmt.Fprintln(to, f.text)
	return f.code
}

// exitError is a program's failure with an exit code other than 1.
type exitError struct {
	code int
	text string
}

func (f exitError) Error() string { return f.text }

// commandWords returns a command line in the form of Calls. It returns an error for a command that depends on the host's locale, and for
// a dpkg that would not survive a lost connection.
func commandWords(c remotetest.Command) ([]string, error) {
	if file, mode, _, ok := c.ParsePut(); ok {
		return []string{"put", file, mode}, nil
	}

	argv := c.Argv
	script := onhost.DpkgArgv()
	if len(argv) < 3 || argv[0] != "env" || argv[1] != "LC_ALL=C" {
		return nil, fmt.Errorf("it speaks another language: %q", argv)
	}

	argv = argv[2:]
	if len(argv) > len(script) && slices.Equal(argv[:len(script)], script) {
		return argv[len(script)-1:], nil
	}
	if argv[0] == "dpkg" && argv[1] != "--print-architecture" && argv[1] != "--compare-versions" {
		return nil, fmt.Errorf("it would leave half a package: %q", argv)
	}
	return argv, nil
}

func (h *Host) answer(line string, argv []string, input string) (string, error) {
	for first, text := range h.Fails {
		if strings.HasPrefix(line, first) && argv[0] == "dpkg" {
			return "", exitError{2, text}
		} else if strings.HasPrefix(line, first) {
			return "", exitError{1, text}
		}
	}
	if slices.Contains(h.Missing, argv[0]) || slices.Contains(h.Missing, strings.TrimPrefix(line, "sh -c command -v ")) {
		return "", exitError{127, "env: '" + argv[0] + "': No such file or directory"}
	}
	return h.runProgram(line, argv, input)
}
