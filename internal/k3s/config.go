package k3s

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/xslices"
)

// Config holds the values for a node's config.yaml.
type Config struct {
	Role     Role
	Init     bool       // true for the first server of a new cluster; requires role server and no Join
	Join     netip.Addr // a healthy server to join; zero for the first server
	NodeName string
	NodeIPs  []netip.Addr      // one per IP family; if empty, k3s uses the default route's address
	Labels   map[string]string // for node-label; labels that a kubelet may not set are skipped
	Taints   []string          // for node-taint; includes the taints in User
	// Servers are the addresses of all servers. Endpoint is the VIP or load balancer, or "". Every
	// server's certificate names all of them.
	Servers  []netip.Addr
	Endpoint string
	// User is the Spec's k3s.config, with string, bool or []string values. It is merged verbatim,
	// but a worker gets only the keys that k3s agent supports.
	User map[string]any
	// Own are the settings that the node keeps, unless the fields above replace them; see OwnSettings.
	Own Values
}

// ConfigYAML returns the config.yaml of a node. It contains the path of the token file, and never
// the token. The files of two servers differ only in names, addresses, labels, and whether they
// start or join the cluster. It returns an error when c contradicts itself.
func ConfigYAML(c Config) ([]byte, error) {
	switch {
	case c.Role != Server && c.Role != Agent:
		return nil, fmt.Errorf("%q is not a role", string(c.Role))
	case c.Init && c.Role != Server:
		return nil, fmt.Errorf("%s: a worker cannot start a cluster", c.NodeName)
	case c.Init == c.Join.IsValid():
		return nil, fmt.Errorf("%s: a node must either start a cluster or join one", c.NodeName)
	case c.NodeName == "":
		return nil, fmt.Errorf("the node name is missing")
	}

	out := c.Own.Config()
	out["node-name"] = c.NodeName
	out["token-file"] = TokenPath
	for key := range c.User {
		if reason, owned := OwnedKey(key); owned {
			return nil, fmt.Errorf("k3s.config.%s %s", key, reason)
		}
	}
	maps.Copy(out, SettingsForRole(c.Role, c.User))
	if len(c.NodeIPs) > 0 {
		out["node-ip"] = joinWithCommas(c.NodeIPs)
	}

	var labels []string
	for key, value := range c.Labels {
		if !KubeletRefusesLabel(key) {
			labels = append(labels, key+"="+value)
		}
	}
	labels = append(labels, Except(c.Own[NodeLabel], labels)...)
	if len(labels) > 0 {
		slices.Sort(labels)
		out["node-label"] = labels
	}
	if len(c.Taints) > 0 {
		out["node-taint"] = c.Taints
	}

	if c.Init {
		out["cluster-init"] = true
	} else {
		out["server"] = ServerURL(c.Join)
	}
	if c.Role == Server {
		if names := c.TLSSAN(); len(names) > 0 {
			out["tls-san"] = names
		}
	}

	text, err := yaml.Marshal(out) // sorts the keys
	if err != nil {
		return nil, fmt.Errorf("config.yaml of %s: %w", c.NodeName, err)
	}
	return append([]byte(header), text...), nil
}

const header = "# Written by hl-agent from the Spec; changed here, it is written again at the next join.\n"

// NodeIPs picks a Node's addresses from those that the guest has. If k3s.config sets cluster-cidr,
// it picks one address per IP family in the same order, because k3s does not start if the families
// differ. Otherwise it picks the first address.
func NodeIPs(config map[string]any, has []netip.Addr) ([]netip.Addr, error) {
	has = xslices.Without(has, func(a netip.Addr) bool { return a.IsLinkLocalUnicast() })
	cidrs := SettingValues(config["cluster-cidr"])
	if len(cidrs) == 0 || len(has) == 0 {
		return has[:min(len(has), 1)], nil
	}

	var all []netip.Addr
	for _, text := range cidrs {
		cidr, err := netip.ParsePrefix(strings.TrimSpace(text))
		if err != nil {
			return nil, fmt.Errorf("k3s.config.cluster-cidr: %q is not a CIDR range", text)
		}
		i := slices.IndexFunc(has, func(a netip.Addr) bool { return a.Is4() == cidr.Addr().Is4() })
		if i < 0 {
			family := map[bool]string{true: "IPv4", false: "IPv6"}[cidr.Addr().Is4()]
			return nil, fmt.Errorf("k3s.config.cluster-cidr includes %s, but the guest has no %s address (it has %s); add one to its network, or remove %s from cluster-cidr and service-cidr",
				family, family, strings.Trim(fmt.Sprint(has), "[]"), cidr)
		}
		all = append(all, has[i])
	}
	return all, nil
}

// SettingValues returns the values of a setting that is a list or a comma-separated string.
func SettingValues(value any) []string {
	switch v := value.(type) {
	case string:
		return strings.Split(v, ",")
	case []string:
		return slices.Clone(v)
	case []any: // a list decoded from YAML
		texts := make([]string, len(v))
		for i, one := range v {
			texts[i] = fmt.Sprint(one)
		}
		return texts
	}
	return nil
}

// SettingsForRole returns the settings in user that apply to the role. Workers support only a subset.
func SettingsForRole(r Role, user map[string]any) map[string]any {
	if r == Server || len(user) == 0 {
		return user
	}
	known := maps.Clone(user)
	maps.DeleteFunc(known, func(key string, _ any) bool { return !isForWorkers(key) })
	return known
}

// TLSSAN returns the names for the certificate of every server, sorted: all servers, the endpoint,
// and the names in the Spec's k3s.config.
func (c Config) TLSSAN() []string {
	names := slices.Clone(c.Own["tls-san"])
	for _, a := range c.Servers {
		if a.IsValid() {
			names = append(names, a.String())
		}
	}
	if c.Endpoint != "" {
		names = append(names, c.Endpoint)
	}

	switch user := c.User["tls-san"].(type) {
	case string:
		for name := range strings.SplitSeq(user, ",") {
			names = append(names, strings.TrimSpace(name))
		}
	case []string:
		names = append(names, user...)
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// ServerURL returns the URL that joining nodes and kubectl use: https://IP:6443.
func ServerURL(a netip.Addr) string {
	return "https://" + netip.AddrPortFrom(a, APIPort).String()
}

// ownedKeys maps each config.yaml key that we set ourselves, or do not support, to the reason.
var ownedKeys = map[string]string{
	"server":                     "is set automatically for each node",
	"cluster-init":               "is set automatically on the first server",
	"cluster-reset":              "is for manual recovery, and is not a setting",
	"token":                      "is a secret: it is read from the cluster and must not be in a Spec",
	"token-file":                 "is set automatically: the token is read from the cluster",
	"agent-token":                "is a secret: it must not be in a Spec",
	"agent-token-file":           "is set automatically: the token is read from the cluster",
	"node-name":                  "is set per guest, in guests.NAME.k3s.name",
	"with-node-id":               "is not supported: node names would differ from the Spec",
	"node-ip":                    "is set per guest, in guests.NAME.networks",
	"node-label":                 "is set per guest, in guests.NAME.k3s.labels",
	"data-dir":                   "is not supported: homelab expects the data in /var/lib/rancher/k3s",
	"datastore-endpoint":         "is not supported: homelab uses embedded etcd",
	"disable-etcd":               "is not supported: every server must be an etcd member",
	"disable-apiserver":          "is not supported: every server must serve the API",
	"https-listen-port":          "is not supported: homelab expects the API at port 6443",
	"supervisor-port":            "is not supported: nodes join at port 6443",
	"config":                     "is not supported: homelab writes the configuration file",
	"etcd-s3-secret-key":         "is a secret: it must not be in a Spec",
	"etcd-s3-access-key":         "is a secret: it must not be in a Spec",
	"etcd-s3-session-token":      "is a secret: it must not be in a Spec",
	"vpn-auth":                   "is a secret: it must not be in a Spec (vpn-auth-file names a file)",
	"cluster-reset-restore-path": "is for manual recovery, and is not a setting",
}

// OwnedKey reports whether a config.yaml key is forbidden in the Spec's k3s.config, and why. It
// ignores a trailing +, which is k3s's syntax for appending.
func OwnedKey(key string) (reason string, is bool) {
	reason, is = ownedKeys[strings.TrimLeft(strings.TrimRight(key, "+"), "-")]
	return reason, is
}

// ownedKeyValues maps owned keys to the value that our nodes have anyway.
var ownedKeyValues = map[string]string{
	"cluster-init": "true", "cluster-reset": "false", "with-node-id": "false", "disable-etcd": "false", "disable-apiserver": "false",
	"data-dir": "/var/lib/rancher/k3s", "https-listen-port": "6443", "supervisor-port": "6443",
}

// IsRedundant reports whether an owned key has the value that our nodes have anyway. Such lines come
// with a config.yaml that was copied from another cluster.
func IsRedundant(key, value string) bool {
	v, is := ownedKeyValues[key]
	return is && v == strings.ToLower(strings.TrimSuffix(value, "/"))
}

// OwnedVariable is OwnedKey for a variable of the k3s process.
func OwnedVariable(name string) (reason string, is bool) {
	key, ofK3s := strings.CutPrefix(name, "K3S_")
	key = strings.ToLower(strings.ReplaceAll(key, "_", "-"))
	reason, is = OwnedKey(cmp.Or(map[string]string{"url": "server", "config-file": "config", "cluster-secret": "token"}[key], key))
	return reason, is && ofK3s
}

// sharedSettings lists the settings that must be equal on all servers (CriticalControlArgs in k3s's
// source). A server with different values cannot join. The text explains why the setting cannot
// change in an existing cluster, and what to do instead. It is empty if the servers can be changed
// one at a time.
var sharedSettings = map[string]string{
	"cluster-cidr":                "pods and nodes use addresses from this range, so a change requires a new cluster",
	"service-cidr":                "Services use addresses from this range, so a change requires a new cluster",
	"cluster-dns":                 "all pods use this DNS address, so a change requires a new cluster",
	"cluster-domain":              "DNS names and certificates use this domain, so a change requires a new cluster",
	"secrets-encryption":          "existing Secrets would not be converted; see k3s secrets-encrypt on a server",
	"secrets-encryption-provider": "existing Secrets would not be converted; see k3s secrets-encrypt on a server",
	"flannel-backend":             "",
	"flannel-ipv6-masq":           "",
	"flannel-external-ip":         "",
	"egress-selector-mode":        "",
	"embedded-registry":           "",
	"disable":                     "",
	"disable-cloud-controller":    "",
	"disable-helm-controller":     "",
	"disable-network-policy":      "",
	"disable-kube-proxy":          "",
	"tls-san":                     "",
}

// IsSharedSetting reports whether a setting must have the same value on all servers.
func IsSharedSetting(key string) bool {
	_, is := sharedSettings[strings.TrimRight(key, "+")]
	return is
}

// WhyImmutable returns the reason why a setting cannot change in an existing cluster, or "" if it can.
func WhyImmutable(key string) string { return sharedSettings[strings.TrimRight(key, "+")] }

// IsPerNode reports whether a setting's value must be unique to one Node.
func IsPerNode(key string, value any) bool {
	switch strings.TrimRight(key, "+") {
	case "bind-address": // a worker's kubelet listens on it too
		return value != "0.0.0.0" && value != "::"
	case "advertise-address", "node-external-ip", "node-internal-dns", "node-external-dns":
		return true
	}
	return false
}

// kubeletLabels are the labels in kubernetes.io that a kubelet can set for itself.
var kubeletLabels = map[string]bool{
	"kubernetes.io/hostname": true, "kubernetes.io/os": true, "kubernetes.io/arch": true,
	"beta.kubernetes.io/os": true, "beta.kubernetes.io/arch": true, "beta.kubernetes.io/instance-type": true,
	"topology.kubernetes.io/region": true, "topology.kubernetes.io/zone": true,
	"failure-domain.beta.kubernetes.io/region": true, "failure-domain.beta.kubernetes.io/zone": true,
}

// IsServerLabel reports whether key is the label of a server's role. k3s sets those, and we read them.
func IsServerLabel(key string) bool {
	return key == labelControlPlane || key == labelEtcd || key == labelMaster
}

// KubeletRefusesLabel reports whether a kubelet would refuse to start with this label. With some
// exceptions, a kubelet cannot set labels under kubernetes.io and k8s.io (see its check of
// --node-labels). node-role.kubernetes.io is the usual mistake.
func KubeletRefusesLabel(key string) bool {
	prefix, _, divided := strings.Cut(key, "/")
	if !divided || kubeletLabels[key] {
		return false
	}
	within := func(domain string) bool { return prefix == domain || strings.HasSuffix(prefix, "."+domain) }
	if within("kubelet.kubernetes.io") || within("node.kubernetes.io") {
		return false
	}
	return within("kubernetes.io") || within("k8s.io")
}

// ConfigMode returns the permissions of a config.yaml. The kubectl of k3s warns if it cannot read that file, so the file is public if
// other users may run kubectl and it holds no secret.
func ConfigMode(config []byte) uint32 {
	v := ParseValues(string(config))
	_, secrets := v.withoutSecrets()
	hasSecret := len(secrets) > 0 || v.Get("token")+v.Get("agent-token") != ""
	if hasSecret || v.Get("write-kubeconfig-mode")+v.Get("write-kubeconfig-group") == "" {
		return 0o600
	}
	return 0o644
}
