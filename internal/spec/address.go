package spec

import (
	"net/netip"

	"go.yaml.in/yaml/v3"
)

func (p *parser) subnet(n *yaml.Node, path string) netip.Prefix {
	s, ok := p.scalar(n, path)
	if !ok {
		return netip.Prefix{}
	}
	prefix, err := netip.ParsePrefix(s)
	switch {
	case err != nil:
		p.fault(n, path, "%s is not a subnet (e.g. 192.0.2.0/24)", show(s))
	case prefix.Addr().Is4In6():
		p.fault(n, path, "%s is an IPv4 subnet written as IPv6", show(s))
	case prefix.Masked() != prefix:
		p.fault(n, path, "%s is an address, not a subnet (try %s)", show(s), prefix.Masked())
	case prefix.Addr().IsMulticast():
		p.fault(n, path, "%s is a multicast range: write the subnet of your network", show(s))
	case prefix.Bits() == 0 || prefix.Addr().BitLen()-prefix.Bits() < 2:
		p.fault(n, path, "%s is too small or too large for a network of guests", show(s))
	default:
		return prefix
	}
	return netip.Prefix{}
}

// unusable returns the reason why a machine in the subnet cannot use the address, or "" if it can.
// An invalid subnet allows any address, because it has been reported already.
func unusable(subnet netip.Prefix, a netip.Addr) string {
	switch {
	case !subnet.IsValid():
		return ""
	case !subnet.Contains(a):
		return "is outside of the subnet " + subnet.String() + ": correct the address or the subnet"
	case a == subnet.Addr():
		return "is the network address of " + subnet.String()
	case a.Is4() && a == broadcast(subnet):
		return "is the broadcast address of " + subnet.String()
	}
	return ""
}

// broadcast returns the last address of an IPv4 subnet.
func broadcast(subnet netip.Prefix) netip.Addr {
	b := subnet.Addr().As4()
	for bit := subnet.Bits(); bit < 32; bit++ {
		b[bit/8] |= 1 << (7 - bit%8)
	}
	return netip.AddrFrom4(b)
}
