package spec

import (
	"strings"
	"testing"
)

// Each guess and each correction is a part of a Spec, which is completed with the sections that it lacks.
func TestHintForFirstGuessGivesValidSpec(t *testing.T) {
	const (
		vip      = "k3s: {endpoint: {vip: 192.0.2.5}}"
		bridge   = "hosts: {pve1: {bridges: {lan: vmbr1}}}"
		storage  = "hosts: {pve1: {storage: {disks: tank}}}"
		gateway  = "networks: {lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1}}"
		disable  = "k3s: {config: {disable: [traefik]}}"
		workers  = "guests: {server: {k3s: {role: server}}, worker: {count: 3, k3s: {role: agent}}}"
		toBridge = "hosts.HOST.bridges.NETWORK: vmbr1, at the top of the file, for each host"
		toDisks  = "hosts.HOST.storage.disks: tank, at the top of the file, for each host"
	)

	guest := func(keys string) string { return "guests: {a: {k3s: {role: server}, " + keys + "}}" }
	parse := func(part string) Faults {
		text := "apiVersion: homelab/v1\nname: home\n" + part + "\n"
		for _, section := range []string{"networks: {lan: {subnet: 192.0.2.0/24, range: 192.0.2.20-192.0.2.49}}", guest("cpus: 2")} {
			if key, _, _ := strings.Cut(section, " "); !strings.HasPrefix(part, key) {
				text += section + "\n"
			}
		}
		_, faults := Parse("homelab.yaml", []byte(text))
		return faults
	}

	for _, c := range []struct{ guess, hint, followed string }{
		{"k3s: {vip: 192.0.2.5}", "endpoint: {vip: 192.0.2.5}", vip},
		{"k3s: {kube-vip: true}", "endpoint: {vip: ADDRESS}", vip},
		{"vip: 192.0.2.5", vip, vip},
		{"networks: {lan: {vip: 192.0.2.5}}", "k3s.endpoint.vip: 192.0.2.5", vip},
		{"k3s: {disable: [traefik]}", "config: {disable: [traefik]}", disable},
		{"k3s: {traefik: false}", "config: {disable: [traefik]}", disable},
		{"disable: [traefik]", disable, disable},
		{"guests: {a: {k3s: {role: server, disable: [traefik]}}}", "k3s.config.disable: [traefik]", disable},
		{"k3s: {tls-san: [k3s.example.org]}", "config: {tls-san: [k3s.example.org]}", "k3s: {config: {tls-san: [k3s.example.org]}}"},
		{"k3s: {clusterCIDR: 10.52.0.0/16}", "config: {cluster-cidr: 10.52.0.0/16}", "k3s: {config: {cluster-cidr: 10.52.0.0/16}}"},
		{"k3s: {agents: {kubelet_arg: [max-pods=50]}}", "config: {kubelet-arg: [max-pods=50]}", "k3s: {agents: {config: {kubelet-arg: [max-pods=50]}}}"},
		{"k3s: {channel: stable}", "version: stable", "k3s: {version: stable}"},
		{"version: v1.35", "k3s: {version: v1.35}", "k3s: {version: v1.35}"},
		{guest("storage: tank"), toDisks, storage},
		{"defaults: {storage: tank}", toDisks, storage},
		{"storage: tank", toDisks, storage},
		{"networks: {lan: {storage: tank}}", toDisks, storage},
		{guest("bridge: vmbr1"), toBridge, bridge},
		{guest("networks: [{network: lan, bridge: vmbr1}]"), toBridge, bridge},
		{"defaults: {bridge: vmbr1}", toBridge, bridge},
		{"networks: {lan: {bridge: vmbr1}}", toBridge, bridge},
		{"bridge: vmbr1", toBridge, bridge},
		{"hosts: {pve1: {bridge: vmbr1}}", "bridges: {NETWORK: vmbr1}", bridge},
		{guest("image: debian"), "debian-12 or debian-13", guest("image: debian-13")},
		{guest("image: ubuntu"), "ubuntu-22.04, ubuntu-24.04 or ubuntu-26.04", guest("image: ubuntu-24.04")},
		{guest("image: noble"), "ubuntu-24.04", guest("image: ubuntu-24.04")},
		{"image: debian-13", "defaults: {image: debian-13}", "defaults: {image: debian-13}"},
		{"memory: 8G", "defaults: {memory: 8G}", "defaults: {memory: 8G}"},
		{guest("ip: 192.0.2.60"), "networks: [{network: NAME, ip: 192.0.2.60}]", guest("networks: [{network: lan, ip: 192.0.2.60}]")},
		{guest("gateway: 192.0.2.1"), "networks.NAME.gateway: 192.0.2.1", gateway},
		{"gateway: 192.0.2.1", "networks: {lan: {gateway: 192.0.2.1}}", gateway},
		{guest("disks: [{size: 9G}]"), "dataDisks: [{size: 9G}]", guest("dataDisks: [{size: 9G}]")},
		{"manifests: [apps]", "k3s: {manifests: [apps]}", "k3s: {manifests: [apps]}"},
		{"autoRepair: true", "heal: auto, and defaults: {onUnhealthy: repair}", "heal: auto\ndefaults: {onUnhealthy: repair}"},
		{"selfHeal: false", "heal: off", "heal: off"},
		{"defaults: {selfHeal: true}", "onUnhealthy: repair, and heal: auto", "heal: auto\ndefaults: {onUnhealthy: repair}"},
		{"k3s: {extraArgs: [--disable=traefik]}", "config: {FLAG: VALUE}", disable},
		{"workers: 3", "guests: {worker: {count: 3, k3s: {role: agent}}}", workers},
		{"k3s: {workers: 3}", "guests: {worker: {count: 3, k3s: {role: agent}}}", workers},
		{"k3s: {servers: 3}", "guests: {server: {count: 3, k3s: {role: server}}}", "guests: {server: {count: 3, k3s: {role: server}}}"},
	} {
		if faults := parse(c.guess); len(faults) != 1 || !strings.Contains(faults[0].Message, "; write "+c.hint) {
			t.Errorf("%s: want the hint %s, got:\n%s", c.guess, c.hint, faults)
		}
		if faults := parse(c.followed); len(faults) > 0 {
			t.Errorf("%s: its hint is refused:\n%s", c.guess, faults)
		}
	}
}
