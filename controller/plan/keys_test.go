package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

const changeableSpec = `
-- homelab.yaml --
apiVersion: homelab/v1
name: lab
vmids: 200-299
networks:
  lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1, dns: [192.0.2.1]}
  dmz: {subnet: 198.51.100.0/24}
hosts:
  pve1: {bridges: {lan: vmbr0, dmz: vmbr1}, storage: {disks: local, images: local, snippets: local, bulk: local-zfs}}
  pve2: {bridges: {lan: vmbr0, dmz: vmbr1}, storage: {disks: local, images: local, snippets: local, bulk: local-zfs}}
images:
  noble: {url: "file:///srv/noble.img", sha256: abababababababababababababababababababababababababababababababab}
  other: {url: "file:///srv/other.img", sha256: cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd}
  tools: {type: iso, url: "file:///srv/tools.iso", sha256: efefefefefefefefefefefefefefefefefefefefefefefefefefefefefefefef}
guests:
  k3s-1: {host: pve2, vmid: 201, image: noble, sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJh me"], networks: [lan], cpus: 2, memory: 4GiB, disk: 20GiB, k3s: {role: server}}
  db:
    host: pve1
    vmid: 202
    image: noble
    sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJh me"]
    networks: [{network: lan, ip: 192.0.2.12/24}]
    cpus: 2
    memory: 4GiB
    disk: 20GiB
    dataDisks: [{slot: scsi1, storage: disks, size: 10GiB}]
    k3s: {role: agent}
k3s: {version: v1.35.0+k3s1}
-- remembered.yaml --
cluster: {first: k3s-1, ca: abc}
guests:
  k3s-1: {host: pve2, vmid: 201, machine: m1, joined: true, made: true, node: k3s-1, role: server}
  db: {host: pve1, vmid: 202, machine: m2, joined: true, made: true, node: db, role: agent, image: noble, data: [scsi1]}
-- cluster.yaml --
nodes:
  known: "yes"
  volumes_known: "yes"
  nodes:
  - {name: k3s-1, server: true, ready: "yes", version: v1.35.0+k3s1}
  - {name: db, ready: "yes", version: v1.35.0+k3s1, labels: [kubernetes.io/hostname=db]}
etcd:
  known: "yes"
  cluster_id: c1
  members:
  - {id: "a1", name: k3s-1-00000001, learner: false, healthy: "yes"}
-- seen/pve1.yaml --
vms:
- {vmid: 202, guest: db, disks: [{slot: scsi0, storage: local, size_bytes: 20GiB}, {slot: scsi1, storage: local, size_bytes: 10GiB}]}
looks:
  db: {member: true, k3s: {config_yaml: "node-name: db"}}
-- seen/pve2.yaml --
vms:
- {vmid: 201, guest: k3s-1}
looks:
  k3s-1: {member: true}
`

// changedKeys holds a change of each key of a guest, as YAML to lay over the guest db.
var changedKeys = map[string]string{
	"host": "host: pve2", "vmid": "vmid: 203", "image": "image: other", "cdrom": "cdrom: tools", "user": "user: admin",
	"sshKeys":            `sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJi you"]`,
	"cloudInit":          "cloudInit: {packages: [htop]}",
	"networks":           "networks: [{network: lan, ip: 192.0.2.12/24}, dmz]",
	"networks[].network": "networks: [{network: dmz, ip: 198.51.100.12/24}]",
	"networks[].ip":      "networks: [{network: lan, ip: 192.0.2.22/24}]",
	"networks[].mac":     `networks: [{network: lan, ip: 192.0.2.12/24, mac: "BC:24:11:00:00:77"}]`,
	"networks[].options": "networks: [{network: lan, ip: 192.0.2.12/24, options: {firewall: 1}}]",
	"cpus":               "cpus: 3", "memory": "memory: 5GiB",
	"disk": "disk: 30GiB", "disk.size": "disk: {size: 30GiB}", "disk.options": "disk: {size: 20GiB, options: {ssd: 1}}",
	"disk.backup":         "disk: {size: 20GiB, backup: exclude}",
	"dataDisks[].backup":  "dataDisks: [{slot: scsi1, storage: disks, size: 10GiB, backup: exclude}]",
	"dataDisks":           "dataDisks: []",
	"dataDisks[].slot":    "dataDisks: [{slot: scsi2, storage: disks, size: 10GiB}]",
	"dataDisks[].storage": "dataDisks: [{slot: scsi1, storage: bulk, size: 10GiB}]",
	"dataDisks[].size":    "dataDisks: [{slot: scsi1, storage: disks, size: 20GiB}]",
	"dataDisks[].mount":   "dataDisks: [{slot: scsi1, storage: disks, size: 10GiB, mount: /srv/data}]",
	"dataDisks[].options": "dataDisks: [{slot: scsi1, storage: disks, size: 10GiB, options: {ssd: 1}}]",
	"firmware":            "firmware: ovmf", "machine": "machine: q35", "pci": `pci: ["0000:b3:00.0"]`, "usb": `usb: ["1d6b:0002"]`,
	"hookscript": "hookscript: local:snippets/x.sh",
	"startup":    "startup: {order: 3}", "startup.order": "startup: {order: 3}", "startup.up": "startup: {up: 30}", "startup.down": "startup: {down: 30}",
	"tags": "tags: [gpu]", "pool": "pool: nightly", "options": "options: {balloon: 2048}", "onboot": "onboot: false", "backup": "backup: exclude", "state": "state: stopped",
	"k3s.role": "k3s: {role: server}", "k3s.name": "k3s: {role: agent, name: data}", "k3s.labels": "k3s: {role: agent, labels: {disk: fast}}",
	"k3s.taints": `k3s: {role: agent, taints: ["gpu=yes:NoSchedule"]}`, "k3s.config": "k3s: {role: agent, config: {kubelet-arg: [max-pods=50]}}",
	"k3s": "k3s: null",
}

// keysWithoutGuestChange are keys that change nothing in a guest: the next use takes the new value. A
// guest's was is read when the guest has no VM yet (testdata holds a rename). The planner never sees count
// and hosts, which package resolve turns into guests and their host.
var keysWithoutGuestChange = []string{
	"was", "clone", "keep", "verify", "onUnhealthy", "timeouts", "timeouts.boot", "timeouts.cloudInit", "timeouts.join", "timeouts.unwellAfter", "timeouts.soak",
	"timeouts.drain", "timeouts.verify", "count", "hosts",
}

// For an existing guest, each change that the Spec's reference describes leads to a step or a note.
func TestPlanMentionsEveryChangedKey(t *testing.T) {
	archive := txtar.Parse([]byte(changeableSpec))
	make := func(over string) string {
		s := parseStory(t, archive)
		base := s.want.Spec
		for name, rec := range s.want.Guests {
			g := base.Guests[name]
			rec.User, rec.MACs, rec.GuestSettings = g.User, []string{"BC:24:11:00:00:0" + fmt.Sprint(len(name))}, change.GuestSettings(base, g)
			hardware, err := change.Hardware(base, base.Hosts[g.Host], g, rec.MACs, rec.MemoryBytes)
			if err != nil {
				t.Fatal(err)
			}
			rec.Applied = hardware
			s.want.Guests[name] = rec

			host := s.seen.Hosts[g.Host].Observation
			host.Pools = []string{"nightly"}
			host.PoolsKnown = fact.Yes("")
			for _, vm := range host.GetVms() {
				vm.Hardware = hardware
			}
		}

		if over != "" {
			s.want.Spec = changedSpec(t, archive.Files[0].Data, over)
		}
		return renderProse(plan.Make(s.want, s.seen, s.now))
	}

	same := make("")
	expect.Equal(t, "healthy guests", strings.Count(same, "healthy"), 2)
	if strings.Count(same, "\n") != 4 {
		t.Fatalf("want 4 lines without a change, got:\n%s", same)
	}

	expect.Absent(t, make("pool: nightly"), "restart", "refused")
	if got := make("pool: typo"); !strings.Contains(got, "no resource pool typo") {
		t.Errorf("a pool that does not exist:\n%s", got)
	}

	for _, k := range spec.Keys {
		key, ok := strings.CutPrefix(k.Path, "guests.*.")
		if !ok {
			continue
		}
		over, known := changedKeys[key]
		switch {
		case k.Change == "" && key != "timeouts":
			t.Errorf("%s has no class", key)
		case slices.Contains(keysWithoutGuestChange, key):
		case !known:
			t.Errorf("%s: how to change it is not in changedKeys", key)
		default:
			if got := make(over); got == same {
				t.Errorf("%s: the plan says nothing", key)
			} else {
				t.Logf("%s (%s):\n%s", key, k.Change, got)
			}
		}
	}
}

// changedSpec returns the Spec with YAML merged into the guest db.
func changedSpec(t *testing.T, text []byte, over string) *spec.Spec {
	t.Helper()
	var all, with map[string]any
	unmarshalYAML(t, text, &all)
	unmarshalYAML(t, []byte(over), &with)
	maps.Copy(all["guests"].(map[string]any)["db"].(map[string]any), with)
	maps.DeleteFunc(all["guests"].(map[string]any)["db"].(map[string]any), func(_ string, v any) bool { return v == nil })

	data, err := yaml.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	s, faults := spec.Parse("homelab.yaml", data)
	if err := faults.Err(); err != nil {
		t.Fatalf("Parse with %q: %v", over, err)
	}
	return s
}
