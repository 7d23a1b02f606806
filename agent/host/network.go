package host

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math/bits"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/bridge"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// route is an IPv4 route of the main table.
type route struct {
	dev     string
	to      netip.Prefix
	gateway netip.Addr
}

func (r route) isOnLink() bool { return r.gateway.IsUnspecified() }

// routes returns the main table, in which the better of two routes to a network comes first.
func (h *Host) routes() ([]route, error) {
	text, err := h.readText("proc/net/route")
	var out []route
	for line := range strings.Lines(text) {
		f := strings.Fields(line) // Iface Destination Gateway Flags RefCnt Use Metric Mask
		if len(f) < 8 {
			continue
		}
		if mask, err := strconv.ParseUint(f[7], 16, 32); err == nil {
			out = append(out, route{dev: f[0], to: netip.PrefixFrom(parseHexAddress(f[1]), bits.OnesCount64(mask)), gateway: parseHexAddress(f[2])})
		}
	}
	return out, err
}

// parseHexAddress reads an address that the kernel printed as a number in the machine's byte order.
func parseHexAddress(s string) netip.Addr {
	n, _ := strconv.ParseUint(s, 16, 32) // the kernel's format is fixed
	return netip.AddrFrom4([4]byte(binary.NativeEndian.AppendUint32(nil, uint32(n))))
}

// ownAddresses returns the host's IPv4 addresses on all interfaces, in order.
func (h *Host) ownAddresses() ([]netip.Addr, error) {
	text, err := h.readText("proc/net/fib_trie")
	var out []netip.Addr
	leaf := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if address, ok := strings.CutPrefix(line, "|-- "); ok {
			leaf = address
		} else if line == "/32 host LOCAL" {
			if a, err := netip.ParseAddr(leaf); err == nil {
				out = append(out, a)
			}
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out), err
}

// vlanInterfaces returns the host's interfaces in a VLAN, by name: those of the kernel, and the internal ports of
// Open vSwitch.
func (h *Host) vlanInterfaces(configured []byte) map[string]parse.VLANInterface {
	out := parse.OVSInternalPorts(configured)
	text, _ := readFile(h.Path("proc/net/vlan/config")) // missing without VLANs
	maps.Copy(out, parse.KernelVLANs(text))
	return out
}

// networks returns the host's addresses by bridge. No file names the interface of an address. But the kernel adds a
// route to the network of each address, so that is the narrowest one on a link that contains it. Two interfaces in
// one network both get all of the host's addresses there.
func (h *Host) networks(routes []route, configured []byte) map[string][]*homelabv1.HostNetwork {
	addresses, _ := h.ownAddresses() // none if they cannot be read
	vlans := h.vlanInterfaces(configured)

	out := map[string][]*homelabv1.HostNetwork{}
	for _, a := range slices.DeleteFunc(addresses, netip.Addr.IsLinkLocalUnicast) {
		var subnet netip.Prefix
		for _, r := range routes {
			if r.isOnLink() && r.to.Contains(a) && r.to.Bits() > subnet.Bits() && bridge.IsGuestSubnet(r.to) {
				subnet = r.to
			}
		}

		for _, r := range routes {
			if r.isOnLink() && r.to == subnet {
				vlan := vlans[r.dev]
				name := cmp.Or(vlan.Parent, r.dev)
				out[name] = append(out[name], &homelabv1.HostNetwork{Address: netip.PrefixFrom(a, subnet.Bits()).String(), Gateway: gatewayOn(r, routes), Vlan: vlan.Tag})
			}
		}
	}
	return out
}

// gatewayOn returns the gateway of a default route that is in the network of link, or "".
func gatewayOn(link route, routes []route) string {
	for _, r := range routes {
		if r.to.Bits() == 0 && r.dev == link.dev && bridge.IsHostAddress(link.to, r.gateway) {
			return r.gateway.String()
		}
	}
	return ""
}

// resolverFiles name DNS servers. The first is in use. Where it leads to a resolver on the host itself, the others
// say what systemd-resolved asks, and what the host asked before Tailscale took over.
var resolverFiles = []string{"etc/resolv.conf", "run/systemd/resolve/resolv.conf", "etc/resolv.pre-tailscale-backup.conf"}

// tailnet holds the addresses of Tailscale, also that of its resolver, 100.100.100.100.
var tailnet = netip.MustParsePrefix("100.64.0.0/10")

// dnsServers returns the host's DNS servers that a guest with an IPv4 address on one of the bridges can ask too.
func (h *Host) dnsServers(bridges []*homelabv1.Bridge) []string {
	routes, _ := h.routes() // without them, no server is known to be behind a tunnel
	for _, file := range resolverFiles {
		text, _ := h.readText(file) // a missing file names none
		var out []string
		for line := range strings.Lines(text) {
			f := strings.Fields(line)
			if len(f) < 2 || f[0] != "nameserver" || slices.Contains(out, f[1]) {
				continue
			}
			a, err := netip.ParseAddr(f[1])
			routed := a.IsGlobalUnicast() && !tailnet.Contains(a) && !isOffDefaultInterface(routes, a)
			if err == nil && a.Is4() && (isOnBridge(bridges, a) || routed) {
				out = append(out, f[1])
			}
		}
		if len(out) > 0 {
			return out
		}
	}
	return nil
}

// isOffDefaultInterface reports whether the host reaches an address through another interface than that of its default route, such as
// a VPN's or Docker's.
func isOffDefaultInterface(routes []route, a netip.Addr) bool {
	var best, usual route
	for _, r := range slices.Backward(routes) {
		if r.to.Contains(a) && r.to.Bits() >= best.to.Bits() {
			best = r
		}
		if r.to.Bits() == 0 {
			usual = r
		}
	}
	return best.dev != usual.dev
}

// isOnBridge reports whether an address is in a network of one of the bridges.
func isOnBridge(bridges []*homelabv1.Bridge, a netip.Addr) bool {
	for _, b := range bridges {
		for _, n := range b.GetNetworks() {
			if p, err := netip.ParsePrefix(n.GetAddress()); err == nil && p.Contains(a) {
				return true
			}
		}
	}
	return false
}
