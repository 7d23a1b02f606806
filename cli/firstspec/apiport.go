package firstspec

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/homeiac/homelab/cli/discover"
)

// GuestAddresses returns the addresses of guests that may be probed on the port of the Kubernetes API. The hosts'
// output is not trusted, so an address must be private, or in one of the hosts' own networks.
func (f *Found) GuestAddresses() (all []netip.Addr) {
	var nets []discover.Net
	for _, h := range f.Hosts {
		nets = append(nets, h.Nets()...)
		for _, vm := range h.GetVms() {
			for _, text := range vm.GetAddresses() {
				a, _ := netip.ParseAddr(text) // the zero address is in no network
				all = append(all, a)
			}
		}
		for _, c := range h.Containers {
			all = append(all, c.Addresses...)
		}
	}

	return slices.DeleteFunc(all, func(a netip.Addr) bool {
		return !a.IsPrivate() && !slices.ContainsFunc(nets, func(n discover.Net) bool { return n.Subnet.Contains(a) })
	})
}

// ownerSuffix returns a suffix that names the guest with an address, or "".
func (f *Found) ownerSuffix(a netip.Addr) string {
	for _, h := range f.Hosts {
		for _, vm := range h.GetVms() {
			if slices.Contains(vm.GetAddresses(), a.String()) {
				return fmt.Sprintf(" (VM %d, %s)", vm.GetVmid(), h.Name)
			}
		}
		for _, c := range h.Containers {
			if slices.Contains(c.Addresses, a) {
				return fmt.Sprintf(" (container %d, %s)", c.VMID, h.Name)
			}
		}
	}
	return ""
}

// DescribeAnswer describes an answer on port 6443.
func (f *Found) DescribeAnswer(a discover.Answer) string {
	what := "an unknown service responds on"
	if a.K3s {
		what = "a k3s API responds on"
	}
	return fmt.Sprintf("%s %s%s", what, netip.AddrPortFrom(a.Address, 6443), f.ownerSuffix(a.Address))
}
