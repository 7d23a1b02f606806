package spec

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestSpecThatNamesEth0KeepsThatName(t *testing.T) {
	const manifest = "manifests: {l2: '{apiVersion: v1, kind: ConfigMap, metadata: {name: l2}, data: {interface: eth1}}'}"
	for lines, want := range map[string]bool{
		"region: home":                                 false,
		"config: {flannel-iface: eth0}":                true,
		"endpoint: {vip: 192.0.2.99, interface: eth0}": true,
		manifest: true,
		manifest + "\n  config: {flannel-iface: ens19}": false,
	} {
		if s := withK3s(t, "  "+lines+"\n"); s.NeedsEthNames(s.Guests["k3s-1"]) != want {
			t.Errorf("%s: want %t", lines, want)
		}
	}
}

func TestImageThatCannotHaveEth0IsNamed(t *testing.T) {
	s, err := Parse("homelab.yaml", []byte(`apiVersion: homelab/v1
name: home
k3s: {config: {flannel-iface: eth0}}
networks: {lan: {range: 192.0.2.20-192.0.2.49}}
guests: {server: {image: ubuntu-26.04, k3s: {role: server}}}
`))
	if err != nil {
		t.Fatal(err)
	}
	expect.DeepEqual(t, "NeedsEthNames", s.NeedsEthNames(s.Guests["server"]), false)
	wantMessage(t, "warnings", s.Warnings.String(), "ubuntu-26.04 has no interface eth0")
}
