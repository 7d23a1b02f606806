package assess

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// Service is a storage or the QDevice, whose server goes down with a host, or may.
type Service struct {
	// Storage is empty for the QDevice. Server is the name or the address in the configuration.
	Storage, Server string
	// Unknown is true if it cannot be told where the server is.
	Unknown bool
	// By is the server; nil if that is the host itself.
	By *Instance
	// Users run, and have disks on the storage.
	Users []*Instance
}

// ServicesOf returns what others need from a host. A host outside its PVE cluster may use it too.
func (st *State) ServicesOf(h *inventory.Host) []Service {
	if _, cached := st.services[h]; !cached {
		st.services[h] = findServices(st, h)
	}
	return st.services[h]
}

func findServices(st *State, h *inventory.Host) (all []Service) {
	providers := providersAround(st, h, st.Desired.Inspection.Hosts[h.Name])
	if h.Obs == nil || len(providers) == 0 {
		return nil
	}

	instances := st.Instances(h)
	for _, p := range providers {
		s, matters := locateProvider(st, h, p.Provider, instances)
		if !matters {
			continue
		}

		for _, r := range instances {
			pve := inventory.PVEKey(h)
			if r.VM != nil {
				pve = inventory.PVEKey(st.Fleet.Hosts[r.Host])
			}
			if r.Runs && r != s.By && pve == p.pve && slices.Contains(r.Storages, s.Storage) {
				s.Users = append(s.Users, r)
			}
		}
		all = append(all, s)
	}
	return all
}

// provider is a server, with the PVE cluster that uses it.
type provider struct {
	*homelabv1.Provider
	pve string
}

func providersAround(st *State, h *inventory.Host, found *homelabv1.HostInspection) (all []provider) {
	for _, p := range found.GetProviders() {
		all = append(all, provider{p, inventory.PVEKey(h)})
	}

	for _, on := range st.Fleet.SortedHosts {
		for _, s := range on.Obs.GetStorages() {
			if len(s.GetServers()) != 1 { // one of several may go down
				continue
			}
			pve := inventory.PVEKey(on)
			if !slices.ContainsFunc(all, func(p provider) bool { return p.pve == pve && p.GetStorage() == s.GetName() }) {
				all = append(all, provider{&homelabv1.Provider{Storage: s.GetName(), Server: s.GetServers()[0], Addresses: s.GetServers()}, pve})
			}
		}
	}
	return all
}

// locateProvider finds a provider. matters is false if it is elsewhere.
func locateProvider(st *State, h *inventory.Host, p *homelabv1.Provider, instances []*Instance) (s Service, matters bool) {
	s = Service{Storage: p.GetStorage(), Server: p.GetServer()}
	elsewhere := fact.IsNo(p.GetHere())
	mayHide := len(p.GetAddresses()) == 0
	justStopped := false

	for _, r := range instances {
		switch provides := haveCommonItem(r.Addresses, p.GetAddresses()); {
		case !r.Runs:
			justStopped = justStopped || provides
		case provides && r.Host == h.Name:
			s.By = r
			return s, true
		case provides:
			elsewhere = true
		case r.Host == h.Name && len(r.Addresses) == 0:
			mayHide = true
		}
	}

	if haveCommonItem(addressesOfHost(st, h), p.GetAddresses()) || (fact.IsYes(p.GetHere()) && !justStopped) {
		return s, true
	}
	isOtherHost := slices.ContainsFunc(st.Fleet.SortedHosts, func(on *inventory.Host) bool { return haveCommonItem(addressesOfHost(st, on), p.GetAddresses()) })
	s.Unknown = true
	return s, mayHide && !elsewhere && !isOtherHost
}

func addressesOfHost(st *State, h *inventory.Host) []string {
	all := slices.Clone(st.Desired.Inspection.Hosts[h.Name].GetAddresses())
	for _, b := range h.Obs.GetBridges() {
		for _, n := range b.GetNetworks() {
			address, _, _ := strings.Cut(n.GetAddress(), "/")
			all = append(all, address)
		}
	}
	return all
}

func haveCommonItem(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

// storageServers returns the addresses of the machines that have a guest's disks.
func storageServers(st *State, g *Guest) (all []string) {
	for _, name := range storagesInUse(g.VM) {
		all = append(all, g.Host.Storages[name].GetServers()...)
		for _, p := range st.Desired.Inspection.Hosts[g.Host.Name].GetProviders() {
			if p.GetStorage() == name {
				all = append(all, p.GetAddresses()...)
			}
		}
	}
	return all
}

// NASOf returns the other guests that serve the disks of a guest, whether they run or not.
func (st *State) NASOf(g *Guest) (all []*Guest) {
	servers := storageServers(st, g)
	if len(servers) == 0 {
		return nil
	}
	for _, other := range st.Guests {
		if other.Name != g.Name && other.VM != nil && haveCommonItem(other.Addresses(), servers) {
			all = append(all, other)
		}
	}
	return all
}

// NameUsers names the users of a storage that match.
func (s Service) NameUsers(match func(*Instance) bool) string {
	var names []string
	for _, r := range s.Users {
		if match(r) {
			names = append(names, r.String()+" on "+r.Host)
		}
	}
	return blocker.JoinFirst(names, MaxNamed)
}
