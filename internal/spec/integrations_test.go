package spec

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const oneServer = `apiVersion: homelab/v1
name: home
vmids: 200-299
networks: {lan: {subnet: 192.0.2.0/24}}
hosts: {pve1: {bridges: {lan: vmbr0}, storage: {disks: local, images: local, snippets: local}}}
images: {debian: {url: "https://example.org/d.qcow2", checksums: "https://example.org/SHA512SUMS"}}
defaults: {image: debian, user: me, sshKeys: ["` + aHostKey + `"], networks: [lan], cpus: 2, memory: 2GiB, disk: 20GiB}
guests: {k3s-1: {host: pve1, k3s: {role: server}}, k3s-2: {host: pve1, k3s: {role: agent}}}
`

const aHostKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJh"

func withK3s(t *testing.T, lines string) *Spec {
	t.Helper()
	return mustParse(t, []byte(oneServer+"k3s:\n  version: v1.35.0+k3s1\n"+lines))
}

func TestIntegrationExamplesAreValid(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/add-ons.md")
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) == 0 {
		t.Fatal("no examples", err)
	}

	for _, block := range blocks {
		if lines, ok := strings.CutPrefix(block[1], "k3s:\n"); ok {
			withK3s(t, lines)
			continue
		}
		head, _, _ := strings.Cut(oneServer, "guests:")
		if _, faults := Parse("homelab.yaml", []byte(head+block[1]+"k3s: {version: v1.35.0+k3s1}\n")); len(faults) > 0 {
			t.Errorf("%s\nwant no faults, got:\n%s", block[1], faults)
		}
	}
}

func TestParseAcceptsValidK3sSettings(t *testing.T) {
	labels := func(s *Spec) string { return strings.Join(s.Guests["k3s-2"].K3s.LabelsOn("rack1"), " ") }
	config := func(s *Spec) string { return fmt.Sprint(s.K3s.ConfigOf(s.Guests["k3s-2"].K3s)) }
	endpoint := func(s *Spec) string { return s.K3s.Endpoint }

	for _, c := range []struct {
		lines string
		get   func(*Spec) string
		want  string
	}{
		{"region: home", labels, "topology.kubernetes.io/region=home topology.kubernetes.io/zone=rack1"},
		{"region: home\n  agents: {labels: {topology.kubernetes.io/zone: attic}}", labels, "topology.kubernetes.io/region=home topology.kubernetes.io/zone=attic"},
		{"agents: {labels: {kubernetes.io/role: worker}}", labels, "kubernetes.io/role=worker"},
		{"config: {node-label: [a=1, b=1]}\n  agents: {config: {node-label: b=2}}", func(s *Spec) string { return labels(s) + config(s) }, "a=1 b=2map[]"},
		{"config: {cluster-init: true, data-dir: /var/lib/rancher/k3s/, https-listen-port: 6443}", config, "map[]"},
		{"config: {advertise-address: 192.0.2.9}\n  agents: {config: {node-external-ip: 198.51.100.1}}", config, "map[advertise-address:192.0.2.9 node-external-ip:198.51.100.1]"},
		{"env: {K3S_KUBECONFIG_MODE: '644'}", func(s *Spec) string { return s.K3s.Env["K3S_KUBECONFIG_MODE"] }, "644"},
		{"endpoint: https://K3s.lan:6443/", endpoint, "k3s.lan"},
		{"endpoint: '[2001:db8::1]:6443'", endpoint, "2001:db8::1"},
		{"source: {images: [/srv/k3s.tar, /srv/more.tgz]}", func(s *Spec) string { return s.K3s.Images[0] }, "/srv/more.tgz"},
		{"source: {images: [release, /srv/more.tgz]}", func(s *Spec) string { return fmt.Sprint(s.K3s.Source.ReleaseImages, s.K3s.Source.Images, s.K3s.Images) }, "true[/srv/more.tgz]"},
		{"source: {releases: https://example.org/k3s/releases/download/}", func(s *Spec) string { return s.K3s.Source.Releases }, "https://example.org/k3s/releases"},
		{"existing: {server: me@192.0.2.9, hostKey: 192.0.2.9 " + aHostKey + "}", func(s *Spec) string { return s.K3s.Existing.HostKey }, aHostKey},
		{"endpoint: k3s.lan\n  env: {HTTPS_PROXY: 'http://p:3128', NO_PROXY: nas}", func(s *Spec) string { return s.ProxyOf(s.Guests["k3s-2"])[1] }, "NO_PROXY=nas,localhost,127.0.0.0/8,192.0.2.0/24,k3s.lan"},
	} {
		if got := c.get(withK3s(t, "  "+c.lines+"\n")); got != c.want {
			t.Errorf("%s: got %q, want %q", c.lines, got, c.want)
		}
	}

	s := withK3s(t, "  servers: {config: {flannel-backend: none}}\n")
	expect.DeepEqual(t, "OwnCNI without flannel", s.OwnCNI(), true)
	wantMessage(t, "warnings without flannel", s.Warnings.String(), "CNI")
}
