package spec

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// AddressRange holds the addresses of a network's key range. Its spans are sorted, and may overlap.
type AddressRange []Span

// Span holds the IPv4 addresses from First to Last.
type Span struct{ First, Last netip.Addr }

// RangeOf returns the range of a network, or nil.
func (s *Spec) RangeOf(network string) AddressRange {
	if s.Open == nil {
		return nil
	}
	return s.Open.Ranges[network]
}

// String formats the range in the Spec's syntax.
func (r AddressRange) String() string {
	texts := make([]string, len(r))
	for i, s := range r {
		texts[i] = s.First.String()
		if s.Last != s.First {
			texts[i] += "-" + s.Last.String()
		}
	}
	return strings.Join(texts, ", ")
}

// Within reports whether a subnet has the whole range. That is true for the empty range.
func (r AddressRange) Within(subnet netip.Prefix) bool {
	return !slices.ContainsFunc(r, func(s Span) bool { return !subnet.Contains(s.First) || !subnet.Contains(s.Last) })
}

// Contains reports whether the range has an address.
func (r AddressRange) Contains(a netip.Addr) bool {
	return slices.ContainsFunc(r, func(s Span) bool { return !a.Less(s.First) && !s.Last.Less(a) })
}

// First returns the lowest address, or the zero address of an empty range.
func (r AddressRange) First() netip.Addr { return r.After(netip.Addr{}) }

// After returns the lowest address of the range above a, or the zero address.
func (r AddressRange) After(a netip.Addr) netip.Addr {
	for _, s := range r {
		switch {
		case a.Less(s.First):
			return s.First
		case a.Less(s.Last):
			return a.Next()
		}
	}
	return netip.Addr{}
}

var (
	spanForm         = regexp.MustCompile(`^(\d+\.\d+\.\d+\.)(\d+)\s*(?:-|–|\.\.)\s*((?:\d+\.\d+\.\d+\.)?\d+)$`)
	addressRangeForm = regexp.MustCompile(`^\d+\.\d+\.\d+\.[-–./,\s\d]+$`) // for the JSON Schema
)

// parseSpan reads 192.0.2.20-192.0.2.49, 192.0.2.20-49, 192.0.2.32/27 or 192.0.2.20. It returns what is wrong with the text, or "".
func parseSpan(text string) (s Span, fault string) {
	s.First, _ = netip.ParseAddr(text)
	s.Last = s.First
	if block, err := netip.ParsePrefix(text); err == nil && block.Addr().Is4() {
		s = (Span{block.Masked().Addr(), broadcastAddress(block)})
		if s.First != block.Addr() {
			return s, "is not the start of a CIDR block: write " + block.Masked().String() + ", or the first and the last address"
		}
	} else if found := spanForm.FindStringSubmatch(text); found != nil {
		if !strings.Contains(found[3], ".") {
			found[3] = found[1] + found[3]
		}
		s.First, _ = netip.ParseAddr(found[1] + found[2])
		s.Last, _ = netip.ParseAddr(found[3])
	}

	switch {
	case !s.First.Is4() || !s.Last.Is4():
		return s, "is not a range of IPv4 addresses (e.g. 192.0.2.20-192.0.2.49)"
	case s.Last.Less(s.First):
		return s, "ends before it begins"
	}
	return s, ""
}

// readAddressRange reads one span, or several in a list or between commas.
func (p *parser) readAddressRange(n *yaml.Node, path string, net *Network) {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}

	var r AddressRange
	for _, item := range items {
		line, ok := p.readScalar(item, path)
		if !ok {
			return
		}
		for text := range strings.SplitSeq(line, ",") {
			text = strings.TrimSpace(text)
			span, fault := parseSpan(text)
			if fault != "" {
				p.addFault(item, path, "%s %s", showValue(text), fault)
				return
			}
			r = append(r, span)
		}
	}

	slices.SortFunc(r, func(a, b Span) int { return a.First.Compare(b.First) })
	switch {
	case len(r) == 0:
		p.addFault(n, path, "is empty: write addresses such as 192.0.2.20-192.0.2.49, or remove it for DHCP")
	case net.Subnet.IsValid() && !r.Within(net.Subnet):
		p.addFault(n, path, "%s is not within the subnet %s", r, net.Subnet)
	default:
		p.mayLeaveOpen()
		p.open.Ranges[net.Name] = r
		p.nodes[path] = n
	}
}

// checkRanges warns of a range with fewer addresses than guests. That is no fault, because a guest may have an address
// from an earlier range.
func checkRanges(r *reader, d *draft, guests []guestEntry) {
	if len(d.open.Ranges) == 0 {
		return
	}

	need := map[string]int{}
	for _, e := range guests {
		for i, nic := range e.guest.NICs {
			if !d.open.Guests[e.guest.Name].HasExplicitIP(i) {
				need[nic.Network]++
			}
		}
		if len(e.guest.NICs) == 0 && len(d.spec.Networks) == 1 {
			need[d.spec.NetworkNames()[0]]++
		}
	}

	for name, addresses := range d.open.Ranges {
		has := 0
		for a := addresses.First(); has < need[name] && a.IsValid(); a = addresses.After(a) {
			has++
		}
		if has < need[name] {
			path := "networks." + name + ".range"
			r.warn(r.nodes[path], path, "has %d addresses, but %d guests need one", has, need[name])
		}
	}
}
