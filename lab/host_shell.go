package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/lab/guest/apt"
	"github.com/homeiac/homelab/lab/guest/shell"
	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/lab/guest/tree"
	"github.com/homeiac/homelab/lab/pve/node"
)

// hostShell is a host's /bin/sh. It is the shell of the guests on the host's root, so a script reaches no program or
// file of the real machine.
type hostShell struct {
	path string // DIR/hosts/NAME/root/bin/sh
	node *node.Node
	apt  apt.System
}

// hostTools is the folder of a host's simulated tools. /usr/bin has Proxmox's programs, which are real files.
const hostTools = "/usr/local/bin"

// runHostShell runs the script of sh -c, or of standard input, and returns its exit code.
func runHostShell(argv []string, stdin io.Reader, stdout, stderr io.Writer) int {
	s, err := openHostShell(argv[0])
	if err != nil {
		fmt.Fprintf(stderr, "%s: no simulated host: %v\n", argv[0], err)
		return 127
	}
	p := shell.Login(shell.Root)
	p.Stdin, p.Stdout, p.Stderr = stdin, stdout, stderr
	return s.Exec(context.Background(), p, append([]string{"sh"}, argv[1:]...))
}

func openHostShell(path string) (*shell.Shell, error) {
	n, err := node.Open(filepath.Join(path, "../../.."))
	if err != nil {
		return nil, err
	}
	if n.Config().Own {
		return nil, errors.New("it is a machine, with a shell of its own")
	}
	t, err := tree.Open(n.Path())
	if err != nil {
		return nil, err
	}

	h := hostShell{path: path, node: n, apt: apt.System{
		Distribution: apt.Proxmox, FS: t.AsRoot(), LabDir: n.Config().LabDir, Name: n.Config().Name,
		Wait: func(ctx context.Context, _ string, d time.Duration) { sleep.For(ctx, d) },
	}}
	s := shell.New(t)
	s.Add(h.apt.Tools())
	s.Add(map[string]shell.Tool{
		"uname": h.uname, "dkms": h.dkms, "corosync-quorumtool": h.quorumtool, "systemctl": h.systemctl, "systemd-run": h.systemdRun,
		"journalctl": h.journalctl, "pveversion": h.pveversion,
	})
	return s, h.placeTools(s.Tools())
}

// placeTools writes the files of the tools, at a host's first script.
func (h hostShell) placeTools(names []string) error {
	unlock, err := node.LockFile(h.node.OutsidePath(".tools.lock"))
	if err != nil {
		return err
	}
	defer unlock()
	if there, _ := os.ReadDir(h.node.Path(hostTools)); len(there) >= len(names) {
		return nil
	}
	err = os.MkdirAll(h.node.Path(hostTools), 0o755)
	for _, name := range names {
		err = errors.Join(err, os.WriteFile(h.node.Path(hostTools, name), shell.StandIn(name), 0o755))
	}
	return err
}

func joinedArgs(c *shell.Call) string { return strings.Join(c.Argv[1:], " ") }

func (h hostShell) uname(_ context.Context, c *shell.Call) int {
	if joinedArgs(c) != "-r" {
		return c.Refuse("anything but -r")
	}
	c.Printf("%s\n", h.node.Kernel())
	return 0
}

func (h hostShell) dkms(_ context.Context, c *shell.Call) int {
	return h.apt.DKMS(c, h.node.Kernel())
}

func (h hostShell) quorumtool(_ context.Context, c *shell.Call) int {
	cluster, err := node.ReadClusterState(h.node.Pmxcfs())
	switch {
	case joinedArgs(c) != "-s":
		return c.Refuse("anything but -s")
	case err != nil:
		return c.Fail("%v", err)
	case cluster.Cluster == "" || !h.node.RunsCorosync():
		fmt.Fprintln(c.Stderr, "Cannot initialize CMAP service")
		return 1
	}

	var members []string
	for i, n := range cluster.Nodes {
		if n.Name == h.node.Config().NodeName {
			members = append(members, fmt.Sprintf("%10d %10d %s (local)\n", i+1, 1, n.Name))
		} else if n.Online {
			members = append(members, fmt.Sprintf("%10d %10d %s\n", i+1, 1, n.Name))
		}
	}

	needed := len(cluster.Nodes)/2 + 1
	blocked := ""
	flags := "Quorate"
	code := 0
	if len(members) < needed {
		blocked = "Activity blocked"
		flags = ""
		code = 2
	}

	c.Printf("Votequorum information\n----------------------\nExpected votes:   %[1]d\nHighest expected: %[1]d\nTotal votes:      %d\nQuorum:           %d %s\nFlags:            %s\n\n",
		len(cluster.Nodes), len(members), needed, blocked, flags)
	c.Printf("Membership information\n----------------------\n    Nodeid      Votes Name\n%s", strings.Join(members, ""))
	return code
}

// withUnit calls do with the locked file of a transient unit, or with nil while the unit's process holds that lock.
func (h hostShell) withUnit(name string, do func(lock *os.File) error) error {
	unlock, err := node.LockFile(h.node.OutsidePath(".units.lock")) // or another caller would look like the unit
	if err != nil {
		return err
	}
	defer unlock()
	f, err := os.OpenFile(h.node.Path("run", filepath.Base(name)+".lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return do(nil)
	}
	return do(f)
}

func (h hostShell) systemdRun(_ context.Context, c *shell.Call) int {
	name, command, ok := system.TransientUnit(c.Argv)
	if !ok {
		return c.Refuse("anything but --quiet --collect --unit=NAME COMMAND")
	}

	err := h.withUnit(name, func(lock *os.File) error {
		if lock == nil {
			return fmt.Errorf("unit %s was already loaded or has a fragment file", name)
		}
		cmd := exec.Command(h.path, "-c", sh.Line(command))
		cmd.ExtraFiles = []*os.File{lock}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		return cmd.Start()
	})
	if err != nil {
		return c.Fail("%v", err)
	}
	return 0
}

func (h hostShell) systemctl(_ context.Context, c *shell.Call) int {
	state := "running"
	code := 0
	var err error
	switch unit, asksForUnit := strings.CutPrefix(joinedArgs(c), "is-active "); {
	case asksForUnit:
		err = h.withUnit(unit+".service", func(lock *os.File) error {
			state = "active"
			if lock != nil {
				state = "inactive"
				code = 3
			}
			return nil
		})
	case joinedArgs(c) == "is-system-running":
		if exists(h.node.Path(shutdownFile)) {
			state = "stopping"
			code = 1
		}
	case joinedArgs(c) == "reboot":
		if err := os.WriteFile(h.node.Path(shutdownFile), nil, 0o644); err != nil {
			return c.Fail("%v", err)
		}
		return 0
	default:
		return c.Refuse(joinedArgs(c))
	}
	if err != nil {
		return c.Fail("%v", err)
	}

	c.Printf("%s\n", state)
	return code
}

// journalctl prints the whole log of one of homelab's daemons. The controllers of a lab count as running on every host.
func (h hostShell) journalctl(_ context.Context, c *shell.Call) int {
	pattern, known := map[string]string{"hl-agent": "agent-" + h.node.Config().Name, "hl-controller": "controller-*"}[c.Argv[len(c.Argv)-1]]
	if !known {
		return c.Refuse("this unit")
	}

	files, _ := filepath.Glob(filepath.Join(h.node.Config().LabDir, "log", pattern+".log"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		c.Printf("%s", text)
	}
	return 0
}

// pveversion runs the lab's program of that name.
func (h hostShell) pveversion(ctx context.Context, c *shell.Call) int {
	text, err := exec.CommandContext(ctx, h.node.Path("usr/bin/pveversion"), c.Argv[1:]...).CombinedOutput()
	c.Printf("%s", text)
	if err != nil {
		return 1
	}
	return 0
}
