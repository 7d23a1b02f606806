//go:build kubernetes

package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sync/errgroup"
)

// nodeProcess is a running server or agent. As in k3s, which is one process, all parts stop when one part stops.
type nodeProcess struct {
	config
	ca    authority
	parts *errgroup.Group
}

// runNode starts a node's parts, tells systemd that it is ready, and waits for their end.
func runNode(ctx context.Context, c config, start func(*nodeProcess, context.Context) error) error {
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error {
		if err := start(&nodeProcess{config: c, parts: parts}, ctx); err != nil {
			return err
		}
		_, err := daemon.SdNotify(false, daemon.SdNotifyReady)
		return err
	})
	return parts.Wait()
}

// command returns a program that dies with the stand-in. It cannot notify systemd in the stand-in's place.
func command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	// Fewer garbage collections make five nodes fit on two cores.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GOGC=300"}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// spawn runs a program as a part of the node.
func (m *nodeProcess) spawn(ctx context.Context, program string, args ...string) {
	m.parts.Go(func() error {
		if err := command(ctx, program, args...).Run(); err != nil {
			return fmt.Errorf("%s exited: %w", program, err)
		}
		return fmt.Errorf("%s exited", program)
	})
}

// retry repeats try each second, until it succeeds or ctx ends. It logs each new error.
func retry(ctx context.Context, what string, try func() error) error {
	last := ""
	for {
		err := try()
		if err == nil {
			return nil
		}
		if err.Error() != last {
			last = err.Error()
			log.Printf("%s: %s", what, last)
		}
		if !pause(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// pause waits, and returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
