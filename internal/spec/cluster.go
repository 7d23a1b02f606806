package spec

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/k3s"
)

// DefaultScript is the default URL of the k3s install script.
const DefaultScript = k3s.OfficialScript

var hostPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$`)

// readK3s reads the section k3s into the draft.
func readK3s(r *reader, d *draft, key, n *yaml.Node) {
	m := r.readMapping(n, "k3s")
	c := &K3s{Source: Source{Script: DefaultScript}, Config: map[string]any{}, Snapshots: DefaultSnapshots}
	d.spec.K3s = c

	c.Version = readK3sVersion(m, d, key)
	if n := m.value("existing"); n != nil {
		c.Existing = readExisting(r, n, m.pathOf("existing"))
	}
	if n := m.value("endpoint"); n != nil {
		readEndpoint(r, n, m.pathOf("endpoint"), c)
	}
	if v, ok := m.readText("region"); ok {
		c.Region = v
		if !labelName.MatchString(v) {
			m.addFault("region", "%s is not a valid label value (e.g. home)", showValue(v))
		}
	}

	if v, ok := m.readBool("checkUpdates"); ok {
		c.NoUpdateCheck = !v
	}
	c.Verify = readVerify(m)
	if v, ok := readEnum[Override](m, "overrideBudgets"); ok && v != OverrideOutsideWindows {
		c.OverrideBudgets = v
	}

	readK3sFiles(m, c)
	if n := m.value("source"); n != nil {
		readK3sSource(r.readMapping(n, m.pathOf("source")), c)
	}

	if n := m.value("config"); n != nil {
		readK3sConfig(r, n, m.pathOf("config"), c.Config, false)
	}
	for key, into := range map[string]*NodeSettings{"servers": &c.Servers, "agents": &c.Agents} {
		if n := m.value(key); n != nil && aNumber.MatchString(n.Value) {
			r.addFault(n, m.pathOf(key), "must contain settings, not a number; write %s", hintForKey(m.by[key], m.known).write)
		} else if n != nil {
			role := r.readMapping(n, m.pathOf(key))
			*into = readNodeSettings(role, false)
			role.reportUnknownKeys()
		}
	}

	if n := m.value("snapshots"); n != nil {
		readSnapshots(r, n, m.pathOf("snapshots"), &c.Snapshots)
	}
	m.reportUnknownKeys()
}

// readK3sVersion reads k3s.version. It returns "" for a channel.
func readK3sVersion(m *mapping, d *draft, key *yaml.Node) string {
	v, ok := m.readText("version")
	channel, open := k3s.ParseChannel(v)
	if !m.has("version") {
		channel = k3s.Stable
		open = true
	}

	version := "v" + strings.Replace(strings.TrimPrefix(v, "v"), "-k3s", "+k3s", 1) // the tag of its image has a hyphen
	switch _, err := k3s.ParseVersion(version); {
	case open && d.mayLeaveOpen():
		d.open.Channel = channel
	case open:
		m.reportMissing(key, "version", ": write the version of k3s (e.g. v1.35.0+k3s1)")
	case err == nil:
		return version
	case ok:
		_, err = k3s.ParseVersion(v) // quotes what was written
		m.addFault("version", "%s", err)
	}
	return ""
}

// readK3sSource reads the section k3s.source.
func readK3sSource(m *mapping, c *K3s) {
	for key, into := range map[string]*string{"script": &c.Source.Script, "binary": &c.Source.Binary} {
		if n := m.value(key); n != nil {
			*into = readSource(m.r, n, m.pathOf(key))
		}
	}
	if n := m.value("releases"); n != nil {
		c.Source.Releases = readK3sReleases(m.r, n, m.pathOf("releases"))
	}
	if n := m.value("images"); n != nil {
		readK3sImages(m.r, n, m.pathOf("images"), c)
	}
	m.reportUnknownKeys()
}

// minSnapshotInterval is the shortest interval between etcd snapshots, because each snapshot is a separate
// run.
const minSnapshotInterval = 10 * time.Minute

func readSnapshots(r *reader, n *yaml.Node, path string, s *Snapshots) {
	m := r.readMapping(n, path)
	if n := m.value("every"); n != nil {
		if text, ok := r.readScalar(n, m.pathOf("every")); ok {
			every, err := parseDaysOrDuration(text)
			switch {
			case err != nil:
				r.addFault(n, m.pathOf("every"), "%s is not a duration (try 12h or 1d, or 0 for no snapshots)", showValue(text))
			case every > 0 && every < minSnapshotInterval:
				r.addFault(n, m.pathOf("every"), "%s is too short: use at least 10m, or 0 for no snapshots", showValue(text))
			}
			s.Every = every
		}
	}

	m.setInteger("keep", &s.Keep)
	m.reportUnknownKeys()
}

// inheritRoleSettings gives each node the settings of its role. The node's own settings take
// precedence.
func inheritRoleSettings(k *K3s, guests []guestEntry) {
	if k == nil {
		return
	}

	for _, e := range guests {
		m := e.guest.K3s
		if m == nil {
			continue
		}

		role := k.Servers
		if e.guest.IsWorker() {
			role = k.Agents
		}
		inherited := mergeMaps(labelsOf(k.Config[k3s.NodeLabel]), role.allLabels())
		m.Labels = mergeMaps(inherited, m.allLabels())
		m.Config = maps.Clone(mergeMaps(role.Config, m.Config))
		delete(m.Config, k3s.NodeLabel)
		all := slices.Concat(role.Taints, m.Taints, k3s.SettingValues(k.ConfigOf(m)["node-taint"]))
		m.Taints = slices.Compact(slices.Sorted(slices.Values(all)))
	}
	delete(k.Config, k3s.NodeLabel)
}

func (s NodeSettings) allLabels() map[string]string {
	return mergeMaps(labelsOf(s.Config[k3s.NodeLabel]), s.Labels)
}

// labelsOf reads the setting node-label. Its labels are managed like those of the key labels.
func labelsOf(setting any) map[string]string {
	labels := map[string]string{}
	for _, l := range k3s.SettingValues(setting) {
		key, value, _ := strings.Cut(strings.TrimSpace(l), "=")
		labels[key] = value
	}
	return labels
}

// checkNodeLabels checks the labels of the setting node-label.
func checkNodeLabels(r *reader, n *yaml.Node, at string, setting any) {
	for key, value := range labelsOf(setting) {
		if whyBadLabelKey(key) != "" || !isLabelValue(value) {
			r.addFault(n, at, "%s is not a label that a Spec can set (e.g. disk=ssd)", showValue(key+"="+value))
		}
	}
}

// readSource reads a URL, or the absolute path of a file on the hosts.
func readSource(r *reader, n *yaml.Node, path string) string {
	s, ok := r.readText(n, path)
	if !ok {
		return ""
	}
	if strings.HasPrefix(s, "/") {
		return s
	}

	if reason := whyBadURL(s); reason != "" {
		r.addFault(n, path, "%s %s; use a URL or an absolute path on the hosts", showURL(s), reason)
		return ""
	}
	if hasUser(s) {
		r.addFault(n, path, "%s contains a password, which others could read in the stored Spec", showURL(s))
		return ""
	}
	if strings.HasPrefix(s, "http://") {
		r.warn(n, path, "this file runs as root, and a download over http can be tampered with; use https")
	}
	return s
}

func readExisting(r *reader, n *yaml.Node, path string) *Existing {
	m := r.readMapping(n, path)
	x := &Existing{}
	if v, ok := m.readText("server"); ok {
		node := m.by["server"].value
		user, host, named := strings.Cut(v, "@")
		addr, err := netip.ParseAddr(strings.Trim(host, "[]"))
		if err != nil {
			var at netip.AddrPort
			if at, err = netip.ParseAddrPort(host); err == nil {
				addr = at.Addr()
				x.Port = int(at.Port())
			}
		}

		switch {
		case !named || err != nil || addr.IsUnspecified() || addr.IsMulticast():
			r.addFault(node, m.pathOf("server"), "%s is not USER@ADDRESS (an IP address, and :PORT if it is not 22)", showValue(v))
		case !userPattern.MatchString(user):
			r.addFault(node, m.pathOf("server"), "%s is not a user name", showValue(user))
		case strings.HasSuffix(host, ":0"):
			r.addFault(node, m.pathOf("server"), "0 is not a port")
		}
		x.User = user
		x.Address = addr.Unmap()
	} else if !m.has("server") {
		m.reportMissing(n, "server", " (e.g. ubuntu@192.0.2.210)")
	}

	if v, ok := m.readText("hostKey"); ok {
		x.HostKey = strings.TrimSpace(v)
		if host, key, _ := strings.Cut(x.HostKey, " "); x.Address.IsValid() && strings.Contains(host, x.Address.String()) {
			x.HostKey = key // ssh-keyscan prints the address first
		}
		if _, _, options, rest, err := ssh.ParseAuthorizedKey([]byte(x.HostKey)); err != nil || len(options) > 0 || len(rest) > 0 {
			m.addFault("hostKey", "is not a public host key (e.g. ssh-ed25519 AAAA…)")
		}
	} else if !m.has("hostKey") {
		m.reportMissing(n, "hostKey", ", which verifies the server's identity (to get it, run ssh-keyscan ADDRESS on a trusted machine)")
	}

	m.reportUnknownKeys()
	return x
}

// readK3sConfig reads the settings that go verbatim into k3s's config.yaml. one is true for the config
// of a single guest.
func readK3sConfig(r *reader, n *yaml.Node, path string, into map[string]any, one bool) {
	m := r.readMapping(n, path)
	for _, key := range m.order {
		value := m.by[key].value
		at := m.pathOf(key)
		if k3s.IsRedundant(key, value.Value) {
			continue
		}
		if reason, owned := k3s.OwnedKey(key); owned && key != k3s.NodeLabel {
			r.addFault(m.by[key].key, at, "%s", reason)
			continue
		}
		if one && k3s.IsSharedSetting(key) {
			r.addFault(m.by[key].key, at, "must be the same on all servers; move it to k3s.config")
			continue
		}

		r.nodes[at] = m.by[key].key
		warnOfFlag(r, m.by[key], at)
		warnOfPlaceholder(r, value, at)

		switch value.Kind {
		case yaml.SequenceNode:
			list := []string{}
			for i, item := range value.Content {
				if s, ok := r.readScalar(item, indexPath(at, i)); ok {
					list = append(list, s)
				}
			}
			into[key] = list
		case yaml.MappingNode:
			r.addFault(value, at, "must be a value or a list of values, not a mapping")
		default:
			s, ok := r.readScalar(value, at)
			if !ok {
				continue
			}
			into[key] = s
			if b, isBool := k3sBool(key, value); isBool {
				into[key] = b
			}
		}
	}

	checkNodeLabels(r, n, m.pathOf(k3s.NodeLabel), into[k3s.NodeLabel])
}

func (s *Spec) disabledComponents() []string {
	settings := s.serverSettings()
	return k3s.ListItems("disable", settings["disable"]+" "+settings["disable+"])
}

// EnabledComponents returns the Deployments of those components of k3s that the Spec does not disable, sorted.
func (s *Spec) EnabledComponents() []string {
	enabled := maps.Clone(k3s.Components)
	for _, name := range s.disabledComponents() {
		delete(enabled, name)
	}
	return slices.Sorted(maps.Values(enabled))
}
