package spec

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// This file has the spellings of Proxmox, Kubernetes and Ansible that mean exactly one thing in a
// Spec. Those with several readings get a hint instead: see hints.go.

// keyAliases lists further names of keys, as foldWord returns them.
var keyAliases = map[string][]string{
	"networks.*.subnet":       {"cidr"},
	"networks.*.range":        {"iprange", "addressrange"},
	"guests.*.count":          {"replicas"},
	"networks.*.gateway":      {"gw"},
	"networks.*.dns":          {"nameserver", "nameservers", "dnsserver", "dnsservers", "resolver", "resolvers"},
	"networks.*.search":       {"searchdomain", "searchdomains", "domain"},
	"networks.*.vlan":         {"tag", "vlantag", "vlanid"},
	"hosts.*.address":         {"ip", "ipaddress"},
	"guests.*.host":           {"node", "nodename", "targetnode", "pvenode"},
	"guests.*.image":          {"baseimage"},
	"guests.*.cdrom":          {"iso"},
	"guests.*.user":           {"username", "login", "ciuser"},
	"guests.*.sshKeys":        {"sshkey", "sshpublickey", "sshpublickeys", "authorizedkeys", "sshauthorizedkeys"},
	"guests.*.cloudInit":      {"userdata", "cloudconfig"},
	"guests.*.networks":       {"network", "nics", "interfaces"},
	"guests.*.networks[].ip":  {"address", "ipaddress"},
	"guests.*.networks[].mac": {"macaddr", "macaddress"},
	"guests.*.cpus":           {"cores", "vcpu", "vcpus", "numcpus", "cpucount"},
	"guests.*.memory":         {"ram", "mem", "memorysize"},
	"guests.*.disk":           {"disksize"},
	"guests.*.dataDisks":      {"datadisk", "extradisks"},
	"guests.*.firmware":       {"bios"},
	"guests.*.pci":            {"hostpci"},
	"guests.*.onboot":         {"autostart", "startonboot"},
	"guests.*.k3s.labels":     nodeLabels,
	"guests.*.k3s.taints":     nodeTaints,
	"k3s.servers.labels":      nodeLabels,
	"k3s.servers.taints":      nodeTaints,
	"k3s.agents.labels":       nodeLabels,
	"k3s.agents.taints":       nodeTaints,
}

var (
	nodeLabels = []string{"nodelabel", "nodelabels"}
	nodeTaints = []string{"nodetaint", "nodetaints"}
)

var (
	trueWords  = []string{"true", "yes", "y", "on", "1"}
	falseWords = []string{"false", "no", "n", "off", "0"}
)

// valueAliases lists further names of the values of enums, as foldWord returns them.
var valueAliases = map[string][]string{
	"server": {"master", "controlplane", "manager"}, "agent": {"worker", "node", "minion"},
	"ovmf": {"uefi", "efi"}, "seabios": {"bios", "legacy"},
	"running": {"started", "on"}, "stopped": {"off"},
	"include": trueWords, "exclude": falseWords,
	"auto": trueWords, "off": falseWords,
}

var separators = strings.NewReplacer("_", "", "-", "")

// foldWord returns a word in lower case, without _ and -.
func foldWord(word string) string { return separators.Replace(strings.ToLower(word)) }

// parseBool reads a boolean as YAML 1.1 and Proxmox write it.
func parseBool(s string) (value, ok bool) {
	s = strings.ToLower(s)
	value = slices.Contains(trueWords, s)
	return value, value || slices.Contains(falseWords, s)
}

// wordOf returns the word of an enum that s stands for, or "".
func wordOf(s string, words []string) string {
	for _, w := range words {
		if foldWord(s) == foldWord(w) || slices.Contains(valueAliases[w], foldWord(s)) {
			return w
		}
	}
	return ""
}

// keysBelow maps the path of each mapping of a Spec to its keys, by all their folded names.
var keysBelow = func() map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, k := range Keys {
		above, key := splitKeyPath(k.Path)
		if all[above] == nil {
			all[above] = map[string]string{}
		}
		for _, name := range append([]string{foldWord(key)}, keyAliases[k.Path]...) {
			all[above][name] = key
		}
	}
	return all
}()

// respellKeys returns a mapping with the keys of the reference, and with values in the shapes of
// the reference. path is a Key.Path with its Form.Each. It modifies no node, because aliases share them.
func respellKeys(n *yaml.Node, path string) *yaml.Node {
	keys := keysBelow[path]
	if keys == nil {
		return n
	}
	return mapEntries(n, func(e entry) entry {
		key := keys[foldWord(e.key.Value)]
		if key == "" || e.key.Kind != yaml.ScalarNode {
			return e
		}
		if key != e.key.Value {
			e.key = withCommentsOf(e.key, scalarAt(e.key, key))
		}
		value := respellValue(e.value, joinPath(path, key))
		return entry{e.key, withCommentsOf(e.value, value)}
	})
}

// withCommentsOf gives a respelt node the comments of the written one, for Resolved.
func withCommentsOf(written, respelt *yaml.Node) *yaml.Node {
	respelt.HeadComment = written.HeadComment
	respelt.LineComment = written.LineComment
	respelt.FootComment = written.FootComment
	return respelt
}

func respellValue(n *yaml.Node, path string) *yaml.Node {
	switch each := byPath[path].Form.Each; {
	case path == "defaults":
		return respellKeys(n, "guests.*")
	case path == "guests.*.startup" && isValue(n):
		return pairsAt(n, splitWords(n, ","), "order")
	case strings.HasSuffix(path, ".labels") && n.Kind == yaml.SequenceNode && !slices.ContainsFunc(n.Content, isNoPair):
		return pairsAt(n, n.Content, "")
	case each == ".*":
		return mapEntries(n, func(e entry) entry { return entry{e.key, respellKeys(e.value, path+each)} })
	case each == "[]":
		return respellList(n, path)
	}
	return respellKeys(n, path)
}

// listSeparators are the characters by which Proxmox separates the entries of these lists.
var listSeparators = map[string]string{"networks.*.dns": " ,;", "networks.*.search": " ,;", "guests.*.tags": " ,;", "protect": ","}

// respellList reads a single entry as a list of one.
func respellList(n *yaml.Node, path string) *yaml.Node {
	items := n.Content
	isEntry := func(e entry) bool {
		return keysBelow[path+"[]"][foldWord(e.key.Value)] != "" || path == "k3s.manifests"
	}
	switch {
	case isValue(n), n.Kind == yaml.MappingNode && slices.ContainsFunc(entries(n), isEntry):
		items = []*yaml.Node{n}
	case n.Kind != yaml.SequenceNode:
		return n
	}

	list := listAt(n)
	if n.Kind == yaml.SequenceNode {
		list.Style = n.Style
	}
	for _, item := range items {
		switch by := listSeparators[path]; {
		case isValue(item) && strings.ContainsAny(item.Value, by) && maskCredentials(item.Value) == item.Value:
			list.Content = append(list.Content, splitWords(item, by)...)
		case strings.HasSuffix(path, ".taints") && item.Kind == yaml.MappingNode:
			list.Content = append(list.Content, taintText(item))
		default:
			list.Content = append(list.Content, respellKeys(item, path+"[]"))
		}
	}
	return list
}

// taintText converts Kubernetes's {key, value, effect} to key=value:effect. It returns any other mapping unchanged.
func taintText(n *yaml.Node) *yaml.Node {
	parts := map[string]string{}
	for _, e := range entries(n) {
		if !slices.Contains([]string{"key", "value", "effect"}, e.key.Value) || e.value.Kind != yaml.ScalarNode {
			return n
		}
		if isValue(e.value) {
			parts[e.key.Value] = e.value.Value
		}
	}
	return scalarAt(n, strings.TrimSuffix(parts["key"]+"="+parts["value"], "=")+":"+parts["effect"])
}

// mapEntries returns a copy of a mapping with each entry converted, also those that it merges (<<).
func mapEntries(n *yaml.Node, convert func(entry) entry) *yaml.Node {
	if n.Kind != yaml.MappingNode {
		return n
	}

	out := *n
	out.Content = make([]*yaml.Node, 0, len(n.Content))
	for i := 0; i+1 < len(n.Content); i += 2 {
		e := entry{n.Content[i], n.Content[i+1]}
		switch {
		case e.key.Tag != "!!merge":
			e = convert(e)
		case e.value.Kind == yaml.SequenceNode:
			list := *e.value
			list.Content = slices.Clone(list.Content)
			for j, merged := range list.Content {
				list.Content[j] = mapEntries(merged, convert)
			}
			e.value = &list
		default:
			e.value = mapEntries(e.value, convert)
		}
		out.Content = append(out.Content, e.key, e.value)
	}
	return &out
}

// pairsAt builds a mapping from texts such as key=value. A text without = is the value of firstKey.
func pairsAt(at *yaml.Node, texts []*yaml.Node, firstKey string) *yaml.Node {
	m := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: at.Line, Column: at.Column}
	for _, n := range texts {
		key, value, named := strings.Cut(maskCredentials(n.Value), "=")
		if !named {
			key, value = firstKey, key
		}
		m.Content = append(m.Content, scalarAt(n, strings.TrimSpace(key)), scalarAt(n, strings.TrimSpace(value)))
	}
	return m
}

func splitWords(n *yaml.Node, separators string) []*yaml.Node {
	var words []*yaml.Node
	for word := range strings.FieldsFuncSeq(maskCredentials(n.Value), func(r rune) bool { return strings.ContainsRune(separators, r) }) {
		words = append(words, scalarAt(n, strings.TrimSpace(word)))
	}
	return words
}

func scalarAt(at *yaml.Node, value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value, Line: at.Line, Column: at.Column}
}

func isValue(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag != "!!null" }

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

func isNoPair(n *yaml.Node) bool { return !isValue(n) || !strings.Contains(n.Value, "=") }

// anySpelling returns a pattern for the JSON Schema that matches whatever folds to one of the words.
func anySpelling(words ...string) string {
	patterns := make([]string, len(words))
	for i, word := range words {
		var letters []string
		for _, r := range foldWord(word) {
			letter := regexp.QuoteMeta(string(r))
			if upper := strings.ToUpper(letter); upper != letter {
				letter = "[" + letter + upper + "]"
			}
			letters = append(letters, letter)
		}
		patterns[i] = strings.Join(letters, "[-_]?")
	}
	return "^(" + strings.Join(patterns, "|") + ")$"
}
