//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const sevenLines = `apiVersion: homelab/v1
name: home
networks:
  lan: {range: %[1]s.20-%[1]s.49}
guests:
  server: {count: 1, k3s: {role: server}}
  worker: {count: 2, memory: 8G, k3s: {role: agent}}
`

// Seven lines become a cluster, on hosts that are in use. Its version stays whatever the channel does, until k3s upgrade moves it.
func TestK3sChannelMovesAClusterOnlyOnUpgrade(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 3, more: []string{"--layout", "lvm", "--lived-in"}})
	spec := l.path("short.yaml")

	write := func(more string) {
		if err := os.WriteFile(spec, append(fmt.Appendf(nil, sevenLines, l.net), more...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	says := func(exit int, text string, args ...string) {
		t.Helper()
		l.mustSay(l.hlctl(args...), exit, text)
	}

	const first, patch = "v1.37.2+k3s1", "v1.37.3+k3s1"
	write("")
	l.fault("wan-down", "all")
	says(1, "k3s: {version: v1.", "apply", "-f", spec, "--yes")
	l.fault("wan-down", "pve2", "off")
	says(2, first, "plan", "-f", spec)

	l.fault("wan-down", "all", "off")
	l.fault("k3s-channel", "v1.37", patch)
	l.mustApply(spec, 0)
	l.mustBeHealthy("server-1", "worker-1", "worker-2")
	l.mustChangeNothing(spec)
	l.eventually("status to name the patch", func() (bool, string) {
		r := l.hlctl("status")
		return r.exit == 0 && strings.Contains(r.stdout, "hlctl k3s upgrade "+patch), r.String()
	})

	l.fault("k3s-channel", "stable", "v1.25.0+k3s1")
	says(0, "the cluster stays on "+first, "k3s", "upgrade", "--yes")
	l.mustChangeNothing(spec)
	l.fault("k3s-channel", "stable", "v1.39.0+k3s1")
	says(3, "first run: hlctl k3s upgrade v1.38", "k3s", "upgrade", "--yes")
	l.mustChangeNothing(spec)
	l.fault("wan-down", "all")
	says(1, "hlctl k3s upgrade "+first, "k3s", "upgrade", "--yes")
	l.mustChangeNothing(spec)

	const hasty = "defaults: {timeouts: {soak: 1s}}\n"
	write(hasty)
	l.mustApply(spec, 0)
	l.fault("wan-down", "all", "off")
	l.fault("k3s-channel", "stable", patch)
	says(0, patch, "k3s", "upgrade", "--yes")
	l.mustChangeNothing(spec)

	l.fault("k3s-channel", "stable", "off")
	write("  extra: {memory: 1G, k3s: {role: agent}}\n" + hasty)
	l.mustApply(spec, 0)
	status := l.hlctl("status")
	expect.Equal(t, "versions", l.versions(), patch)
	expect.Absent(t, status.stdout, "newer patch")
}
