package onhost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/homeiac/homelab/cli/remote"
)

// The package's files and services on a host.
const (
	AgentConfig      = "/etc/homelab/agent.yaml"
	ControllerConfig = "/etc/homelab/controller.yaml"
	// AgentKey is where enrol creates the key of an agent that is not configured yet.
	AgentKey          = "/var/lib/hl-agent/agent.key"
	AgentService      = "hl-agent.service"
	ControllerService = "hl-controller.service"
)

const (
	// QueryTimeout bounds a short command. pveversion alone takes a second of CPU.
	QueryTimeout = 30 * time.Second
	// ServiceTimeout bounds a systemctl that waits until a service is ready, or until a stopping service has let its
	// qm finish.
	ServiceTimeout = 3 * time.Minute
	// journalLines is how many lines of its journal are shown when a daemon does not start.
	journalLines = 8
)

// Root runs programs on a host as root, with LC_ALL=C.
type Root struct {
	*remote.Host
	poll time.Duration // the retry interval for dpkg's lock; 0 means lockPoll
}

// RunWithTimeout runs a program with a timeout, and returns its trimmed output.
func (r Root) RunWithTimeout(ctx context.Context, timeout time.Duration, stdin io.Reader, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := r.Run(ctx, stdin, append([]string{"env", "LC_ALL=C"}, argv...)...)
	if exit, ok := errors.AsType[*remote.ExitError](err); ok {
		exit.Program = strings.Join(argv[:min(2, len(argv))], " ")
	}
	return strings.TrimSpace(string(out)), err
}

// Query runs a short command, with QueryTimeout as its timeout.
func (r Root) Query(ctx context.Context, argv ...string) (string, error) {
	return r.RunWithTimeout(ctx, QueryTimeout, nil, argv...)
}

// IsExitError reports whether a program ran and exited with an error. After any other error, the program's result is
// unknown.
func IsExitError(err error) bool {
	var exit *remote.ExitError
	return errors.As(err, &exit)
}

// ReadFile returns the contents of a file, or "" if the file does not exist.
func (r Root) ReadFile(ctx context.Context, file string) (string, error) {
	text, err := r.Query(ctx, "cat", "--", file)
	if isMissingFile(err) {
		return "", nil
	}
	return text, err
}

func isMissingFile(err error) bool {
	return IsExitError(err) && strings.Contains(err.Error(), "No such file or directory")
}

// Unit is the state of a systemd service.
type Unit struct{ Active, Enabled bool }

// UnitState returns the state of a service. A service that is not installed is neither active nor enabled.
func (r Root) UnitState(ctx context.Context, name string) (Unit, error) {
	out, err := r.Query(ctx, "systemctl", "show", "--property=ActiveState,UnitFileState", name)
	if err != nil {
		return Unit{}, err
	}
	lines := strings.Fields(out)
	return Unit{slices.Contains(lines, "ActiveState=active"), slices.Contains(lines, "UnitFileState=enabled")}, nil
}

// Journal returns the last lines of a service's journal as a suffix for an error, or "" if it cannot read them.
func (r Root) Journal(ctx context.Context, unit string) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), QueryTimeout)
	defer cancel()
	out, err := r.Query(ctx, "journalctl", "--unit="+unit, fmt.Sprintf("--lines=%d", journalLines), "--no-pager", "--quiet", "--output=short-iso")
	if err != nil || out == "" {
		return ""
	}
	return "\n    " + strings.ReplaceAll(replaceControlChars(out), "\n", "\n    ")
}

// WhyPortsClosed returns why Proxmox's firewall blocks our daemons at the host's address. It returns "" if the ports
// are open, or if the check fails.
func (r Root) WhyPortsClosed(ctx context.Context, address string) string {
	out, err := r.Query(context.WithoutCancel(ctx), "/usr/sbin/hl-agent", "ports", "--address", address)
	if err != nil {
		return ""
	}
	return replaceControlChars(out)
}

// replaceControlChars replaces the control characters that a terminal would obey.
func replaceControlChars(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

// InstalledPackage returns the installed version of our package. The version is empty if the package is absent, or only its
// configuration is left.
func (r Root) InstalledPackage(ctx context.Context) (version string, broken bool, err error) {
	out, err := r.Query(ctx, "dpkg-query", "--show", "--showformat=${db:Status-Status} ${Version}", "homelab")
	if IsExitError(err) {
		return "", false, nil
	}
	state, version, _ := strings.Cut(out, " ")
	switch {
	case err != nil:
		return "", false, err
	case state == "config-files" || state == "not-installed":
		return "", false, nil
	}
	return version, state != "installed", nil
}
