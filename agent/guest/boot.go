package guest

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// Verdict is whether a guest has booted. Exactly one of Booted, Waiting and
// Wrong says something.
type Verdict struct {
	Booted bool
	// Waiting is what is not so yet.
	Waiting string
	// Wrong is what no waiting will fix.
	Wrong string
	// Cause is the reason in Wrong, for the decisions that depend on it.
	Cause homelabv1.Cause
}

// Finished says whether cloud-init has ended well in this guest, now or at an earlier
// boot. At an earlier one is enough: its last stage waits for all services of the boot,
// and k3s is not ready before other servers run, which may wait for this guest. The
// machine-id is remembered of guests that have booted once, and of adopted ones.
func Finished(want *homelabv1.GuestWant, p k3s.Probe) bool {
	ci, id := p.CloudInit, want.GetIdentity()
	return ci.Known && (ci.Value.Done() || ci.Value.Before) ||
		want.GetMachineId() != "" && p.MachineID.Known && p.MachineID.Value == want.GetMachineId() ||
		id != nil && id.GetGeneration() == 0
}

// Judge says whether a guest that could be looked into has booted: cloud-init has
// finished, its hostname is the node name, its addresses are the expected ones.
// Hostname and addresses are judged when cloud-init has finished, which sets them.
func Judge(want *homelabv1.GuestWant, p k3s.Probe) Verdict {
	switch {
	case Finished(want, p):
	case !p.CloudInit.Known:
		return Verdict{Waiting: "the state of cloud-init is unknown: " + p.CloudInit.Reason}
	case p.CloudInit.Value.Failed():
		return Verdict{Wrong: "cloud-init failed: " + cloudInitText(p.CloudInit.Value), Cause: homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED}
	case p.CloudInit.Value.Absent():
		return Verdict{Wrong: "its image has no cloud-init, so the guest got no hostname and no keys; use a cloud image"}
	default:
		// It may wait for the network itself, for minutes.
		text := "cloud-init is " + cloudInitText(p.CloudInit.Value)
		if v := judgeNics(want, p); v.Wrong+v.Waiting != "" {
			text += "; " + v.Wrong + v.Waiting
		}
		return Verdict{Waiting: text}
	}
	switch {
	case !p.Hostname.Known:
		return Verdict{Waiting: "its hostname is unknown: " + p.Hostname.Reason}
	case want.GetNodeName() != "" && p.Hostname.Value != want.GetNodeName():
		text := fmt.Sprintf("its hostname is %s and should be %s", p.Hostname.Value, want.GetNodeName())
		if p.CloudInit.Value.Status == "disabled" {
			text += ": cloud-init is disabled in it"
		}
		return Verdict{Wrong: text, Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS}
	case !p.Addresses.Known:
		return Verdict{Waiting: "its addresses are unknown: " + p.Addresses.Reason}
	}
	if v := judgeNics(want, p); v != (Verdict{}) {
		return v
	}
	return Verdict{Booted: true}
}

// judgeNics compares all interfaces; the zero verdict finds nothing wrong.
func judgeNics(want *homelabv1.GuestWant, p k3s.Probe) Verdict {
	if !p.Addresses.Known {
		return Verdict{}
	}
	for _, nic := range want.GetHardware().GetNics() {
		if v := judgeNic(nic, p.Addresses.Value); v != (Verdict{}) {
			return v
		}
	}
	return Verdict{}
}

func cloudInitText(c k3s.CloudInit) string {
	text := c.Status
	for _, more := range c.Errors {
		if more != "" && !strings.Contains(text, more) {
			text += "; " + more
		}
	}
	return text
}

// judgeNic compares one interface; the zero verdict finds nothing wrong. One that is to get another
// address may have either.
func judgeNic(nic *homelabv1.Nic, all []k3s.Address) Verdict {
	v := judgeAddress(nic, nic.GetAddress(), all)
	if next := nic.GetNextAddress(); next != "" && v != (Verdict{}) {
		if judgeAddress(nic, strings.TrimPrefix(next, dhcp), all) == (Verdict{}) {
			return Verdict{}
		}
	}
	return v
}

// dhcp is what Nic.next_address says of an interface that will have no static address.
const dhcp = "dhcp"

func judgeAddress(nic *homelabv1.Nic, address string, all []k3s.Address) Verdict {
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
			return Verdict{Wrong: fmt.Sprintf("the address %q of network %s is invalid", address, nic.GetNetwork())}
		case slices.ContainsFunc(got, func(p netip.Prefix) bool { return p.Addr() == want.Addr() }):
			return Verdict{}
		case len(got) == 0:
			return Verdict{Waiting: fmt.Sprintf("it has no address yet on network %s, and the Spec says %s", nic.GetNetwork(), want.Addr())}
		}
		return Verdict{Wrong: fmt.Sprintf("its address on network %s is %s, but the Spec says %s", nic.GetNetwork(), has, want.Addr()), Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS}
	}
	if nic.GetSubnet() == "" {
		return Verdict{}
	}
	subnet, err := netip.ParsePrefix(nic.GetSubnet())
	switch {
	case err != nil:
		return Verdict{Wrong: fmt.Sprintf("the subnet %q of network %s is invalid", nic.GetSubnet(), nic.GetNetwork())}
	case slices.ContainsFunc(got, func(p netip.Prefix) bool { return subnet.Contains(p.Addr()) }):
		return Verdict{}
	case !slices.ContainsFunc(got, func(p netip.Prefix) bool { return p.Addr().Is4() == subnet.Addr().Is4() }):
		return Verdict{Waiting: fmt.Sprintf("it has no address yet on network %s (DHCP)", nic.GetNetwork())}
	}
	return Verdict{Wrong: fmt.Sprintf("on network %s it has %s, outside of the subnet %s", nic.GetNetwork(), has, subnet), Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS}
}

// Addresses orders the guest's addresses by its wanted interfaces, first those
// that are wanted or in the wanted subnet. Without prefix length.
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

// WhereToLook returns the addresses at which a guest may be found before the agent has
// looked into it: the static ones if it has any. Without them, and where others take their
// place, also those at which it was seen and those that its guest agent tells, in the subnets
// of its networks. Without prefix length.
func WhereToLook(want *homelabv1.GuestWant, told []string) []string {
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
	return out
}

// CloudInitLog is a script that prints the end of cloud-init's log, 4 kB at most.
const CloudInitLog = "tail -n 15 /var/log/cloud-init-output.log | tail -c 4096\n"
