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

// proxyOf returns the program through which the SSH configuration reaches a host
// (ProxyJump, ProxyCommand), or nil. file is the configuration file for the hosts in
// between, empty for ssh's own choice.
func proxyOf(s settings, file string, tokens *strings.Replacer) ([]string, error) {
	if hops := s.get("proxyjump"); hops != "" {
		argv := []string{"ssh"}
		if file != "" {
			argv = append(argv, "-F", file)
		}
		last := hops
		if i := strings.LastIndexByte(hops, ','); i >= 0 {
			argv, last = append(argv, "-J", hops[:i]), hops[i+1:]
		}
		if !strings.HasPrefix(last, "ssh://") {
			last = "ssh://" + last // so that it may have a port
		}
		return append(argv, "-W", tokens.Replace("[%h]:%p"), "--", last), nil
	}
	command := s.get("proxycommand")
	if command == "" {
		return nil, nil
	}
	if strings.EqualFold(s.get("proxyusefdpass"), "yes") {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "the SSH configuration reaches it by %q with ProxyUseFdpass, which hlctl does not support; ignore the configuration with --ssh-config %s", command, NoConfig)
	}
	// As ssh does it, so that the program itself gets the signal at the end.
	return []string{cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-c", "exec " + tokens.Replace(command)}, nil
}

// proxied is a connection through a program.
type proxied struct {
	net.Conn
	program *exec.Cmd
}

// Close ends the program too: some do not end with their input.
func (c *proxied) Close() error {
	err := c.Conn.Close()
	_ = c.program.Process.Signal(syscall.SIGHUP) // it may have ended
	return err
}

// connectThrough starts the program with one end of a socket as its input and output. It
// asks and tells people what it has to by itself.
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
	ours, theirs := os.NewFile(uintptr(pair[0]), "proxy"), os.NewFile(uintptr(pair[1]), "proxy")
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
	go func() { _ = cmd.Wait() }() // what it has to say is in its stderr
	return &proxied{conn, cmd}, nil
}
