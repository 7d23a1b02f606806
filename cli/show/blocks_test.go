package show

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

func printerTo(out *strings.Builder) Printer {
	return Printer{Terminal: &terminal.Terminal{Out: out, Columns: 80, Format: "table", Now: time.Now}}
}

// stepFor returns a step with the id "VERB/GUEST" on the host "pve-GUEST".
func stepFor(guest string, do homelabv1.Action, reason string, after ...string) *homelabv1.Step {
	return &homelabv1.Step{Id: action.Verb(do) + "/" + guest, Action: do, Guest: guest, Host: "pve-" + guest, Reason: reason, After: after}
}

func TestGuestsShareABlock(t *testing.T) {
	const soak, join, start = homelabv1.Action_ACTION_SOAK, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_START
	update := func(guest, version string, after ...string) *homelabv1.Step {
		s := stepFor(guest, homelabv1.Action_ACTION_UPDATE, "", after...)
		s.Restarts = true
		s.Changes = []*homelabv1.Change{{Setting: "k3s.version", From: version, To: "v2", Cost: homelabv1.ChangeCost_CHANGE_COST_K3S}}
		return s
	}
	free := func(guest string) *homelabv1.Step {
		s := stepFor(guest, homelabv1.Action_ACTION_FREE, "expired")
		s.HolderVmid = 299
		return s
	}
	skipped := func(guest, text string) *homelabv1.Note {
		return &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_SKIPPED, Guest: guest, Host: "pve1", Text: text}
	}

	for name, c := range map[string]struct {
		plan *homelabv1.Plan
		want string
	}{
		"in the order of their updates": {&homelabv1.Plan{Steps: []*homelabv1.Step{
			stepFor("d", soak, "just started"), stepFor("a", homelabv1.Action_ACTION_SNAPSHOT, "of etcd"),
			update("a", "v1", "soak/d"), stepFor("a", soak, "for 2s"), update("b", "v1", "soak/a"), stepFor("b", soak, "for 2s"),
			update("c", "v1", "soak/b"), stepFor("c", soak, "for 2s"), update("d", "v1", "soak/c"),
		}}, `
a on pve-a, b on pve-b, c on pve-c, d on pve-d (one at a time, in this order)
  ~ change      k3s.version v1 -> v2   restarts k3s
      snapshot    a: of etcd
      soak        d: just started
  ~ update k3s  installs the new version
      soak        all but d: for 2s

k3s to update on 4 guests.`},
		"but never before a guest that they wait for": {&homelabv1.Plan{Steps: []*homelabv1.Step{
			update("a", "v1"), update("b", "v0", "update/a"), update("c", "v1", "update/b"),
		}}, `
a  on pve-a
  ~ change      k3s.version v1 -> v2   restarts k3s
  ~ update k3s  installs the new version
b  on pve-b
  ~ change      k3s.version v0 -> v2   restarts k3s
  ~ update k3s  installs the new version
c  on pve-c
  ~ change      k3s.version v1 -> v2   restarts k3s
  ~ update k3s  installs the new version

k3s to update on 3 guests.`},
		"with the lines and notes of each": {&homelabv1.Plan{Steps: []*homelabv1.Step{
			stepFor("a", start, "stopped"), stepFor("a", join, "as server"), stepFor("b", start, "stopped"), stepFor("b", join, "as agent", "join/a"),
		}, Notes: []*homelabv1.Note{skipped("b", "its labels"), skipped("x", "silent"), skipped("y", "locked"), skipped("z", "silent")}}, `
a on pve-a, b on pve-b
  ~ start       stopped
      join        a: as server
                  b: as agent
  - skipped     b: its labels
x, z on pve1
  - skipped     silent
y  on pve1
  - skipped     locked

2 to start, 4 skipped.`},
		"if they are only awaited": {&homelabv1.Plan{
			Steps:     []*homelabv1.Step{stepFor("a", join, "until Ready"), stepFor("b", join, "until Ready")},
			Decisions: []*homelabv1.Decision{{Guest: "a", Action: join, AwaitsNode: true}, {Guest: "b", Action: join, AwaitsNode: true}},
		}, `
a on pve-a, b on pve-b
  ~ wait        until Ready

2 guests to wait for.`},
		"unless something is destroyed": {&homelabv1.Plan{Steps: []*homelabv1.Step{free("a"), free("b")}}, `
a  on pve-a
  ! free        expired   destroys VM 299
b  on pve-b
  ! free        expired   destroys VM 299

retained disks of 2 guests to destroy.`},
	} {
		var out strings.Builder
		printerTo(&out).Verbose(true).ShowPlan(c.plan, "")
		if diff := cmp.Diff(c.want[1:]+"\n", out.String()); diff != "" {
			t.Errorf("%s: -want +got:\n%s", name, diff)
		}
	}
}
