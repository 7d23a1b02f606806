package specs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// keysOutsideDigest are the keys that can change while a Spec keeps its digest. They affect which values are assigned later.
var keysOutsideDigest = []string{
	"was", "vmids", "networks.*.range", "hosts", "hosts.*.reserve.memory", "defaults.hosts", "guests.*.count", "guests.*.hosts", "guests.*.networks[].ip", "k3s.version",
}

// changedKeys returns the keys that differ between two written Specs. If both have the same digest, it leaves
// out what is only written in another way.
func changedKeys(last, next *spec.Spec) []spec.Change {
	if last == nil || next == nil {
		return nil
	}
	sameDigest := plan.SpecDigest(last) == plan.SpecDigest(next)
	sameDefaults := last.Defaults != nil && next.Defaults != nil && last.Defaults.Equal(next.Defaults)
	return slices.DeleteFunc(spec.Changes(last, next), func(c spec.Change) bool {
		forLaterGuests := strings.HasPrefix(c.Path, "defaults.") && !sameDefaults
		return sameDigest && !forLaterGuests && !slices.Contains(keysOutsideDigest, c.Path)
	})
}

// defaultLines has the line that gives a guest the default of a key.
var defaultLines = map[string]string{
	"cpus":   fmt.Sprint("cpus: ", spec.DefaultCPUs),
	"memory": "memory: " + spec.FormatSize(spec.DefaultMemory),
	"disk":   "disk: " + spec.FormatSize(spec.DefaultDisk),
	"image":  "image: " + spec.DefaultImage,
}

// explainValuesStillInEffect explains the removed keys whose values stay in effect.
func explainValuesStillInEffect(keys []spec.Change, last, written, complete *spec.Spec) []spec.Change {
	for i, c := range keys {
		if !c.Removed || !complete.HasAssigned(written, c) || isAssignedAgain(c, last, complete) {
			continue
		}
		advice := "to change it, set the key again"
		if line := defaultLines[guestKey(c)]; line != "" && !defaultShrinksDisk(c, written, complete) {
			advice = "for the default, set " + line
		}
		keys[i].Effect = ". The current value stays in effect; " + advice
	}
	return keys
}

// isAssignedAgain reports whether a guest gets another value for a removed key. That happens after destroy --all.
func isAssignedAgain(c spec.Change, last, complete *spec.Spec) bool {
	return slices.ContainsFunc(complete.GuestNames(), func(name string) bool {
		was := last.Guests[name]
		is := complete.Guests[name]
		if affected := c.Item == "" || c.Item == name; !affected || was == nil {
			return false
		}
		return map[string]bool{
			"cpus": was.CPUs != is.CPUs, "memory": was.Memory != is.Memory, "disk": was.Disk != is.Disk, "image": was.Image != is.Image,
			"user": was.User != is.User, "sshKeys": !slices.Equal(was.SSHKeys, is.SSHKeys),
		}[guestKey(c)]
	})
}

// defaultShrinksDisk reports whether the default for a removed key is smaller than a disk that the key has sized. A disk cannot shrink.
func defaultShrinksDisk(c spec.Change, written, complete *spec.Spec) bool {
	return guestKey(c) == "disk" && slices.ContainsFunc(complete.GuestNames(), func(name string) bool {
		affected := c.Item == "" || c.Item == name
		assigned := complete.HasAssigned(written, spec.Change{Path: "guests.*.disk", Item: name})
		return affected && assigned && complete.Guests[name].Disk > spec.DefaultDisk
	})
}

// guestKey returns the path of a change inside a guest's entry or defaults. Other paths stay as they are.
func guestKey(c spec.Change) string {
	return strings.TrimPrefix(strings.TrimPrefix(c.Path, "guests.*."), "defaults.")
}

// describeChangedKeys returns a line for each changed key that reported does not explain yet. Items with the same change share a line.
func describeChangedKeys(keys []spec.Change, reported *homelabv1.SpecChange) []*homelabv1.SettingChange {
	var order []spec.Change
	items := map[spec.Change][]string{}
	for _, c := range keys {
		if isReported(c, reported) {
			continue
		}
		line := spec.Change{Path: c.Path, How: c.How, Effect: c.Effect}
		if items[line] == nil {
			order = append(order, line)
		}
		items[line] = append(items[line], c.Item)
	}

	var s settings
	for _, line := range order {
		names := human.Abbreviate(slices.Compact(items[line]), maxListedNames)
		switch key := strings.TrimPrefix(line.Path, "guests.*."); {
		case names == "":
			s.add(key, false, "%s%s", line.How, line.Effect)
		case strings.Contains(line.Path, "*"):
			s.add(key, false, "%s for %s%s", line.How, names, line.Effect)
		default:
			s.add(key, false, "%s %s", line.How, names)
		}
	}
	return s
}

func isReported(c spec.Change, reported *homelabv1.SpecChange) bool {
	key := guestKey(c)
	switch c.Path {
	case "name", "was":
		return reported.GetRenames() != ""
	case "guests":
		return slices.Contains(reported.GetMissing(), c.Item)
	case "backups.s3.url":
		key = "backups.s3"
	}
	return slices.ContainsFunc(reported.GetSettings(), func(s *homelabv1.SettingChange) bool { return s.GetKey() == key })
}
