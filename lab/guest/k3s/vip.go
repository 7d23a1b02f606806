package k3s

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/lab/guest/system"
)

// virtualIP has the API answer at the address that kube-vip gave its guest.
//
// A server that hangs, is paused or lost its power is a stopped process, and still has its socket there. So all
// servers share the port (SO_REUSEPORT), and the latest has the kernel give it all new connections.
type virtualIP struct {
	api      *http.Server
	at       netip.AddrPort
	listener net.Listener // nil while this server does not hold the address
	stale    int          // sockets of other servers that were there first
}

// serveAt serves the API at the address, on loopback only. The zero address releases the virtual IP.
func (s *virtualIP) serveAt(ctx context.Context, a netip.Addr) {
	if !a.Is4() || !a.IsLoopback() {
		s.release()
		return
	}

	at := netip.AddrPortFrom(a, portAPI)
	// The kernel numbers the sockets again when one of them is closed.
	if s.listener != nil && s.at == at && (s.stale == 0 || socketsAt(at) == s.stale+1) {
		return
	}

	s.release()
	stale := socketsAt(at)
	l, err := listenLast(ctx, at, stale)
	if err != nil {
		return // the next tick tries again
	}

	s.at = at
	s.listener = l
	s.stale = stale
	go func() { _ = s.api.ServeTLS(l, "", "") }()
}

func (s *virtualIP) release() {
	if s.listener != nil {
		s.listener.Close()
		s.listener = nil
	}
}

// listenLast listens beside so many other sockets, and gets all new connections.
func listenLast(ctx context.Context, at netip.AddrPort, others int) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return system.OnSocket(c, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
	}}
	config.SetMultipathTCP(false) // such a socket takes no filter
	l, err := config.Listen(ctx, "tcp4", at.String())
	if err != nil || others == 0 {
		return l, err
	}

	c, err := l.(syscall.Conn).SyscallConn() //nolint:forcetypeassert // a TCP listener
	if err == nil {
		// The filter returns the index of the socket that gets a connection.
		last := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: uint32(others)}}
		err = system.OnSocket(c, func(fd int) error {
			return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, &last)
		})
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// socketsAt counts the sockets that listen at an IPv4 address.
func socketsAt(at netip.AddrPort) (n int) {
	table, err := os.Open("/proc/net/tcp")
	if err != nil {
		return 0
	}
	defer table.Close()

	local := fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(at.Addr().AsSlice()), at.Port())
	lines := bufio.NewScanner(table)
	lines.Scan() // the header
	// Listening sockets (state 0A) come first, and thousands of connections may follow.
	for lines.Scan() && strings.Contains(lines.Text(), " 00000000:0000 0A ") {
		if strings.Contains(lines.Text(), ": "+local) {
			n++
		}
	}
	return n
}
