package plan_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// changedFleetKeys holds a new value for each key outside the guests on which a running node depends.
var changedFleetKeys = map[string]string{
	"networks.*.gateway": "192.0.2.2", "networks.*.dns": "[192.0.2.53]", "networks.*.search": "[home.example.org]",
	"networks.*.vlan": "5", "networks.*.mtu": "1400", "networks.*.subnet": "192.0.2.0/23",
	"hosts.*.bridges": "{lan: vmbr1, dmz: vmbr1}", "hosts.*.enabled": "false",
	"k3s.version": "v1.35.1+k3s1", "k3s.region": "home",
	"k3s.endpoint.vip": "192.0.2.9", "k3s.endpoint.interface": "ens19",
	"k3s.registries": "/var/lib/homelab/registries.yaml", "k3s.registries.mirrors": `{"*": {}}`,
	"k3s.registries.configs": "{example.org: {tls: {insecure_skip_verify: true}}}",
	"k3s.env":                "{A: b}", "k3s.manifests": `{a: "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}"}`,
	"k3s.source.images": "[/var/lib/homelab/k3s.tar, /var/lib/homelab/app.tar]", "k3s.config": "{etcd-s3-config-secret: s3}",
	"k3s.servers.labels": "{a: b}", "k3s.servers.taints": `["a=b:NoSchedule"]`, "k3s.servers.config": "{etcd-s3-config-secret: s3}",
	"k3s.agents.labels": "{a: b}", "k3s.agents.taints": `["a=b:NoSchedule"]`, "k3s.agents.config": "{vpn-auth-file: /etc/vpn}",
}

// keysWithoutNodeChange are the keys outside the guests that leave nothing in a running node.
var keysWithoutNodeChange = slices.Concat(
	// Sections, whose keys are tested. Those of defaults are the keys of a guest.
	strings.Fields("updates networks hosts hosts.*.reserve hosts.*.limits images defaults guests k3s k3s.existing k3s.source"),
	strings.Fields("k3s.servers k3s.agents k3s.snapshots backups backups.s3"),
	// The model has no certificates. TestNewEndpointReachesTheCertificate has this key.
	[]string{"k3s.endpoint"},
	// The controller reads these whenever it needs them.
	strings.Fields("apiVersion name was protect heal updates.window hosts.*.address hosts.*.reserve.memory hosts.*.reserve.cpus"),
	strings.Fields("hosts.*.limits.cpus hosts.*.limits.images hosts.*.limits.newGuests k3s.checkUpdates k3s.overrideBudgets k3s.verify"),
	strings.Fields("k3s.existing.server k3s.existing.hostKey k3s.snapshots.every k3s.snapshots.keep"),
	strings.Fields("backups.storage backups.schedule backups.retention backups.test backups.folder backups.s3.url backups.s3.credentials backups.keep"),
	// These say where the next VM, disk or installation comes from, or goes.
	strings.Fields("vmids templates networks.*.range hosts.*.storage k3s.source.script k3s.source.releases k3s.source.binary"),
	strings.Fields("images.*.type images.*.url images.*.template images.*.host images.*.mirrors images.*.checksums images.*.sha256 images.*.sha512"),
)

// specWith returns changeableSpec with values at the paths of keys. A star stands for the network lan, or the host pve1.
func specWith(t *testing.T, pathsAndValues ...string) *spec.Spec {
	t.Helper()
	var doc map[string]any
	unmarshalYAML(t, txtar.Parse([]byte(changeableSpec)).Files[0].Data, &doc)

	names := strings.NewReplacer("networks.*", "networks.lan", "hosts.*", "hosts.pve1")
	for pair := range slices.Chunk(pathsAndValues, 2) {
		at := doc
		path := strings.Split(names.Replace(pair[0]), ".")
		for _, key := range path[:len(path)-1] {
			if at[key] == nil {
				at[key] = map[string]any{}
			}
			at = at[key].(map[string]any)
		}

		var value any
		unmarshalYAML(t, []byte(pair[1]), &value)
		at[path[len(path)-1]] = value
	}

	data, err := yaml.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	s, faults := spec.Parse("homelab.yaml", data)
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestPlanMentionsEveryChangedKey does the same for the keys of a guest.
func TestEveryFleetKeyReachesRunningNodesOrIsExplained(t *testing.T) {
	t.Parallel()
	for _, k := range spec.Keys {
		if strings.HasPrefix(k.Path, "guests.") || slices.Contains(keysWithoutNodeChange, k.Path) {
			continue
		}

		t.Run(k.Path, func(t *testing.T) {
			value, known := changedFleetKeys[k.Path]
			if !known {
				t.Fatal("the key is neither in changedFleetKeys nor in keysWithoutNodeChange")
			}
			var before []string
			var with []string
			switch k.Path {
			case "k3s.endpoint.interface":
				before = []string{"k3s.endpoint.vip", "192.0.2.9"}
			case "networks.*.subnet": // an address must have the length of its subnet
				with = []string{"guests.db.networks", "[{network: lan, ip: 192.0.2.12/23}]"}
			}

			w := newRestingWorld(t, specWith(t, before...))
			atRest := render(w.Plan())
			w.Spec = specWith(t, slices.Concat(before, with, []string{k.Path, value})...)
			if render(w.Plan()) == atRest {
				t.Fatal("the plan says nothing")
			}

			applyUntilAtRest(t, w)
		})
	}
}

func TestNewEndpointReachesTheCertificate(t *testing.T) {
	s := parseStory(t, txtar.Parse([]byte(changeableSpec)))
	s.want.Spec = specWith(t, "k3s.endpoint", "k3s.example.org")
	server := s.seen.Hosts["pve2"].Probes["k3s-1"].GetK3S()
	server.ConfigYaml = "node-name: k3s-1"
	server.ServingNames = []string{"kubernetes"}

	expect.Contains(t, render(plan.Make(s.want, s.seen, s.now)), "update/pve2/k3s-1", "tls-san k3s.example.org")
}

func TestPlanSaysOnceThatRunningPodsKeepTheirDNSServers(t *testing.T) {
	w := newRestingWorld(t, specWith(t))
	w.Spec = specWith(t, "networks.*.dns", "[192.0.2.53]")
	expect.Equal(t, "mentions of CoreDNS", strings.Count(renderProse(w.Plan()), "CoreDNS forwards"), 1)
}

func newRestingWorld(t *testing.T, s *spec.Spec) *plantest.World {
	t.Helper()
	w := plantest.New(s)
	for _, h := range w.Hosts {
		h.Bridges = append(h.Bridges, &homelabv1.Bridge{Name: "vmbr1", Up: plantest.Yes(), Carrier: plantest.Yes(), VlanAware: plantest.Yes(), Mtu: 1500})
	}
	applyUntilAtRest(t, w)
	return w
}

func applyUntilAtRest(t *testing.T, w *plantest.World) {
	t.Helper()
	for range 4 {
		w.Apply(w.Plan(), alwaysSucceed)
		w.ObserveFor(time.Hour)
		if len(w.Plan().GetSteps()) == 0 {
			return
		}
	}
	t.Fatalf("the change never arrives:\n%s", render(w.Plan()))
}
