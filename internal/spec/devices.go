package spec

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/k3s"
)

var slotPattern = regexp.MustCompile(`^scsi([1-9]\d?)$`)

// lastSlot is the last data disk slot, because qm has no slot above scsi30.
const lastSlot = 30

func (r *guestReader) readDataDisks(m *mapping, g *Guest, userData *cloudinit.Config) {
	n := m.value("dataDisks")
	if n == nil {
		return
	}

	seen := map[string]bool{}
	for i, item := range r.readList(n, m.pathOf("dataDisks")) {
		at := indexPath(m.pathOf("dataDisks"), i)
		d := r.readMapping(item, at)
		if item.Kind != yaml.MappingNode {
			continue
		}

		disk := DataDisk{Storage: "disks"}
		if v, ok := d.readText("slot"); ok {
			number := 0
			if found := slotPattern.FindStringSubmatch(v); found != nil {
				number, _ = strconv.Atoi(found[1])
			}
			switch slot := d.by["slot"].value; {
			case v == "scsi0":
				r.addFault(slot, d.pathOf("slot"), "scsi0 is the system disk")
			case number < 1 || number > lastSlot:
				r.addFault(slot, d.pathOf("slot"), "%s is not a slot (scsi1 to scsi%d)", showValue(v), lastSlot)
			case seen[v]:
				r.addFault(slot, d.pathOf("slot"), "%s is listed twice", v)
			}
			seen[v] = true
			disk.Slot = v
		}

		d.setText("storage", &disk.Storage)
		disk.Size, _ = d.readSize("size", parseDiskSize, MiB)
		disk.Options = readOptions(d, diskOptions).withValues()
		disk.Backup, _ = readEnum[Backup](d, "backup")
		disk.Mount = readMount(d, disk, g, userData)

		if !d.has("slot") && !r.mayLeaveOpen() {
			d.reportMissing(item, "slot", "")
		}
		if !d.has("size") {
			d.reportMissing(item, "size", "")
		}
		d.reportUnknownKeys()
		g.DataDisks = append(g.DataDisks, disk)
	}
}

var (
	labelName   = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$`)
	labelPrefix = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)
)

func readK3sNode(r *reader, n *yaml.Node, path string) *K3sNode {
	m := r.readMapping(n, path)
	k3sNode := &K3sNode{}
	if v, ok := readEnum[Role](m, "role"); ok {
		k3sNode.Role = v
	} else if !m.has("role") {
		m.reportMissing(n, "role", " (server or agent)")
	}
	if n := m.value("name"); n != nil {
		if s, ok := r.readText(n, m.pathOf("name")); ok && (isNodeName(s) || checkName(r, n, m.pathOf("name"), s)) {
			k3sNode.Name = s
		}
	}
	k3sNode.NodeSettings = readNodeSettings(m, true)
	m.reportUnknownKeys()
	return k3sNode
}

// readNodeSettings reads labels, taints and config. one is true for a single Node, and false for all
// Nodes of a role.
func readNodeSettings(m *mapping, one bool) NodeSettings {
	var s NodeSettings
	if n := m.value("labels"); n != nil {
		labels := m.r.readMapping(n, m.pathOf("labels"))
		s.Labels = map[string]string{}
		for _, key := range labels.order {
			e := labels.by[key]
			if reason := whyBadLabelKey(key); reason != "" {
				m.r.addFault(e.key, labels.pathOf(key), "%s", reason)
			}
			var value string
			if !isNull(e.value) {
				value, _ = m.r.readScalar(e.value, labels.pathOf(key))
			}
			if !isLabelValue(value) {
				m.r.addFault(e.value, labels.pathOf(key), "%s is not a valid label value", showValue(value))
			}
			s.Labels[key] = value
		}
	}

	if m.has("taints") {
		s.Taints = readTaints(m)
	}
	if n := m.value("config"); n != nil {
		s.Config = map[string]any{}
		readK3sConfig(m.r, n, m.pathOf("config"), s.Config, one)
	}
	return s
}

var taintEffects = []string{"NoSchedule", "PreferNoSchedule", "NoExecute"}

// readTaints reads a list of key=value:effect or key:effect. Kubernetes reserves no keys of taints.
func readTaints(m *mapping) []string {
	var all []string
	texts, items := m.readTexts("taints")
	for i, text := range texts {
		item := items[i]
		path := m.pathOf("taints")
		rest, effect, _ := strings.Cut(text, ":")
		key, value, _ := strings.Cut(rest, "=")
		effect = wordOf(effect, taintEffects)

		switch {
		case !isLabelKey(key) || !isLabelValue(value):
			m.r.addFault(item, path, "%s is not a taint (e.g. gpu=yes:NoSchedule)", showValue(text))
		case effect == "":
			m.r.addFault(item, path, "%s does not end with its effect: NoSchedule, PreferNoSchedule or NoExecute", showValue(text))
		default:
			all = append(all, rest+":"+effect)
		}
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// whyBadLabelKey returns the reason why a Node cannot have the label, or "". Labels that a kubelet may
// not set on itself are allowed, because they are set through the API.
func whyBadLabelKey(key string) string {
	if !isLabelKey(key) {
		return "is not a valid label key (e.g. gpu or example.org/gpu)"
	}
	if k3s.IsServerLabel(key) {
		return "is set by k3s on its servers"
	}
	return ""
}

func isLabelKey(key string) bool {
	prefix, name, divided := strings.Cut(key, "/")
	if !divided {
		return labelName.MatchString(key)
	}
	return labelName.MatchString(name) && len(prefix) <= 253 && labelPrefix.MatchString(prefix)
}

func isLabelValue(value string) bool { return value == "" || labelName.MatchString(value) }

// isNodeName reports whether name is a DNS subdomain.
func isNodeName(name string) bool {
	return len(name) <= 253 && !slices.ContainsFunc(strings.Split(name, "."), func(label string) bool { return !IsName(label) })
}
