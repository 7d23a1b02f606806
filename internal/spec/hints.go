package spec

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/text/human"
)

// A keyHint says what to write for a key that belongs elsewhere, or has several readings. People paste it, so it has
// their own value. If that cannot be carried over, or may be a secret, the hint has a placeholder, never an example.
type keyHint struct {
	beside string         // a valid key of the same mapping, so that a guest's hint does not appear under a host
	keys   *regexp.Regexp // matches the key in the form of folded
	values *regexp.Regexp // matches the value, without its quotes
	write  string         // may have <key>, <setting> (the key as k3s spells it), <value>, and the groups of values
}

// The values that hints distinguish.
var (
	anything   = words(".*")
	aNumber    = words(`(\d+)`)
	aName      = words(`[a-z][\w.-]*`)
	anAddress  = words(`[0-9a-f]*[.:][0-9a-f.:]+(/\d+)?|dhcp`)
	aNewVolume = words(`([\w.-]+):(\d+)`) // STORAGE:GiB, as qm takes it
	aYes       = words(strings.Join(trueWords, "|"))
	aNo        = words(strings.Join(falseWords, "|"))
)

// The keys that people guess in several places. Settings of k3s that hold secrets are left out, because a hint repeats the value.
var (
	storageKeys     = words("storages?|storagepool|datastore|datastoreid")
	vipKeys         = words("vip|kubevip|virtualip|apivip")
	serverCounts    = words("servers|masters|controlplanes?")
	agentCounts     = words("agents|workers|nodes")
	clusterSettings = words(folded(strings.Join(clusterSettingNames, "|")))
	nodeSettings    = words(folded(strings.Join(nodeSettingNames, "|")))
)

// Common settings of k3s: those that all servers share, and those that any node may have.
var (
	clusterSettingNames = []string{
		"disable", "tls-san", "cluster-cidr", "service-cidr", "cluster-dns", "cluster-domain", "flannel-backend", "disable-network-policy",
		"disable-kube-proxy", "disable-helm-controller", "disable-cloud-controller", "secrets-encryption", "embedded-registry",
		"write-kubeconfig-mode", "service-node-port-range", "default-local-storage-path", "etcd-expose-metrics", "etcd-arg",
		"kube-apiserver-arg", "kube-controller-manager-arg", "kube-scheduler-arg",
	}
	nodeSettingNames = []string{"kubelet-arg", "kube-proxy-arg", "flannel-iface", "snapshotter", "selinux", "protect-kernel-defaults", "resolv-conf"}
)

// The hints that several guesses share.
const (
	atTheTop    = ", at the top of the file"
	forEachHost = atTheTop + ", for each host" // a Spec that names hosts uses no others
	bridgeHint  = "hosts.HOST.bridges.NETWORK: <value>" + forEachHost
	storageHint = "hosts.HOST.storage.disks: <value>" + forEachHost
	serversHint = "guests: {server: {count: <value>, k3s: {role: server}}}"
	agentsHint  = "guests: {worker: {count: <value>, k3s: {role: agent}}}"
)

// keyHints lists the hints. The first that matches applies.
var keyHints = []keyHint{
	{beside: "cpus", keys: words("cpu"), values: aNumber, write: "cpus: <value>"},
	{beside: "cpus", keys: words("cpu|cputype"), values: aName, write: "options: {cpu: <value>}"},
	{
		beside: "cpus", keys: words("cpu|cputype"), values: anything,
		write: "cpus: NUMBER; for the type of the CPU, options: {cpu: TYPE}",
	},
	{beside: "cpus", keys: words("sockets"), values: anything, write: "cpus: NUMBER"},
	{beside: "memory", keys: words("memorymb"), values: aNumber, write: "memory: ${1}MiB"},
	{beside: "memory", keys: words("memorygb"), values: aNumber, write: "memory: ${1}GiB"},
	{beside: "memory", keys: words("memory(mb|gb)"), values: anything, write: "memory: SIZE, with a unit such as GiB"},
	{
		beside: "image", keys: words("template|templateid|clonefrom"), values: aNumber,
		write: "image: NAME, and images: {NAME: {template: <value>}}" + atTheTop,
	},
	{beside: "image", keys: words("template"), values: words("true|false|yes|no"), write: "image: NAME, a key of images"},
	{beside: "image", keys: words("template|os|isoimage"), values: aName, write: "image: <value>, a key of images"},
	{beside: "image", keys: words("template|os|isoimage"), values: anything, write: "image: NAME, a key of images"},
	{beside: "firmware", keys: words("uefi"), values: aNo, write: "firmware: seabios"},
	{beside: "firmware", keys: words("secureboot|efidisk0?"), values: aNo, write: "firmware: FIRMWARE, which is seabios or ovmf"},
	{beside: "firmware", keys: words("uefi|secureboot|efidisk0?"), values: anything, write: "firmware: ovmf"},
	{
		beside: "pci", keys: words(`gpu|hostpci\d*|pcie?|passthrough`),
		values: words(".*(" + pciAddress + "|mapping=).*"), write: "pci: <value>",
	},
	{
		beside: "pci", keys: words(`gpu|hostpci\d*|pcie?|passthrough`), values: anything,
		write: "pci: [ADDRESS], as lspci shows it on the host",
	},
	{beside: "usb", keys: words(`usb\d+`), values: words(".*[-:=].*|spice"), write: "usb: <value>"},
	{beside: "usb", keys: words(`usb\d+`), values: anything, write: "usb: [ID], as lsusb shows it on the host"},
	{beside: "dataDisks", keys: words("(scsi|sata|virtio)0"), values: aNewVolume, write: "disk: ${2}GiB"},
	{beside: "dataDisks", keys: words("(scsi|sata|virtio)0"), values: anything, write: "disk: SIZE"},
	{
		beside: "dataDisks", keys: words(`scsi\d+`), values: aNewVolume,
		write: "dataDisks: [{slot: <key>, storage: $1, size: ${2}GiB}]",
	},
	{
		beside: "dataDisks", keys: words(`(scsi|sata|ide|virtio)\d+|volumes`), values: anything,
		write: "dataDisks: [{storage: STORAGE, size: SIZE}]",
	},
	{
		beside: "dataDisks", keys: words("ip|ips|ipaddress|address"), values: anAddress,
		write: "networks: [{network: NAME, ip: <value>}]",
	},
	{beside: "dataDisks", keys: words("gateway|gw"), values: anAddress, write: "networks.NAME.gateway: <value>" + atTheTop},
	{beside: "dataDisks", keys: words("dhcp"), values: aYes, write: "networks: [{network: NAME, ip: dhcp}]"},
	{
		beside: "dataDisks", keys: words(`ip|ips|ipaddress|address|dhcp|net\d*|ipconfig\d*|nic`),
		values: anything, write: "networks: [{network: NAME, ip: ADDRESS}]; without ip it uses DHCP",
	},
	{beside: "dataDisks", keys: words("role|labels|taints"), values: anything, write: "k3s: {<key>: <value>}"},
	{
		beside: "dataDisks", keys: words("server|agent|master|worker|controlplane"),
		values: words("true|yes"), write: "k3s: {role: <key>}",
	},
	{
		beside: "dataDisks", keys: words("server|agent|master|worker|controlplane"), values: anything,
		write: "k3s: {role: ROLE}, which is server or agent",
	},
	{beside: "cloudInit", keys: words("packages|timezone|locale"), values: anything, write: "cloudInit: {<key>: <value>}"},
	{
		beside: "cloudInit", keys: words("runcmd|bootcmd|mounts|users|ntp|password|chpasswd"),
		values: anything, write: "cloudInit: {<key>: ...}",
	},
	{beside: "cloudInit", keys: words("writefiles"), values: anything, write: "cloudInit: {write_files: ...}"},
	{
		beside: "cloudInit", keys: words("cipassword|cicustom"), values: anything,
		write: "cloudInit: {KEY: VALUE}, with cloud-init's own keys",
	},
	{beside: "state", keys: words("started|running|power|enabled"), values: aYes, write: "state: running"},
	{beside: "state", keys: words("started|running|power|enabled"), values: aNo, write: "state: stopped"},
	{beside: "state", keys: words("power"), values: words("running|started|stopped"), write: "state: <value>"},
	{
		beside: "state", keys: words("started|running|power|enabled"), values: anything,
		write: "state: STATE, which is running or stopped",
	},
	{beside: "dataDisks", keys: words("diskoptions"), values: anything, write: "disk: {size: SIZE, options: <value>}"},
	{beside: "dataDisks", keys: words("diskcache"), values: anything, write: "disk: {size: SIZE, options: {cache: <value>}}"},
	{
		beside: "dataDisks", keys: words("ssd|iothread|cache|discard"), values: anything,
		write: "disk: {size: SIZE, options: {<key>: <value>}}",
	},
	{
		beside: "options",
		keys:   words("balloon|numa|hugepages|vga|tpm|tpmstate0?|protection|description|ostype|tablet|rng0|watchdog|affinity|cpulimit|cpuunits"),
		values: anything, write: "options: {<key>: <value>}, in the syntax of qm set",
	},
	{
		beside: "network", keys: words("firewall|trunks|rate|model|queues"), values: anything,
		write: "options: {<key>: <value>}, in the syntax of qm set",
	},
	{beside: "network", keys: words("vlan|vlantag|tag"), values: anything, write: "networks.NAME.vlan: <value>" + atTheTop},
	{beside: "network", keys: words("mtu"), values: anything, write: "networks.NAME.mtu: <value>" + atTheTop},
	{beside: "network", keys: words("gateway|gw"), values: anything, write: "networks.NAME.gateway: <value>" + atTheTop},
	{beside: "network", keys: words("bridge"), values: anything, write: bridgeHint},
	{beside: "dataDisks", keys: words("bridge"), values: anything, write: bridgeHint},
	{beside: "dataDisks", keys: storageKeys, values: anything, write: storageHint},
	{beside: "dataDisks", keys: words("dns|nameservers?"), values: anything, write: "networks.NAME.dns: <value>" + atTheTop},
	{beside: "dataDisks", keys: words("gateway|gw"), values: anything, write: "networks.NAME.gateway: ADDRESS" + atTheTop},
	{beside: "dataDisks", keys: words("subnet|vlan|mtu"), values: anything, write: "networks.NAME.<key>: <value>" + atTheTop},
	{beside: "subnet", keys: words("bridges?|interface"), values: anything, write: bridgeHint},
	{beside: "subnet", keys: storageKeys, values: anything, write: storageHint},
	{beside: "subnet", keys: words("vip"), values: anything, write: "k3s.endpoint.vip: <value>" + atTheTop},
	{beside: "subnet", keys: words("ips|addresses|pool"), values: anything, write: "range: <value>"},
	{beside: "bridges", keys: words("bridge"), values: anything, write: "bridges: {NETWORK: <value>}"},
	{beside: "bridges", keys: storageKeys, values: anything, write: "storage: {disks: <value>}"},
	{beside: "taints", keys: words("version"), values: anything, write: "k3s.version: <value>" + atTheTop},
	{beside: "taints", keys: words("vip"), values: anything, write: "k3s.endpoint.vip: <value>" + atTheTop},
	{
		beside: "taints", keys: words("count|replicas"), values: aNumber,
		write: "count: <value>, in an entry of guests that has k3s: {role: ROLE}",
	},
	{beside: "taints", keys: clusterSettings, values: anything, write: "k3s.config.<setting>: <value>" + atTheTop},
	{beside: "taints", keys: nodeSettings, values: anything, write: "config: {<setting>: <value>}"},
	{beside: "endpoint", keys: vipKeys, values: anAddress, write: "endpoint: {vip: <value>}"},
	{beside: "endpoint", keys: vipKeys, values: anything, write: "endpoint: {vip: ADDRESS}"},
	{beside: "endpoint", keys: clusterSettings, values: anything, write: "config: {<setting>: <value>}"},
	{beside: "endpoint", keys: nodeSettings, values: anything, write: "config: {<setting>: <value>}"},
	{beside: "endpoint", keys: words("traefik|servicelb"), values: aNo, write: "config: {disable: [<key>]}"},
	{beside: "endpoint", keys: words("channel|release"), values: anything, write: "version: <value>"},
	{beside: "endpoint", keys: serverCounts, values: aNumber, write: serversHint + atTheTop},
	{beside: "endpoint", keys: agentCounts, values: aNumber, write: agentsHint + atTheTop},
	{beside: "guests", keys: words("bridges?"), values: anything, write: bridgeHint},
	{beside: "guests", keys: storageKeys, values: anything, write: storageHint},
	{beside: "guests", keys: vipKeys, values: anAddress, write: "k3s: {endpoint: {vip: <value>}}"},
	{beside: "guests", keys: vipKeys, values: anything, write: "k3s: {endpoint: {vip: ADDRESS}}"},
	{beside: "guests", keys: serverCounts, values: aNumber, write: serversHint},
	{beside: "guests", keys: agentCounts, values: aNumber, write: agentsHint},
	{
		beside: "guests", keys: words("vms|nodes|machines|servers|workers|agents"), values: anything,
		write: "guests: {NAME: {count: NUMBER, k3s: {role: ROLE}}}",
	},
	{beside: "guests", keys: words("(k3s)?version"), values: words(`v?1\.\d+.*|stable|latest`), write: "k3s: {version: <value>}"},
	{beside: "guests", keys: clusterSettings, values: anything, write: "k3s: {config: {<setting>: <value>}}"},
	{beside: "guests", keys: words("image|os"), values: aName, write: "defaults: {image: <value>}"},
	{beside: "guests", keys: words("cpus|memory|disk|user"), values: anything, write: "defaults: {<key>: <value>}"},
	{beside: "guests", keys: words("sshkeys?"), values: anything, write: "defaults: {sshKeys: <value>}"},
	{
		beside: "guests", keys: words("subnet|range|gateway|dns|vlan"), values: anything,
		write: "networks: {lan: {<key>: <value>}}",
	},
	{beside: "bridges", keys: words("host"), values: anAddress, write: "address: <value>"},
	{beside: "bridges", keys: words("host"), values: anything, write: "address: IP-ADDRESS"},
}

func words(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`^(?i:` + pattern + `)$`)
}

// otherWord returns what to write in place of an entry with an unknown key, or "" if that is not known.
func otherWord(e entry, known []string) string {
	key := folded(strings.TrimSpace(e.key.Value))
	for _, h := range keyHints {
		if !h.keys.MatchString(key) || !slices.Contains(known, h.beside) {
			continue
		}
		value := oneLine(e.value)
		if unquoted := strings.Trim(value, `"'`); h.values.MatchString(unquoted) {
			return strings.NewReplacer("<key>", key, "<setting>", settingNamed(key), "<value>", value).Replace(h.values.ReplaceAllString(unquoted, h.write))
		}
	}
	return ""
}

// settingNamed returns the setting of k3s that folds to a key, or "".
func settingNamed(key string) string {
	for _, name := range slices.Concat(clusterSettingNames, nodeSettingNames) {
		if folded(name) == key {
			return name
		}
	}
	return ""
}

// imageHint returns a suffix for the message about an unknown image: the images of the distribution that the name
// begins with, or else the closest name.
func imageHint(name string, known []string) string {
	if text := templateHint(name); text != "" {
		return text
	}

	family := folded(notInFamily.Split(name, 2)[0])
	same := slices.DeleteFunc(slices.Clone(known), func(k string) bool { return family == "" || !strings.HasPrefix(k, family) })
	for _, n := range catalogue.Images {
		hasCodeName := strings.Contains(n.URL, "/"+folded(name)+"/") // such as noble
		if hasCodeName && slices.Contains(known, n.Name) && !slices.Contains(same, n.Name) {
			same = append(same, n.Name)
		}
	}

	if near := hint(name, known); near != "" || len(same) == 0 {
		return near
	}
	return "; write " + human.Either(same)
}

// namesTemplate matches a VMID, or the volume of a template.
var namesTemplate = regexp.MustCompile(`^(?:.*[:/]base-)?([1-9]\d{2,8})(?:-disk-\d.*)?$`)

// templateHint returns a suffix for the message about a value that seems to mean a Proxmox template, or "".
func templateHint(value string) string {
	m := namesTemplate.FindStringSubmatch(value)
	if m == nil {
		return ""
	}
	return "; for a Proxmox template, write images: {NAME: {template: " + m[1] + "}}, and image: NAME for the guest"
}

var notInFamily = regexp.MustCompile(`[^A-Za-z]`)

// oneLine returns a value as it can stand within braces, or "..." if it is missing or too long for a message.
func oneLine(n *yaml.Node) string {
	const most = 100
	text, err := yaml.Marshal(&yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle, Content: []*yaml.Node{bare(n)}})
	line, closed := strings.CutSuffix(strings.TrimPrefix(string(text), "["), "]\n")
	fits := closed && len(line) <= most && !strings.Contains(line, "\n")
	if err != nil || isNull(n) || !fits {
		return "..."
	}
	return line
}

// hint returns a "did you mean" suffix for an error message, or "" if no known word is close.
func hint(word string, known []string) string {
	near := nearest(word, known)
	if near == "" {
		return ""
	}
	return " (did you mean " + near + "?)"
}

// exampleAt returns an example for the key at path, such as " (e.g. memory: 4GiB)". It returns ""
// if Keys has no example.
func exampleAt(path string) string {
	path = strings.TrimSuffix(keyPath(path), "[]")
	form := byPath[path].Form
	value := form.Example
	switch {
	case len(form.Words) > 0:
		value = form.Words[0]
	case form.Most > 0:
		value = strconv.Itoa(max(form.Least, 2))
	case value == "" || form.Each == ".*" || form.Is == "setting":
		return ""
	}

	if form.Each == "[]" {
		value = "[" + value + "]"
	}
	return fmt.Sprintf(" (e.g. %s: %s)", path[strings.LastIndexByte(path, '.')+1:], value)
}

// keysHere returns a message suffix that lists the valid keys, or points to the docs if there are
// too many.
func keysHere(known []string) string {
	known = slices.Compact(slices.Sorted(slices.Values(known)))
	if len(known) == 0 || len(known) > 8 {
		return "; docs/reference/spec.md lists all keys"
	}
	return "; use " + human.Either(known)
}

var notInNames = regexp.MustCompile(`[^a-z0-9]+`)

// nameLike suggests a valid name for an invalid one. For a domain name it uses the first label.
func nameLike(name string) string {
	name, _, _ = strings.Cut(strings.ToLower(masked(name)), ".")
	name = strings.Trim(notInNames.ReplaceAllString(name, "-"), "-")
	if !IsName(name) {
		return ""
	}
	return name
}
