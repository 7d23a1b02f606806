package lab

import (
	"bufio"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// listenAddresses finds the addresses on which processes accept TCP connections.
func listenAddresses(of []int) ([]netip.AddrPort, error) {
	inodes := map[string]bool{}
	for _, pid := range of {
		fds, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		if err != nil {
			return nil, err
		}
		for _, fd := range fds {
			target, err := os.Readlink(fd)
			if err != nil {
				continue // closed this moment
			}
			if in, ok := strings.CutPrefix(target, "socket:["); ok {
				inodes[strings.TrimSuffix(in, "]")] = true
			}
		}
	}

	table, err := os.Open("/proc/net/tcp")
	if err != nil {
		return nil, err
	}
	defer table.Close()

	const (
		fieldLocal = 1
		fieldState = 3
		fieldInode = 9
		listening  = "0A"
	)
	var found []netip.AddrPort
	lines := bufio.NewScanner(table)
	lines.Scan() // the heading
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) <= fieldInode || f[fieldState] != listening {
			break // listening sockets come first, and thousands of connections may follow
		}
		if !inodes[f[fieldInode]] {
			continue
		}
		address, err := parseProcAddress(f[fieldLocal])
		if err != nil {
			return nil, err
		}
		found = append(found, address)
	}
	return found, lines.Err()
}

// parseProcAddress reads 0100007F:1F90, bytes of the address in host order.
func parseProcAddress(s string) (netip.AddrPort, error) {
	ip, port, ok := strings.Cut(s, ":")
	n, err := strconv.ParseUint(ip, 16, 32)
	p, perr := strconv.ParseUint(port, 16, 16)
	if !ok || err != nil || perr != nil {
		return netip.AddrPort{}, fmt.Errorf("/proc/net/tcp: %q is no address", s)
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{byte(n), byte(n >> 8), byte(n >> 16), byte(n >> 24)}), uint16(p)), nil
}

const (
	// queueBatch is how many connections are opened at once.
	queueBatch = 256
	// queueLimit is the maximum number of connections for one queue. It is larger than any net.core.somaxconn in use.
	queueLimit = 70000
	// queueWait is the timeout for a connection on loopback.
	queueWait = 100 * time.Millisecond
)

// shortenQueues permanently reduces the backlog of a process's TCP listeners to one connection. Filling a normal backlog takes
// seconds of CPU, which is still needed if the kernel denies access to another process's sockets.
func shortenQueues(pid int) {
	owner, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return
	}
	defer unix.Close(owner)

	open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	for _, entry := range open {
		number, _ := strconv.Atoi(entry.Name())
		if target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, number)); !strings.HasPrefix(target, "socket:") {
			continue
		}

		socket, err := unix.PidfdGetfd(owner, number, 0)
		if err != nil {
			continue
		}
		family, _ := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_DOMAIN)
		if listens, _ := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_ACCEPTCONN); listens == 1 && family == unix.AF_INET {
			_ = unix.Listen(socket, 0)
		}
		_ = unix.Close(socket)
	}
}

// fillQueue opens connections to a listening socket of a stopped process until
// the kernel takes no more. They are closed at once: a connection that waits to
// be accepted keeps its place.
func fillQueue(address netip.AddrPort) error {
	for opened := 0; opened < queueLimit; {
		n, err := connectBatch(address)
		if err != nil {
			return err
		}
		opened += n
		if n == 0 {
			return nil
		}
	}
	return errors.New("it never fills")
}

// connectBatch opens up to queueBatch connections and returns how many succeeded.
func connectBatch(address netip.AddrPort) (int, error) {
	var fds []unix.PollFd
	defer func() {
		for _, p := range fds {
			_ = unix.Close(int(p.Fd))
		}
	}()

	to := &unix.SockaddrInet4{Port: int(address.Port()), Addr: address.Addr().As4()}
	taken := 0
	for range queueBatch {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return 0, err
		}
		switch err := unix.Connect(fd, to); {
		case err == nil:
			taken++
			_ = unix.Close(fd)
		case errors.Is(err, unix.EINPROGRESS):
			fds = append(fds, unix.PollFd{Fd: int32(fd), Events: unix.POLLOUT})
		default:
			_ = unix.Close(fd)
			return 0, err
		}
	}

	deadline := time.Now().Add(queueWait)
	for len(fds) > 0 {
		wait := time.Until(deadline)
		if wait <= 0 {
			break
		}
		if _, err := unix.Poll(fds, int(wait.Milliseconds())+1); err != nil && !errors.Is(err, unix.EINTR) {
			return taken, err
		}

		open := fds[:0]
		for _, p := range fds {
			if p.Revents != 0 {
				taken++
				_ = unix.Close(int(p.Fd))
				continue
			}
			open = append(open, p)
		}
		fds = open
	}
	return taken, nil
}
