package remote

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/homeiac/homelab/internal/errdefs"
)

// proxyOf returns the command through which the SSH configuration reaches a host (ProxyJump, ProxyCommand), or nil.
// file is the configuration file for the jump hosts, or empty for ssh's default.
func proxyOf(s settings, file string, tokens *strings.Replacer) ([]string, error) {
	if hops := s.get("proxyjump"); hops != "" {
		argv := []string{"ssh"}
		if file != "" {
			argv = append(argv, "-F", file)
		}
		last := hops
		if before, after, ok := strings.CutLast(hops, ","); ok {
			argv = append(argv, "-J", before)
			last = after
		}
		if !strings.HasPrefix(last, "ssh://") {
			last = "ssh://" + last // only the URL form allows a port
		}
		return append(argv, "-W", tokens.Replace("[%h]:%p"), "--", last), nil
	}

	command := s.get("proxycommand")
	if command == "" {
		return nil, nil
	}
	if strings.EqualFold(s.get("proxyusefdpass"), "yes") {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "the SSH configuration connects through %q with ProxyUseFdpass, which hlctl does not support; ignore the configuration with --ssh-config %s", command, NoConfig)
	}
	// Use exec as ssh does, so that the program itself gets the signal on Close.
	return []string{cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-c", "exec " + tokens.Replace(command)}, nil
}

// proxiedConn is a connection through a program.
type proxiedConn struct {
	net.Conn
	program *exec.Cmd
}

// Close also signals the program, because some programs do not exit when their input ends.
func (c *proxiedConn) Close() error {
	err := c.Conn.Close()
	_ = c.program.Process.Signal(syscall.SIGHUP) // it may have ended
	return err
}

// connectThrough starts the program with one end of a socket pair as its input and output. The program talks to the
// user by itself.
func connectThrough(ctx context.Context, argv []string) (net.Conn, error) {
	syscall.ForkLock.RLock()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(pair[0])
		syscall.CloseOnExec(pair[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, fmt.Errorf("socketpair: %w", err)
	}

	ours := os.NewFile(uintptr(pair[0]), "proxy")
	theirs := os.NewFile(uintptr(pair[1]), "proxy")
	defer ours.Close() // FileConn has its own copy
	defer theirs.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err
	}

	cmd := exec.CommandContext(context.WithoutCancel(ctx), argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = theirs, theirs, os.Stderr
	if err := cmd.Start(); err != nil {
		_ = conn.Close()
		return nil, err
	}
	go func() { _ = cmd.Wait() }() // the program reports its errors on stderr
	return &proxiedConn{conn, cmd}, nil
}
