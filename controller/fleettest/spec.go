package fleettest

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/spec"
)

// Subnet is the network of the guests of Spec.
const Subnet = "10.0.0.0/24"

// Spec returns a Spec of n hosts with one guest each. The first three guests are servers. An unhealthy one is recreated at once.
func Spec(n int) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, `apiVersion: homelab/v1
name: lab
vmids: 200-299
networks:
  lan: {subnet: %s, gateway: 10.0.0.1}
images:
  noble: {url: "file:///var/lib/homelab/noble.img", sha256: %s}
defaults:
  image: noble
  user: ubuntu
  onUnhealthy: recreate
  sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHgdrP1GzEyOSis+hpSb8+IrV9ifTf5nOmLWIqXXUvOQ admin@laptop"]
  networks: [lan]
  disk: 10GiB
  cpus: 2
  memory: 2GiB
hosts:
`, Subnet, strings.Repeat("b", 64))

	for i := 1; i <= n; i++ {
		fmt.Fprintf(&b, "  pve%d:\n    bridges: {lan: vmbr0}\n    storage: {disks: local, images: local, snippets: local}\n", i)
	}

	b.WriteString("guests:\n")
	for i := 1; i <= n; i++ {
		role := "server"
		if i > 3 {
			role = "agent"
		}
		fmt.Fprintf(&b, "  k3s-%d:\n    host: pve%d\n    vmid: %d\n    networks: [{network: lan, ip: 10.0.0.%d/24}]\n    k3s: {role: %s}\n", i, i, 200+i, 10+i, role)
	}

	b.WriteString("k3s: {version: v1.35.0+k3s1}\n")
	return b.Bytes()
}

// Noon is a fixed time for tests that have their own clock.
var Noon = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

// Parse reads a Spec without faults.
func Parse(t *testing.T, text []byte) *spec.Spec {
	t.Helper()
	sp, faults := spec.Parse("homelab.yaml", text)
	if len(faults) > 0 {
		t.Fatalf("Parse found the faults %v, want none", faults)
	}
	return sp
}
