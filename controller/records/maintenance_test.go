package records

import (
	"slices"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

func TestOnlyTheWantedStateEndsAnUpdate(t *testing.T) {
	type event func(*Maintenance)
	now := time.Now()
	sees := func(s MachineObservation) event { return func(m *Maintenance) { *m = m.Observe(s, now) } }
	works := func(pk *homelabv1.Packages) event {
		pk.Known = fact.Yes("")
		pk.Manager = "apt"
		return sees(MachineObservation{Works: true, Packages: pk})
	}

	var (
		installed event = (*Maintenance).EndInstall
		released  event = (*Maintenance).UnblockVersions
		starts    event = func(m *Maintenance) { m.BeginStart(0, now) }

		hangs     = sees(MachineObservation{Fault: "it hangs"})
		stopped   = sees(MachineObservation{Fault: "qmstop", Off: true, StoppedByTask: true})
		crashed   = sees(MachineObservation{Fault: "crashed", Off: true})
		k3sFails  = sees(MachineObservation{Fault: "k3s", Packages: &homelabv1.Packages{RebootNeeded: "for a kernel"}})
		unread    = sees(MachineObservation{Works: true})
		recreated = sees(MachineObservation{Works: true, System: 2})
		runsNew   = works(&homelabv1.Packages{RunningKernel: "6.10"})
		pinned    = works(&homelabv1.Packages{RunningKernel: "6.9", KernelPinned: true})
		deferred  = works(&homelabv1.Packages{RunningKernel: "6.9", RebootNeeded: "for a kernel"})
		half      = works(&homelabv1.Packages{RunningKernel: "6.9", Unfinished: true})
	)

	for name, c := range map[string]struct {
		events []event
		state  MaintenanceState
		blocks bool
	}{
		"it runs":                    {[]event{installed, starts, runsNew}, UpdateDone, false},
		"it is away":                 {[]event{installed, starts, sees(MachineObservation{})}, Rebooting, true},
		"it only answers":            {[]event{installed, starts, unread}, Installed, false},
		"its restart is deferred":    {[]event{installed, deferred}, Installed, false},
		"a power cut":                {[]event{hangs, half}, UpdateFailed, false},
		"it hangs after a hand boot": {[]event{installed, hangs}, UpdateFailed, true},
		"stopped by a person":        {[]event{installed, stopped, recreated}, "", false},
		"stopped during its boot":    {[]event{installed, starts, stopped}, UpdateFailed, true},
		"it works, then crashes":     {[]event{installed, deferred, crashed}, Installed, false},
		"it works, then k3s fails":   {[]event{installed, deferred, k3sFails}, Installed, false},
		"k3s fails at once":          {[]event{installed, k3sFails}, UpdateFailed, true},
		"it works until its boot":    {[]event{installed, deferred, starts, crashed}, UpdateFailed, true},
		"it recovers":                {[]event{installed, starts, hangs, runsNew}, UpdateDone, false},
		"recreated after a failure":  {[]event{installed, starts, hangs, recreated}, UpdateFailed, true},
		"recreated before its boot":  {[]event{installed, recreated}, "", false},
		"an undo that works":         {[]event{installed, starts, hangs, recreated, runsNew}, UpdateDone, false},
		"an undo with a pin":         {[]event{installed, starts, hangs, recreated, pinned}, UpdateDone, true},
		"pinned before its boot":     {[]event{installed, pinned}, UpdateDone, false},
		"pinned at the console":      {[]event{installed, starts, unread, pinned}, UpdateFailed, true},
		"overridden":                 {[]event{installed, starts, pinned, released, pinned}, UpdateDone, false},
	} {
		var m Maintenance
		m.BeginInstall(1, 0, &homelabv1.Packages{Versions: []string{"curl=2"}, Kernel: "6.10"})
		for _, e := range c.events {
			e(&m)
		}

		if m.State != c.state {
			t.Errorf("%s: State = %q, want %q", name, m.State, c.state)
		}
		if m.BlockedVersions().IsZero() == c.blocks {
			t.Errorf("%s: Held() = %v, want blocked versions: %t", name, m.BlockedVersions(), c.blocks)
		}
	}
}

func TestUnknownVersionCountsAsTheSame(t *testing.T) {
	blocked := PackageSet{Versions: []string{"a=1", "b=1", "c=1", "d"}}
	got := PackageSet{Versions: []string{"a=1", "b=2", "c", "d=2", "e"}}.Intersect(blocked)
	if want := []string{"a=1", "c", "d=2"}; !slices.Equal(got.Versions, want) {
		t.Errorf("Shared = %v, want %v", got.Versions, want)
	}
}

func TestInterruptedUpdateIsNotJudgedWhileDpkgIsLocked(t *testing.T) {
	locked := &homelabv1.Packages{Known: fact.Yes(""), Manager: "apt", LockedBy: "dpkg (process 812)"}
	var m Maintenance
	m.BeginInstall(1, 0, &homelabv1.Packages{Versions: []string{"a=1"}})
	if got := m.Observe(MachineObservation{Works: true, Packages: locked}, time.Now()).State; got != Installing {
		t.Errorf("state = %q, want %q", got, Installing)
	}
}
