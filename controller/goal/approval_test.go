package goal

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestConfirmedPreviewCoverage(t *testing.T) {
	volumes := func(slots ...string) *homelabv1.Loss {
		l := &homelabv1.Loss{}
		for _, slot := range slots {
			l.Volumes = append(l.Volumes, &homelabv1.Volume{Volid: "local:" + slot, Slot: slot})
		}
		return l
	}
	destroy := &homelabv1.Step{Action: homelabv1.Action_ACTION_DESTROY, Guest: "web", Vmid: 201, Destroys: true, Loss: volumes("scsi0")}
	drain := &homelabv1.Step{Action: homelabv1.Action_ACTION_DRAIN, Guest: "web", Vmid: 201, Host: "pve1", Through: "k3s-1"}
	update := &homelabv1.Step{Action: homelabv1.Action_ACTION_UPDATE, Guest: "k3s-1", Deletes: []string{"namespace/old"}}
	confirmed := &homelabv1.NextPart{Preview: &homelabv1.Plan{Steps: []*homelabv1.Step{destroy, drain, update}}, Recreates: []string{"k3s-3"}}

	for name, c := range map[string]struct {
		from    *homelabv1.Step
		change  func(*homelabv1.Step)
		covered bool
	}{
		"the same step":  {destroy, func(*homelabv1.Step) {}, true},
		"a smaller loss": {destroy, func(s *homelabv1.Step) { s.Loss = nil }, true},
		"a harmless step": {drain, func(s *homelabv1.Step) {
			s.Action = homelabv1.Action_ACTION_START
			s.Guest = "nas"
		}, true},
		"through another server": {drain, func(s *homelabv1.Step) {
			s.Host = "pve2"
			s.Through = "k3s-2"
		}, true},
		"an outdated guest":         {destroy, func(s *homelabv1.Step) { s.Guest = "k3s-3" }, true},
		"more of an outdated guest": {destroy, func(s *homelabv1.Step) { s.Guest, s.Loss = "k3s-3", volumes("scsi0", "scsi1") }, false},
		"another guest":             {drain, func(s *homelabv1.Step) { s.Guest = "nas" }, false},
		"another VM":                {destroy, func(s *homelabv1.Step) { s.Vmid = 202 }, false},
		"a later VM with that VMID": {destroy, func(s *homelabv1.Step) { s.Generation++ }, false},
		"another interruption":      {drain, func(s *homelabv1.Step) { s.Action = homelabv1.Action_ACTION_RESET }, false},
		"another disk":              {destroy, func(s *homelabv1.Step) { s.Loss = volumes("scsi0", "scsi1") }, false},
		"another object":            {update, func(s *homelabv1.Step) { s.Deletes = []string{"namespace/db"} }, false},
	} {
		step := proto.CloneOf(c.from)
		c.change(step)
		if covered := len(UnapprovedSteps(&homelabv1.Plan{Steps: []*homelabv1.Step{step}}, confirmed)) == 0; covered != c.covered {
			t.Errorf("%s: covered = %t, want %t", name, covered, c.covered)
		}
	}
}

func TestUpdateOfK3sNeedsApprovalOnlyIfItRestartsOrDeletes(t *testing.T) {
	manifest := []*homelabv1.Change{{Setting: "k3s.manifests.hello", To: "1", Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE}}
	for name, c := range map[string]struct {
		step *homelabv1.Step
		want bool
	}{
		"a new manifest":   {&homelabv1.Step{Changes: manifest}, false},
		"with a restart":   {&homelabv1.Step{Changes: manifest, Restarts: true}, true},
		"a deleted object": {&homelabv1.Step{Changes: manifest, Deletes: []string{"namespace/old"}}, true},
		"unknown changes":  {&homelabv1.Step{}, true},
	} {
		c.step.Action = homelabv1.Action_ACTION_UPDATE
		if got := NeedsApproval(c.step); got != c.want {
			t.Errorf("%s: NeedsApproval = %t, want %t", name, got, c.want)
		}
	}
}

func TestRestoreMayRemoveOnlyTheNodesOfGuestsThatItJoins(t *testing.T) {
	step := func(a homelabv1.Action, guest string) *homelabv1.Step {
		return &homelabv1.Step{Id: a.String() + "/" + guest, Action: a, Guest: guest}
	}
	const leave, join, halt = homelabv1.Action_ACTION_LEAVE, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_HALT
	p := &homelabv1.Plan{Steps: []*homelabv1.Step{
		step(leave, "restored"), step(join, "restored"), step(leave, "dropped"), step(halt, "working"), step(leave, "working"), step(join, "working"),
	}}

	left := WithoutRestoredNodes(UnapprovedSteps(p, nil), p)
	if want := []*homelabv1.Step{p.GetSteps()[2], p.GetSteps()[3]}; !slices.Equal(left, want) {
		t.Errorf("unapproved steps = %v, want %v", left, want)
	}
}

// Release c594e4f stopped the only server without a drain.
func TestApprovedStopCoversTheDrainOfThatGuest(t *testing.T) {
	approval := ApprovalOf(&homelabv1.Plan{Steps: []*homelabv1.Step{{Action: homelabv1.Action_ACTION_STOP, Guest: "k3s-1"}}})
	p := &homelabv1.Plan{Steps: []*homelabv1.Step{
		{Action: homelabv1.Action_ACTION_DRAIN, Guest: "k3s-1"}, {Action: homelabv1.Action_ACTION_DRAIN, Guest: "k3s-2"},
	}}
	if left := UnapprovedSteps(p, approval); len(left) != 1 || left[0].GetGuest() != "k3s-2" {
		t.Errorf("Unapproved = %v, want only the drain of k3s-2", left)
	}
}

func TestApprovalCountsOnlyOnce(t *testing.T) {
	first := &homelabv1.Step{Id: "reboot/pve1", Action: homelabv1.Action_ACTION_REBOOT}
	second := &homelabv1.Step{Id: "reboot/pve2", Action: homelabv1.Action_ACTION_REBOOT}
	p := &homelabv1.Plan{Steps: []*homelabv1.Step{first, second}}
	left := UnapprovedSteps(p, RemainingApproval(ApprovalOf(p), []*homelabv1.Step{first}))
	if len(left) != 1 || left[0] != first {
		t.Errorf("Unapproved = %v, want only %v", left, first)
	}
}

func TestRepairApprovalCoversARecreationOnlyOnceAndIfShown(t *testing.T) {
	reset := &homelabv1.Step{Action: homelabv1.Action_ACTION_RESET, Guest: "web"}
	drain := &homelabv1.Step{Action: homelabv1.Action_ACTION_DRAIN, Guest: "web"}
	destroy := &homelabv1.Step{Action: homelabv1.Action_ACTION_DESTROY, Guest: "web", Destroys: true}
	p := &homelabv1.Plan{Steps: []*homelabv1.Step{reset, drain, destroy}}
	shown := &Approval{Repairs: []string{"web"}, Preview: &homelabv1.Plan{Steps: []*homelabv1.Step{destroy}}}

	for name, c := range map[string]struct {
		approval *Approval
		want     []*homelabv1.Step
	}{
		"in place":              {approval: &Approval{Repairs: []string{"web"}}, want: []*homelabv1.Step{drain, destroy}},
		"with a recreation":     {approval: shown},
		"after that recreation": {approval: RemainingApproval(shown, []*homelabv1.Step{destroy}), want: p.GetSteps()},
		"of another guest":      {approval: &Approval{Repairs: []string{"db"}}, want: p.GetSteps()},
	} {
		if got := UnapprovedSteps(p, c.approval); !slices.Equal(got, c.want) {
			t.Errorf("%s: Unapproved = %v, want %v", name, got, c.want)
		}
	}
}

func TestDigestChangesOnlyWithWhatNeedsApproval(t *testing.T) {
	const stop = homelabv1.Action_ACTION_STOP
	preview := func(steps ...*homelabv1.Step) *homelabv1.Plan {
		return &homelabv1.Plan{Next: &Approval{Preview: &homelabv1.Plan{Steps: steps}}}
	}
	web := &homelabv1.Step{Action: stop, Guest: "web"}
	db := &homelabv1.Step{Action: stop, Guest: "db"}

	seen := map[string]string{}
	for name, p := range map[string]*homelabv1.Plan{
		"nothing":             {},
		"another first stage": {Digest: "a"},
		"a recreation":        {Next: &Approval{Recreates: []string{"web"}}},
		"a repair":            {Next: &Approval{Repairs: []string{"web"}}},
		"a stop":              preview(&homelabv1.Step{Action: stop}),
		"a stop of web":       preview(web),
		"a destruction":       preview(&homelabv1.Step{Action: stop, Destroys: true}),
		"a lost volume":       preview(&homelabv1.Step{Action: stop, Loss: &homelabv1.Loss{Volumes: []*homelabv1.Volume{{Volid: "local:a", Slot: "scsi1"}}}}),
		"a deleted object":    preview(&homelabv1.Step{Action: stop, Deletes: []string{"namespace/db"}}),
		"a removed package":   preview(&homelabv1.Step{Action: stop, Packages: &homelabv1.Packages{Removals: []string{"curl"}}}),
		"a removed kernel":    preview(&homelabv1.Step{Packages: &homelabv1.Packages{UnneededKernels: []string{"6.9"}}}),
		"a risk":              preview(&homelabv1.Step{Safety: &homelabv1.SafetyCheck{Accepted: []string{"quorum"}}}),
	} {
		if other := seen[Digest(p)]; other != "" {
			t.Errorf("%s and %s have the same digest, want different ones", name, other)
		}
		seen[Digest(p)] = name
	}

	start := &homelabv1.Step{Action: homelabv1.Action_ACTION_START, Guest: "web"}
	if got, want := Digest(preview(db, start, web)), Digest(preview(web, db)); got != want {
		t.Errorf("Digest with another order and a harmless step = %s, want %s", got, want)
	}
}
