package change

import (
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Settings inside a guest that change while it runs. The agent writes them over its shell.
const (
	SSHKeys = string(setting.SSHKeys)
	DNS     = string(setting.DNS)
	Search  = string(setting.Search)
)

// GuestSettings returns the Spec's in-guest settings, by name. The VM's configuration does not show them, so the
// guest's record stores what was applied. A value that may hold a secret is replaced by its digest.
func GuestSettings(sp *spec.Spec, g *spec.Guest) map[string]string {
	all := map[string]string{}
	set := func(name, value string) {
		if value != "" {
			all[name] = value
		}
	}

	set(SSHKeys, strings.Join(g.SSHKeys, "\n"))
	set("image", g.Image)
	set("user", g.User)
	set("cdrom", g.CDROM)
	set("k3s.name", g.NodeName())
	set("cloudInit", g.CloudInitDigest)
	if g.K3s != nil {
		set("k3s.role", string(g.K3s.Role))
		set("k3s.labels", strings.Join(g.K3s.LabelList(), " "))
	}

	set(DNS, strings.Join(Resolvers(sp, g), " "))
	set(Search, strings.Join(searchDomains(sp, g), " "))
	for i, n := range g.NICs {
		address := dhcp
		if n.Address.IsValid() {
			address = n.Address.String()
			if network := sp.Networks[n.Network]; network != nil && network.Gateway.IsValid() && all[Gateway] == "" {
				all[Gateway] = network.Gateway.String()
			}
		}
		all[AddressSetting(i)] = address
	}
	return all
}

// Resolvers returns the DNS servers of a guest's networks.
func Resolvers(sp *spec.Spec, g *spec.Guest) []string {
	var all []string
	for _, n := range g.NICs {
		if network := sp.Networks[n.Network]; network != nil {
			for _, a := range network.DNS {
				if text := a.String(); !slices.Contains(all, text) {
					all = append(all, text)
				}
			}
		}
	}
	return all
}

func searchDomains(sp *spec.Spec, g *spec.Guest) []string {
	var all []string
	for _, n := range g.NICs {
		if network := sp.Networks[n.Network]; network != nil {
			all = append(all, xslices.Without(network.Search, func(d string) bool { return slices.Contains(all, d) })...)
		}
	}
	return all
}

// DiffGuestSettings lists the differences between the wanted in-guest settings (GuestSettings) and the recorded ones. It
// returns nil if nothing is recorded.
func DiffGuestSettings(want, got map[string]string) []*homelabv1.Change {
	if got == nil {
		return nil
	}

	var l changeList
	for _, name := range differingKeys(want, got) {
		from := got[name]
		to := want[name]
		switch {
		case setting.ParseName(name).IsIP() && to == "": // its interface was removed
		case setting.ParseName(name).Is(setting.K3sLabels): // compared with the Node instead
		case setting.ParseName(name).Is(setting.CloudInit): // viewers see changes, and could test guesses against a digest
			l.add(name, "old", "new", homelabv1.ChangeCost_CHANGE_COST_RECREATE)
		case name == SSHKeys:
			l.compareSSHKeys(splitLines(from), splitLines(to))
		case name == Gateway, setting.ParseName(name).IsAddress() && got[AddressSetting(0)] != "": // from is empty for a new interface
			l.compareAddress(name, from, to)
		case name == DNS && to != "", name == Search:
			l.add(name, strings.TrimPrefix(from, "?"), to, homelabv1.ChangeCost_CHANGE_COST_LIVE)
		default:
			l.add(name, strings.TrimPrefix(from, "?"), to, homelabv1.ChangeCost_CHANGE_COST_RECREATE)
		}
	}
	return l.changes
}

// differingKeys returns the keys whose values differ, sorted. A missing key counts as an empty value.
func differingKeys(a, b map[string]string) []string {
	var keys []string
	for key, value := range a {
		if b[key] != value {
			keys = append(keys, key)
		}
	}
	for key, value := range b {
		if _, ok := a[key]; !ok && value != "" {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// MarkSent returns the value to record for an in-guest setting while the result of its change is unknown. A
// question mark precedes each value that may have arrived. Such a setting is applied again, whatever the Spec
// wants by then.
func MarkSent(name, from, to string) string {
	if setting.ParseName(name).IsAddress() {
		return address{parseAddress(from).has, to, sent}.String()
	}
	if name != SSHKeys {
		return "?" + to
	}
	all := splitLines(from)
	for _, key := range splitLines(to) {
		if !slices.Contains(all, key) && !slices.Contains(all, "?"+key) {
			all = append(all, "?"+key)
		}
	}
	return strings.Join(all, "\n")
}

// compareSSHKeys adds a difference for each key, as the whole line of authorized_keys.
func (l *changeList) compareSSHKeys(from, to []string) {
	for _, key := range to {
		if !slices.Contains(from, key) {
			l.add(SSHKeys, "", key, homelabv1.ChangeCost_CHANGE_COST_LIVE)
		}
	}
	for _, key := range from {
		key = strings.TrimPrefix(key, "?")
		if !slices.Contains(to, key) {
			l.add(SSHKeys, key, "", homelabv1.ChangeCost_CHANGE_COST_LIVE)
		}
	}
}

func splitLines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}
