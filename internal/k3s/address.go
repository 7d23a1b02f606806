package k3s

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"
)

// ConfigAddresses returns the addresses in a node's config.yaml: the node's own (node-ip), and that of the
// server it joined through. A missing or invalid address is empty. The function scans lines instead of
// parsing YAML, which is much slower, because a plan calls it for every guest.
func ConfigAddresses(config string) (own []string, server string) {
	for line := range strings.Lines(config) {
		key, value, _ := strings.Cut(line, ":")
		value = strings.Trim(value, " \"'\n")
		switch key {
		case "server":
			server = AddressIn(value)
		case "node-ip":
			for text := range strings.SplitSeq(value, ",") {
				if a, err := netip.ParseAddr(text); err == nil {
					own = append(own, a.String())
				}
			}
		}
	}
	return own, server
}

// AddressIn returns the IP address in a URL, or "" if the URL's host is not an IP address.
func AddressIn(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return ""
	}
	a, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		return ""
	}
	return a.String()
}

// AddressScript updates node-ip and server in a node's config.yaml. An empty argument leaves its
// key unchanged. With restart, the script also restarts k3s, but does not wait for readiness, which
// may depend on other servers. Pods keep running.
func AddressScript(r Role, own []netip.Addr, server netip.Addr, restart bool) string {
	var edits []string
	if len(own) > 0 {
		edits = append(edits, "s|^node-ip:.*|node-ip: "+joinWithCommas(own)+"|")
	}
	if server.IsValid() {
		edits = append(edits, "s|^server:.*|server: "+ServerURL(server)+"|")
	}
	script := "export LC_ALL=C\nsed -i " + quote(strings.Join(edits, ";")) + " " + ConfigPath + " || exit\n"
	if restart {
		script += FindUnits + "timeout -k 1 90 systemctl stop " + r.unitVariable() + "\nsystemctl start --no-block " + r.unitVariable() + "\n"
	}
	return script
}

// PeerURL returns the etcd peer URL for a server's address.
func PeerURL(a netip.Addr) string {
	return "https://" + netip.AddrPortFrom(a, EtcdPeerPort).String()
}

func joinWithCommas(list []netip.Addr) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(list), " ", ","), "[]")
}
