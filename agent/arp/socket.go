package arp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// receiveBytes is the size of the receive buffer. It fits the answers of a full network, in case the reader is late.
const receiveBytes = 4 << 20

// onlyARP is a filter for the kernel that drops all frames but ARP, and those without a sender's address, such as
// our own.
var onlyARP = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: typeOffset},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.ETH_P_ARP, Jf: 3},
	{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: senderOffset + 6},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 0, Jt: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: shortestFrame},
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},
}

// socket is a packet socket. It listens on all interfaces and for all protocols, because only then it sees a frame
// before a bridge filters its VLAN or a VLAN interface takes it.
type socket struct {
	*os.File
	fd    int
	index map[string]int // of the interfaces
}

func openSocket() (*socket, error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	index := make(map[string]int, len(links))
	for _, l := range links {
		index[l.Name] = l.Index
	}

	// The socket receives nothing before it is bound, and then it has its filter.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a packet socket: %w", err)
	}
	s := &socket{File: os.NewFile(uintptr(fd), "packet socket"), fd: fd, index: index}

	// The usual size is enough for all but thousands of answers.
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, receiveBytes)
	err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(onlyARP)), Filter: &onlyARP[0]})
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up a packet socket: %w", err), s.Close())
	}
	return s, nil
}

func (s *socket) send(port string, frame []byte) error {
	to := &unix.SockaddrLinklayer{Ifindex: s.index[port], Protocol: binary.NativeEndian.Uint16(frame[typeOffset:])}
	err := unix.Sendto(s.fd, frame, 0, to)
	if errors.Is(err, unix.EAGAIN) {
		// Frames wait in a slow interface's queue.
		_, _ = unix.Poll([]unix.PollFd{{Fd: int32(s.fd), Events: unix.POLLOUT}}, int(roundGap.Milliseconds()))
		err = unix.Sendto(s.fd, frame, 0, to)
	}
	if err != nil {
		return fmt.Errorf("send on %s: %w", port, err)
	}
	return nil
}
