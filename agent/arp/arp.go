// Package arp finds out which IPv4 addresses are in use on a link, by the probes of RFC 5227. A probe has the sender
// address 0.0.0.0, so it needs no address on the link and changes no machine's ARP cache. The caller chooses the
// interfaces.
package arp

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// MaxAddresses is how many addresses one call of Probe takes.
const MaxAddresses = 4096

const (
	// Each address is asked for several times, because a frame can be lost.
	rounds   = 3
	roundGap = 100 * time.Millisecond
	// lastWait is for machines on Wi-Fi, which get broadcasts late.
	lastWait = 300 * time.Millisecond
	// A pause after each burst keeps the queues of taps and switches from overflowing.
	burst      = 64
	burstPause = time.Millisecond
)

// Port is an interface through which probes are sent.
type Port struct {
	Name string
	// VLAN is the tag of the frames; 0 sends them untagged.
	VLAN uint16
}

// Answers maps the addresses that are in use to the MAC addresses of their machines.
type Answers map[netip.Addr]net.HardwareAddr

// link sends Ethernet frames, and receives the ARP frames of all interfaces without their VLAN tags.
type link interface {
	send(port string, frame []byte) error
	Read(frame []byte) (int, error)
	SetReadDeadline(time.Time) error
}

// Probe asks for all addresses at once, in the name of the MAC address from. It takes about half a second. The first
// port must work. The others may come and go, as those of guests do.
func Probe(ctx context.Context, from net.HardwareAddr, ports []Port, addresses []netip.Addr) (Answers, error) {
	s, err := openSocket()
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return probe(ctx, s, from, ports, addresses)
}

func probe(ctx context.Context, l link, from net.HardwareAddr, ports []Port, addresses []netip.Addr) (Answers, error) {
	var answers Answers
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		answers, err = collectAnswers(l, addresses)
		return err
	})
	g.Go(func() error {
		if err := sendProbes(ctx, l, from, ports, addresses); err != nil {
			return errors.Join(err, l.SetReadDeadline(time.Now()))
		}
		return l.SetReadDeadline(time.Now().Add(lastWait))
	})

	if err := g.Wait(); err != nil {
		return nil, err
	}
	return answers, nil
}

// sendProbes sends all rounds of probes.
func sendProbes(ctx context.Context, l link, from net.HardwareAddr, ports []Port, addresses []netip.Addr) error {
	next := time.Now()
	for range rounds {
		time.Sleep(time.Until(next))
		next = time.Now().Add(roundGap)
		for some := range slices.Chunk(addresses, burst) {
			if err := ctx.Err(); err != nil {
				return err
			}
			for _, a := range some {
				for i, p := range ports {
					if err := l.send(p.Name, probeFrame(from, p.VLAN, a)); err != nil && i == 0 {
						return err
					}
				}
			}
			time.Sleep(burstPause)
		}
	}
	return nil
}

// collectAnswers collects answers until the link's deadline. Any ARP frame counts whose sender has one of the addresses,
// because some systems answer a probe with a broadcast of their own.
func collectAnswers(l link, addresses []netip.Addr) (Answers, error) {
	asked := make(map[netip.Addr]bool, len(addresses))
	for _, a := range addresses {
		asked[a] = true
	}

	answers := Answers{}
	frame := make([]byte, shortestFrame)
	for {
		n, err := l.Read(frame)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return answers, nil
		}
		if err != nil {
			return nil, err
		}
		if address, mac, ok := parseSender(frame[:n]); ok && asked[address] {
			answers[address] = mac
		}
	}
}

// The layout of an Ethernet frame with ARP for IPv4 (RFC 826), without a VLAN tag.
const (
	typeOffset    = 12
	senderOffset  = 22
	shortestFrame = 60
	// header is the EtherType of ARP, then: Ethernet, IPv4, and the lengths of their addresses.
	header    = "\x08\x06" + "\x00\x01\x08\x00\x06\x04"
	opRequest = "\x00\x01"
	broadcast = "\xff\xff\xff\xff\xff\xff"
	typeVLAN  = "\x81\x00"
)

// probeFrame returns the probe for an address.
func probeFrame(from net.HardwareAddr, vlan uint16, address netip.Addr) []byte {
	f := append(append(make([]byte, 0, shortestFrame), broadcast...), from...)
	if vlan != 0 {
		f = binary.BigEndian.AppendUint16(append(f, typeVLAN...), vlan)
	}
	f = append(append(f, header+opRequest...), from...)
	f = append(f, make([]byte, 4+6)...) // the sender's address and the target's MAC are zero
	return append(f, address.AsSlice()...)[:shortestFrame]
}

// parseSender returns the sender of an ARP frame.
func parseSender(frame []byte) (netip.Addr, net.HardwareAddr, bool) {
	if len(frame) < senderOffset+6+4 || string(frame[typeOffset:typeOffset+len(header)]) != header {
		return netip.Addr{}, nil, false
	}
	return netip.AddrFrom4([4]byte(frame[senderOffset+6:])), slices.Clone(frame[senderOffset : senderOffset+6]), true
}
