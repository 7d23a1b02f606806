package osupdate

import (
	"strings"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/guestos/packages"
)

func TestMachineIsReadAgainOnlyAfterChange(t *testing.T) {
	var c cache
	start := time.Unix(1000, 0)
	read := func(updates int32, stamp string, at time.Duration) {
		c.put("m", packages.Reading{Packages: &homelabv1.Packages{Updates: updates}, BootID: "first"}, stamp, start.Add(at))
	}
	expect := func(when, boot, stamp string, at time.Duration, updates int32, due bool) {
		t.Helper()
		p, isDue := c.get("m", boot, stamp, start.Add(at))
		if got := p.GetUpdates(); got != updates {
			t.Errorf("%s: updates = %v, want %v", when, got, updates)
		}
		if isDue != due {
			t.Errorf("%s: is due = %v, want %v", when, isDue, due)
		}
	}

	expect("at first", "first", "a", 0, 0, true)
	expect("while it is read", "first", "a", 0, 0, false)
	read(3, "a", 0)
	c.release("m", start.Add(time.Minute))
	expect("an hour later", "first", "a", time.Hour, 3, false)
	expect("a change, right after the reading", "first", "b", time.Second, 3, false)
	expect("a change", "first", "b", time.Hour, 3, true)

	c.invalidate("m", start.Add(time.Hour+time.Second))
	read(3, "b", time.Hour)
	expect("an installation has overtaken the reading", "first", "b", time.Hour, 0, false)
	c.release("m", time.Time{})

	read(1, "c", 2*time.Hour)
	expect("hours later", "first", "c", 6*time.Hour, 1, true)
	c.release("m", start.Add(7*time.Hour))
	expect("after a reboot", "second", "c", 6*time.Hour, 0, true)
}

func TestQuorumMattersOnlyWithHA(t *testing.T) {
	ha := []*homelabv1.HaResource{{Id: "vm:100"}}
	votes := func(total, needed int32) *homelabv1.Votes {
		return &homelabv1.Votes{Known: fact.Yes(""), Own: 1, Total: total, Needed: needed}
	}

	for name, c := range map[string]struct {
		in      *homelabv1.HostInspection
		refusal string
	}{
		"two hosts":          {&homelabv1.HostInspection{Votes: votes(2, 2)}, ""},
		"two hosts with HA":  {&homelabv1.HostInspection{Votes: votes(2, 2), HaResources: ha}, "the other hosts have 1 of the 2 votes"},
		"and with a QDevice": {&homelabv1.HostInspection{Votes: votes(3, 2), HaResources: ha}, ""},
		"idle watchdogs":     {&homelabv1.HostInspection{Votes: votes(2, 2), HaResources: ha, Watchdogs: &homelabv1.Watchdogs{}}, ""},
		"an armed watchdog":  {&homelabv1.HostInspection{Votes: votes(2, 2), Watchdogs: &homelabv1.Watchdogs{Armed: []string{"pve2"}}}, "the other hosts have 1"},
		"its own QDevice": {&homelabv1.HostInspection{
			Votes: &homelabv1.Votes{Known: fact.Yes(""), Own: 1, Qdevice: 1, Total: 3, Needed: 2}, HaResources: ha, Providers: []*homelabv1.Provider{{Here: fact.Yes("")}},
		}, "the other hosts have 1"},
		"HA, no corosync":     {&homelabv1.HostInspection{Votes: &homelabv1.Votes{}, HaResources: ha}, "HA is in use"},
		"HA on the only host": {&homelabv1.HostInspection{HaResources: ha}, ""},
	} {
		allowed := checkReboot("pve1", c.in)
		if got, want := fact.IsUnknown(allowed), name == "HA, no corosync"; got != want {
			t.Errorf("%s: unknown = %v, want %v", name, got, want)
		}
		if got := allowed.GetReason(); !strings.HasPrefix(got, c.refusal) || (got == "") != (c.refusal == "") {
			t.Errorf("%s: reason = %q, want %q", name, got, c.refusal)
		}
	}
}

func TestReadingDuringInstallIsReplacedSoon(t *testing.T) {
	for _, p := range []*homelabv1.Packages{{LockedBy: "apt (process 812)"}, {Unfinished: true}} {
		var c cache
		now := time.Now()
		c.put("m", packages.Reading{Packages: p}, "", now)
		if _, due := c.get("m", "", "", now.Add(time.Minute)); !due {
			t.Errorf("%v: is due after a minute = false, want true", p)
		}
	}
}
