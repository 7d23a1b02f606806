package k3s

import (
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "write the goldens anew")

func checkGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}

	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("golden file %s (-want +got):\n%s", name, diff)
	}
}

// exampleConfig returns the k3s.config of the example. A worker supports only some of its keys.
func exampleConfig() map[string]any {
	return map[string]any{
		"disable":               []string{"servicelb"},
		"write-kubeconfig-mode": "0644",
		"tls-san":               []string{"k3s.homelab"},
		"kubelet-arg":           []string{"max-pods=150", "v=2"},
		"secrets-encryption":    true,
		"flannel-iface":         "eth0",
	}
}

func addr(s string) netip.Addr { return netip.MustParseAddr(s) }

func TestConfigFiles(t *testing.T) {
	servers := []netip.Addr{addr("192.168.4.212"), addr("192.168.4.210"), addr("192.168.4.210"), {}}
	for name, c := range map[string]Config{
		"config-first-server.yaml": {Role: Server, Init: true, NodeName: "k3s-1", NodeIPs: []netip.Addr{addr("192.168.4.210")},
			Labels: map[string]string{"node-role.homelab/quorum-only": "true", "a": ""}, Servers: servers, Endpoint: "192.168.4.79", User: exampleConfig()},
		"config-server.yaml": {Role: Server, Join: addr("192.168.4.210"), NodeName: "k3s-2", NodeIPs: []netip.Addr{addr("192.168.4.212"), addr("fd00::212")},
			Servers: servers, Endpoint: "192.168.4.79", User: exampleConfig()},
		"config-agent.yaml": {Role: Agent, Join: addr("fd00::1"), NodeName: "k3s-3", Labels: map[string]string{"gpu": "nvidia"},
			Servers: servers, Endpoint: "192.168.4.79", User: exampleConfig()},
		"config-least.yaml": {Role: Server, Init: true, NodeName: "123"},
	} {
		got, err := ConfigYAML(c)
		if err != nil {
			t.Fatalf("%s: ConfigYAML: %v", name, err)
		}
		checkGolden(t, name, string(got))
	}
}

func TestNodeHasAddressOfEachPodIPFamily(t *testing.T) {
	both := []netip.Addr{addr("fe80::1"), addr("192.0.2.11"), addr("2001:db8::11")}
	for _, c := range []struct {
		cidr any
		has  []netip.Addr
		want string
	}{
		{nil, both, "[192.0.2.11]"},
		{nil, nil, "[]"},
		{"10.42.0.0/16", both, "[192.0.2.11]"},
		{"fd42::/56", both, "[2001:db8::11]"},
		{"10.42.0.0/16,fd42::/56", both, "[192.0.2.11 2001:db8::11]"},
		{[]string{"fd42::/56", "10.42.0.0/16"}, both, "[2001:db8::11 192.0.2.11]"},
		{"10.42.0.0/16,fd42::/56", both[:2], "has no IPv6 address (it has 192.0.2.11)"},
		{"10.42", both, "is not a CIDR range"},
	} {
		got, err := NodeIPs(map[string]any{"cluster-cidr": c.cidr}, c.has)
		if text := fmt.Sprint(got); err == nil && text != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %s %v, want %s", c.cidr, text, err, c.want)
		}
	}
}

func TestConfigsThatContradictThemselvesAreRefused(t *testing.T) {
	for want, c := range map[string]Config{
		"is not a role":                           {Init: true, NodeName: "a"},
		"cannot start a cluster":                  {Role: Agent, Init: true, NodeName: "a"},
		"must either start":                       {Role: Server, Init: true, Join: addr("10.0.0.1"), NodeName: "a"},
		"a: a node must either start":             {Role: Server, NodeName: "a"},
		"the node name is missing":                {Role: Server, Init: true},
		"k3s.config.token is a":                   {Role: Server, Init: true, NodeName: "a", User: map[string]any{"token": "hunter2"}},
		"k3s.config.node-label+ is set per guest": {Role: Agent, Join: addr("10.0.0.1"), NodeName: "a", User: map[string]any{"node-label+": "x"}},
	} {
		_, err := ConfigYAML(c)
		if err == nil {
			t.Fatalf("ConfigYAML succeeded, want the error %q", want)
		}
		if got := err.Error(); !strings.Contains(got, want) {
			t.Errorf("error = %q, want %q in it", got, want)
		}
		if got, unwanted := err.Error(), "hunter2"; strings.Contains(got, unwanted) {
			t.Errorf("error = %q, want no %q in it", got, unwanted)
		}
	}
}

func TestTLSSANMergesAllSourcesWithoutDuplicates(t *testing.T) {
	c := Config{Servers: []netip.Addr{addr("10.0.0.2"), addr("10.0.0.1")}, Endpoint: "vip", User: map[string]any{"tls-san": "b, a,vip"}}
	if diff := cmp.Diff([]string{"10.0.0.1", "10.0.0.2", "a", "b", "vip"}, c.TLSSAN()); diff != "" {
		t.Errorf("TLSSAN (-want +got):\n%s", diff)
	}
}

const kubeconfig = `apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: Q0E=
    server: https://127.0.0.1:6443
  name: default
contexts:
- context:
    cluster: default
    user: default
  name: default
current-context: default
kind: Config
users:
- name: default
  user:
    client-certificate-data: Q0VSVA==
    client-key-data: aHVudGVyMg==
`

func TestRewriteKubeconfigSetsServerAndName(t *testing.T) {
	got, err := RewriteKubeconfig([]byte(kubeconfig), ServerURL(addr("192.168.4.210")), "homelab")
	if err != nil {
		t.Fatal(err)
	}
	checkGolden(t, "kubeconfig.yaml", string(got))

	again, err := RewriteKubeconfig(got, ServerURL(addr("fd00::1")), "other")
	if err != nil {
		t.Fatalf("second RewriteKubeconfig: %v", err)
	}
	if got, want := string(again), "https://[fd00::1]:6443"; !strings.Contains(got, want) {
		t.Errorf("kubeconfig = %q, want %q in it", got, want)
	}
	if got, unwanted := string(again), "homelab"; strings.Contains(got, unwanted) {
		t.Errorf("kubeconfig = %q, want no %q in it", got, unwanted)
	}

	for _, c := range []struct{ data, url, name string }{
		{kubeconfig, "http://a:6443", "n"}, {kubeconfig, "https://", "n"}, {kubeconfig, "https://a", ""},
		{"client-key-data: aHVudGVyMg==: x", "https://a", "n"}, {"", "https://a", "n"}, {"clusters: []", "https://a", "n"},
		{"clusters: [{cluster: 3}]", "https://a", "n"},
		{strings.Replace(kubeconfig, "  user:\n", "  usr:\n", 1), "https://a", "n"},
		{strings.Replace(kubeconfig, "- context:\n", "- ctx:\n", 1), "https://a", "n"},
	} {
		if out, err := RewriteKubeconfig([]byte(c.data), c.url, c.name); err == nil || strings.Contains(err.Error(), "aHVudGVyMg") {
			t.Errorf("RewriteKubeconfig(%+v) = %s, %v, want an error without the key", c, out, err)
		}
	}
}

func TestNodesShareOnlyEqualSettings(t *testing.T) {
	known := SettingsCache{}
	for _, text := range []string{"debug: true\nnode-name: a\n", "debug: true\nnode-name: b\n", "debug: false\nnode-name: a\n"} {
		if got := known.Of(text); !maps.Equal(got, Settings(text)) {
			t.Errorf("Of(%q) = %v, want %v", text, got, Settings(text))
		}
	}
	if len(known) != 2 {
		t.Errorf("%d texts were read", len(known))
	}
}
