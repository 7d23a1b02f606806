package gossip

import (
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// listen returns a transport at the address of a host.
func (n *subnet) listen(host int) *transport {
	n.t.Helper()
	ring, err := newKeyring(n.keys)
	if err != nil {
		n.t.Fatal(err)
	}
	at := netip.AddrPortFrom(netip.MustParseAddr(n.ip(host)), DefaultPort)
	t, err := listen(n.t.Context(), at, ring, newLogBridge(slogTo(io.Discard)))
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = t.Shutdown() })
	return t
}

func TestPacketGetsOwnBufferOfExactSize(t *testing.T) {
	n := newSubnet(t)
	one := n.listen(1)
	two := n.listen(2)
	address := two.udp.LocalAddr().String()

	var got []*memberlist.Packet
	for _, text := range []string{"first", "other", strings.Repeat("x", 60000)} {
		if _, err := one.WriteToAddress([]byte(text), memberlist.Address{Addr: address}); err != nil {
			t.Fatal(err)
		}
		got = append(got, <-two.PacketCh())
	}

	if got, want := string(got[0].Buf), "first"; got != want {
		t.Errorf("first packet = %q, want %q", got, want)
	}
	if got, want := string(got[1].Buf), "other"; got != want {
		t.Errorf("second packet = %q, want %q", got, want)
	}
	if got := len(got[2].Buf); got != 60000 {
		t.Errorf("size of the third packet = %v, want 60000", got)
	}
	if allocated := cap(got[0].Buf); allocated > 64 {
		t.Errorf("%d bytes are allocated for %q, want at most 64", allocated, got[0].Buf)
	}
	if from := got[0].From.String(); from != one.udp.LocalAddr().String() {
		t.Errorf("sender = %s, want %s", from, one.udp.LocalAddr())
	}
}

func TestTransportShutdownDoesNotBlockAndFreesThePort(t *testing.T) {
	tr := newSubnet(t).listen(1)
	address := tr.udp.LocalAddr().String()

	// A peer sends data that is never read.
	conn, err := tr.DialTimeout(address, 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := tr.WriteTo([]byte("packet"), address); err != nil {
		t.Fatal(err)
	}

	for range 2 {
		if err := tr.Shutdown(); err != nil {
			t.Fatal(err)
		}
	}

	again, err := listen(t.Context(), netip.MustParseAddrPort(address), tr.keys, tr.log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = again.Shutdown() }()
	if _, err := listen(t.Context(), netip.MustParseAddrPort(address), tr.keys, tr.log); err == nil {
		t.Error("two listen on one port")
	}
}
