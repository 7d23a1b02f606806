package pve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/qm"
)

// program is one call of qm, pvesm, pvesh or pveversion.
type program struct {
	*qm.VMs
	synopsis string // of the command, for failed parameters
}

// pveversion implements the program of that name.
func (r *program) pveversion(args []string) error {
	if slices.Equal(args, []string{"-v"}) { // only two of its packages
		r.Printf("pve-manager: %[1]s (running version: %[1]s/%s)\npve-qemu-kvm: 10.0.2-4\n", r.Config().PVEVersion, repoID)
		return nil
	}
	if len(args) > 0 {
		return fail.NotSimulated("pveversion %s", strings.Join(args, " "))
	}
	r.Printf("pve-manager/%s/%s (running kernel: %s)\n", r.Config().PVEVersion, repoID, r.Kernel())
	return nil
}

// IsProgram reports whether Main simulates a program of that name.
func IsProgram(name string) bool {
	switch name {
	case "qm", "pvesm", "pvesh", "pveversion", "vzdump", "qmrestore", "lvs", "lvchange", "zfs", "zpool", "smartctl", "qemu-img":
		return true
	}
	return false
}

// Main is the entry of the simulated programs. argv[0] is the program's path
// on the host, DIR/hosts/NAME/root/usr/sbin/qm and the like: nothing else says
// which host it is. It returns the exit code.
func Main(argv []string, stdin io.Reader, stdout, stderr io.Writer) int {
	// Proxmox's worker processes go on when the reader of their output ends, or the
	// session that started them.
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	go func() {
		if _, ok := <-stop; ok {
			cancel(node.ErrInterrupted)
		}
	}()

	dir, err := hostOf(argv[0])
	if err != nil {
		fmt.Fprintf(stderr, "%s: %v\n", argv[0], err)
		return 127
	}
	h, err := Open(dir)
	if err != nil {
		fmt.Fprintf(stderr, "%s: no simulated host: %v\n", argv[0], err)
		return 127
	}

	modules := os.Getenv(node.Modules)
	_ = os.Unsetenv(node.Modules) // it is the lab's, not the program's
	if modules == "load" {
		return h.simulateModuleLoad(ctx)
	}
	h.loaded = modules == "loaded"
	return h.Run(ctx, argv, stdin, stdout, stderr)
}

// hostOf finds the host's folder above the program's path.
func hostOf(program string) (string, error) {
	if !strings.Contains(program, "/") {
		path, err := exec.LookPath(program)
		if err != nil {
			return "", err
		}
		program = path
	}
	abs, err := filepath.Abs(program)
	if err != nil {
		return "", err
	}

	for d := filepath.Dir(abs); d != "/"; d = filepath.Dir(d) {
		if filepath.Base(d) == "root" {
			if _, err := os.Stat(filepath.Join(filepath.Dir(d), "host.json")); err == nil {
				return filepath.Dir(d), nil
			}
		}
	}
	if own, err := os.Readlink(disk.OwnHost); err == nil {
		return own, nil
	}
	return "", errors.New("does not lie on a simulated host")
}

// errorMessage returns what the program says of an error: with the usage of the command where
// a parameter was wrong.
func (r *program) errorMessage(err error) string {
	text := err.Error()
	if _, ok := errors.AsType[*fail.BadParams](err); ok {
		text += r.synopsis
	}
	return strings.TrimSuffix(text, "\n") + "\n"
}

func (r *program) dispatch(name string, args []string) error {
	if name == "pveversion" {
		return r.pveversion(args)
	}
	if !r.IsPmxcfsMounted() {
		return fail.With(111, "%s", ipcRefused("Connection refused"))
	}
	if err := node.Refresh(r.Pmxcfs()); err != nil {
		return fmt.Errorf("lab: %w", err)
	}

	switch name {
	case "qm":
		return r.runSubcommand("qm", qmUsage, r.Commands(), args)
	case "pvesm":
		return r.runSubcommand("pvesm", pvesmUsage, r.PvesmCommands(), args)
	case "pvesh":
		return r.pvesh(args)
	case "vzdump":
		r.synopsis = "vzdump {<vmid>} [OPTIONS]"
		return r.parseAndRun(name, r.Vzdump, args)
	case "qmrestore":
		return r.parseAndRun(name, r.RestoreArchive, args)
	}
	return fail.NotSimulated("the program %s", name)
}

// ipcRefused returns what every program says when pmxcfs does not answer.
func ipcRefused(why string) string {
	var b strings.Builder
	for i := 1; i <= 3; i++ {
		fmt.Fprintf(&b, "ipcc_send_rec[%d] failed: %s\n", i, why)
	}
	return b.String() + "Unable to load access control list: " + why
}

// secretOptions are never written to calls.jsonl.
var secretOptions = []string{"cipassword", "password", "content"}

// logCall appends one line to DIR/calls.jsonl, in a single write.
func (h *Host) logCall(argv []string, begin time.Time, code int) {
	type call struct {
		Time        time.Time `json:"time"`
		Host        string    `json:"host"`
		Argv        []string  `json:"argv"`
		Environment []string  `json:"environment"`
		Exit        int       `json:"exit"`
		WallMS      int64     `json:"wall_ms"`
		PID         int       `json:"pid"`
		// Loaded is a program whose modules another process had loaded.
		Loaded bool `json:"loaded,omitempty"`
	}

	env := os.Environ()
	if env == nil {
		env = []string{}
	}
	h.AppendLine("calls.jsonl", call{
		Time: begin.UTC(), Host: h.Config().Name, Argv: maskSecrets(argv), Environment: env, Exit: code,
		WallMS: h.Now().Sub(begin).Milliseconds(), PID: os.Getpid(), Loaded: h.loaded,
	})
}

func maskSecrets(argv []string) []string {
	masked := slices.Clone(argv)
	for i, a := range masked {
		if !strings.HasPrefix(a, "-") {
			continue
		}
		name, _, withValue := strings.Cut(strings.TrimLeft(a, "-"), "=")
		if !slices.Contains(secretOptions, name) {
			continue
		}

		if withValue {
			masked[i] = "--" + name + "=***"
		} else if i+1 < len(masked) {
			masked[i+1] = "***"
		}
	}
	return masked
}
