package guest

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
)

func (g *testGuest) probe() k3s.Probe {
	g.t.Helper()
	p, err := k3s.ParseProbe([]byte(g.asRoot(k3s.ProbeScript)))
	if err != nil {
		g.t.Fatal(err)
	}
	return p
}

func TestForeignUnitIsReadMovedAndRestored(t *testing.T) {
	t.Parallel()
	g := newLab(t).newGuest(1, "a").start().waitForBoot()
	g.asRoot(`set -e
echo '#!hl-lab-k3s ` + testVersion + `' >/usr/local/bin/k3s; chmod +x /usr/local/bin/k3s
cd /etc/systemd/system; mkdir -p k3s-main.service.d /etc/rancher/k3s
printf 'disable: traefik\nnode-name: one' >/etc/rancher/k3s/config.yaml
printf '[Service]\nEnvironment="MORE=--disable servicelb" SAN=a.lan K3S_NODE_NAME=ignored\n' >k3s-main.service.d/more.conf
printf '[Install]\nWantedBy=multi-user.target\n[Service]\nType=notify\n' >k3s-main.service
echo 'ExecStart=/usr/local/bin/k3s server --cluster-init --token=abc --data-dir /var/lib/rancher/k3s $MORE --tls-san=${SAN}' >>k3s-main.service
systemctl start k3s-main`)

	const settings = "cluster-init: true\ndata-dir: /var/lib/rancher/k3s\ndisable:\n    - traefik\n    - servicelb\nnode-name: one\ntls-san:\n    - a.lan\n"
	runsAs := func(unit string) *k3s.Installation {
		t.Helper()
		g.asRoot("systemctl start " + unit)
		p := g.probe()
		got := p.Installation.Description()
		if got.GetUnit() != unit {
			t.Fatalf("unit = %s, want %s", got.GetUnit(), unit)
		}
		if got.GetSettingsYaml() != settings {
			t.Fatalf("settings = %q, want %q", got.GetSettingsYaml(), settings)
		}
		if len(got.GetObstacles()) > 0 {
			t.Fatalf("obstacles = %v, want none", got.GetObstacles())
		}
		if got := p.Nodes; len(got.Value) != 1 || got.Value[0].Settings != settings {
			t.Fatalf("got the Nodes %+v, want one with %q", got, settings)
		}
		return p.Installation
	}

	in := runsAs("k3s-main")
	if got := g.asRoot("cat /proc/[0-9]*/comm /proc/[0-9]*/cgroup"); got != "k3s-server\n0::/system.slice/k3s-main.service\n" {
		t.Errorf("/proc has %q, want the server in its unit", got)
	}

	for path, text := range in.StagedFiles(nil) {
		g.runIn("sudo install -D -m 600 /dev/stdin "+path, text.Reveal())
	}
	g.asRoot(in.SaveScript())
	g.asRoot(k3s.PlaceFiles.Script(k3s.Server))
	g.runIn("sudo INSTALL_K3S_SKIP_DOWNLOAD=true sh -s - server", string(labk3s.InstallScript))
	if got := g.asRoot("journalctl --unit='k3s*'"); !strings.Contains(got, labk3s.SecondProcess) {
		t.Errorf("the journal lacks %q:\n%s", labk3s.SecondProcess, got)
	}
	g.asRoot(k3s.SwitchUnits.Script(k3s.Server))
	runsAs("k3s")

	g.asRoot(k3s.RollBackTakeover.Script(k3s.Server))
	runsAs("k3s-main")
}
