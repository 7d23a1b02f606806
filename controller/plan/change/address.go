package change

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/xslices"
)

// A new address or gateway takes effect at the guest's next start. Until the guest is seen to have it, the
// recorded setting holds the old value, one of these state characters, and the new value.
const (
	sent    = '?' // Proxmox may have received the new value
	waiting = '>' // Proxmox has the new value for the next start
	refused = '!' // the guest started, but did not take the new value
)

// Gateway is the setting for the default route of a guest with a static address.
const Gateway = string(setting.Gateway)

// dhcp is the value in GuestSettings for an interface without a static address.
const dhcp = "DHCP"

// AddressSetting returns the name of the address setting of an interface, counted from 0.
func AddressSetting(nic int) string { return fmt.Sprintf("net%d.ip", nic) }

// WithoutRemovedNICs returns the recorded settings (GuestSettings) without the addresses of the interfaces from position nics on,
// unless they are changing. An interface that is added there later is new to the guest.
func WithoutRemovedNICs(got map[string]string, nics int) map[string]string {
	unplugged := func(name, text string) bool {
		s := setting.ParseName(name)
		return s.IsIP() && s.Position() >= max(nics, 1) && !parseAddress(text).isChanging()
	}

	got = maps.Clone(got)
	maps.DeleteFunc(got, unplugged)
	return got
}

// address is a parsed address or gateway setting.
type address struct {
	has, next string
	state     byte // sent, waiting or refused; 0 if no change is pending
}

func parseAddress(text string) address {
	if i := strings.IndexAny(text, string([]byte{sent, waiting, refused})); i >= 0 {
		return address{text[:i], text[i+1:], text[i]}
	}
	return address{has: text}
}

func (a address) isChanging() bool { return a.state == sent || a.state == waiting }

func (a address) String() string { return a.has + string(a.state) + a.next }

// MarkPending returns the value to record once Proxmox has the new address or gateway.
func MarkPending(got string) string {
	a := parseAddress(got)
	if a.state != 0 {
		a.state = waiting
		return a.String()
	}
	return got
}

// HasPendingAddress reports whether a recorded address or gateway takes effect at the guest's next start.
func HasPendingAddress(got map[string]string) bool {
	for name, text := range got {
		if setting.ParseName(name).IsAddress() && parseAddress(text).state == waiting {
			return true
		}
	}
	return false
}

// PendingAddresses names the Spec's addresses and gateway that take effect at the guest's next start.
func PendingAddresses(want, got map[string]string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(got)) {
		if a := parseAddress(got[name]); setting.ParseName(name).IsAddress() && a.state == waiting && a.next == want[name] {
			name := cmp.Or(setting.ParseName(name).Device, name)
			if name != Gateway {
				name = "the address of " + name
			}
			names = append(names, name)
		}
	}
	return names
}

// AddressBefore returns an interface's current static address, or zero for DHCP. got holds the recorded
// settings (GuestSettings). Without a record it returns want, unless the first interface was last seen at another
// address of that subnet: then it returns that address.
func AddressBefore(got map[string]string, seen []string, nic int, want netip.Prefix) netip.Prefix {
	if text, known := got[AddressSetting(nic)]; known {
		had, _ := netip.ParsePrefix(parseAddress(text).has) // fails for DHCP
		return had
	}
	if nic > 0 || !want.IsValid() || slices.Contains(seen, want.Addr().String()) {
		return want
	}
	for _, text := range seen {
		if a, err := netip.ParseAddr(text); err == nil && want.Masked().Contains(a) {
			return netip.PrefixFrom(a, want.Bits())
		}
	}
	return want
}

// NextAddress returns the address that an interface gets at the guest's next start, or may already have, in
// the format of Nic. It returns "" if the address stays. want is the Spec's address.
func NextAddress(got map[string]string, nic int, want netip.Prefix) string {
	text, known := got[AddressSetting(nic)]
	a := parseAddress(text)
	if !a.isChanging() {
		a.next = dhcp
		if want.IsValid() {
			a.next = want.String()
		}
	}

	switch {
	case !known || a.next == a.has:
		return ""
	case a.next == dhcp:
		return "dhcp"
	}
	return a.next
}

// ResolveAddresses resolves pending address changes and returns the updated settings, or nil if nothing changed. addresses
// are the guest's observed addresses, without prefix length. restarted is true if the guest was started after
// Proxmox received the new value.
func ResolveAddresses(got map[string]string, addresses []string, restarted bool) map[string]string {
	var settled map[string]string
	for name, text := range got {
		a := parseAddress(text)
		if !a.isChanging() || !setting.ParseName(name).IsAddress() || len(addresses) == 0 {
			continue
		}

		started := restarted && a.state == waiting
		taken := started // a start is the only evidence for a gateway
		if name != Gateway {
			leased := a.next == dhcp && !isAmong(a.has, addresses)
			taken = isAmong(a.next, addresses) || leased
			if a.has == "" && a.next == dhcp { // a new interface
				taken = started && hasEnoughAddresses(got, addresses)
			}
		}
		if !taken && !started {
			continue
		}

		if settled == nil {
			settled = maps.Clone(got)
		}
		switch {
		case !taken:
			a.state = refused
			settled[name] = a.String()
		case a.next == "":
			delete(settled, name)
		default:
			settled[name] = a.next
		}
	}
	return settled
}

// WithConfiguredAddresses returns the recorded settings (GuestSettings) with the addresses and the gateway of want, as far as a VM's interfaces
// have them. It leaves the settings whose change is recorded as begun.
func WithConfiguredAddresses(got, want map[string]string, nics []*homelabv1.Nic) map[string]string {
	if got == nil {
		return nil
	}

	have := AddressesOf(nics)
	got = maps.Clone(got)
	for _, name := range append(slices.Collect(maps.Keys(have)), Gateway) {
		switch {
		case have[name] != want[name] || parseAddress(got[name]).state != 0:
		case have[name] == "":
			delete(got, name)
		default:
			got[name] = have[name]
		}
	}
	return got
}

// AddressesOf returns the addresses and the gateway that Proxmox has for a VM's interfaces, as GuestSettings names them.
func AddressesOf(nics []*homelabv1.Nic) map[string]string {
	all := map[string]string{}
	for i, nic := range nics {
		all[AddressSetting(i)] = cmp.Or(nic.GetAddress(), dhcp)
		if all[Gateway] == "" && nic.GetGateway() != "" {
			all[Gateway] = nic.GetGateway()
		}
	}
	return all
}

// hasEnoughAddresses reports whether a guest has as many IPv4 addresses as interfaces.
func hasEnoughAddresses(got map[string]string, addresses []string) bool {
	ipv4 := xslices.Without(addresses, func(a string) bool { return strings.Contains(a, ":") })
	return got[AddressSetting(len(ipv4))] == ""
}

// HasAddress reports whether the recorded settings (GuestSettings) show an address or DHCP on an interface.
func HasAddress(got map[string]string, nic int) bool {
	return parseAddress(got[AddressSetting(nic)]).has != ""
}

// compareAddress adds a difference of an address or the gateway.
func (l *changeList) compareAddress(name, got, to string) {
	switch a := parseAddress(got); {
	case a.state == refused && a.has == to, a.state == waiting && a.next == to:
	case a.state == refused && a.next == to:
		l.add(name, a.has, to, homelabv1.ChangeCost_CHANGE_COST_RECREATE)
	case a.isChanging() && a.has == to: // the Spec wants the old one again
		l.add(name, a.next, to, homelabv1.ChangeCost_CHANGE_COST_RESTART)
	default:
		l.addIfDifferent(name, "networks[].ip", a.has, to)
	}
}
