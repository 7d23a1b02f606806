package gossip

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	// maxPacket is the largest UDP packet, in bytes.
	maxPacket = 64 << 10
	// receiveBuffer is the size of the kernel's receive buffer that we ask for, in bytes.
	// net.core.rmem_max limits it.
	receiveBuffer = 2 << 20
	// listenPause is the delay after a failed accept or read. It prevents a busy loop when the
	// process has run out of file descriptors.
	listenPause = 100 * time.Millisecond
)

// transport replaces memberlist's network transport. The default in memberlist 0.7.0 allocates 64
// KiB for each packet, and four packets arrive per second. Collecting that garbage took a quarter
// of an idle agent's CPU time. This transport also cancels dials with its context, so a stopping
// process does not wait for dead hosts. It never answers unauthenticated streams.
type transport struct {
	ctx     context.Context // stored because memberlist's interface passes none; Shutdown cancels it
	cancel  context.CancelFunc
	udp     *net.UDPConn
	tcp     *net.TCPListener
	keys    *memberlist.Keyring
	log     *log.Logger
	packets chan *memberlist.Packet
	streams chan net.Conn
	readers sync.WaitGroup
}

// listen opens the port for UDP and TCP.
func listen(ctx context.Context, at netip.AddrPort, keys *memberlist.Keyring, to *log.Logger) (*transport, error) {
	tcp, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
	if err != nil {
		return nil, err
	}
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	if err := udp.SetReadBuffer(receiveBuffer); err != nil {
		to.Printf("[WARN] memberlist: receive buffer: %v", err)
	}

	t := &transport{
		udp: udp, tcp: tcp, keys: keys, log: to,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
	}
	t.ctx, t.cancel = context.WithCancel(ctx)
	t.readers.Go(t.receivePackets)
	t.readers.Go(t.acceptStreams)
	return t, nil
}

// receivePackets passes packets to memberlist until the context ends. It copies each packet into a buffer
// of the exact size.
func (t *transport) receivePackets() {
	buffer := make([]byte, maxPacket)
	for {
		n, from, err := t.udp.ReadFromUDPAddrPort(buffer)
		at := time.Now()
		switch {
		case err != nil:
			if !t.pauseAfterError("packet", err) {
				return
			}
			continue
		case n == 0:
			continue // memberlist needs at least one byte
		}

		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		p := &memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: net.UDPAddrFromAddrPort(from), Timestamp: at}
		select {
		case t.packets <- p:
		case <-t.ctx.Done():
			return
		}
	}
}

// acceptStreams passes streams to memberlist as authenticatedConns, until the context ends.
func (t *transport) acceptStreams() {
	for {
		conn, err := t.tcp.AcceptTCP()
		if err != nil {
			if !t.pauseAfterError("stream", err) {
				return
			}
			continue
		}

		select {
		case t.streams <- &authenticatedConn{Conn: conn, keys: t.keys, log: t.log}:
		case <-t.ctx.Done():
			_ = conn.Close()
			return
		}
	}
}

// pauseAfterError logs a listener error and pauses. It reports whether the caller should continue.
func (t *transport) pauseAfterError(what string, err error) bool {
	if errors.Is(err, net.ErrClosed) {
		return false
	}
	t.log.Printf("[ERR] memberlist: listening for the next %s: %v", what, err)
	return sleep.For(t.ctx, listenPause)
}

// FinalAdvertiseAddr implements memberlist.Transport; New has checked the address.
func (t *transport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	addr, err := netip.ParseAddr(ip)
	return addr.AsSlice(), port, err
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, err
	}
	_, err = t.udp.WriteToUDPAddrPort(b, to)
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout}
	return d.DialContext(t.ctx, "tcp", addr)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// Shutdown implements memberlist.Transport. No packet or stream arrives after it returns. It is
// safe to call twice.
func (t *transport) Shutdown() error {
	t.cancel()
	// Both fail on a second Shutdown.
	_ = t.tcp.Close()
	_ = t.udp.Close()
	t.readers.Wait()
	return nil
}
