package importer

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// validateEntries validates the new entries with the Spec's own parser. It removes from a guest's entry each optional setting
// that the parser refuses, and adds a note. It skips a new guest for any other fault.
func (im *Import) validateEntries() {
	for changed := true; changed; {
		changed = false
		adds := *im.adds
		adds.Content = slices.Clone(adds.Content)
		pruneEmptyMappings(&adds)
		text, err := yaml.Marshal(mergeMappings(im.file.root, &adds))
		if err != nil {
			return // cannot happen: all parts are valid YAML nodes
		}

		sp, faults := spec.Parse(im.file.Name, text)
		for _, g := range im.Guests {
			g.fault = ""
		}
		for _, f := range faults {
			for _, g := range im.Guests {
				if rest, ok := strings.CutPrefix(f.Path, "guests."+g.Name); ok && (rest == "" || rest[0] == '.') {
					changed = g.dropRefusedSetting(strings.TrimPrefix(rest, "."), f.Message) || changed
				}
			}
		}

		changed = changed || im.skipRefusedGuest()

		im.hasFaults = len(faults) > 0
		if !im.hasFaults {
			for _, g := range im.Guests {
				changed = g.matchVM(sp) || changed
			}
		}
	}
}

// skipRefusedGuest removes the first new guest that has a fault, and reports whether there was one.
func (im *Import) skipRefusedGuest() bool {
	i := slices.IndexFunc(im.Guests, func(g *Guest) bool { return g.fault != "" && g.earlier == nil })
	if i < 0 {
		return false
	}

	g := im.Guests[i]
	im.skip(g.VM, g.fault)
	guests := valueOfKey(im.adds, "guests")
	at := keyIndex(guests, g.Name)
	guests.Content = slices.Delete(guests.Content, at, at+2)
	im.Guests = slices.Delete(im.Guests, i, i+1)
	return true
}

// optionalSettingPath matches the paths of the settings that a guest can do without.
var optionalSettingPath = regexp.MustCompile(`^(firmware|machine|pci|usb|hookscript|startup|tags|pool|options|k3s|user|sshKeys|cloudInit)\b|\.(ip|mac|mount|options\.[^.]+)$`)

// otherLine matches a reference to a line of the trial Spec, which the user never sees.
var otherLine = regexp.MustCompile(strings.Replace(regexp.QuoteMeta(spec.LineReference), "%d", `\d+`, 1))

// dropRefusedSetting removes a refused setting if it is optional, and reports whether it did. Any other setting is the guest's fault.
func (g *Guest) dropRefusedSetting(path, why string) bool {
	why = otherLine.ReplaceAllString(why, "")
	if !optionalSettingPath.MatchString(path) {
		g.fault = human.Join(": ", path, why)
		return false
	}

	value := removePath(g.entry, strings.FieldsFunc(path, func(r rune) bool { return strings.ContainsRune(".[]", r) }))
	if value == "" {
		return false
	}
	g.note("skipped: %s: %s: %s", path, value, why)
	return true
}

// removePath deletes the value at a path, and the mappings that become empty. It returns the value as one line. An
// address is replaced with dhcp.
func removePath(n *yaml.Node, path []string) string {
	if n.Kind == yaml.SequenceNode {
		if i, err := strconv.Atoi(path[0]); err == nil && i < len(n.Content) && len(path) > 1 {
			return removePath(n.Content[i], path[1:])
		}
		return ""
	}

	i := keyIndex(n, path[0])
	if i < 0 {
		return ""
	}

	value := n.Content[i+1]
	if len(path) > 1 && value.Kind != yaml.ScalarNode {
		gone := removePath(value, path[1:])
		if len(value.Content) == 0 {
			n.Content = slices.Delete(n.Content, i, i+2)
		}
		return gone
	}

	if path[0] == "ip" && value.Value != dhcp {
		n.Content[i+1] = stringNode(dhcp)
	} else {
		n.Content = slices.Delete(n.Content, i, i+2)
	}
	line, _ := yaml.Marshal(value) // cannot fail for nodes that this package built
	return strings.TrimSpace(string(line))
}

// matchVM compares the guest of a valid Spec with its VM, and corrects the entry where apply would change the VM.
// It reports whether it changed the entry.
func (g *Guest) matchVM(sp *spec.Spec) bool {
	want := sp.Guests[g.Name]
	hw := g.VM.GetHardware()
	g.adoptedByApply = want.NamesVM(g.VM.GetVmid(), g.VM.GetMacs())

	changed := false
	for _, one := range []struct {
		key        string
		want, have []string
	}{{"machine", []string{want.Machine}, []string{hw.GetMachine()}}, {"pci", want.PCI, hw.GetPci()}, {"usb", want.USB, hw.GetUsb()}} {
		if want.Own[one.key] && !slices.Equal(one.want, one.have) {
			changed = g.dropRefusedSetting(one.key, "apply would rewrite this value in a different format") || changed
		}
	}

	for i, nic := range want.NICs {
		if i >= len(hw.GetNics()) {
			break
		}
		n := sp.Networks[nic.Network]
		fromHosts := sp.Open != nil && sp.Open.FromHosts(n) && !n.Gateway.IsValid()
		if gateway := hw.GetNics()[i].GetGateway(); gateway != "" && gateway != n.Gateway.String() && !fromHosts {
			g.note("net%d has the gateway %s, and network %s does not", i, gateway, nic.Network)
		}
	}
	slices.Sort(g.Notes)
	return changed
}

// blockDefaults keeps the Spec's defaults from adding settings to the VM. apply changes only those keys of an
// adopted guest that its entry has.
func (g *Guest) blockDefaults(defaults *spec.Guest) {
	inherited := map[string][]string{"options": slices.Sorted(maps.Keys(defaults.Options))}
	if valueOfKey(g.entry, "pool") != nil {
		inherited["options"] = slices.DeleteFunc(inherited["options"], func(name string) bool { return name == spec.PoolOption })
	}
	for part := range strings.SplitSeq(defaults.Startup.String(), ",") {
		if name, _, ok := strings.Cut(part, "="); ok {
			inherited["startup"] = append(inherited["startup"], name)
		}
	}

	for key, names := range inherited {
		for _, name := range names {
			if own := valueOfKey(g.entry, key); own != nil && valueOfKey(own, name) == nil {
				setKey(own, name, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null"})
			}
		}
	}

	if !defaults.Backup && valueOfKey(g.entry, "backup") == nil {
		g.put("backup", stringNode(string(spec.BackupInclude)))
	}
	if defaults.State == spec.StateStopped && valueOfKey(g.entry, "state") == nil {
		g.put("state", stringNode(string(spec.StateRunning)))
	}
	if len(defaults.Verify) > 0 {
		g.put("verify", withFlowStyle(sequenceNode()))
	}

	disk := valueOfKey(g.entry, "disk")
	inheritsOptions := len(defaults.DiskOptions) > 0 || defaults.DiskBackup != ""
	if inheritsOptions && disk != nil && disk.Kind == yaml.ScalarNode {
		alone := withFlowStyle(mappingNode()) // a disk that is written as a mapping inherits no options
		setKey(alone, "size", disk)
		g.put("disk", alone)
	}
}
