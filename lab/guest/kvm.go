// Package guest is the lab's kvm: the process of a running virtual machine.
//
// KVM provides the pid file, the monitor socket and the guest agent's channel. The guest OS runs in a child
// process, so a pause is SIGSTOP, and a reset or power loss is SIGKILL. The child dies with the kvm process. A
// VM whose boot disk lacks the lab's guest OS runs without a child.
package guest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/lab/guest/qmp"
)

// guestOSArg is the first argument of the child that is the guest OS.
const guestOSArg = "guest-os"

// IsOS reports whether a process with these arguments is the guest OS of a VM.
func IsOS(argv []string, vmid string) bool {
	return len(argv) == 3 && argv[1] == guestOSArg && argv[2] == vmid
}

// KVM runs the VM that argv describes until QMP or a signal stops it, and returns the exit code. argv[0] is ROOT/usr/bin/kvm,
// and all other paths are relative to that root of the host. The caller must detach the process.
func KVM(argv []string) int {
	if len(argv) > 1 && argv[1] == guestOSArg {
		return runGuestOS()
	}
	c, err := parseKVMCommand(argv)
	if err != nil {
		fmt.Fprintln(os.Stderr, "kvm:", err)
		return 1
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	signal.Ignore(syscall.SIGHUP)
	if err := runVM(ctx, c, argv[0]); err != nil {
		fmt.Fprintln(os.Stderr, "kvm:", err)
		return 1
	}
	return 0
}

// runVM runs the machine until it stops.
func runVM(ctx context.Context, c *command, program string) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	v := &vm{c: c, program: program, quit: quit, status: "running"}
	disk, err := v.bootDisk()
	if err != nil {
		return err
	}
	v.disk = disk

	g, ctx := errgroup.WithContext(ctx)
	if c.qga != "" {
		l, err := listenUnix(filepath.Join(c.root, c.qga))
		if err != nil {
			return err
		}
		defer l.Close()
		g.Go(func() error { return v.relayGuestAgent(ctx, l) })
	}

	if c.serial != "" {
		l, err := listenUnix(filepath.Join(c.root, c.serial))
		if err != nil {
			return err
		}
		defer l.Close()
		go v.serial.serve(l, disk != nil)
	}

	if c.prelaunch {
		v.status = "prelaunch"
	} else if err := v.powerOn(); err != nil {
		return err
	}
	defer v.powerOff()

	// The pid file comes before the monitor answers, as qm start looks for both.
	pidFile := filepath.Join(c.root, c.pidFile)
	if err := os.WriteFile(pidFile, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o600); err != nil {
		return err
	}
	defer os.Remove(pidFile) // QEMU removes its own pid file

	if c.qmp != "" {
		l, err := listenUnix(filepath.Join(c.root, c.qmp))
		if err != nil {
			return err
		}
		defer l.Close()
		v.monitor = &qmp.Server{VM: v, Name: c.name, UUID: c.uuid}
		g.Go(func() error { return v.monitor.Serve(ctx, l) })
	}

	g.Go(func() error { v.watchDisks(ctx); return nil })
	return g.Wait()
}

// socketMax is the longest socket path that is bound as it is; the system's own
// limit is 107 bytes.
const socketMax = 100

// listenUnix binds a unix socket, also at a long path, replacing what is there.
func listenUnix(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if len(path) <= socketMax {
		return net.Listen("unix", path)
	}

	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	l, err := net.Listen("unix", fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
	if err != nil {
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // the bound name is gone with dir
	return &longListener{Listener: l, path: path}, nil
}

// longListener removes its socket under the path that it was asked for.
type longListener struct {
	net.Listener
	path string
	once sync.Once
}

// Close closes the listener and removes its socket.
func (l *longListener) Close() error {
	err := l.Listener.Close()
	l.once.Do(func() { err = errors.Join(err, os.Remove(l.path)) })
	return err
}

// relayGuestAgent connects one client of the guest-agent socket at a time with the guest.
// Without a guest what it sends is lost.
func (v *vm) relayGuestAgent(ctx context.Context, l net.Listener) error {
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}

		v.mu.Lock()
		v.agentClient = conn
		v.mu.Unlock()
		stopConn := context.AfterFunc(ctx, func() { conn.Close() })

		buf := make([]byte, 64<<10)
		for {
			n, err := conn.Read(buf)
			if n > 0 {
				v.sendToGuestAgent(buf[:n])
			}
			if err != nil {
				break
			}
		}

		stopConn()
		v.mu.Lock()
		v.agentClient = nil
		v.mu.Unlock()
		conn.Close()
	}
}

// sendToGuestAgent writes bytes to the guest agent's channel.
func (v *vm) sendToGuestAgent(b []byte) {
	v.mu.Lock()
	ch := v.channel
	v.mu.Unlock()
	if ch != nil {
		_, _ = ch.Write(b) // fails if the guest has just exited
	}
}

// relayFromGuestAgent forwards the guest agent's output to the client, if one is connected.
func (v *vm) relayFromGuestAgent(ch io.Reader) {
	buf := make([]byte, 64<<10)
	for {
		n, err := ch.Read(buf)
		if n > 0 {
			v.mu.Lock()
			conn := v.agentClient
			v.mu.Unlock()
			if conn != nil {
				_, _ = conn.Write(buf[:n])
			}
		}
		if err != nil {
			return
		}
	}
}
