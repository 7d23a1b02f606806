package host

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// The firewall files of the datacenter and of this host. The host's rules are evaluated first.
const (
	datacenterRulesFile = "/etc/pve/firewall/cluster.fw"
	hostRulesFile       = "/etc/pve/local/host.fw"
)

// Port is a port on which other machines must reach this host.
type Port struct {
	Proto  string // tcp or udp
	Number int
}

// PortsOpen reports whether Proxmox's firewall lets other hosts reach the ports. self is this
// host's address; a rule that admits its network counts as open. The reason of a "no" ends with the
// rule to add. Other packet filters are not checked.
func (h *Host) PortsOpen(self netip.Addr, ports ...Port) *homelabv1.Fact {
	if entries, err := os.ReadDir(h.Path("etc/pve")); err != nil || len(entries) == 0 {
		return fact.Unknownf("/etc/pve is not mounted")
	}

	cluster, err := h.readFirewall(datacenterRulesFile)
	if err != nil {
		return fact.Unknownf("%s", h.errorText(err))
	}
	// Proxmox's firewall is off until it is enabled for the datacenter.
	if on := cluster.Options["enable"]; on == "" || on == "0" {
		return fact.Yes("Proxmox's firewall is off")
	}

	own, err := h.readFirewall(hostRulesFile)
	if err != nil {
		return fact.Unknownf("%s", h.errorText(err))
	}
	if own.Options["enable"] == "0" {
		return fact.Yes("Proxmox's firewall is off for this host")
	}
	return judgePorts(firewall{cluster, own, self}, ports)
}

func (h *Host) readFirewall(file string) (parse.Firewall, error) {
	data, err := readFile(h.Path(file))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return parse.ReadFirewall(string(data)), err
}

// firewall holds the rules that apply to packets for this host.
type firewall struct {
	cluster, own parse.Firewall
	self         netip.Addr
}

// judgePorts reports whether all ports are open, and names those that are not.
func judgePorts(f firewall, ports []Port) *homelabv1.Fact {
	closed := map[string][]string{}
	some := []string(nil)
	byHost := false
	for _, p := range ports {
		switch open, host := f.isOpen(p); open {
		case homelabv1.Truth_TRUTH_NO:
			closed[p.Proto] = append(closed[p.Proto], strconv.Itoa(p.Number))
			if host {
				byHost = true
			}
		case homelabv1.Truth_TRUTH_UNKNOWN:
			some = append(some, p.Proto+" "+strconv.Itoa(p.Number))
		}
	}

	// One datacenter rule covers all hosts.
	page := "Datacenter > Firewall"
	file := datacenterRulesFile
	if byHost {
		page = "the host > Firewall"
		file = hostRulesFile
	}

	var what, rules []string
	for _, proto := range []string{"tcp", "udp"} {
		if list := strings.Join(closed[proto], ","); list != "" {
			what = append(what, proto+" "+list)
			rules = append(rules, fmt.Sprintf("  IN ACCEPT -p %s -dport %s", proto, list))
		}
	}

	switch {
	case len(rules) > 0:
		return fact.Nof("Proxmox's firewall blocks ports that homelab needs (%s). Allow them in the Proxmox web interface (%s > Add), or add these lines directly below [RULES] in %s:\n%s",
			strings.Join(what, ", "), page, file, strings.Join(rules, "\n"))
	case len(some) > 0:
		return fact.Unknownf("Proxmox's firewall allows only some addresses to reach %s", strings.Join(some, ", "))
	}
	return fact.Yes("")
}

// isOpen reports whether other machines may reach a port. It is unknown if only some sources may,
// because those may be all that need to. byHost is true if a rule of this host closes the port.
func (f firewall) isOpen(p Port) (open homelabv1.Truth, byHost bool) {
	closed := homelabv1.Truth_TRUTH_NO
	own := len(f.expandGroups(f.own.Rules))
	for i, r := range f.expandGroups(slices.Concat(f.own.Rules, f.cluster.Rules)) {
		if r.Type != "in" || !r.MatchesPort(p.Proto, p.Number) {
			continue
		}
		if r.Target != "" && !f.coversHost(r.Target) {
			continue
		}
		switch accept := r.Action == "ACCEPT"; {
		case accept && !r.HasOtherConditions && (r.Source == "" || f.coversHost(r.Source)):
			return homelabv1.Truth_TRUTH_YES, false
		case accept:
			closed = homelabv1.Truth_TRUTH_UNKNOWN
		case !r.HasOtherConditions && r.Source == "" && r.Interface == "":
			return closed, i < own
		}
	}

	if strings.EqualFold(f.cluster.Options["policy_in"], "ACCEPT") {
		return homelabv1.Truth_TRUTH_YES, false
	}
	return closed, false
}

// expandGroups replaces each reference to a security group with the group's rules.
func (f firewall) expandGroups(rules []parse.FirewallRule) []parse.FirewallRule {
	var all []parse.FirewallRule
	for _, r := range rules {
		if r.Type == "group" {
			all = append(all, f.cluster.Groups[strings.ToLower(r.Action)]...)
			continue
		}
		all = append(all, r)
	}
	return all
}

// coversHost reports whether a rule's addresses include this host. They may be an IP set, an alias, a
// range, or a list of addresses and networks.
func (f firewall) coversHost(addresses string) bool {
	if set, ok := strings.CutPrefix(addresses, "+"); ok {
		set = strings.ToLower(strings.TrimPrefix(set, "dc/"))
		// Proxmox adds the host's network to the IP set "management".
		return set == "management" || slices.ContainsFunc(f.cluster.Sets[set], f.coversHost)
	}

	if first, last, ok := strings.Cut(addresses, "-"); ok {
		from, err1 := netip.ParseAddr(first)
		to, err2 := netip.ParseAddr(last)
		if err1 == nil && err2 == nil {
			return from.Compare(f.self) <= 0 && f.self.Compare(to) <= 0
		}
	}

	alias := strings.ToLower(strings.TrimPrefix(addresses, "dc/"))
	if to, ok := f.cluster.Aliases[alias]; ok {
		addresses = to
	} else if alias == "local_network" {
		return true
	}
	return slices.ContainsFunc(strings.Split(addresses, ","), func(one string) bool {
		if network, err := netip.ParsePrefix(one); err == nil {
			return network.Contains(f.self)
		}
		a, err := netip.ParseAddr(one)
		return err == nil && a == f.self
	})
}
