package spec

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// A keyHint says what to write for a key that belongs elsewhere, or has several readings. People paste it, so it has
// their own value. If that cannot be carried over, or may be a secret, the hint has a placeholder, never an example.
type keyHint struct {
	beside string         // a valid key of the same mapping, so that a guest's hint does not appear under a host
	keys   *regexp.Regexp // matches the key as foldWord returns it
	values *regexp.Regexp // matches the value, without its quotes
	write  string         // may have <key>, <setting> (the key as k3s spells it), <value>, and the groups of values
	advice string         // replaces write, if no key of the Spec has that purpose
}

// The values that hints distinguish.
var (
	anything   = wordsPattern(".*")
	aNumber    = wordsPattern(`(\d+)`)
	aName      = wordsPattern(`[a-z][\w.-]*`)
	anAddress  = wordsPattern(`[0-9a-f]*[.:][0-9a-f.:]+(/\d+)?|dhcp`)
	aNewVolume = wordsPattern(`([\w.-]+):(\d+)`) // STORAGE:GiB, as qm takes it
	aYes       = wordsPattern(strings.Join(trueWords, "|"))
	aNo        = wordsPattern(strings.Join(falseWords, "|"))
)

// The keys that users guess in several places. Settings of k3s that hold secrets are omitted, because a hint repeats the value.
var (
	storageKeys     = wordsPattern("storages?|storagepool|datastore|datastoreid")
	vipKeys         = wordsPattern("vip|kubevip|virtualip|apivip")
	healKeys        = wordsPattern("(auto|self)(repair|heal|healing)")
	k3sArgsKeys     = wordsPattern("(extra|server|agent|extraserver|extraagent)?(args|flags)")
	serverCounts    = wordsPattern("servers|masters|controlplanes?")
	workerCounts    = wordsPattern("agents|workers|nodes")
	clusterSettings = wordsPattern(foldWord(strings.Join(clusterSettingNames, "|")))
	nodeSettings    = wordsPattern(foldWord(strings.Join(nodeSettingNames, "|")))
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
	k3sArgsHint = "config: {FLAG: VALUE}, with each flag of k3s without its leading dashes"
	serversHint = "guests: {server: {count: <value>, k3s: {role: server}}}"
	workersHint = "guests: {worker: {count: <value>, k3s: {role: agent}}}"
)

// keyHints lists the hints. The first that matches applies.
var keyHints = []keyHint{
	{beside: "cpus", keys: wordsPattern("cpu"), values: aNumber, write: "cpus: <value>"},
	{beside: "cpus", keys: wordsPattern("cpu|cputype"), values: aName, write: "options: {cpu: <value>}"},
	{
		beside: "cpus", keys: wordsPattern("cpu|cputype"), values: anything,
		write: "cpus: NUMBER; for the type of the CPU, options: {cpu: TYPE}",
	},
	{beside: "cpus", keys: wordsPattern("sockets"), values: anything, write: "cpus: NUMBER"},
	{beside: "memory", keys: wordsPattern("memorymb"), values: aNumber, write: "memory: ${1}MiB"},
	{beside: "memory", keys: wordsPattern("memorygb"), values: aNumber, write: "memory: ${1}GiB"},
	{beside: "memory", keys: wordsPattern("memory(mb|gb)"), values: anything, write: "memory: SIZE, with a unit such as GiB"},
	{
		beside: "image", keys: wordsPattern("template|templateid|clonefrom"), values: aNumber,
		write: "image: NAME, and images: {NAME: {template: <value>}}" + atTheTop,
	},
	{beside: "image", keys: wordsPattern("template"), values: wordsPattern("true|false|yes|no"), write: "image: NAME, a key of images"},
	{beside: "image", keys: wordsPattern("template|os|isoimage"), values: aName, write: "image: <value>, a key of images"},
	{beside: "image", keys: wordsPattern("template|os|isoimage"), values: anything, write: "image: NAME, a key of images"},
	{beside: "firmware", keys: wordsPattern("uefi"), values: aNo, write: "firmware: seabios"},
	{beside: "firmware", keys: wordsPattern("secureboot|efidisk0?"), values: aNo, write: "firmware: FIRMWARE, which is seabios or ovmf"},
	{beside: "firmware", keys: wordsPattern("uefi|secureboot|efidisk0?"), values: anything, write: "firmware: ovmf"},
	{
		beside: "pci", keys: wordsPattern(`gpu|hostpci\d*|pcie?|passthrough`),
		values: wordsPattern(".*(" + pciAddress + "|mapping=).*"), write: "pci: <value>",
	},
	{
		beside: "pci", keys: wordsPattern(`gpu|hostpci\d*|pcie?|passthrough`), values: anything,
		write: "pci: [ADDRESS], as lspci shows it on the host",
	},
	{beside: "usb", keys: wordsPattern(`usb\d+`), values: wordsPattern(".*[-:=].*|spice"), write: "usb: <value>"},
	{beside: "usb", keys: wordsPattern(`usb\d+`), values: anything, write: "usb: [ID], as lsusb shows it on the host"},
	{beside: "dataDisks", keys: wordsPattern("(scsi|sata|virtio)0"), values: aNewVolume, write: "disk: ${2}GiB"},
	{beside: "dataDisks", keys: wordsPattern("(scsi|sata|virtio)0"), values: anything, write: "disk: SIZE"},
	{
		beside: "dataDisks", keys: wordsPattern(`scsi\d+`), values: aNewVolume,
		write: "dataDisks: [{slot: <key>, storage: $1, size: ${2}GiB}]",
	},
	{
		beside: "dataDisks", keys: wordsPattern(`(scsi|sata|ide|virtio)\d+|volumes`), values: anything,
		write: "dataDisks: [{storage: STORAGE, size: SIZE}]",
	},
	{beside: "dataDisks", keys: wordsPattern("disks"), values: wordsPattern(`\[.*|\.\.\.`), write: "dataDisks: <value>"},
	{
		beside: "dataDisks", keys: wordsPattern("description|notes?|comment"), values: anything,
		advice: "use a YAML comment, or add the text to the VM's notes in Proxmox, below the first line",
	},
	{beside: "dataDisks", keys: healKeys, values: aNo, write: "onUnhealthy: report"},
	{beside: "dataDisks", keys: healKeys, values: anything, write: "onUnhealthy: repair, and heal: auto" + atTheTop},
	{
		beside: "dataDisks", keys: wordsPattern("ip|ips|ipaddress|address"), values: anAddress,
		write: "networks: [{network: NAME, ip: <value>}]",
	},
	{beside: "dataDisks", keys: wordsPattern("gateway|gw"), values: anAddress, write: "networks.NAME.gateway: <value>" + atTheTop},
	{beside: "dataDisks", keys: wordsPattern("dhcp"), values: aYes, write: "networks: [{network: NAME, ip: dhcp}]"},
	{
		beside: "dataDisks", keys: wordsPattern(`ip|ips|ipaddress|address|dhcp|net\d*|ipconfig\d*|nic`),
		values: anything, write: "networks: [{network: NAME, ip: ADDRESS}]; without ip it uses DHCP",
	},
	{beside: "dataDisks", keys: wordsPattern("role|labels|taints"), values: anything, write: "k3s: {<key>: <value>}"},
	{
		beside: "dataDisks", keys: wordsPattern("server|agent|master|worker|controlplane"),
		values: wordsPattern("true|yes"), write: "k3s: {role: <key>}",
	},
	{
		beside: "dataDisks", keys: wordsPattern("server|agent|master|worker|controlplane"), values: anything,
		write: "k3s: {role: ROLE}, which is server or agent",
	},
	{beside: "cloudInit", keys: wordsPattern("packages|timezone|locale"), values: anything, write: "cloudInit: {<key>: <value>}"},
	{
		beside: "cloudInit", keys: wordsPattern("runcmd|bootcmd|mounts|users|ntp|password|chpasswd"),
		values: anything, write: "cloudInit: {<key>: ...}",
	},
	{beside: "cloudInit", keys: wordsPattern("writefiles"), values: anything, write: "cloudInit: {write_files: ...}"},
	{
		beside: "cloudInit", keys: wordsPattern("cipassword|cicustom"), values: anything,
		write: "cloudInit: {KEY: VALUE}, with cloud-init's own keys",
	},
	{beside: "state", keys: wordsPattern("started|running|power|enabled"), values: aYes, write: "state: running"},
	{beside: "state", keys: wordsPattern("started|running|power|enabled"), values: aNo, write: "state: stopped"},
	{beside: "state", keys: wordsPattern("power"), values: wordsPattern("running|started|stopped"), write: "state: <value>"},
	{
		beside: "state", keys: wordsPattern("started|running|power|enabled"), values: anything,
		write: "state: STATE, which is running or stopped",
	},
	{beside: "dataDisks", keys: wordsPattern("diskoptions"), values: anything, write: "disk: {size: SIZE, options: <value>}"},
	{beside: "dataDisks", keys: wordsPattern("diskcache"), values: anything, write: "disk: {size: SIZE, options: {cache: <value>}}"},
	{
		beside: "dataDisks", keys: wordsPattern("ssd|iothread|cache|discard"), values: anything,
		write: "disk: {size: SIZE, options: {<key>: <value>}}",
	},
	{
		beside: "options",
		keys:   wordsPattern("balloon|numa|hugepages|vga|tpm|tpmstate0?|protection|ostype|tablet|rng0|watchdog|affinity|cpulimit|cpuunits"),
		values: anything, write: "options: {<key>: <value>}, in the syntax of qm set",
	},
	{
		beside: "network", keys: wordsPattern("firewall|trunks|rate|model|queues"), values: anything,
		write: "options: {<key>: <value>}, in the syntax of qm set",
	},
	{beside: "network", keys: wordsPattern("vlan|vlantag|tag"), values: anything, write: "networks.NAME.vlan: <value>" + atTheTop},
	{beside: "network", keys: wordsPattern("mtu"), values: anything, write: "networks.NAME.mtu: <value>" + atTheTop},
	{beside: "network", keys: wordsPattern("gateway|gw"), values: anything, write: "networks.NAME.gateway: <value>" + atTheTop},
	{beside: "network", keys: wordsPattern("bridge"), values: anything, write: bridgeHint},
	{beside: "dataDisks", keys: wordsPattern("bridge"), values: anything, write: bridgeHint},
	{beside: "dataDisks", keys: storageKeys, values: anything, write: storageHint},
	{beside: "dataDisks", keys: wordsPattern("dns|nameservers?"), values: anything, write: "networks.NAME.dns: <value>" + atTheTop},
	{beside: "dataDisks", keys: wordsPattern("gateway|gw"), values: anything, write: "networks.NAME.gateway: ADDRESS" + atTheTop},
	{beside: "dataDisks", keys: wordsPattern("subnet|vlan|mtu"), values: anything, write: "networks.NAME.<key>: <value>" + atTheTop},
	{beside: "subnet", keys: wordsPattern("bridges?|interface"), values: anything, write: bridgeHint},
	{beside: "subnet", keys: storageKeys, values: anything, write: storageHint},
	{beside: "subnet", keys: wordsPattern("vip"), values: anything, write: "k3s.endpoint.vip: <value>" + atTheTop},
	{beside: "subnet", keys: wordsPattern("ips|addresses|pool"), values: anything, write: "range: <value>"},
	{beside: "bridges", keys: wordsPattern("bridge"), values: anything, write: "bridges: {NETWORK: <value>}"},
	{beside: "bridges", keys: storageKeys, values: anything, write: "storage: {disks: <value>}"},
	{beside: "taints", keys: wordsPattern("version"), values: anything, write: "k3s.version: <value>" + atTheTop},
	{beside: "taints", keys: wordsPattern("vip"), values: anything, write: "k3s.endpoint.vip: <value>" + atTheTop},
	{
		beside: "taints", keys: wordsPattern("count|replicas"), values: aNumber,
		write: "count: <value>, in an entry of guests that has k3s: {role: ROLE}",
	},
	{beside: "taints", keys: clusterSettings, values: anything, write: "k3s.config.<setting>: <value>" + atTheTop},
	{beside: "taints", keys: nodeSettings, values: anything, write: "config: {<setting>: <value>}"},
	{beside: "taints", keys: k3sArgsKeys, values: anything, write: k3sArgsHint},
	{beside: "endpoint", keys: k3sArgsKeys, values: anything, write: k3sArgsHint},
	{beside: "endpoint", keys: vipKeys, values: anAddress, write: "endpoint: {vip: <value>}"},
	{beside: "endpoint", keys: vipKeys, values: anything, write: "endpoint: {vip: ADDRESS}"},
	{beside: "endpoint", keys: clusterSettings, values: anything, write: "config: {<setting>: <value>}"},
	{beside: "endpoint", keys: nodeSettings, values: anything, write: "config: {<setting>: <value>}"},
	{beside: "endpoint", keys: wordsPattern("traefik|servicelb"), values: aNo, write: "config: {disable: [<key>]}"},
	{beside: "endpoint", keys: wordsPattern("channel|release"), values: anything, write: "version: <value>"},
	{beside: "endpoint", keys: serverCounts, values: aNumber, write: serversHint + atTheTop},
	{beside: "endpoint", keys: workerCounts, values: aNumber, write: workersHint + atTheTop},
	{beside: "guests", keys: wordsPattern("bridges?"), values: anything, write: bridgeHint},
	{beside: "guests", keys: storageKeys, values: anything, write: storageHint},
	{beside: "guests", keys: vipKeys, values: anAddress, write: "k3s: {endpoint: {vip: <value>}}"},
	{beside: "guests", keys: vipKeys, values: anything, write: "k3s: {endpoint: {vip: ADDRESS}}"},
	{beside: "guests", keys: serverCounts, values: aNumber, write: serversHint},
	{beside: "guests", keys: workerCounts, values: aNumber, write: workersHint},
	{
		beside: "guests", keys: wordsPattern("vms|nodes|machines|servers|workers|agents"), values: anything,
		write: "guests: {NAME: {count: NUMBER, k3s: {role: ROLE}}}",
	},
	{beside: "guests", keys: wordsPattern("(k3s)?version"), values: wordsPattern(`v?1\.\d+.*|stable|latest`), write: "k3s: {version: <value>}"},
	{beside: "guests", keys: wordsPattern("manifests?"), values: wordsPattern("[^:]*"), write: "k3s: {manifests: <value>}"},
	{beside: "guests", keys: wordsPattern("manifests?"), values: anything, write: "k3s: {manifests: ...}"},
	{beside: "guests", keys: healKeys, values: aNo, write: "heal: off"},
	{beside: "guests", keys: healKeys, values: anything, write: "heal: auto, and defaults: {onUnhealthy: repair}"},
	{
		beside: "guests", keys: wordsPattern("notify|notifications?|alerts?"), values: anything,
		advice: remediation.AddNotifyURL.To("notifications are not part of the Spec; to set them up", "URL").String(),
	},
	{beside: "guests", keys: clusterSettings, values: anything, write: "k3s: {config: {<setting>: <value>}}"},
	{beside: "guests", keys: wordsPattern("image|os"), values: aName, write: "defaults: {image: <value>}"},
	{beside: "guests", keys: wordsPattern("cpus|memory|disk|user"), values: anything, write: "defaults: {<key>: <value>}"},
	{beside: "guests", keys: wordsPattern("sshkeys?"), values: anything, write: "defaults: {sshKeys: <value>}"},
	{
		beside: "guests", keys: wordsPattern("subnet|range|gateway|dns|vlan"), values: anything,
		write: "networks: {lan: {<key>: <value>}}",
	},
	{beside: "bridges", keys: wordsPattern("host"), values: anAddress, write: "address: <value>"},
	{beside: "bridges", keys: wordsPattern("host"), values: anything, write: "address: IP-ADDRESS"},
}

func wordsPattern(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`^(?i:` + pattern + `)$`)
}

// hintForKey returns the hint for an entry with an unknown key, with its placeholders filled in. The zero value means no hint.
func hintForKey(e entry, known []string) keyHint {
	key := foldWord(strings.TrimSpace(e.key.Value))
	for _, h := range keyHints {
		if !h.keys.MatchString(key) || !slices.Contains(known, h.beside) {
			continue
		}
		value := oneLine(e.value)
		if unquoted := strings.Trim(value, `"'`); h.values.MatchString(unquoted) {
			h.write = strings.NewReplacer("<key>", key, "<setting>", settingNamed(key), "<value>", value).Replace(h.values.ReplaceAllString(unquoted, h.write))
			return h
		}
	}
	return keyHint{}
}

// settingNamed returns the setting of k3s that folds to a key, or "".
func settingNamed(key string) string {
	for _, name := range slices.Concat(clusterSettingNames, nodeSettingNames) {
		if foldWord(name) == key {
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

	family := foldWord(notInFamily.Split(name, 2)[0])
	same := xslices.Without(known, func(k string) bool { return family == "" || !strings.HasPrefix(k, family) })
	for _, n := range catalogue.Images {
		hasCodeName := strings.Contains(n.URL, "/"+foldWord(name)+"/") // such as noble
		if hasCodeName && slices.Contains(known, n.Name) && !slices.Contains(same, n.Name) {
			same = append(same, n.Name)
		}
	}

	if near := didYouMean(name, known); near != "" || len(same) == 0 {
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
	text, err := yaml.Marshal(&yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle, Content: []*yaml.Node{bareCopy(n)}})
	line, closed := strings.CutSuffix(strings.TrimPrefix(string(text), "["), "]\n")
	fits := closed && len(line) <= most && !strings.Contains(line, "\n")
	if err != nil || isNull(n) || !fits {
		return "..."
	}
	return line
}

// didYouMean returns a "did you mean" suffix for an error message, or "" if no known word is close.
func didYouMean(word string, known []string) string {
	near := nearestWord(word, known)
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
	case form.Max > 0:
		value = strconv.Itoa(max(form.Min, 2))
	case value == "" || form.Each == ".*" || form.Description == "setting":
		return ""
	}

	if form.Each == "[]" {
		value = "[" + value + "]"
	}
	_, key := splitKeyPath(path)
	return fmt.Sprintf(" (e.g. %s: %s)", key, value)
}

// validKeysHint returns a message suffix that lists the valid keys, or points to the docs if there are
// too many.
func validKeysHint(known []string) string {
	known = slices.Compact(slices.Sorted(slices.Values(known)))
	if len(known) == 0 || len(known) > 8 {
		return "; docs/reference/spec.md lists all keys"
	}
	return "; use " + human.Either(known)
}

var notInNames = regexp.MustCompile(`[^a-z0-9]+`)

// suggestName suggests a valid name for an invalid one. For a domain name it uses the first label.
func suggestName(name string) string {
	name, _, _ = strings.Cut(strings.ToLower(maskCredentials(name)), ".")
	name = strings.Trim(notInNames.ReplaceAllString(name, "-"), "-")
	if !IsName(name) {
		return ""
	}
	return name
}
