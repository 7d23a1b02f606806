package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
)

// MAC returns the MAC address of the lab's machine at an IPv4 address, unless it is a guest.
func MAC(a netip.Addr) net.HardwareAddr { return append(net.HardwareAddr{2, 0}, a.AsSlice()...) }

// writeRoutes writes the kernel's tables of routes and addresses. A bridge that is down keeps its address and loses
// its routes.
func (h *Node) writeRoutes() error {
	var routes, trie, vlans strings.Builder
	vlans.WriteString("VLAN Dev name\t | VLAN ID\nName-Type: VLAN_NAME_TYPE_RAW_PLUS_VID_NO_PAD\n")
	routes.WriteString("Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n")
	trie.WriteString("Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 127.0.0.1\n        /32 host LOCAL\n")

	route := func(dev string, to netip.Prefix, gateway netip.Addr, flags int) {
		number := binary.NativeEndian.Uint32
		fmt.Fprintf(&routes, "%s\t%08X\t%08X\t%04X\t0\t0\t0\t%08X\t0\t0\t0\n",
			dev, number(to.Addr().AsSlice()), number(gateway.AsSlice()), flags, number(net.CIDRMask(to.Bits(), 32)))
	}

	const up, viaGateway = 1, 2
	for _, b := range h.cfg.Bridges {
		own, err := netip.ParsePrefix(b.CIDR)
		if err != nil {
			continue
		}
		fmt.Fprintf(&trie, "     |-- %s\n        /32 host LOCAL\n", own.Addr())
		if b.VLAN != 0 {
			fmt.Fprintf(&vlans, "%-15s| %d  | %s\n", b.AddressInterface(), b.VLAN, b.Name)
		}

		if b.Down {
			continue
		}
		if gateway, err := netip.ParseAddr(b.Gateway); err == nil {
			route(b.AddressInterface(), netip.PrefixFrom(netip.IPv4Unspecified(), 0), gateway, up|viaGateway)
		}
		route(b.AddressInterface(), own.Masked(), netip.IPv4Unspecified(), up)
	}

	if err := os.MkdirAll(h.Path("proc/net/vlan"), 0o755); err != nil {
		return err
	}
	return errors.Join(ReplaceFile(h.Path("proc/net/route"), []byte(routes.String()), 0o644),
		ReplaceFile(h.Path("proc/net/vlan/config"), []byte(vlans.String()), 0o644),
		ReplaceFile(h.Path("proc/net/fib_trie"), []byte(trie.String()), 0o644))
}
