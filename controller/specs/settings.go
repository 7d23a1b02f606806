package specs

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// settings collects the changes of a Spec that need no step, because they only change what the controller does by
// itself. One that leaves something less protected must be confirmed.
type settings []*homelabv1.SettingChange

func (s *settings) add(key string, asks bool, format string, args ...any) {
	*s = append(*s, &homelabv1.SettingChange{Key: key, Text: fmt.Sprintf(format, args...), Asks: asks})
}

func settingChanges(last, next *spec.Spec) []*homelabv1.SettingChange {
	var s settings
	switch was, is := last.Heal == spec.HealAuto, next.Heal == spec.HealAuto; {
	case is && !was:
		s.add("heal", true, "off -> auto: unhealthy guests are repaired or recreated without confirmation")
	case was && !is:
		s.add("heal", false, "auto -> off: unhealthy guests wait for an apply")
	}

	switch was, is := last.Window.String(), next.Window.String(); {
	case was == is:
	case is == "":
		s.add("updates.window", false, "guests are no longer updated automatically")
	default:
		s.add("updates.window", true, "%s: guests are updated and restarted without confirmation", is)
	}

	s.compareArchives(cmp.Or(last.Backups, &spec.Backups{}), cmp.Or(next.Backups, &spec.Backups{}))
	if last.K3s != nil && next.K3s != nil {
		s.compareSnapshots(last.K3s.Snapshots, next.K3s.Snapshots)
	}
	s.compareProtectedVMIDs(last.Protect, next.Protect)
	s.compareGuests(last, next)
	return s
}

func (s *settings) compareArchives(last, next *spec.Backups) {
	s.compareDestination("backups.storage", last.Storage, next.Storage)
	was := cmp.Or(last.Schedule, spec.DefaultBackupSchedule)
	is := cmp.Or(next.Schedule, spec.DefaultBackupSchedule)
	if was != is && last.Storage != "" && next.Storage != "" {
		s.add("backups.schedule", false, "%s -> %s", was, is)
	}

	if last.Retention != next.Retention && last.Storage != "" && next.Storage != "" {
		s.add("backups.retention", false, "%s -> %s", cmp.Or(last.Retention, "default"), cmp.Or(next.Retention, "default"))
	}

	if was, is := last.TestSchedule(), next.TestSchedule(); was != is && last.Test != next.Test {
		s.add("backups.test", false, "%s -> %s", was, is)
	}

	s.compareDestination("backups.folder", last.Folder, next.Folder)
	s.compareDestination("backups.s3", records.RedactURL(last.S3URL), records.RedactURL(next.S3URL))
	if last.Keep > 0 && next.Keep > 0 {
		s.compareRetention("backups.keep", "backups", last.Keep, next.Keep)
	}
}

func (s *settings) compareDestination(key, last, next string) {
	switch {
	case last == next:
	case last == "":
		s.add(key, false, "backups also go to %s", next)
	case next == "":
		s.add(key, true, "no more backups go to %s", last)
	default:
		s.add(key, false, "backups go to %s, and no longer to %s", next, last)
	}
}

func (s *settings) compareRetention(key, what string, last, next int) {
	switch {
	case next < last:
		s.add(key, true, "%d -> %d: older %s are deleted when the next one is written", last, next, what)
	case next > last:
		s.add(key, false, "%d -> %d", last, next)
	}
}

func (s *settings) compareSnapshots(last, next spec.Snapshots) {
	const key = "k3s.snapshots.every"
	switch {
	case last.Every == next.Every:
	case next.Every == 0:
		s.add(key, true, "no more etcd snapshots are taken")
	default:
		s.add(key, false, "an etcd snapshot is taken every %s", human.Span(next.Every))
	}
	s.compareRetention("k3s.snapshots.keep", "snapshots", last.Keep, next.Keep)
}

func (s *settings) compareProtectedVMIDs(last, next []spec.VMIDRange) {
	if lost := uncoveredRanges(last, next); len(lost) > 0 {
		s.add("protect", true, "VMID %s is no longer protected", human.Abbreviate(lost, maxListedNames))
	}
	if added := uncoveredRanges(next, last); len(added) > 0 {
		s.add("protect", false, "VMID %s is protected", human.Abbreviate(added, maxListedNames))
	}
}

// uncoveredRanges returns the parts of the ranges that none of by has. Both are sorted.
func uncoveredRanges(ranges, by []spec.VMIDRange) (parts []string) {
	for _, r := range ranges {
		for _, b := range by {
			if r.First > r.Last || !r.Overlaps(b) {
				continue
			}
			if r.First < b.First {
				parts = append(parts, spec.VMIDRange{First: r.First, Last: b.First - 1}.String())
			}
			r.First = b.Last + 1
		}
		if r.First <= r.Last {
			parts = append(parts, r.String())
		}
	}
	return parts
}

// maxListedNames is how many names a line lists.
const maxListedNames = 4

// compareGuests adds one line for all guests that have the same change.
func (s *settings) compareGuests(last, next *spec.Spec) {
	type change struct {
		key, fromTo string
		asks        bool
	}
	var order []change
	names := map[change][]string{}
	note := func(guest string, c change) {
		names[c] = append(names[c], guest)
		if len(names[c]) == 1 {
			order = append(order, c)
		}
	}

	for _, name := range next.GuestNames() {
		is := next.Guests[name]
		was := cmp.Or(last.Guests[name], last.Guests[is.Was])
		if was == nil {
			continue
		}
		if was.OnUnhealthy != is.OnUnhealthy {
			healMayRecreate := was.OnUnhealthy == spec.PolicyReport && next.Heal == spec.HealAuto
			note(name, change{"onUnhealthy", fmt.Sprint(was.OnUnhealthy, " -> ", is.OnUnhealthy), healMayRecreate})
		}
		if was.Keep != is.Keep {
			note(name, change{"keep", human.Span(was.Keep) + " -> " + human.Span(is.Keep), is.Keep < was.Keep})
		}
	}

	for _, c := range order {
		s.add(c.key, c.asks, "%s for %s", c.fromTo, human.Abbreviate(names[c], maxListedNames))
	}
}
