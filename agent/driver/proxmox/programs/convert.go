package programs

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/human"
)

// Conversion describes the copy of a disk into a qcow2 file.
type Conversion struct {
	// From is the disk as QEMU names it. Its Format is never probed: a raw disk may begin like any other format.
	From, Format string
	// To is the file's path on the host, and MaxBytes the size that it may reach.
	To       string
	MaxBytes int64
}

// Convert runs qemu-img. Unlike Proxmox's programs, it ends with ctx and with the driver, because a partial copy is of no use.
func (r *Runner) Convert(ctx context.Context, c Conversion, report func(*homelabv1.Event)) error {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, r.host.Path("usr/bin/qemu-img"), "convert", "-f", c.Format, "-O", "qcow2", c.From, c.To)
	cmd.Env = environment
	cmd.Dir = "/"
	cmd.Stderr = &stderr

	ended := make(chan error, 1)
	go func() { ended <- runLimited(cmd, uint64(c.MaxBytes)) }()
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return errdefs.Errorf(errdefs.ErrUnavailable, "the copy was interrupted: %w", context.Cause(ctx))
		case <-tick.C:
			if file, err := os.Stat(r.host.Path(c.To)); err == nil {
				report(Progress("fetching", "copied "+human.Size(file.Size())+" of the template's disk", 0))
			}
		case err := <-ended:
			r.log.Info("ran", "program", "qemu-img", "args", strings.Join(cmd.Args[1:], " "), "error", err)
			if err == nil {
				return nil
			}
			return c.failure(fmt.Sprintf("%s (%v)", strings.TrimSpace(stderr.String()), err))
		}
	}
}

func (c Conversion) failure(reason string) error {
	if strings.Contains(strings.ToLower(reason), syscall.EFBIG.Error()) || strings.Contains(reason, syscall.SIGXFSZ.String()) {
		return errdefs.Errorf(errdefs.ErrRefused, "the template's disk has more data than the %s available on the image storage; free some space, or choose another storage",
			human.Size(c.MaxBytes))
	}
	return errdefs.Errorf(errdefs.ErrRefused, "copy the template's disk: %s", reason)
}

// runLimited runs a program that cannot make a file larger than maxBytes. A block device does not tell beforehand how much
// data it holds.
func runLimited(cmd *exec.Cmd, maxBytes uint64) error {
	runtime.LockOSThread() // Pdeathsig is sent when this thread ends
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := unix.Prlimit(cmd.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: maxBytes, Max: maxBytes}, nil); err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return fmt.Errorf("limit the file's size: %w", err)
	}
	return cmd.Wait()
}
