package discover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Shell is a root shell on a host. Run returns a *remote.ExitError if the program failed. All other errors come
// from the connection.
type Shell interface {
	Run(ctx context.Context, stdin io.Reader, argv ...string) (stdout []byte, err error)
}

// maxOutput is the size in bytes at which the shell truncates a program's output.
const maxOutput = 4 << 20

// Inspect inspects the shell's own host. The caller must add the host's name to errors.
func Inspect(ctx context.Context, shell Shell) (*Host, error) {
	from := shellSource{shell}
	out, local, err := askCluster(ctx, from)
	if err != nil {
		return nil, noProxmoxError(err)
	}
	for _, t := range []topic{addresses, routes, neighbors} {
		// ip may be missing, or unable to print JSON.
		if out[t], err = from.run(ctx, strings.Fields(string(t))...); err != nil && exitCode(err) < 0 {
			return nil, err
		}
	}
	return inspectNode(ctx, from, local, out)
}

// ClusterByShell inspects all nodes of the shell's Proxmox cluster. pvesh reaches the other nodes over the
// cluster's own SSH keys, so no certificate is involved.
func ClusterByShell(ctx context.Context, shell Shell) (*Cluster, error) {
	c, err := inspectCluster(ctx, shellSource{shell}, Hidden{})
	return c, noProxmoxError(err)
}

type shellSource struct{ shell Shell }

func (s shellSource) get(ctx context.Context, path string) ([]byte, error) {
	path, query, _ := strings.Cut(path, "?")
	argv := []string{"pvesh", "get", path}
	if key, value, ok := strings.Cut(query, "="); ok {
		argv = append(argv, "--"+key, value)
	}
	return s.run(ctx, append(argv, "--output-format", "json")...)
}

// config reads the file itself, because pvesh needs a second for each guest.
func (s shellSource) config(ctx context.Context, guest resource) ([]byte, error) {
	folder := "qemu-server"
	if guest.Type == kindContainer {
		folder = "lxc"
	}
	text, err := s.run(ctx, "cat", fmt.Sprintf("/etc/pve/nodes/%s/%s/%d.conf", guest.Node, folder, guest.VMID))
	if exitCode(err) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "%w", err)
	}
	return text, err
}

func (s shellSource) run(ctx context.Context, argv ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	said, err := s.shell.Run(ctx, nil, argv...)
	switch line := strings.Join(argv, " "); {
	case err != nil:
		return nil, &failedError{line, err}
	case len(said) >= maxOutput:
		return nil, fmt.Errorf("%s: its output is larger than %d MiB", line, maxOutput>>20)
	}
	return said, nil
}

// failedError is a program that failed, or could not be run. Its text shows the program's output as plain ASCII.
type failedError struct {
	line  string
	cause error
}

func (e *failedError) Error() string {
	var exit *remote.ExitError
	if !errors.As(e.cause, &exit) {
		return e.line + ": " + e.cause.Error()
	}
	text := fmt.Sprintf("%s: exit %d", e.line, exit.Code)
	lines := strings.FieldsFunc(exit.Stderr, func(r rune) bool { return r == '\n' || r == '\r' })
	for _, l := range lines[:min(len(lines), 4)] {
		text += "\n  " + Sanitize(l)
	}
	return text
}

func (e *failedError) Unwrap() error { return e.cause }

// exitCode returns the exit code in an error, or -1 if the program is not known to have ended.
func exitCode(err error) int {
	var e *remote.ExitError
	if errors.As(err, &e) {
		return e.Code
	}
	return -1
}

// noProxmoxError explains a failure of the first program.
func noProxmoxError(err error) error {
	switch exitCode(err) {
	case 126, 127: // no such program
		return errors.New("not a Proxmox VE host: pvesh is missing")
	case 111: // the exit code of all Proxmox programs while /etc/pve is not mounted
		return fmt.Errorf("%w\n  /etc/pve is not mounted; on the host: systemctl status pve-cluster", err)
	}
	return err
}
