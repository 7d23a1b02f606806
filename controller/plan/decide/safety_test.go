package decide

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func plannerForOneHost(want assess.Desired) *planner {
	want.Spec = &spec.Spec{Hosts: map[string]*spec.Host{"pve1": {Name: "pve1", Enabled: true}}}
	return newPlanner(assess.Of(want, assess.Observed{}, time.Time{}))
}

func TestLedgerRefusesAnUnsafeDecisionThatNoRuleHasChecked(t *testing.T) {
	found := &homelabv1.HostInspection{
		Votes:     &homelabv1.Votes{Known: fact.Yes(""), Own: 1, Total: 2, Needed: 2},
		Watchdogs: &homelabv1.Watchdogs{Armed: []string{"pve2"}},
	}
	p := plannerForOneHost(assess.Desired{
		Operation:  &assess.Operation{Kind: assess.OpHostUpdate, Host: "pve1"},
		Inspection: assess.Inspection{Hosts: map[string]*homelabv1.HostInspection{"pve1": found}},
	})

	p.add(Decision{Kind: Stop, Disrupts: StopsVM, Guest: &assess.Guest{Name: "web", Want: &spec.Guest{Host: "pve1"}}})
	p.add(Decision{Kind: Reboot, Host: p.Fleet.Hosts["pve1"]})

	if !p.isIdle() {
		t.Errorf("decisions = %v, want only blocked ones", p.result.Decisions)
	}
	if len(p.result.Notes) != 2 {
		t.Errorf("notes = %v, want two refusals", p.result.Notes)
	}
}

func TestAllWorkOfHealCountsAsARepair(t *testing.T) {
	p := plannerForOneHost(assess.Desired{HealOnly: true})
	if got := requestFor(p, &Decision{Kind: Recreate, Guest: &assess.Guest{}}); got != forRepair {
		t.Errorf("got request %d, want %d", got, forRepair)
	}
}

// The responses are for a named guest, an included guest, a window, a repair, a host's drain, its reboot, and an emergency exit.
func TestSafetyPolicyHasEachResponse(t *testing.T) {
	want := map[assess.Hazard]string{
		"blocked-kernel": "warn skip defer warn - refuse warn",
		"cannot-start":   "refuse refuse defer warn warn refuse warn",
		"caution":        "- - - - warn warn warn",
		"cluster-pause":  "warn warn warn warn refuse warn warn",
		"etcd-quorum":    "refuse refuse refuse refuse refuse refuse warn",
		"ha-reset":       "- - - - refuse refuse -",
		"proxmox-quorum": "- - - - warn warn -",
		"storage":        "warn skip defer warn refuse refuse warn",
		"undrained-node": "refuse refuse refuse refuse refuse refuse warn",
	}

	got := map[assess.Hazard]string{}
	for hazard, responses := range safetyPolicy {
		var words []string
		for _, r := range responses {
			words = append(words, cmp.Or(string(r), "-"))
		}
		got[hazard] = strings.Join(words, " ")
	}
	expect.DeepEqual(t, "the policy", got, want)
}

// TestSafetyOfEachCommandAndHazard in package plan shows what the single responses do to each command.
func TestSafetyPolicyIsConsistent(t *testing.T) {
	blocks := func(r response) bool { return r != "" && r != warn }
	for hazard, to := range safetyPolicy {
		if blocks(to[emergencyExit]) {
			t.Errorf("%s blocks an emergency exit", hazard)
		}
		if blocks(to[namedGuest]) && !blocks(to[includedGuest]) {
			t.Errorf("%s blocks a named guest, but not an included guest", hazard)
		}
		if blocks(to[includedGuest]) && !blocks(to[inWindow]) {
			t.Errorf("%s blocks a person's command, but not a maintenance window", hazard)
		}
		if to[hostReboot] == "" {
			t.Errorf("%s has no response for a host's reboot, which can cause every hazard", hazard)
		}
		for by, r := range to {
			if r == deferRestart && request(by) != inWindow {
				t.Errorf("%s defers request %d, but only a window can defer a restart", hazard, by)
			}
		}
	}
}

func TestOnlyAnEmergencyExitMayCostTheQuorumOrSkipADrain(t *testing.T) {
	for _, hazard := range []assess.Hazard{assess.EtcdQuorum, assess.UndrainedNode} {
		for by := range requestKinds {
			if got := safetyPolicy[hazard][by]; got != refuse && by != emergencyExit {
				t.Errorf("response to %s for request %d = %q, want %q", hazard, by, got, refuse)
			}
		}
	}
}

func TestHealGivesNoRestoredVMAnEmptyDisk(t *testing.T) {
	g := &assess.Guest{Name: "web"}
	for _, isHeal := range []bool{false, true} {
		p := plannerForOneHost(assess.Desired{HealOnly: isHeal, Restored: []string{"web"}})
		expect.Equal(t, "the loss is expected", isLossExpected(p, g, nil), !isHeal)
	}
}
