package k3s

import (
	"maps"
	"slices"
)

// HostWithServerMajority returns the host that holds a majority of the servers, and those servers in order. If
// that host fails, the cluster loses its quorum. It returns "" if no host holds a majority, and for
// a single server, which cannot be spread.
func HostWithServerMajority(hostOfServer map[string]string) (host string, servers []string) {
	if len(hostOfServer) < 2 {
		return "", nil
	}
	on := map[string][]string{}
	for _, server := range slices.Sorted(maps.Keys(hostOfServer)) {
		on[hostOfServer[server]] = append(on[hostOfServer[server]], server)
	}
	for host, servers := range on {
		if len(servers) >= Quorum(len(hostOfServer)) {
			return host, servers
		}
	}
	return "", nil
}
