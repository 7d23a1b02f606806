package spec

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// A keyHint says what to write for a key that belongs elsewhere, or has several readings. People paste it, so it has
// their own value. If that cannot be carried over, or may be a secret, the hint has a placeholder, never an example.
type keyHint struct {
	beside string         // a valid key of the same mapping, so that a guest's hint does not appear under a host
	keys   *regexp.Regexp // matches the key in lower case, without _
	values *regexp.Regexp // matches the value, without its quotes
	write  string         // may have <key>, <value>, and the groups of values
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

// keyHints lists the hints. The first that matches applies.
var keyHints = []keyHint{
	{"cpus", words("cpu"), aNumber, "cpus: <value>"},
	{"cpus", words("cpu|cputype"), aName, "options: {cpu: <value>}"},
	{"cpus", words("cpu|cputype"), anything, "cpus: NUMBER; for the type of the CPU, options: {cpu: TYPE}"},
	{"cpus", words("sockets"), anything, "cpus: NUMBER"},
	{"memory", words("memorymb"), aNumber, "memory: ${1}MiB"},
	{"memory", words("memorygb"), aNumber, "memory: ${1}GiB"},
	{"memory", words("memory(mb|gb)"), anything, "memory: SIZE, with a unit such as GiB"},
	{"image", words("template"), words("true|false|yes|no"), "image: NAME, a key of images"},
	{"image", words("template|os|isoimage"), aName, "image: <value>, a key of images"},
	{"image", words("template|os|isoimage"), anything, "image: NAME, a key of images"},
	{"firmware", words("uefi"), aNo, "firmware: seabios"},
	{"firmware", words("secureboot|efidisk0?"), aNo, "firmware: FIRMWARE, which is seabios or ovmf"},
	{"firmware", words("uefi|secureboot|efidisk0?"), anything, "firmware: ovmf"},
	{"pci", words(`gpu|hostpci\d*|pcie?|passthrough`), words(".*(" + pciAddress + "|mapping=).*"), "pci: <value>"},
	{"pci", words(`gpu|hostpci\d*|pcie?|passthrough`), anything, "pci: [ADDRESS], as lspci shows it on the host"},
	{"usb", words(`usb\d+`), words(".*[-:=].*|spice"), "usb: <value>"},
	{"usb", words(`usb\d+`), anything, "usb: [ID], as lsusb shows it on the host"},
	{"dataDisks", words("(scsi|sata|virtio)0"), aNewVolume, "disk: ${2}GiB"},
	{"dataDisks", words("(scsi|sata|virtio)0"), anything, "disk: SIZE"},
	{"dataDisks", words(`scsi\d+`), aNewVolume, "dataDisks: [{slot: <key>, storage: $1, size: ${2}GiB}]"},
	{"dataDisks", words(`(scsi|sata|ide|virtio)\d+|volumes`), anything, "dataDisks: [{storage: STORAGE, size: SIZE}]"},
	{"dataDisks", words("ip|ips|ipaddress|address"), anAddress, "networks: [{network: NAME, ip: <value>}]"},
	{"dataDisks", words("dhcp"), aYes, "networks: [{network: NAME, ip: dhcp}]"},
	{"dataDisks", words(`ip|ips|ipaddress|address|dhcp|net\d*|bridge|ipconfig\d*|nic`), anything, "networks: [{network: NAME, ip: ADDRESS}]; without ip it uses DHCP"},
	{"dataDisks", words("role|labels|taints"), anything, "k3s: {<key>: <value>}"},
	{"dataDisks", words("server|agent|master|worker|controlplane"), words("true|yes"), "k3s: {role: <key>}"},
	{"dataDisks", words("server|agent|master|worker|controlplane"), anything, "k3s: {role: ROLE}, which is server or agent"},
	{"cloudInit", words("packages|timezone|locale"), anything, "cloudInit: {<key>: <value>}"},
	{"cloudInit", words("runcmd|bootcmd|mounts|users|ntp|password|chpasswd"), anything, "cloudInit: {<key>: ...}"},
	{"cloudInit", words("writefiles"), anything, "cloudInit: {write_files: ...}"},
	{"cloudInit", words("cipassword|cicustom"), anything, "cloudInit: {KEY: VALUE}, with cloud-init's own keys"},
	{"state", words("started|running|power|enabled"), aYes, "state: running"},
	{"state", words("started|running|power|enabled"), aNo, "state: stopped"},
	{"state", words("power"), words("running|started|stopped"), "state: <value>"},
	{"state", words("started|running|power|enabled"), anything, "state: STATE, which is running or stopped"},
	{"dataDisks", words("diskoptions"), anything, "disk: {size: SIZE, options: <value>}"},
	{"dataDisks", words("diskcache"), anything, "disk: {size: SIZE, options: {cache: <value>}}"},
	{"dataDisks", words("ssd|iothread|cache|discard"), anything, "disk: {size: SIZE, options: {<key>: <value>}}"},
	{"options", words("balloon|numa|hugepages|vga|tpm|tpmstate0?|pool|protection|description|ostype|tablet|rng0|watchdog|affinity|cpulimit|cpuunits"), anything, "options: {<key>: <value>}, as qm set takes it"},
	{"network", words("firewall|trunks|rate|model|queues"), anything, "options: {<key>: <value>}, as qm set takes it"},
	{"network", words("vlan|vlantag|tag"), anything, "networks.NAME.vlan: <value>, at the top of the file"},
	{"network", words("mtu"), anything, "networks.NAME.mtu: <value>, at the top of the file"},
	{"bridges", words("host"), anAddress, "address: <value>"},
	{"bridges", words("host"), anything, "address: IP-ADDRESS"},
}

func words(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`^(?i:` + pattern + `)$`)
}

// otherWord returns what to write in place of an entry with an unknown key, or "" if that is not known.
func otherWord(e entry, known []string) string {
	key := strings.ReplaceAll(strings.ToLower(strings.TrimSpace(e.key.Value)), "_", "")
	for _, h := range keyHints {
		if !h.keys.MatchString(key) || !slices.Contains(known, h.beside) {
			continue
		}
		value := oneLine(e.value)
		if unquoted := strings.Trim(value, `"'`); h.values.MatchString(unquoted) {
			return strings.NewReplacer("<key>", key, "<value>", value).Replace(h.values.ReplaceAllString(unquoted, h.write))
		}
	}
	return ""
}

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
	return "; use " + either(known)
}

var notInNames = regexp.MustCompile(`[^a-z0-9]+`)

// nameLike suggests a valid name for an invalid one. For a domain name it uses the first label.
func nameLike(name string) string {
	name, _, _ = strings.Cut(strings.ToLower(masked(name)), ".")
	if name = strings.Trim(notInNames.ReplaceAllString(name, "-"), "-"); !IsName(name) {
		return ""
	}
	return name
}
