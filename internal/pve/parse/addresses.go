package parse

import (
	"net/netip"
	"slices"
	"strings"
)

// FixedAddresses returns the sorted IP addresses in a VM's ipconfigN or a container's netN. A template has none, because
// it never runs.
func (c *Config) FixedAddresses() (all []string) {
	if c.IsTemplate() {
		return nil
	}

	for key, value := range c.Main.Keys {
		if !strings.HasPrefix(key, "ipconfig") && !strings.HasPrefix(key, "net") {
			continue
		}
		for option := range strings.SplitSeq(value, ",") {
			if name, address, _ := strings.Cut(option, "="); name == "ip" || name == "ip6" {
				all = append(all, addressesIn(address)...)
			}
		}
	}
	slices.Sort(all)
	return all
}

// addressesIn returns the IP addresses in a list, without ports and prefix lengths. It skips names.
func addressesIn(list string) (all []string) {
	for _, word := range strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(",; ", r) }) {
		word, _, _ = strings.Cut(word, "/")
		if a, err := netip.ParseAddr(word); err == nil {
			all = append(all, a.String())
		} else if withPort, err := netip.ParseAddrPort(word); err == nil {
			all = append(all, withPort.Addr().String())
		}
	}
	return all
}

// withoutPort returns the name or the address in nas:3260, [fd00::1]:3260 or fd00::1.
func withoutPort(server string) string {
	if inside, _, bracketed := strings.Cut(server, "]"); bracketed {
		return strings.TrimPrefix(inside, "[")
	}
	if name, port, _ := strings.Cut(server, ":"); !strings.Contains(port, ":") {
		return name
	}
	return server
}
