package agent

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/arp"
	"github.com/homeiac/homelab/agent/host"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// maxVLAN is the highest tag of IEEE 802.1Q.
const maxVLAN = 4094

// ProbeAddresses reports which of the addresses are in use on a bridge.
func (s *Service) ProbeAddresses(ctx context.Context, req *agentv1.ProbeAddressesRequest) (*agentv1.ProbeAddressesResponse, error) {
	addresses, err := checkProbe(req)
	if err != nil {
		return nil, err
	}

	link, err := s.host.Link(req.GetBridge(), uint16(req.GetVlan()))
	if err != nil {
		return nil, err
	}
	answers, err := s.probeByARP(ctx, link, addresses)
	if err != nil {
		return nil, fmt.Errorf("probe addresses on %s: %w", req.GetBridge(), err)
	}

	resp := &agentv1.ProbeAddressesResponse{}
	for _, a := range addresses {
		mac, used := answers[a]
		if !used && slices.Contains(link.Own, a) {
			mac = link.MAC
			used = true
		}
		if used {
			resp.InUse = append(resp.InUse, &agentv1.AddressInUse{Address: a.String(), Mac: mac.String()})
		}
	}
	return resp, nil
}

// checkProbe returns the addresses of a valid request.
func checkProbe(req *agentv1.ProbeAddressesRequest) ([]netip.Addr, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	if req.GetVlan() < 0 || req.GetVlan() > maxVLAN {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%d is not a VLAN tag", req.GetVlan())
	}
	if n := len(req.GetAddresses()); n > arp.MaxAddresses {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "cannot probe %d addresses at once (the limit is %d)", n, arp.MaxAddresses)
	}

	var addresses []netip.Addr
	for _, text := range req.GetAddresses() {
		a, err := netip.ParseAddr(text)
		if err != nil || !a.Is4() || a.IsUnspecified() {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s is not an IPv4 address", quoteForError(text))
		}
		addresses = append(addresses, a)
	}
	return addresses, nil
}

// probeByARP sends ARP probes. A host whose root is a folder is simulated, and its bridges are not those of this machine.
// There, a program lists the machines on a bridge, one "ADDRESS MAC" a line.
func (s *Service) probeByARP(ctx context.Context, link host.Link, addresses []netip.Addr) (arp.Answers, error) {
	if s.host.Path() == "/" {
		return arp.Probe(ctx, link.MAC, link.Ports, addresses)
	}

	out, err := exec.CommandContext(ctx, s.host.Path("usr/sbin/lab-arp"), link.Ports[0].Name).Output()
	if err != nil {
		return nil, err
	}

	answers := arp.Answers{}
	for line := range strings.Lines(string(out)) {
		address, mac, _ := strings.Cut(strings.TrimSpace(line), " ")
		a, err := netip.ParseAddr(address)
		if err != nil {
			return nil, err
		}
		if answers[a], err = net.ParseMAC(mac); err != nil {
			return nil, err
		}
	}
	return answers, nil
}
