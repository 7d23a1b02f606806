package spec

import (
	"net/netip"

	"go.yaml.in/yaml/v3"
)

func readSubnet(r *reader, n *yaml.Node, path string) netip.Prefix {
	s, ok := r.readScalar(n, path)
	if !ok {
		return netip.Prefix{}
	}

	prefix, err := netip.ParsePrefix(s)
	switch {
	case err != nil:
		r.addFault(n, path, "%s is not a subnet (e.g. 192.0.2.0/24)", showValue(s))
	case prefix.Addr().Is4In6():
		r.addFault(n, path, "%s is an IPv4 subnet written as IPv6", showValue(s))
	case prefix.Addr().IsMulticast():
		r.addFault(n, path, "%s is a multicast range: write the subnet of your network", showValue(s))
	case prefix.Bits() == 0:
		r.addFault(n, path, "%s is too large for a network of guests", showValue(s))
	default:
		return prefix.Masked()
	}
	return netip.Prefix{}
}

// checkGateway only warns of a gateway outside of the subnet, which hosting providers use.
// cloud-init marks it as on-link for netplan and networkd.
func checkGateway(r *reader, n *yaml.Node, path string, net *Network) {
	a := net.Gateway
	reason := whyUnusable(net.Subnet, net.Gateway)
	linkLocalIPv6 := a.Is6() && net.Subnet.Addr().Is6() && a.IsLinkLocalUnicast()
	switch {
	case reason == "" || linkLocalIPv6:
	case a.Is4() == net.Subnet.Addr().Is4() && !net.Subnet.Contains(a):
		r.warn(n, path, "%s is outside of the subnet %s: guests reach it only if it is on the same link", a, net.Subnet)
	default:
		r.addFault(n, path, "%s %s", a, reason)
	}
}

// whyUnusable returns the reason why a machine in the subnet cannot use the address, or "" if it can.
// An invalid subnet allows any address, because it has been reported already.
func whyUnusable(subnet netip.Prefix, a netip.Addr) string {
	switch {
	case !subnet.IsValid():
		return ""
	case !subnet.Contains(a):
		return "is outside of the subnet " + subnet.String() + ": correct the address or the subnet"
	case a.BitLen()-subnet.Bits() < 2: // /31 and /32 reserve no address
		return ""
	case a == subnet.Addr():
		return "is the network address of " + subnet.String()
	case a.Is4() && a == broadcastAddress(subnet):
		return "is the broadcast address of " + subnet.String()
	}
	return ""
}

// broadcastAddress returns the last address of an IPv4 subnet.
func broadcastAddress(subnet netip.Prefix) netip.Addr {
	b := subnet.Addr().As4()
	for bit := subnet.Bits(); bit < 32; bit++ {
		b[bit/8] |= 1 << (7 - bit%8)
	}
	return netip.AddrFrom4(b)
}
