package spec

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestMistakesAreWarningsWithTheLineToWrite(t *testing.T) {
	const cluster = `apiVersion: homelab/v1
name: home
networks: {lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1}}
guests:
  server: {k3s: {role: server}, networks: [{network: lan, ip: 192.0.2.20/24}]}
  worker: {k3s: {role: agent}}
k3s: `
	object := func(kind, name, more string) string {
		return fmt.Sprintf(`manifests: [{own: "apiVersion: a.io/v1\nkind: %s\nmetadata: {name: %s}\n%s"}]`, kind, name, more)
	}
	pool := func(span string) string { return object("IPAddressPool", "a", "spec: {addresses: ["+span+"]}") }
	const withoutLB = "config: {disable: [servicelb]}, "

	for _, c := range []struct{ k3s, want string }{
		{k3s: "config: {node-taint: ['a=b:NoExecute']}", want: `servers: {taints: ["a=b:NoExecute"]}`},
		{k3s: "servers: {taints: ['a=b:NoSchedule']}, agents: {taints: ['c=d:NoSchedule']}", want: "every node has a taint"},
		{k3s: "servers: {taints: ['a=b:NoExecute']}"},
		{k3s: "config: {node-taint: ['a=b:PreferNoSchedule']}"},
		{k3s: "config: {disable: [local-path]}", want: "disable: [local-storage]"},
		{k3s: "config: {disable: 'coredns,treafik'}", want: "disable: [traefik]"},
		{k3s: pool("192.0.2.80-192.0.2.89"), want: "disable: [servicelb]"},
		{k3s: withoutLB + pool("192.0.2.80-192.0.2.89")},
		{k3s: withoutLB + pool("192.0.2.10-192.0.2.29"), want: "addresses: [192.0.2.10-192.0.2.19, 192.0.2.21-192.0.2.29]"},
		{k3s: withoutLB + "endpoint: {vip: 192.0.2.80}, " + pool("192.0.2.80/30"), want: "192.0.2.80 (the virtual IP)"},
		{k3s: withoutLB + object("HelmChart", "traefik", ""), want: "disable: [servicelb, traefik]}}. In a running cluster, take an etcd snapshot"},
		{k3s: object("HelmChartConfig", "traefik", "")},
		{k3s: object("CustomResourceDefinition", "gateways.gateway.networking.k8s.io", ""), want: "disable: [gateway-api-crd]"},
	} {
		s, faults := Parse("homelab.yaml", []byte(cluster+"{"+c.k3s+"}"))
		if len(faults) > 0 {
			t.Fatalf("%s is refused: %s", c.k3s, faults)
		}
		got := slices.DeleteFunc(s.Warnings, func(w Fault) bool { return !strings.HasPrefix(w.Path, "k3s") }).String()
		wantMessage(t, c.k3s, got, c.want)
		if strings.Contains(got, "snapshot") && !strings.Contains(c.want, "snapshot") {
			t.Errorf("%s: warning = %q, want no advice to take a snapshot", c.k3s, got)
		}
	}
}
