package guest

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Waiting times after which a missing answer suggests a problem.
const (
	leaseAfter       = 15 * time.Second // DHCP answers within seconds
	unreachableAfter = time.Minute      // most guests answer by then
)

// BusyHostCPU is the fraction of a host's CPU in use at which its guests become slow.
const BusyHostCPU = 0.9

// Diagnose describes what a running but unreachable guest is waiting for, and the likely fault once
// that can be known. vm is the host's view of the guest, and ssh is the SSH error. waited is the
// time spent beyond the guest's last boot time. cpu is the fraction of the host's CPU in use. The
// same state always gives the same text.
func Diagnose(want *homelabv1.GuestWant, vm *homelabv1.VirtualMachine, ssh error, waited time.Duration, cpu float64) string {
	why := Broken
	if se, ok := errors.AsType[*SSHError](ssh); ok && se != nil {
		why = se.Why
	}

	at := CandidateAddresses(want, vm.GetAddresses())
	for _, nic := range want.GetHardware().GetNics() {
		if next, err := netip.ParsePrefix(nic.GetNextAddress()); err == nil {
			at = append([]string{next.Addr().String()}, at...)
		}
	}

	agent := vm.GetGuestAgent().GetTruth() == homelabv1.Truth_TRUTH_YES
	console := ConsoleHint(vm.GetVmid())
	if agent {
		if text := describeNetworkMismatch(want, vm.GetAddresses(), waited); text != "" {
			return text
		}
	}

	switch {
	case why == WrongHostKey:
		return "waiting for the expected SSH host key: cloud-init has not installed it yet, or another machine has the guest's address"
	case why == Auth && waited > unreachableAfter:
		return "SSH at " + at[0] + " rejects the host agent's key: cloud-init has not run, or is missing from the image" + console
	case why == Auth:
		return "waiting for cloud-init to set up SSH access"
	case len(at) == 0 && waited > unreachableAfter:
		return "the guest's address is unknown, because it uses DHCP and the QEMU guest agent does not respond" + console
	case len(at) == 0:
		return "waiting for an address from the guest agent"
	case waited > unreachableAfter && !agent && cpu >= BusyHostCPU:
		return "neither SSH at " + at[0] + " nor the guest agent responds yet, and the host's CPU is fully loaded" + console
	case waited > unreachableAfter && !agent:
		return "neither SSH at " + at[0] + " nor the guest agent responds (likely causes: wrong bridge or VLAN, no cloud-init in the image, or a failed boot)" + console
	}
	return "waiting for SSH at " + at[0]
}

// ConsoleHint returns the end of a message about an unreachable guest.
func ConsoleHint(vmid int32) string { return fmt.Sprintf("; to see its console: qm terminal %d", vmid) }

// describeNetworkMismatch describes a mismatch between the addresses from the guest agent and the wanted
// networks, or returns "".
func describeNetworkMismatch(want *homelabv1.GuestWant, told []string, waited time.Duration) string {
	var has []netip.Addr
	for _, a := range told {
		if addr, err := netip.ParseAddr(a); err == nil && !addr.IsLinkLocalUnicast() && !addr.IsLoopback() {
			has = append(has, addr)
		}
	}

	for _, nic := range want.GetHardware().GetNics() {
		on := fmt.Sprintf("network %s (bridge %s", nic.GetNetwork(), nic.GetBridge())
		if nic.GetVlan() != 0 {
			on += fmt.Sprintf(", VLAN %d", nic.GetVlan())
		}
		on += ")"

		if len(has) == 0 && waited > leaseAfter {
			if nic.GetAddress() == "" {
				return "no DHCP lease on " + on
			}
			return "the guest has no address yet on " + on
		}

		subnet, err := netip.ParsePrefix(nic.GetSubnet())
		sameFamily := func(a netip.Addr) bool { return a.Is4() == subnet.Addr().Is4() }
		if err != nil || slices.ContainsFunc(has, subnet.Contains) || !slices.ContainsFunc(has, sameFamily) {
			continue
		}

		var seen []string
		for _, a := range has {
			seen = append(seen, a.String())
		}
		return fmt.Sprintf("the guest's address is %s, which is outside the subnet %s of %s", strings.Join(seen, ", "), subnet, on)
	}
	return ""
}
