package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// lookupTimeout is the timeout of all DNS queries together.
const lookupTimeout = 5 * time.Second

// providers returns the servers of the storages, and the QDevice.
func (h *Host) providers(ctx context.Context) (all []*homelabv1.Provider, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	storages, err := h.readOptionalFile("etc/pve/storage.cfg")
	if err != nil {
		return nil, err
	}
	for _, s := range parse.Storages(storages) {
		mounted := h.shareServerAddress(s.Path)
		if server := cmp.Or(s.Server, mounted); server != "" && !s.Disabled {
			all = append(all, &homelabv1.Provider{Storage: s.Name, Server: server, Addresses: h.resolve(ctx, cmp.Or(mounted, server))})
		}
	}

	corosync, err := h.readOptionalFile("etc/pve/corosync.conf")
	if err != nil {
		return nil, err
	}
	if server := parse.QDevice(corosync); server != "" {
		all = append(all, &homelabv1.Provider{Server: server, Addresses: h.resolve(ctx, server)})
	}
	return all, nil
}

// readOptionalFile reads a file that may be missing.
func (h *Host) readOptionalFile(name string) ([]byte, error) {
	text, err := readFile(h.Path(name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New(h.errorText(err))
	}
	return text, nil
}

// shareServerAddress returns the address of the NFS or SMB server that has a folder, or "". It also finds a share in /etc/fstab.
func (h *Host) shareServerAddress(folder string) (address string) {
	text, _ := h.readText("proc/mounts") // without it, the configuration counts
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 3 && strings.HasPrefix(folder+"/", f[1]+"/") {
			address = parse.Options(f[3], "")["addr"]
		}
	}
	return address
}

// resolve returns the addresses of a name or an address, or none.
func (h *Host) resolve(ctx context.Context, server string) (all []string) {
	if a, err := netip.ParseAddr(server); err == nil {
		return []string{a.String()}
	}
	text, _ := h.readText("etc/hosts") // DNS is next
	for line := range strings.Lines(strings.ToLower(text)) {
		line, _, _ = strings.Cut(line, "#")
		if f := strings.Fields(line); len(f) > 1 && slices.Contains(f[1:], strings.ToLower(server)) {
			all = append(all, f[0])
		}
	}
	if len(all) == 0 && h.Path("etc") == "/etc" { // this process has no resolver for another root
		all, _ = net.DefaultResolver.LookupHost(ctx, server) // the plan says that it is unknown
	}
	return all
}

// allAddresses returns the host's IPv4 and IPv6 addresses, without those that every machine has.
func (h *Host) allAddresses() (all []string) {
	own, _ := h.ownAddresses()                 // .members has the main one
	text, _ := h.readText("proc/net/if_inet6") // missing without IPv6
	for line := range strings.Lines(text) {
		var raw []byte
		if _, err := fmt.Sscanf(line, "%x", &raw); err == nil && len(raw) == net.IPv6len {
			own = append(own, netip.AddrFrom16([net.IPv6len]byte(raw)))
		}
	}
	for _, a := range own {
		if a != netip.IPv6Loopback() && a.String() != "127.0.0.1" {
			all = append(all, a.String())
		}
	}
	return all
}

// providedHereFact says whether a provider goes down with this host.
func providedHereFact(p *homelabv1.Provider, in *homelabv1.HostInspection, members parse.Members, arp map[string]string) *homelabv1.Fact {
	provides := func(address string) bool { return slices.Contains(p.GetAddresses(), address) }
	var nodes []string
	for _, n := range members.Nodes {
		if provides(n.Address) || n.Name == p.GetServer() {
			nodes = append(nodes, n.Name)
		}
	}
	for _, r := range in.GetResidents() {
		if r.GetRunning() && slices.ContainsFunc(r.GetAddresses(), provides) {
			nodes = append(nodes, r.GetNode())
		}
	}

	switch {
	case slices.Contains(nodes, members.NodeName), slices.ContainsFunc(in.GetAddresses(), provides):
		return fact.Yes("")
	case len(nodes) > 0:
		return fact.No("it is on " + nodes[0])
	case slices.ContainsFunc(p.GetAddresses(), func(address string) bool { return arp[address] != "" }):
		return fact.No("nothing on this host has its MAC address")
	}
	return fact.Unknown("no configuration has its address")
}
