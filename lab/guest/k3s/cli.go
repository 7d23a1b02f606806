package k3s

import (
	"context"
	"fmt"
	"path"
	"strings"
	"sync"

	"github.com/homeiac/homelab/lab/guest/shell"
	"github.com/homeiac/homelab/lab/guest/system"
)

// SecondProcess is in the journal if k3s was started while another k3s ran in the same guest.
const SecondProcess = "another k3s process is running"

// Install adds k3s to a guest's shell: whatever file holds a stand-in binary is
// k3s, and kubectl when it is called by that name.
func Install(o *system.OS) {
	var running sync.Mutex
	o.Shell.AddProgram("hl-lab-k3s", func(ctx context.Context, c *shell.Call) int { return runCommand(ctx, c, o, &running) })
}

func runCommand(ctx context.Context, c *shell.Call, o *system.OS, running *sync.Mutex) int {
	args := c.Argv[1:]
	switch c.Name() {
	case "kubectl":
		return kubectl(ctx, c, o, args)
	case "crictl":
		return crictl(ctx, c, args)
	case "ctr":
		return c.Refuse("there are no images")
	}

	if len(args) == 0 {
		c.Printf("NAME:\n   k3s - Kubernetes, but small and simple\n\nUSAGE:\n   k3s [global options] command [command options] [arguments...]\n")
		return 0
	}

	switch args[0] {
	case "--version", "-v":
		c.Printf("k3s version %s (%s)\ngo version go1.26.0\n", c.Rest, commit)
		return 0
	case "server", "agent":
		if !running.TryLock() {
			return printUsageError(c, "%s: listen tcp 127.0.0.1:6444: bind: address already in use", SecondProcess)
		}
		defer running.Unlock()
		defer o.ShowProcess(ctx, "k3s-"+args[0])()
		return runDaemon(ctx, c, o, args[0], args[1:])
	case "kubectl":
		return kubectl(ctx, c, o, args[1:])
	case "crictl":
		return crictl(ctx, c, args[1:])
	case "token":
		return rotateToken(ctx, c, o, args[1:])
	case "etcd-snapshot":
		return snapshot(ctx, c, o, args[1:])
	}
	return c.Refuse("command " + strings.Join(args, " "))
}

// runDaemon runs a k3s server or agent. If it stops by itself, systemd sees a failure.
func runDaemon(ctx context.Context, c *shell.Call, o *system.OS, role string, args []string) int {
	p, err := newProcess(c, o, role, args)
	switch {
	case err != nil:
	case p.cfg.isEnabled("cluster-reset"):
		if err := p.clusterReset(ctx); err != nil {
			p.logf("error", "Shutdown request received: %v", err)
			p.logShutdown()
		}
		return 0 // also after an error, as in k3s
	case role == "server":
		err = p.serve(ctx)
	default:
		err = p.runAgent(ctx)
	}

	if ctx.Err() != nil {
		return 0 // SIGTERM is a clean end
	}
	if err != nil {
		p.logf("fatal", "%v", err)
		if role == "server" {
			p.logShutdown()
		}
	}
	return 1
}

// logShutdown logs what etcd does after the error that ends k3s.
func (p *process) logShutdown() {
	for _, text := range []string{"closing etcd server", "stopping serving peer traffic", "stopped serving peer traffic", "closed etcd server"} {
		fmt.Fprintf(p.out, "{\"level\":\"info\",\"msg\":%q}\n", text)
	}
}

// localProcess returns the process for a command that reads this server's files.
func localProcess(c *shell.Call, o *system.OS) *process {
	return &process{o: o, v: c.FS(), out: c.Stderr, version: c.Rest, name: strings.ToLower(o.Hostname()), addr: o.Address()}
}

func printUsageError(c *shell.Call, format string, a ...any) int {
	fmt.Fprintf(c.Stderr, format+"\n", a...)
	return 1
}

const snapshotDir = dataDir + "/server/db/snapshots"

func joinBaseName(dir, name string) string { return path.Join(dir, path.Base(name)) }
