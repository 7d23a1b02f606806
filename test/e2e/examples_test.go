//go:build e2e

package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// Each example becomes a healthy cluster, with nothing changed but its addresses.
func TestExamplesBecomeClusters(t *testing.T) {
	runInParallel(t)
	const manifests = "sudo sh -c 'cat /var/lib/rancher/k3s/server/manifests/*.yaml'"
	examples := map[string]struct {
		hosts int
		// command runs in guest, and must print want.
		guest, command, want string
	}{
		"one-host":    {hosts: 1, guest: "worker-1", command: "cat /etc/fstab", want: "/var/lib/rancher/k3s/storage"},
		"three-hosts": {hosts: 3, guest: "server-3", command: manifests, want: "kube-vip"},
		"metallb":     {hosts: 1, guest: "server-1", command: manifests, want: "L2Advertisement"},
		"longhorn":    {hosts: 3, guest: "server-2", command: "cat /etc/multipath.conf", want: "devnode"},
		"gpu":         {hosts: 1, guest: "server-1", command: "sudo k3s kubectl get node gpu -o json", want: "nvidia.com/gpu.present"},
	}

	specs, _ := filepath.Glob("../../examples/*/homelab.yaml")
	if len(specs) != len(examples) {
		t.Fatalf("examples = %v, want the %d that this test knows", specs, len(examples))
	}

	for _, name := range sample(slices.Sorted(maps.Keys(examples)), 1) {
		example := examples[name]
		t.Run(name, func(t *testing.T) {
			l := newLab(t, options{hosts: example.hosts, more: []string{"--layout", "lvm"}})
			if err := os.MkdirAll(l.host("pve1", "sys/bus/pci/devices/0000:01:00.0"), 0o755); err != nil {
				t.Fatal(err)
			}

			for each := range examples {
				validated := l.hlctl("validate", "-f", l.copyExample(each))
				validated.mustExit(t, 0)
				expect.Absent(t, validated.stdout+validated.stderr, "warning")
			}

			spec := l.copyExample(name)
			l.mustApply(spec, 0)
			l.mustChangeNothing(spec)

			inside := l.hlctl("exec", example.guest, "--", "sh", "-c", example.command)
			inside.mustExit(t, 0)
			expect.Contains(t, inside.stdout, example.want)
		})
	}
}

// copyExample copies an example with the lab's addresses in place of its own, and returns its Spec.
func (l *lab) copyExample(name string) string {
	l.t.Helper()
	dir := l.t.TempDir()
	files, _ := filepath.Glob(filepath.Join("../../examples", name, "*"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			l.t.Fatal(err)
		}

		local := strings.ReplaceAll(string(text), "192.0.2.", l.net+".")
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(file)), []byte(local), 0o600); err != nil {
			l.t.Fatal(err)
		}
	}
	return filepath.Join(dir, "homelab.yaml")
}
