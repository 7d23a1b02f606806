// Package discover inspects a Proxmox VE host that has no agent yet: its bridges, storages, size and guests. It
// runs only read-only programs on the host, and nothing in a guest.
//
// The host's output is treated as hostile: each text in a Host has the form that its comment names, or is plain
// ASCII. Package firstspec turns the result into a Spec.
package discover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/internal/pveparse"
)

// Shell is a root shell on a host. Run returns a *remote.ExitError if the program failed. All other errors come
// from the connection.
type Shell interface {
	Run(ctx context.Context, stdin io.Reader, argv ...string) (stdout []byte, err error)
}

// The commands that run on every host. If ip is missing or cannot print JSON, the networks come from the host's
// configuration only.
var (
	version   = []string{"pvesh", "get", "/version", "--output-format", "json"}
	members   = []string{"cat", "/etc/pve/.members"}
	status    = []string{"pvesh", "get", "/nodes/localhost/status", "--output-format", "json"}
	network   = []string{"pvesh", "get", "/nodes/localhost/network", "--output-format", "json"}
	storage   = []string{"pvesh", "get", "/nodes/localhost/storage", "--output-format", "json"}
	resources = []string{"pvesh", "get", "/cluster/resources", "--type", "vm", "--output-format", "json"}
	addresses = []string{"ip", "-j", "addr"}
	routes    = []string{"ip", "-j", "route", "show", "default"}
	neighbors = []string{"ip", "-j", "neigh"}
	vnets     = []string{"cat", pveparse.VNetsFile}
)

// guestFile returns the command that prints a guest's configuration on its host.
func guestFile(kind string, vmid int) []string {
	return []string{"cat", "/etc/pve/" + kind + "/" + strconv.Itoa(vmid) + ".conf"}
}

const (
	// commandTimeout bounds one program. Proxmox waits for a network storage that does not answer.
	commandTimeout = 60 * time.Second
	// maxOutput is the size in bytes at which the shell truncates a program's output.
	maxOutput = 4 << 20
	// maxGuests bounds the VMs and containers of one host.
	maxGuests     = 2000
	parallelReads = 4
)

// Outputs holds the output of each program, by command line.
type Outputs map[string][]byte

func line(argv []string) string { return strings.Join(argv, " ") }

// Look runs the commands on a host, and parses their output. The caller must add the host's name to errors.
func Look(ctx context.Context, shell Shell) (*Host, error) {
	out := Outputs{}
	if err := ask(ctx, shell, out, version); err != nil {
		return nil, noProxmox(err)
	}
	for _, argv := range [][]string{members, status, network, storage, resources} {
		if err := ask(ctx, shell, out, argv); err != nil {
			return nil, err
		}
	}
	for _, argv := range [][]string{addresses, routes, neighbors, vnets} {
		if err := ask(ctx, shell, out, argv); err != nil && exitCode(err) < 0 {
			return nil, err
		}
	}
	files, err := out.files()
	if err != nil {
		return nil, err
	}
	texts := make([][]byte, len(files))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for i, argv := range files {
		g.Go(func() error {
			one := Outputs{}
			// The guest may have been destroyed meanwhile.
			if err := ask(gctx, shell, one, argv); err != nil && exitCode(err) < 0 {
				return err
			}
			texts[i] = one[line(argv)]
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for i, argv := range files {
		if texts[i] != nil {
			out[line(argv)] = texts[i]
		}
	}
	return Read(out)
}

func ask(ctx context.Context, shell Shell, out Outputs, argv []string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	said, err := shell.Run(ctx, nil, argv...)
	switch {
	case err != nil:
		return &failedError{line(argv), err}
	case len(said) >= maxOutput:
		return fmt.Errorf("%s: its output is larger than %d MiB", line(argv), maxOutput>>20)
	}
	out[line(argv)] = said
	return nil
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
		text += "\n  " + Plain(l)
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

// noProxmox explains a failure of the first program.
func noProxmox(err error) error {
	switch exitCode(err) {
	case 126, 127: // no such program
		return errors.New("it is not a Proxmox VE host: pvesh is missing")
	case 111: // the exit code of all Proxmox programs while /etc/pve is not mounted
		return fmt.Errorf("%w\n  its /etc/pve is not mounted: systemctl status pve-cluster", err)
	}
	return err
}
