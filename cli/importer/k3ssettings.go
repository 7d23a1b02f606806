package importer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

func (g *Guest) settings() k3s.Values { return k3s.ParseValues(g.installation().GetSettingsYaml()) }

// sharedSettings returns what the nodes have in common, as the section k3s of a Spec. Of a setting that all servers must
// share, it takes the first server's value.
func sharedSettings(nodes []*Guest, listed map[string]*homelabv1.Node) *spec.K3s {
	first := nodes[0].installation()
	k := &spec.K3s{Version: clusterVersion(nodes, listed), Config: map[string]any{}}
	k.Env = maps.Clone(first.GetEnv())
	k.Registries = first.GetRegistriesYaml()
	k.Servers.Config = commonConfig(nodes, k3s.Server)
	k.Agents.Config = commonConfig(nodes, k3s.Agent)

	var names []string
	for _, g := range nodes {
		in := g.installation()
		maps.DeleteFunc(k.Env, func(name, value string) bool { return in.GetEnv()[name] != value })
		if in.GetRegistriesYaml() != k.Registries {
			k.Registries = ""
		}

		for key, value := range g.settings().SpecConfig(g.role()) {
			if k3s.IsSharedSetting(key) && k.Config[key] == nil {
				k.Config[key] = value
			}
		}
		if g.role() == k3s.Server {
			names = append(names, g.settings()["tls-san"]...)
		}
	}

	// A server's certificate has its own address anyway.
	for _, n := range listed {
		names = slices.DeleteFunc(names, func(name string) bool { return name == n.GetAddress() })
	}
	if len(names) > 0 {
		k.Config["tls-san"] = slices.Compact(slices.Sorted(slices.Values(names)))
	}
	return k
}

// clusterVersion returns the version of the newest server, or of the first worker if no server is imported.
func clusterVersion(nodes []*Guest, listed map[string]*homelabv1.Node) (newest string) {
	for _, g := range nodes {
		if g.role() == k3s.Server && (newest == "" || k3s.IsNewer(g.version(listed), newest)) {
			newest = g.version(listed)
		}
	}
	return cmp.Or(newest, nodes[0].version(listed))
}

func (g *Guest) version(listed map[string]*homelabv1.Node) string {
	return cmp.Or(listed[g.installation().GetNodeName()].GetVersion(), g.VM.K3s.GetVersion())
}

// commonConfig returns the settings that all nodes of a role have, except those that belong to the cluster or to one Node.
func commonConfig(nodes []*Guest, role k3s.Role) (common map[string]any) {
	for _, g := range nodes {
		if g.role() != role {
			continue
		}
		own := g.settings().SpecConfig(role)
		if common == nil {
			common = own
		}
		maps.DeleteFunc(common, func(key string, value any) bool {
			return k3s.IsSharedSetting(key) || k3s.IsPerNode(key, value) || fmt.Sprint(own[key]) != fmt.Sprint(value)
		})
	}
	return common
}

// writeShared fills the section k3s.
func writeShared(section *yaml.Node, k *spec.K3s) {
	if k.Version != "" {
		setKey(section, "version", stringNode(k.Version))
	}
	if k.Endpoint != "" {
		setKey(section, "endpoint", stringNode(k.Endpoint))
	}
	putMapping(section, "config", k.Config)
	putMapping(ensureMapping(section, "servers"), "config", k.Servers.Config)
	putMapping(ensureMapping(section, "agents"), "config", k.Agents.Config)
	putMapping(section, "env", k.Env)

	var registries map[string]any
	_ = yaml.Unmarshal([]byte(k.Registries), &registries) // the agent has encoded it
	putMapping(section, "registries", registries)
	pruneEmptyMappings(section)
}

// putMapping adds a mapping, unless it is empty.
func putMapping[V any](into *yaml.Node, key string, values map[string]V) {
	var n yaml.Node
	if len(values) > 0 && n.Encode(values) == nil {
		into.Style = 0
		setKey(into, key, &n)
	}
}

// writeNode writes the guest's role, and the settings that the section k3s does not give it. node may be nil.
func (g *Guest) writeNode(shared *spec.K3s, node *homelabv1.Node) {
	g.putRole(g.installation().GetRole(), g.installation().GetNodeName())
	k3sEntry := valueOfKey(g.entry, "k3s")

	ofRole := shared.Servers
	if g.role() == k3s.Agent {
		ofRole = shared.Agents
	}
	inherited := k3s.Comparable(shared.ConfigOf(&spec.K3sNode{NodeSettings: ofRole}))
	own := g.settings().SpecConfig(g.role())
	for key, value := range own {
		if k3s.SameValue(key, fmt.Sprint(value), inherited[key]) {
			delete(own, key)
		} else if k3s.IsSharedSetting(key) {
			g.noteUnwritten("%s: %s differs from k3s.config, and all servers must agree on it", key, k3s.FlowYAML(value))
			delete(own, key)
		}
	}

	labels, taints := g.settings().OnNode(node)
	putMapping(k3sEntry, "labels", k3s.LabelMap(labels))
	if len(taints) > 0 {
		setKey(k3sEntry, "taints", stringListNode(taints))
	}
	putMapping(k3sEntry, "config", own)
}

// noteUnwritten notes a setting that the Spec does not reproduce, and the consequence.
func (g *Guest) noteUnwritten(format string, args ...any) {
	g.note("k3s: "+format, args...)
	g.note("k3s keeps the settings below, but the Spec lacks them, so a recreation, rejoin or restore that would lose them is refused")
}

// noteLimits notes what the Spec cannot say about the guest's k3s.
func (g *Guest) noteLimits(shared *spec.K3s) {
	in := g.installation()
	for _, name := range in.GetSecrets() {
		g.noteUnwritten("%s contains a secret", name)
	}
	for name, value := range in.GetEnv() {
		if shared.Env[name] != value {
			g.noteUnwritten("the variable %s is not the same on all nodes", name)
		}
	}
	for _, key := range g.settings().UnknownFlags(g.role()) {
		g.noteUnwritten("%s is not a flag that homelab knows for workers", key)
	}
	for _, file := range in.GetFiles() {
		g.noteUnwritten("the file %s exists only in this VM", file)
	}

	switch {
	case shared.RegistriesFile != "":
	case in.GetRegistryCredentials():
		g.noteUnwritten("registries.yaml contains credentials; copy it to each host, and set k3s.registries to that path")
	case k3s.HasRegistries(in) && shared.Registries == "":
		g.noteUnwritten("registries.yaml is not the same on all nodes")
	}

	for _, obstacle := range in.GetObstacles() {
		g.note("homelab cannot take over or upgrade k3s on this VM: %s", obstacle)
	}
	switch g.VM.K3s.GetDatastore() {
	case homelabv1.Datastore_DATASTORE_SQLITE:
		g.note("this server uses SQLite, so the cluster cannot have snapshots or a second server until you convert it to etcd")
	case homelabv1.Datastore_DATASTORE_EXTERNAL:
		g.note("this server cannot be adopted, because homelab does not support an external database")
	default:
	}
}
