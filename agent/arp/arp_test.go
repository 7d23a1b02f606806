package arp

import (
	"bytes"
	"encoding/hex"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

var (
	ours   = net.HardwareAddr{2, 0, 0, 0, 0, 1}
	theirs = net.HardwareAddr{2, 0, 0, 0, 0, 2}
)

func TestProbeHasNoSenderAddress(t *testing.T) {
	const arp = "0806 0001 0800 06 04 0001 020000000001 00000000 000000000000 c0000214"
	for vlan, text := range map[uint16]string{0: "ffffffffffff 020000000001" + arp, 300: "ffffffffffff 020000000001 8100 012c" + arp} {
		want, _ := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
		want = append(want, make([]byte, 60-len(want))...)
		if got := probeFrame(ours, vlan, netip.MustParseAddr("192.0.2.20")); !bytes.Equal(got, want) {
			t.Errorf("VLAN %d:\n got %x\nwant %x", vlan, got, want)
		}
	}
}

// fakeLink is a link with machines that each miss some probes, and answer after a delay.
type fakeLink struct {
	misses   map[netip.Addr]int
	delay    time.Duration
	down     string
	received chan []byte
	ended    chan struct{}
}

func (w *fakeLink) send(port string, frame []byte) error {
	if port == w.down {
		return errors.New(port + " is down")
	}
	target := netip.AddrFrom4([4]byte(frame[38:]))
	switch left, there := w.misses[target]; {
	case left > 0:
		w.misses[target]--
	case there:
		reply := slices.Concat(ours, theirs, []byte(header), []byte{0, 2}, theirs, target.AsSlice(), ours, make([]byte, 4))
		time.AfterFunc(w.delay, func() { w.received <- reply })
	}
	return nil
}

func (w *fakeLink) Read(frame []byte) (int, error) {
	select {
	case got := <-w.received:
		return copy(frame, got), nil
	case <-w.ended:
		return 0, os.ErrDeadlineExceeded
	}
}

func (w *fakeLink) SetReadDeadline(at time.Time) error {
	time.AfterFunc(time.Until(at), func() { close(w.ended) })
	return nil
}

func newFakeLink(down string, misses map[netip.Addr]int) *fakeLink {
	return &fakeLink{misses: misses, delay: 250 * time.Millisecond, down: down, received: make(chan []byte, 16), ended: make(chan struct{})}
}

func TestThousandsOfAddressesAreProbedWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := []netip.Addr{netip.MustParseAddr("198.18.0.1")}
		for len(all) < MaxAddresses {
			all = append(all, all[len(all)-1].Next())
		}
		first, last := all[0], all[len(all)-1]
		w := newFakeLink("tap100i0", map[netip.Addr]int{first: 0, last: 2})
		// Neither a short frame nor a machine that nobody asked for is an answer.
		w.received <- []byte("short")
		w.received <- slices.Concat(ours, theirs, []byte(header+opRequest), theirs, []byte{192, 0, 2, 1}, ours, all[1].AsSlice())

		began := time.Now()
		got, err := probe(t.Context(), w, ours, []Port{{Name: "vmbr0"}, {Name: "tap100i0"}}, all)
		diff := cmp.Diff(Answers{first: theirs, last: theirs}, got)
		if err != nil {
			t.Fatalf("probe: %v", err)
		}
		if diff != "" {
			t.Errorf("answers (-want +got):\n%s", diff)
		}
		if took := time.Since(began); took > 700*time.Millisecond {
			t.Errorf("it took %s", took)
		}
	})
}

func TestProbeFailsWithoutAnswerIfBridgeCannotSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := probe(t.Context(), newFakeLink("vmbr0", nil), ours, []Port{{Name: "vmbr0"}}, []netip.Addr{netip.MustParseAddr("192.0.2.20")})
		if err == nil || err.Error() != "vmbr0 is down" {
			t.Errorf("probe: got %v, want the error of the bridge that is down", err)
		}
	})
}
