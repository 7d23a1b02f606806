package parse

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Proxmox takes many spellings of one value, and rewrites some of them. In this file, name is a VM's setting (cpu,
// net0) or a property of a disk or an interface (ssd, trunks), and an empty value is one that is not set.

// FreezeOption is the property of the setting agent that lets a backup freeze the guest's file systems. homelab treats it as an
// option of the VM.
const FreezeOption = "freeze-fs-on-backup"

// defaults are the values that have the same effect as no value.
var defaults = map[string]string{
	"acpi": "1", "kvm": "1", "reboot": "1", "tablet": "1", "backup": "1", "replicate": "1", FreezeOption: "1",
	"autostart": "0", "cpulimit": "0", "freeze": "0", "keephugepages": "0", "migrate_speed": "0", "numa": "0", "protection": "0", "tdf": "0",
	"firewall": "0", "link_down": "0", "hidden": "0", "iothread": "0", "ro": "0", "shared": "0", "ssd": "0",
	"discard": "ignore", "migrate_downtime": "0.1", "shares": "1000",
}

// unnamed holds the property whose name may be omitted, by setting without its number.
var unnamed = map[string]string{
	"cpu": "cputype", "vga": "type", "watchdog": "model", "rng": "source", "virtiofs": "dirid", "tpmstate": "file",
	"amd-sev": "type", "intel-tdx": "type",
}

// SameValue reports whether two values mean the same to Proxmox.
func SameValue(name, a, b string) bool {
	return a == b || maps.Equal(nonDefaultProperties(name, a), nonDefaultProperties(name, b))
}

// Includes reports whether have says all that want says. A property string may have more properties.
func Includes(name, have, want string) bool {
	if have == "" || want == "" {
		return SameValue(name, have, want)
	}
	has := splitProperties(name, have)
	for property, value := range splitProperties(name, want) {
		if cmp.Or(has[property], defaults[property]) != value {
			return false
		}
	}
	return true
}

// HotPlugged returns the sorted kinds of devices that a running VM takes, from its setting hotplug.
func HotPlugged(value string) []string {
	if value == "" || value == "1" {
		value = "network,disk,usb"
	}
	return slices.DeleteFunc(sortedItems(value), func(kind string) bool { return kind == "0" })
}

// nonDefaultProperties returns a value's properties without those that have their default.
func nonDefaultProperties(name, value string) map[string]string {
	all := splitProperties(name, value)
	maps.DeleteFunc(all, func(property, v string) bool { return v == defaults[cmp.Or(property, name)] })
	return all
}

// splitProperties splits a value into its properties, each in one spelling. The unnamed one has the key "".
func splitProperties(name, value string) map[string]string {
	switch name {
	case "args":
		return map[string]string{"": value}
	case "hotplug":
		return map[string]string{"": strings.Join(HotPlugged(value), ",")}
	case "affinity":
		return map[string]string{"": strings.Join(sortedItems(value), ",")}
	}

	all := map[string]string{}
	for _, part := range strings.FieldsFunc(value, func(r rune) bool { return r == ',' }) {
		property, v, named := strings.Cut(part, "=")
		if !named {
			property = ""
			v = part
		} else if property == unnamed[strings.TrimRight(name, "0123456789")] {
			property = ""
		}
		all[property] = canonicalSpelling(cmp.Or(property, name), v)
	}
	return all
}

// canonicalSpelling returns one spelling for each boolean, number and list.
func canonicalSpelling(name, value string) string {
	switch strings.ToLower(value) {
	case "on", "yes", "true":
		return "1"
	case "off", "no", "false":
		return "0"
	}
	if slices.Contains([]string{"flags", "trunks", "cpus", "hostnodes"}, name) {
		return strings.Join(sortedItems(value), ";")
	}
	if n, err := strconv.ParseFloat(value, 64); err == nil && strings.Contains(value, ".") {
		return strconv.FormatFloat(n, 'f', -1, 64)
	}
	return value
}

// sortedItems returns the sorted items of a list.
func sortedItems(list string) []string {
	all := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ';' || r == ' ' })
	slices.Sort(all)
	return slices.Compact(all)
}
