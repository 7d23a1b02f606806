package bridge

import "net/netip"

// IsGuestSubnet reports whether a host's network is one in which guests can get addresses: IPv4, and more than a link
// between two machines.
func IsGuestSubnet(subnet netip.Prefix) bool {
	return subnet.Addr().Is4() && subnet.Bits() >= 8 && subnet.Bits() <= 30
}

// IsHostAddress reports whether a machine in the IPv4 subnet can have the address.
func IsHostAddress(subnet netip.Prefix, a netip.Addr) bool {
	// The broadcast address is the last address of the subnet.
	return subnet.Contains(a) && a != subnet.Masked().Addr() && subnet.Contains(a.Next())
}
