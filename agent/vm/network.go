package vm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// A VM's configuration holds its addresses, also if the VM has our network data. That snippet is derived from the
// configuration, so any host can write it again.

// resolversFor returns the DNS servers of a guest with these interfaces. A guest with a static address whose networks
// name none gets those of the host that it can reach, or else its gateway.
func resolversFor(ofHost, explicit []string, nics []*homelabv1.Nic) []string {
	isStatic := func(n *homelabv1.Nic) bool { return n.GetAddress() != "" }
	if len(explicit) > 0 || !slices.ContainsFunc(nics, isStatic) {
		return explicit
	}
	if len(ofHost) > 0 {
		return ofHost
	}
	for _, n := range nics {
		if n.GetGateway() != "" {
			return []string{n.GetGateway()}
		}
	}
	return nil
}

// withResolvers returns the hardware of a new VM with its DNS servers. Without any, Proxmox would hand on the host's,
// even 127.0.0.1.
func withResolvers(o *homelabv1.Observation, wanted *homelabv1.Hardware, e step.Emit) *homelabv1.Hardware {
	hw := proto.CloneOf(wanted)
	ofHost := o.GetDnsServers()
	isServer := func(n *homelabv1.Nic) bool { return strings.HasPrefix(n.GetAddress(), ofHost[0]+"/") }
	if len(ofHost) == 1 && slices.ContainsFunc(hw.GetNics(), isServer) {
		ofHost = nil // a new VM cannot answer itself yet
	}
	hw.Dns = resolversFor(ofHost, hw.GetDns(), hw.GetNics())
	if usesGateway := len(hw.GetDns()) > 0 && len(wanted.GetDns())+len(ofHost) == 0; usesGateway {
		e.Warn(fmt.Sprintf("%s uses its gateway %s for DNS, because its host has no DNS server that a guest can reach; for another one, set networks.%s.dns",
			hw.GetName(), hw.GetDns()[0], hw.GetNics()[0].GetNetwork()))
	}
	return hw
}

// firstNetworkData returns the volume and the text of a new VM's network data, or nothing if it gets that of Proxmox.
func firstNetworkData(want *homelabv1.GuestWant, hw *homelabv1.Hardware, snip snippet) (volume string, text []byte) {
	if !want.GetOwnNetworkData() {
		return "", nil
	}
	return snip.networkDataFile().volume, networkData(want, configuredNics(hw.GetNics(), hw.GetNics()), hw.GetDns())
}

// networkData returns the text of a guest's network data. A system disk that an undo has brought back keeps its DHCP client id.
func networkData(want *homelabv1.GuestWant, nics []*homelabv1.Nic, dns []string) []byte {
	byMAC := mark.DHCPByMAC(cmp.Or(want.GetDiskUuid(), want.GetIdentity().GetUuid()))
	return guest.NetworkData{Nics: nics, DNS: dns, Search: want.GetHardware().GetSearch(), DHCPByMAC: byMAC}.Render()
}

// updateNetworkData makes a VM's network data match the given interfaces of its configuration. It leaves alone a VM
// that has the network data of Proxmox, or of somebody else.
func (s *site) updateNetworkData(want *homelabv1.GuestWant, vm *homelabv1.VirtualMachine, nics []*homelabv1.Nic, e step.Emit) error {
	id := want.GetIdentity()
	hw := want.GetHardware()
	storage, name := parse.Snippet(mark.OwnNetworkData(vm.GetSnippets(), id.GetFleet(), id.GetGeneration()))
	if name == "" || len(nics) == 0 {
		return nil
	}
	o := s.observe()
	st, err := host.UsableStorage(o, storage, "snippets")
	if err != nil {
		return fmt.Errorf("write the network data of VM %d: %w", id.GetVmid(), err)
	}
	nics = configuredNics(nics, hw.GetNics())
	return s.snippetOn(st, name).write(networkData(want, nics, resolversFor(o.GetDnsServers(), hw.GetDns(), nics)), e)
}

// configuredNics returns the interfaces of a VM that its guest sets up. A configuration does not show DHCP, so the
// wanted interfaces decide on that: one that a person has added gets none, nor does one with only an IPv6 address.
func configuredNics(have, wanted []*homelabv1.Nic) (nics []*homelabv1.Nic) {
	for i, n := range have {
		var w *homelabv1.Nic
		if i < len(wanted) {
			w = wanted[i]
		}
		ipv6Only := n.GetAddress() == "" && n.GetAddress6() != "" && w.GetAddress() != ""
		switch {
		case ipv6Only:
			nics = append(nics, &homelabv1.Nic{Mac: n.GetMac(), Address: n.GetAddress6(), Gateway: n.GetGateway6()})
		case i == 0 || w.GetNetwork() != "" || cmp.Or(n.GetAddress(), n.GetAddress6()) != "":
			nics = append(nics, n)
		}
	}
	return nics
}
