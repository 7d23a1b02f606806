package importer

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestKubeVIPBecomesTheEndpointOnlyIfTheCertificateHasItsAddress(t *testing.T) {
	for address, want := range map[string]string{"192.0.2.50": "192.0.2.50", "192.0.2.51": "", "": ""} {
		look := &homelabv1.K3SLook{Nodes: &homelabv1.NodesView{KubeVips: map[string]string{"kube-system/kube-vip-ds": address}}}
		var im Import
		got := im.describeKubeVIPs([]*Guest{{VM: VM{K3s: look}}}, []string{"192.0.2.50"})
		if got != want || len(im.Findings) != 1 {
			t.Errorf("%q: got the endpoint %q and %q, want %q and one finding", address, got, im.Findings, want)
		}
	}
}
