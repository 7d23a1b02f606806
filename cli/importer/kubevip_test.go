package importer

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestKubeVIPBecomesTheEndpointOnlyIfTheCertificateHasItsAddress(t *testing.T) {
	for address, want := range map[string]string{"192.0.2.50": "192.0.2.50", "192.0.2.51": "", "": ""} {
		probe := &homelabv1.K3SLook{Nodes: &homelabv1.NodesView{KubeVips: map[string]string{"kube-system/kube-vip-ds": address}}}
		var im Import
		got := im.describeKubeVIPs([]*Guest{{VM: VM{K3s: probe}}}, []string{"192.0.2.50"})
		if got != want {
			t.Errorf("%q: endpoint = %q, want %q", address, got, want)
		}
		if len(im.Findings) != 1 {
			t.Errorf("%q: findings = %q, want one", address, im.Findings)
		}
	}
}
