package k3s

import (
	"maps"
	"slices"
	"strings"
)

// criticalDefaults maps the settings that k3s compares when a server joins (CriticalControlArgs in its
// source) to their defaults. In disable, k3s compares only servicelb.
var criticalDefaults = map[string]string{
	"cluster-cidr": "10.42.0.0/16", "service-cidr": "10.43.0.0/16", "cluster-dns": "10.43.0.10", "cluster-domain": "cluster.local",
	"secrets-encryption": "false", "secrets-encryption-provider": "aescbc",
	"flannel-backend": "vxlan", "flannel-ipv6-masq": "false", "flannel-external-ip": "false", "egress-selector-mode": "agent",
	"embedded-registry": "false", "supervisor-metrics": "false", "disable": "",
	"disable-cloud-controller": "false", "disable-helm-controller": "false", "disable-network-policy": "false",
}

// criticalValue returns the effective value of a critical setting. settings comes from Comparable.
func criticalValue(settings map[string]string, key string) string {
	words := strings.FieldsFunc(settings[key]+" "+settings[key+"+"], func(r rune) bool { return strings.ContainsRune("[], ", r) })
	if key == "disable" {
		words = slices.DeleteFunc(words, func(w string) bool { return w != "servicelb" })
	}
	if len(words) == 0 {
		return criticalDefaults[key]
	}
	return strings.Join(slices.Compact(words), ",")
}

// SameInEffect reports whether a change of a critical setting only sets or omits k3s's default.
func (s SettingChange) SameInEffect() bool {
	key := strings.TrimRight(s.Key, "+")
	return criticalValue(map[string]string{key: s.From}, key) == criticalValue(map[string]string{key: s.To}, key)
}

var criticalKeys = slices.Sorted(maps.Keys(criticalDefaults))

// DiffCritical lists the critical settings that differ between have and want. k3s refuses to let
// a server join if any of them differs. Both maps come from Comparable.
func DiffCritical(have, want map[string]string) []SettingChange {
	if maps.Equal(have, want) {
		return nil
	}
	var all []SettingChange
	for _, key := range criticalKeys {
		same := have[key] == want[key] && have[key+"+"] == want[key+"+"]
		if !same && criticalValue(have, key) != criticalValue(want, key) {
			all = append(all, SettingChange{key, have[key] + have[key+"+"], want[key] + want[key+"+"]})
		}
	}
	return all
}

// ReenabledComponents returns the setting disable if a server with the settings want would deploy a packaged component that have
// disables. k3s lets such a server join, and the component then runs in the whole cluster (k3s#2341).
func ReenabledComponents(have, want map[string]string) []SettingChange {
	wanted := ListItems("disable", want["disable"]+" "+want["disable+"])
	for _, component := range ListItems("disable", have["disable"]) {
		if !slices.Contains(wanted, component) {
			return []SettingChange{{"disable", have["disable"], want["disable"]}}
		}
	}
	return nil
}

// KeepCritical overwrites the critical settings in user with their values in present, the node's
// current config.yaml.
func KeepCritical(user, present map[string]any) {
	for _, s := range DiffCritical(Comparable(present), Comparable(user)) {
		for _, key := range []string{s.Key, s.Key + "+"} {
			delete(user, key)
			if present[key] != nil {
				user[key] = present[key]
			}
		}
	}
}
