package assess

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/fact"
)

// storageOfHost is the storage that one host has listed, as the volumes of a host see it.
type storageOfHost struct{ listedBy, storage, host string }

// storageSite says whether a backup storage would be lost with a host.
type storageSite struct {
	sameHost  bool
	unlocated string // its server, if that is unknown
}

func locateStorage(st *State, list records.ArchiveList, host string) storageSite {
	key := storageOfHost{list.Host, list.Storage, host}
	if _, cached := st.storageSites[key]; !cached {
		st.storageSites[key] = findStorageSite(st, list, host)
	}
	return st.storageSites[key]
}

// findStorageSite locates a storage's server as the reboot of a host does, with what the listing has seen.
func findStorageSite(st *State, list records.ArchiveList, host string) storageSite {
	withoutServer := storageSite{sameHost: !list.Shared && list.Host == host}
	h := st.Fleet.Hosts[host]
	lister := st.Fleet.Hosts[list.Host]
	if h == nil || lister == nil {
		return withoutServer
	}

	providers := providersAround(st, lister, list.Neighbours)
	i := slices.IndexFunc(providers, func(p provider) bool { return p.GetStorage() == list.Storage && p.pve == inventory.PVEKey(lister) })
	if i < 0 {
		return withoutServer
	}

	p := proto.CloneOf(providers[i].Provider)
	if haveCommonItem(append(p.GetAddresses(), p.GetServer()), []string{"localhost", "127.0.0.1", "::1"}) {
		return storageSite{sameHost: lister == h}
	}
	if lister != h && fact.IsYes(p.GetHere()) {
		p.Here = fact.No("")
	}

	instances := listInstances(st, lister, list.Neighbours)
	for _, r := range instances {
		r.Runs = r.Runs || len(r.Addresses) > 0 // a server may run only for the backups
	}

	s, matters := locateProvider(st, h, p, instances)
	if matters && s.Unknown {
		return storageSite{unlocated: s.Server}
	}
	return storageSite{sameHost: matters}
}
