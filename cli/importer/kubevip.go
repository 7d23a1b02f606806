package importer

import (
	"maps"
	"slices"
)

// describeKubeVIPs notes the user's own kube-vips, and returns the address at which one provides the API, or "". That
// address must be in tlsSAN, because otherwise k3s would need a restart for a new certificate.
func (im *Import) describeKubeVIPs(nodes []*Guest, tlsSAN []string) (endpoint string) {
	all := map[string]string{}
	for _, g := range nodes {
		maps.Copy(all, g.VM.K3s.GetNodes().GetKubeVips())
	}

	for _, name := range slices.Sorted(maps.Keys(all)) {
		finding := "Found your own kube-vip (DaemonSet " + name + "), which homelab leaves alone."
		switch address := all[name]; {
		case address == "" || endpoint != "":
		case slices.Contains(tlsSAN, address):
			endpoint = address
			finding += " Its address " + address + " becomes k3s.endpoint."
		default:
			finding += " Its address " + address + " is not in tls-san, so k3s.endpoint is not set."
		}
		im.Findings = append(im.Findings, finding)
	}
	return endpoint
}
