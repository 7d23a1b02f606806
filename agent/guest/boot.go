package guest

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// BootStatus reports whether a guest has booted. Exactly one of Booted, Waiting and Wrong is set.
type BootStatus struct {
	Booted bool
	// Waiting describes what has not happened yet.
	Waiting string
	// Wrong describes a problem that waiting will not fix.
	Wrong string
	// Cause classifies Wrong for code that decides on it.
	Cause homelabv1.Cause
}

// IsCloudInitDone reports whether cloud-init has succeeded in this guest, in this boot or an earlier one.
// An earlier boot must be enough: cloud-init's last stage waits for all services, and k3s waits for
// other servers, which may be waiting for this guest. A matching machine-id also counts, because it
// is recorded only for guests that have booted once or were adopted.
func IsCloudInitDone(want *homelabv1.GuestWant, p k3s.Probe) bool {
	ci := p.CloudInit
	succeeded := ci.Known && (ci.Value.Done() || ci.Value.DoneInEarlierBoot)
	bootedBefore := want.GetMachineId() != "" && p.MachineID.Known && p.MachineID.Value == want.GetMachineId()
	return succeeded || bootedBefore || IsAdopted(want.GetIdentity())
}

// IsAdopted reports whether somebody else created the VM.
func IsAdopted(id *homelabv1.Identity) bool { return id != nil && id.GetGeneration() == 0 }

// HasAdoptedSystem reports whether somebody else installed the system on the guest's disk.
func HasAdoptedSystem(want *homelabv1.GuestWant) bool {
	diskOfAdopted := want.GetDiskUuid() != "" && want.GetDiskGeneration() == 0
	return IsAdopted(want.GetIdentity()) || diskOfAdopted
}

// Hostname returns the hostname that a guest must have. It returns "" for the system disk of an adopted VM, which
// keeps its own.
func Hostname(want *homelabv1.GuestWant) string {
	if HasAdoptedSystem(want) {
		return ""
	}
	return k3s.Hostname(want.GetNodeName())
}

// CheckBoot decides from a probe whether a guest has booted: cloud-init has finished, the hostname is
// the node name, and the addresses are as expected. cloud-init sets the hostname and addresses, so
// they count only after it has finished.
func CheckBoot(want *homelabv1.GuestWant, p k3s.Probe) BootStatus {
	switch {
	case IsCloudInitDone(want, p):
	case !p.CloudInit.Known:
		return BootStatus{Waiting: "the state of cloud-init is unknown: " + p.CloudInit.Reason}
	case p.CloudInit.Value.Failed():
		return BootStatus{Wrong: "cloud-init failed: " + p.CloudInit.Value.String(), Cause: homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED}
	case p.CloudInit.Value.Absent():
		return BootStatus{Wrong: "the image has no cloud-init, so the guest has no hostname or SSH keys; use a cloud image"}
	default:
		// cloud-init itself may wait minutes for the network, so report network problems too.
		text := "cloud-init is " + p.CloudInit.Value.String()
		if v := judgeNics(want, p); v.Wrong+v.Waiting != "" {
			text += "; " + v.Wrong + v.Waiting
		}
		return BootStatus{Waiting: text}
	}

	switch {
	case !p.Hostname.Known:
		return BootStatus{Waiting: "its hostname is unknown: " + p.Hostname.Reason}
	case Hostname(want) != "" && p.Hostname.Value != Hostname(want):
		text := fmt.Sprintf("its hostname is %s and should be %s", p.Hostname.Value, Hostname(want))
		if p.CloudInit.Value.Status == "disabled" {
			text += ", because cloud-init is disabled in the guest"
		}
		return BootStatus{Wrong: text, Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS}
	case !p.Addresses.Known:
		return BootStatus{Waiting: "the guest's addresses are unknown: " + p.Addresses.Reason}
	}
	if v := judgeNics(want, p); v != (BootStatus{}) {
		return v
	}
	return BootStatus{Booted: true}
}

// judgeNics checks all interfaces, and returns the zero BootStatus if they are correct.
func judgeNics(want *homelabv1.GuestWant, p k3s.Probe) BootStatus {
	if !p.Addresses.Known {
		return BootStatus{}
	}
	for _, nic := range want.GetHardware().GetNics() {
		if v := judgeNic(nic, p.Addresses.Value); v != (BootStatus{}) {
			return v
		}
	}
	return BootStatus{}
}

// judgeNic checks one interface, and returns the zero BootStatus if it is correct. An interface whose
// address is changing may have the old or the new address.
func judgeNic(nic *homelabv1.Nic, all []k3s.Address) BootStatus {
	v := judgeAddress(nic, nic.GetAddress(), all)
	if next := nic.GetNextAddress(); next != "" && v != (BootStatus{}) {
		if judgeAddress(nic, strings.TrimPrefix(next, dhcp), all) == (BootStatus{}) {
			return BootStatus{}
		}
	}
	return v
}

// dhcp is the value of Nic.next_address for an interface without a static address.
const dhcp = "dhcp"

func judgeAddress(nic *homelabv1.Nic, address string, all []k3s.Address) BootStatus {
	var got []netip.Prefix
	for _, a := range all {
		if a.MAC == "" || strings.EqualFold(a.MAC, nic.GetMac()) {
			got = append(got, a.Prefix)
		}
	}

	var seen []string
	for _, p := range got {
		seen = append(seen, p.Addr().String())
	}
	has := "no address"
	if len(seen) > 0 {
		has = strings.Join(seen, ", ")
	}

	if address != "" {
		want, err := netip.ParsePrefix(address)
		switch {
		case err != nil:
			return BootStatus{Wrong: fmt.Sprintf("the address %q of network %s is invalid", address, nic.GetNetwork())}
		case slices.ContainsFunc(got, func(p netip.Prefix) bool { return p.Addr() == want.Addr() }):
			return BootStatus{}
		case len(got) == 0:
			return BootStatus{Waiting: fmt.Sprintf("the guest has no address yet on network %s (expected %s)", nic.GetNetwork(), want.Addr())}
		}
		return BootStatus{Wrong: fmt.Sprintf("the guest's address on network %s is %s, but the Spec says %s", nic.GetNetwork(), has, want.Addr()), Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS}
	}

	if nic.GetSubnet() == "" {
		return BootStatus{}
	}
	subnet, err := netip.ParsePrefix(nic.GetSubnet())
	switch {
	case err != nil:
		return BootStatus{Wrong: fmt.Sprintf("the subnet %q of network %s is invalid", nic.GetSubnet(), nic.GetNetwork())}
	case slices.ContainsFunc(got, func(p netip.Prefix) bool { return subnet.Contains(p.Addr()) }):
		return BootStatus{}
	case !slices.ContainsFunc(got, func(p netip.Prefix) bool { return p.Addr().Is4() == subnet.Addr().Is4() }):
		return BootStatus{Waiting: fmt.Sprintf("the guest has no address yet on network %s (DHCP)", nic.GetNetwork())}
	}
	return BootStatus{Wrong: fmt.Sprintf("on network %s the guest has %s, which is outside the subnet %s", nic.GetNetwork(), has, subnet), Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS}
}

// Addresses returns the guest's addresses without prefix length, in the order of its wanted
// interfaces. Addresses that are wanted, or in a wanted subnet, come first.
func Addresses(want *homelabv1.GuestWant, all []k3s.Address) []string {
	var first, rest []string
	for _, nic := range want.GetHardware().GetNics() {
		subnet, _ := netip.ParsePrefix(nic.GetSubnet())
		static, _ := netip.ParsePrefix(nic.GetAddress())
		next, _ := netip.ParsePrefix(nic.GetNextAddress())
		for _, a := range all {
			if a.MAC != "" && !strings.EqualFold(a.MAC, nic.GetMac()) {
				continue
			}
			addr := a.Prefix.Addr()
			if addr == static.Addr() || addr == next.Addr() || (subnet.IsValid() && subnet.Contains(addr)) {
				first = append(first, addr.String())
			} else {
				rest = append(rest, addr.String())
			}
		}
	}

	var out []string
	for _, a := range append(first, rest...) {
		if !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// CandidateAddresses returns the addresses to try for a guest, without prefix length. These are its static
// addresses. If its first interface has none, or they are changing, CandidateAddresses adds its last known addresses,
// and those in told (from its guest agent) that are in its networks' subnets. The static addresses of further
// interfaces then come last, because the host may have no route to them.
func CandidateAddresses(want *homelabv1.GuestWant, told []string) []string {
	var out []string
	add := func(a string) {
		if a != "" && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}

	var subnets []netip.Prefix
	moves := false
	for _, nic := range want.GetHardware().GetNics() {
		for _, text := range []string{nic.GetAddress(), nic.GetNextAddress()} {
			if p, err := netip.ParsePrefix(text); err == nil {
				add(p.Addr().String())
			}
		}
		moves = moves || nic.GetNextAddress() != ""
		if p, err := netip.ParsePrefix(nic.GetSubnet()); err == nil {
			subnets = append(subnets, p)
		}
	}

	var further []string
	if nics := want.GetHardware().GetNics(); len(nics) > 1 && nics[0].GetAddress() == "" && nics[0].GetNextAddress() == "" {
		out, further = nil, out
	}
	if len(out) > 0 && !moves {
		return out
	}

	for _, a := range want.GetKnownAddresses() {
		add(a)
	}
	for _, a := range told {
		addr, err := netip.ParseAddr(a)
		if err != nil || addr.IsLinkLocalUnicast() {
			continue
		}
		if len(subnets) == 0 || slices.ContainsFunc(subnets, func(s netip.Prefix) bool { return s.Contains(addr) }) {
			add(addr.String())
		}
	}
	for _, a := range further {
		add(a)
	}
	return out
}

// CloudInitLogScript is a script that prints at most the last 4 kB of cloud-init's log.
const CloudInitLogScript = "tail -n 15 /var/log/cloud-init-output.log | tail -c 4096\n"
