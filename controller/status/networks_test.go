package status

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/spec"
)

// specOnHost returns a Spec whose guest got 192.0.2.20/24 and the gateway 192.0.2.1, on a host that now has the given address.
func specOnHost(t *testing.T, lan string, own *homelabv1.HostNetwork) Spec {
	t.Helper()
	written, faults := spec.Parse("homelab.yaml", []byte("apiVersion: homelab/v1\nname: home\nguests: {web: {}}\nnetworks: {lan: {"+lan+"}}\n"))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}

	router := netip.MustParseAddr("192.0.2.1")
	address := netip.MustParsePrefix("192.0.2.20/24")
	return Spec{Written: written, Assessed: &assess.State{
		Spec:   &spec.Spec{Networks: map[string]*spec.Network{"lan": {Name: "lan", Subnet: address.Masked(), Gateway: router, DNS: []netip.Addr{router}}}},
		Guests: []*assess.Guest{{Name: "web", Record: &records.Guest{}, SpecEntry: &spec.Guest{NICs: []spec.NIC{{Network: "lan", Address: address}}}}},
		Fleet: &inventory.Fleet{SortedHosts: []*inventory.Host{{
			Name: "pve1", Want: &spec.Host{Bridges: map[string]string{"lan": "vmbr0"}},
			Obs:     &homelabv1.Observation{DnsServers: []string{router.String()}},
			Bridges: map[string]*homelabv1.Bridge{"vmbr0": {Networks: []*homelabv1.HostNetwork{own}}},
		}}},
	}}
}

func TestNetworkIsComparedOnlyInValuesFromTheHost(t *testing.T) {
	const ranged = "range: 192.0.2.20-192.0.2.49"
	moved := &homelabv1.HostNetwork{Address: "198.51.100.11/24", Gateway: "198.51.100.1"}
	otherGateway := &homelabv1.HostNetwork{Address: "192.0.2.11/24", Gateway: "192.0.2.254"}
	const allKeys = "subnet-changed warning gateway=198.51.100.1 dns=[198.51.100.1] subnet=198.51.100.0/24 range="

	for name, c := range map[string]struct {
		lan  string
		own  *homelabv1.HostNetwork
		want string
	}{
		"nothing has changed":           {ranged, &homelabv1.HostNetwork{Address: "192.0.2.11/24", Gateway: "192.0.2.1"}, ""},
		"the subnet has grown":          {ranged, &homelabv1.HostNetwork{Address: "192.0.2.11/23", Gateway: "192.0.2.1"}, ""},
		"the host is in another VLAN":   {ranged, &homelabv1.HostNetwork{Address: "198.51.100.11/24", Gateway: "198.51.100.1", Vlan: 9}, ""},
		"the host reports no address":   {ranged, nil, ""},
		"another subnet":                {ranged, moved, allKeys},
		"the Spec sets only the subnet": {ranged + ", subnet: 192.0.2.0/24", moved, allKeys},
		"the Spec sets both":            {ranged + ", subnet: 192.0.2.0/24, gateway: 192.0.2.1", moved, ""},
		"another gateway":               {ranged, otherGateway, "gateway-differs info gateway=192.0.2.254 dns=[192.0.2.254]"},
		"the Spec sets the gateway":     {ranged + ", gateway: 192.0.2.1", otherGateway, ""},
	} {
		status := &controllerv1.StatusResponse{ChangedNetworks: changedNetworks(specOnHost(t, c.lan, c.own))}
		var got []string
		for _, p := range problem.Of(status, time.Time{}).Filter(func(p problem.Problem) bool { return p.Subject.Name == "lan" }) {
			got = append(got, string(p.Kind), p.Severity.String())
			for fix := &p.Fix; fix.Key != ""; fix = fix.Next {
				got = append(got, strings.TrimPrefix(fix.Key, "networks.lan.")+"="+fix.Value)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: problem and keys = %q, want %q", name, got, c.want)
		}
	}
}
