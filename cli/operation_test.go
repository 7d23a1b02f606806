package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
)

// lastPlanRequest returns the last plan request that the controller received.
func (r *rig) lastPlanRequest() *controllerv1.PlanRequest {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if len(r.PlanRequests) == 0 {
		return nil
	}
	return r.PlanRequests[len(r.PlanRequests)-1]
}

func TestOperationCommandsSendTheirKind(t *testing.T) {
	op := func(kind controllerv1.OperationKind, guest string) *controllerv1.Operation {
		return &controllerv1.Operation{Kind: kind, Guest: guest}
	}
	for command, want := range map[string]*controllerv1.Operation{
		"guests recreate k3s-2":                     op(controllerv1.OperationKind_OPERATION_KIND_RECREATE, "k3s-2"),
		"guests recreate --outdated":                op(controllerv1.OperationKind_OPERATION_KIND_RECREATE_OUTDATED, ""),
		"guests recreate k3s-2 --outdated":          op(controllerv1.OperationKind_OPERATION_KIND_RECREATE_OUTDATED, "k3s-2"),
		"guests delete k3s-2":                       op(controllerv1.OperationKind_OPERATION_KIND_DELETE, "k3s-2"),
		"guests adopt media":                        op(controllerv1.OperationKind_OPERATION_KIND_ADOPT, "media"),
		"guests adopt media --host pve2 --vmid 117": {Kind: controllerv1.OperationKind_OPERATION_KIND_ADOPT, Guest: "media", Host: "pve2", Vmid: 117},
		"guests start k3s-2":                        op(controllerv1.OperationKind_OPERATION_KIND_START, "k3s-2"),
		"guests stop k3s-2":                         op(controllerv1.OperationKind_OPERATION_KIND_STOP, "k3s-2"),
		"guests undo web":                           op(controllerv1.OperationKind_OPERATION_KIND_UNDO, "web"),
		"guests restart k3s-2":                      op(controllerv1.OperationKind_OPERATION_KIND_RESTART, "k3s-2"),
		"k3s join k3s-2":                            op(controllerv1.OperationKind_OPERATION_KIND_JOIN, "k3s-2"),
		"k3s remove k3s-2":                          op(controllerv1.OperationKind_OPERATION_KIND_REMOVE, "k3s-2"),
		"k3s rejoin k3s-2":                          op(controllerv1.OperationKind_OPERATION_KIND_REJOIN, "k3s-2"),
		"k3s defrag":                                op(controllerv1.OperationKind_OPERATION_KIND_DEFRAG, ""),
		"k3s snapshot":                              op(controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, ""),
		"orphans --delete":                          op(controllerv1.OperationKind_OPERATION_KIND_CLEAR_ORPHANS, ""),
	} {
		t.Run(command, func(t *testing.T) {
			r := newRig(t)
			r.Planned = stopPlan()
			r.BeforeSend = func(context.Context, *controllerv1.ApplyResponse) {
				t.Error("it was carried out without being confirmed")
			}
			clitest.Wants(t, r.Run(strings.Fields(command)...), 1, "nothing was done", "--yes")
			clitest.Wants(t, r.Run(append(strings.Fields(command), "-o", "json")...), 1, "nothing was done", "--yes")

			r.BeforeSend = nil
			clitest.Wants(t, r.Run(append(strings.Fields(command), "--yes", "--destroy", "a,b")...), 0, "1 done")
			got := r.lastPlanRequest()
			if diff := cmp.Diff(want, got.GetOperation(), protocmp.Transform()); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
			if len(got.GetSpec()) != 0 {
				t.Errorf("sent the Spec %q, want none", got.GetSpec())
			}
			if diff := cmp.Diff([]string{"a", "b"}, got.GetDestroy()); diff != "" {
				t.Errorf("Destroy (-want +got):\n%s", diff)
			}
		})
	}
}

func TestHostIsDrainedAsRequested(t *testing.T) {
	for command, want := range map[string]*controllerv1.Operation{
		"hosts drain pve2 --yes --migrate --without-quorum": {Kind: controllerv1.OperationKind_OPERATION_KIND_DRAIN, Host: "pve2", Migrate: true, WithoutQuorum: true},
		"hosts undrain pve2 --yes":                          {Kind: controllerv1.OperationKind_OPERATION_KIND_UNDRAIN, Host: "pve2"},
	} {
		t.Run(command, func(t *testing.T) {
			r := newRig(t)
			r.Planned = stopPlan()
			clitest.Wants(t, r.Run(strings.Fields(command)...), 0, "1 done")
			if diff := cmp.Diff(want, r.lastPlanRequest().GetOperation(), protocmp.Transform()); diff != "" {
				t.Errorf("%s: -want +got:\n%s", command, diff)
			}
		})
	}
}

func TestDrainSaysThatItsHostHasTheOnlyController(t *testing.T) {
	r := newRig(t)
	r.Planned, r.Fleet = stopPlan(), mixedStatus()
	const text = "Your only controller runs on pve2"
	if done := r.Run("hosts", "drain", "pve2", "--yes"); strings.Contains(done.Out, text) {
		t.Errorf("it runs elsewhere:\n%s", done.Out)
	}
	r.Fleet.Hosts[1].Address = r.Address
	clitest.Wants(t, r.Run("hosts", "drain", "pve2", "--yes"), 0, text)
}

// The disk is shown in the plan that retains it, in status, and in the plan that restores it.
func TestRetainedDiskIsShownWithItsCost(t *testing.T) {
	r := newRig(t)
	retained := &homelabv1.KeptDisk{
		Guest: "web", Host: "pve1", Vmid: 250, Slot: "scsi0", Storage: "local-lvm", SizeBytes: 20 << 30,
		Until: timestamppb.New(time.Date(2026, 11, 29, 12, 0, 0, 0, time.UTC)),
	}
	keeps := func(s *homelabv1.Step) *homelabv1.Step { s.Kept = retained; return s }
	r.Planned = operationPlan("recreate", step("stop/pve1/web", "asked for by name"), keeps(step("destroy/pve1/web", "", "stop/pve1/web")), step("create/pve1/web", "", "destroy/pve1/web"))
	clitest.Wants(t, r.Run("guests", "recreate", "web"), 1, "the old system disk is retained until 2026-11-29")
	clitest.Wants(t, r.Run("guests", "recreate", "web", "--verbose"), 1, "retain the system disk in VM 250 (20 GiB on local-lvm), destroy VM 201")
	r.Planned = operationPlan("delete", step("stop/pve1/web", "asked for by name"), keeps(step("destroy/pve1/web", "", "stop/pve1/web")))
	clitest.Wants(t, r.Run("guests", "delete", "web"), 1, "destroys VM 201\n", "the old system disk is retained until 2026-11-29")
	r.Planned = operationPlan("undo", step("stop/pve1/web", "its system disk is exchanged"), keeps(step("detach/pve1/web", "", "stop/pve1/web")),
		keeps(step("attach/pve1/web", "its system disk of generation 1 comes back", "detach/pve1/web")), step("start/pve1/web", "", "attach/pve1/web"))
	clitest.Wants(t, r.Run("guests", "undo", "web"), 1, "undo        its system disk of generation 1 comes back", "retain the current system disk in VM 250", "restore\n", "the old system disk from VM 250", "1 guest to roll back to the old system disk.")
	r.Planned = operationPlan("free", keeps(step("free/pve1/web/250", "its old system disk was kept until 2026-11-29")))
	clitest.Wants(t, r.Run("apply"), 1, "free        its old system disk was kept until 2026-11-29", "destroys VM 201")
	r.Fleet.Kept = []*homelabv1.KeptDisk{retained}
	r.OrphanList = &controllerv1.OrphansResponse{Kept: r.Fleet.GetKept()}
	clitest.Wants(t, r.Run("status"), 0, "1 old system disk is retained (20 GiB). For details: hlctl orphans")
	clitest.Wants(t, r.Run("orphans"), 0, "2026-11-29  hlctl help guests undo")
	retained.WaysOut = remediation.ToProtos([]remediation.Fix{remediation.Undo.To("to get it back", "web")})
	clitest.Wants(t, r.Run("orphans"), 0, "web          pve1  250   20 GiB on local-lvm  2026-11-29  hlctl guests undo web")
	retained.WaysOut = remediation.ToProtos([]remediation.Fix{remediation.Apply.To("to create it").Then(remediation.Undo, "web")})
	clitest.Wants(t, r.Run("orphans"), 0, "blocked (see below)", "to create it: hlctl apply")
	clitest.Wants(t, r.Run("status", "-o", "json"), 0, `"storage": "local-lvm",`, `"until": "2026-11-29T12:00:00Z"`)

	r.Fleet.SpecState = &controllerv1.SpecState{Destroyed: true}
	r.Fleet.Guests = []*controllerv1.GuestStatus{{Name: "web"}}
	r.OrphanList.Holders = []*controllerv1.HolderStatus{{Guest: "web", Disks: []*homelabv1.Disk{{}, {}}}, {Guest: "of-another-spec", Disks: []*homelabv1.Disk{{}}}}
	clitest.Wants(t, r.Run("status"), 0, "is destroyed. Retained: 2 data disks and 1 old system disk")
}

func TestApplyAndPlanSendConfirmedNames(t *testing.T) {
	r := newRig(t)
	scenes["by name"](r.Fake)
	for _, command := range []string{"plan", "apply"} {
		r.Run(command, "--destroy", "k3s-2")
		got := r.lastPlanRequest()
		if want := []string{"k3s-2"}; !cmp.Equal(got.GetDestroy(), want) {
			t.Errorf("%s confirmed %q, want %q", command, got.GetDestroy(), want)
		}
		if got.GetOperation() != nil {
			t.Errorf("%s sent the operation %v, want none", command, got.GetOperation())
		}
		if len(got.GetSpec()) == 0 {
			t.Errorf("%s sent no Spec, want one", command)
		}
	}
}

func TestApplyIsNotSentWithoutTheConfirmedName(t *testing.T) {
	r := newRig(t)
	scenes["by name"](r.Fake)
	r.Planned.ByName = []string{"k3s-2", "media"}
	r.BeforeSend = func(context.Context, *controllerv1.ApplyResponse) { t.Error("apply was called") }
	clitest.Wants(t, r.Run("apply", "--yes"), 1, "the destruction of k3s-2 and media must be confirmed by name", "--yes --destroy k3s-2,media")
	clitest.Wants(t, r.Run("apply", "--yes", "--destroy", "k3s-2"), 1, "the destruction of media must be confirmed by name")
	typed := func(text string) clitest.Result {
		return r.RunWith(t.Context(), strings.NewReader(text), func(a *command.Env) { a.InIsTerm = true }, "apply")
	}
	clitest.Wants(t, typed("k3s-2\nk3s-2\n"), 1, `nothing was done: "k3s-2" is not media`)
	clitest.Wants(t, typed("k3s-2\n"), 1, "cancelled, nothing was done")
	clitest.Wants(t, typed("yes\n"), 1, `nothing was done: "yes" is not k3s-2`)
	r.BeforeSend = nil
	clitest.Wants(t, typed("k3s-2\nmedia\n"), 3, "recreated and joined")
}

func TestNamesAreAskedAgainForAnotherPlan(t *testing.T) {
	r := newRig(t)
	scenes["by name"](r.Fake)
	other := planConfirmedByName(recreationPlan())
	other.Digest = "another"
	r.ChangedPlans = []*homelabv1.Plan{other}
	got := r.RunWith(t.Context(), strings.NewReader("k3s-2\n\n"), func(a *command.Env) { a.InIsTerm = true }, "apply")
	clitest.Wants(t, got, 1, "Something changed since the plan was made", "cancelled, nothing was done")
}

func TestYesPlansAgainOnce(t *testing.T) {
	r := newRig(t)
	one := recreationPlan()
	two := recreationPlan()
	three := recreationPlan()
	two.Digest = "second"
	three.Digest = "third"
	r.Planned = one
	r.ChangedPlans = []*homelabv1.Plan{two}
	clitest.Wants(t, r.Run("apply", "--yes"), 3, "Something changed since the plan was made", "recreated and joined")
	r.Planned = one
	r.ChangedPlans = []*homelabv1.Plan{two, three}
	clitest.Wants(t, r.Run("apply", "--yes"), 1, "the plan kept changing")
	r.Planned = recentlyUnreachablePlan()
	r.ChangedPlans = []*homelabv1.Plan{two, three}
	clitest.Wants(t, r.Run("apply", "--yes"), 3, "The wait is over, and this is the updated plan", "Something changed since the plan was made", "recreated and joined")
	r.Planned = recentlyUnreachablePlan()
	r.ChangedPlans = []*homelabv1.Plan{two, three, one}
	clitest.Wants(t, r.Run("apply", "--yes"), 1, "the plan kept changing")
}

// If a controller starts a plan that was not confirmed, hlctl cancels the call before it shows the run.
func TestRunThatDestroysMoreIsCancelled(t *testing.T) {
	r := newRig(t)
	r.Planned, r.ChangedPlans, r.SkipsConfirmation = oneHostOffPlan(), []*homelabv1.Plan{recreationPlan()}, true
	left := make(chan struct{})
	r.BeforeSend = func(ctx context.Context, part *controllerv1.ApplyResponse) {
		switch {
		case part.GetPlan() != nil:
			context.AfterFunc(ctx, func() { close(left) }) // possibly before the first event
		case part.GetEvent().GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
			<-ctx.Done()
		}
	}
	clitest.Wants(t, r.Run("apply", "--yes"), 1, "destroys more than you confirmed (affects k3s-2)")
	<-left
}

func TestDestroysMore(t *testing.T) {
	destroy := func(host, guest string, vmid int32) *homelabv1.Step {
		s := step("destroy/"+host+"/"+guest, "stopped")
		s.Vmid = vmid
		return s
	}
	withVolumes := func(volids ...string) *homelabv1.Plan {
		s := destroy("pve1", "a", 201)
		s.Loss = &homelabv1.Loss{}
		for _, volid := range volids {
			s.Loss.Volumes = append(s.Loss.Volumes, &homelabv1.Volume{Volid: volid})
		}
		return operationPlan("", s)
	}

	forget := destroy("pve1", "gone", 0)
	forget.Destroys = false
	undo := step("rollback/pve1/a", "cut off")
	undo.Vmid = 201
	flagged := &homelabv1.Step{Id: "x", Action: homelabv1.Action_ACTION_CLEAN, Guest: "b", Host: "pve1", Vmid: 202, Destroys: true}
	waiting := &homelabv1.Plan{Notes: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_WAITING, "a", "pve1", "silent")}}

	for name, c := range map[string]struct {
		shown, now *homelabv1.Plan
		want       string
	}{
		"nothing":                 {operationPlan(""), operationPlan(""), ""},
		"the same":                {operationPlan("", destroy("pve1", "a", 201)), operationPlan("", destroy("pve1", "a", 201)), ""},
		"less":                    {operationPlan("", destroy("pve1", "a", 201)), operationPlan(""), ""},
		"the rest of the same VM": {operationPlan("", destroy("pve1", "a", 201)), operationPlan("", undo), ""},
		"one more volume":         {withVolumes("tank:vm-201-disk-0"), withVolumes("tank:vm-201-disk-0", "tank:vm-201-disk-1"), "a"},
		"one more":                {operationPlan("", destroy("pve1", "a", 201)), operationPlan("", destroy("pve1", "a", 201), destroy("pve1", "b", 202)), "b"},
		"another instead":         {operationPlan("", destroy("pve1", "a", 201)), operationPlan("", destroy("pve1", "b", 202)), "b"},
		"another VM of the guest": {operationPlan("", destroy("pve1", "a", 201)), operationPlan("", destroy("pve1", "a", 301)), "a"},
		"on another host":         {operationPlan("", destroy("pve1", "a", 201)), operationPlan("", destroy("pve2", "a", 201)), "a"},
		"any step that destroys":  {operationPlan(""), operationPlan("", flagged), "b"},
		"what a wait announced":   {waiting, operationPlan("", destroy("pve1", "a", 201)), ""},
		"what no wait announced":  {waiting, operationPlan("", destroy("pve1", "a", 201), destroy("pve1", "b", 202)), "b"},
		"what is only forgotten":  {operationPlan(""), operationPlan("", forget), ""},
		"what somebody works on":  {&homelabv1.Plan{Notes: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_BUSY, "a", "pve1", "in flight")}}, operationPlan("", destroy("pve1", "a", 201)), ""},
		"what is only skipped":    {&homelabv1.Plan{Notes: []*homelabv1.Note{unreachableNote("a", "pve1")}}, operationPlan("", destroy("pve1", "a", 201)), "a"},
		"two":                     {operationPlan(""), operationPlan("", destroy("pve1", "b", 202), destroy("pve1", "a", 201)), "a and b"},
	} {
		if got := show.DestroysMore(c.shown, c.now); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestRestartsCanBeDeferred(t *testing.T) {
	r := newRig(t)
	r.Planned = settingsChangePlan()
	clitest.Wants(t, r.Run("plan", "--no-restart"), 2, "hlctl apply -f homelab.yaml --no-restart")
	clitest.Wants(t, r.Run("apply", "--yes", "--no-restart"), 0, "4 done")
	if !r.lastPlanRequest().GetNoRestart() {
		t.Errorf("planned %v, want NoRestart", r.lastPlanRequest())
	}
	if !r.Applied.GetNoRestart() {
		t.Errorf("applied %v, want NoRestart", r.Applied)
	}

	clitest.Wants(t, r.Run("plan"), 0, "nothing to do")
	if r.lastPlanRequest().GetNoRestart() {
		t.Error("it is asked for without the flag")
	}
}

func TestEveryActionHasWords(t *testing.T) {
	for number, name := range homelabv1.Action_name {
		act := homelabv1.Action(number)
		if act == homelabv1.Action_ACTION_UNSPECIFIED {
			continue
		}
		if word := action.Name(act); len(word) > 11 {
			t.Errorf("%s: name = %q, want at most 11 characters", name, word)
		}
		if phase := action.Of(act).ColumnPhase(); len(phase) > show.PhaseWidth {
			t.Errorf("%s: phase = %q, want at most %d characters", name, phase, show.PhaseWidth)
		}

		effect := words.OfSteps([]*homelabv1.Step{{Action: act}})
		if effect == nil {
			t.Fatalf("%s has no effect, want one", name)
		}
		if effect.Mark == "" || effect.PastTense == "" {
			t.Errorf("%s: effect = %+v, want Mark and Did set", name, effect)
		}
		if len(effect.Word) > 11 {
			t.Errorf("%s: word = %q, want at most 11 characters", name, effect.Word)
		}
	}

	for number, name := range homelabv1.NoteKind_name {
		kind := homelabv1.NoteKind(number)
		if kind == homelabv1.NoteKind_NOTE_KIND_UNSPECIFIED || kind == homelabv1.NoteKind_NOTE_KIND_UNCHANGED {
			continue
		}
		if outline.NoteStyles[kind].Word == "" {
			t.Errorf("%s has no word", name)
		}
	}
}

func TestEffectOfAGuestsSteps(t *testing.T) {
	for _, c := range []struct{ verbs, word, did string }{
		{"destroy create start boot", "recreate", "recreated"},
		{"snapshot save drain stop leave destroy create start boot join soak", "recreate", "recreated and joined"},
		{"stop destroy", "delete", "deleted"},
		{"snapshot drain stop leave detach destroy", "delete", "deleted"},
		{"rollback create start boot", "roll back", "created"},
		{"rollback", "roll back", "rolled back"},
		{"fetch create start boot init", "create", "created, new cluster"},
		{"create start boot join verify", "create", "created and joined"},
		{"leave create start boot join", "create", "created and joined"},
		{"drain halt leave clean", "leave", "left the cluster"},
		{"leave", "leave", "left the cluster"},
		{"drain halt leave clean join", "rejoin", "rejoined"},
		{"clean join", "join", "k3s state removed and joined"},
		{"join verify", "join", "joined"},
		{"stop start boot", "restart", "restarted"},
		{"stop start boot join", "restart", "restarted and joined"},
		{"stop", "stop", "stopped"},
		{"reset boot join", "reset", "reset and joined"},
		{"resume boot", "resume", "resumed"},
		{"adopt", "adopt", "adopted"},
		{"snapshot", "snapshot", "snapshot taken"},
		{"attach start boot", "start", "started"},
		{"attach", "attach", "data disks attached"},
		{"change", "change", "changed"},
		{"change start boot join", "start", "changed, started and joined"},
		{"change stop start boot", "restart", "changed and restarted"},
	} {
		g := &show.Progress{Guest: "a"}
		for verb := range strings.FieldsSeq(c.verbs) {
			s := step(verb+"/pve1/a", "")
			g.Steps = append(g.Steps, s)
			if s.GetAction() != homelabv1.Action_ACTION_FETCH {
				g.Done = append(g.Done, s.GetAction())
			}
		}

		if got := words.OfSteps(g.Steps).Word; got != c.word {
			t.Errorf("%s: %s, want %s", c.verbs, got, c.word)
		}
		if got := g.Effects(); got != c.did {
			t.Errorf("%s: %s, want %s", c.verbs, got, c.did)
		}
	}
}

// A snapshot step may have no guest, and a step may destroy an empty placeholder VM.
func TestStepsWithoutAGuest(t *testing.T) {
	r := newRig(t)
	r.Planned = snapshotPlan()
	r.Planned.Steps[0].Guest = ""
	clitest.Wants(t, r.Run("k3s", "snapshot", "--yes"), 0, "pve1\n  + snapshot    asked for", "1 snapshot to take.", "etcd  snapshot taken  0:02")

	placeholder := step("destroy/pve3/k3s-3", "it holds nothing")
	placeholder.Vmid = 9003
	placeholder.HolderVmid = 9003
	r.Planned = operationPlan("holder", placeholder)
	got := r.Run("orphans", "--delete")
	clitest.Wants(t, got, 1, "destroys the empty placeholder VM 9003")
	if strings.Contains(got.Out, "system disk") {
		t.Errorf("a holder has none:\n%s", got.Out)
	}
}

// A guest that is gone is forgotten, and nothing is destroyed.
func TestDeletionOfAMissingGuest(t *testing.T) {
	r := newRig(t)
	s := step("destroy/pve2/k3s-2", "there is no VM of it; what is remembered of it is forgotten")
	s.Destroys = false
	r.Planned = planConfirmedByName(operationPlan("gone", s))
	got := r.Run("guests", "delete", "k3s-2", "--yes", "--destroy", "k3s-2")
	clitest.Wants(t, got, 0, "! delete      there is no VM of it", "k3s-2  deleted")
	if strings.Contains(got.Out, "destroys") {
		t.Errorf("nothing is destroyed:\n%s", got.Out)
	}
}

func TestOperationWithoutStepsSaysWhy(t *testing.T) {
	r := newRig(t)
	r.Planned = &homelabv1.Plan{Digest: "x", Notes: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_INFO, "k3s-2", "pve2", "it runs already")}}
	got := r.Run("guests", "start", "k3s-2")
	clitest.Wants(t, got, 0, "k3s-2: it runs already\nNothing to do.")
	if strings.Contains(got.Out, "healthy") {
		t.Errorf("nobody said so:\n%s", got.Out)
	}
}

// A plan without steps is not shown before it is carried out.
func TestApplyWithoutStepsShowsNotes(t *testing.T) {
	const drift, told = "differs from the Spec: memory 4 GiB, wanted 5 GiB", "k3s-2: differs from the Spec: memory 4 GiB, wanted 5 GiB\n"
	r := newRig(t)
	r.Planned = healthyPlan()
	r.Planned.Notes = append(r.Planned.Notes, note(homelabv1.NoteKind_NOTE_KIND_INFO, "k3s-2", "pve2", drift))
	clitest.Wants(t, r.Run("apply", "--yes"), 0, told+"All 5 guests healthy, nothing to do.")

	r.Planned.Notes = append(r.Planned.Notes, unreachableNote("k3s-6", "pve6"))
	clitest.Wants(t, r.Run("apply", "--yes"), 3, told+"k3s-6  skipped")

	// A plan with steps has already shown its notes.
	r.Planned = oneHostOffPlan()
	r.Planned.Notes = append(r.Planned.Notes, note(homelabv1.NoteKind_NOTE_KIND_INFO, "k3s-2", "pve2", drift))
	got := r.Run("apply", "--yes")
	clitest.Wants(t, got, 3, drift)
	if strings.Count(got.Out, drift) != 1 {
		t.Errorf("said twice:\n%s", got.Out)
	}
}

func TestQuorumText(t *testing.T) {
	for _, c := range []struct {
		voters, healthy, quorum, left int32
		want                          string
	}{
		{voters: 0, healthy: 0, quorum: 0, left: 0, want: "The state of the etcd quorum is unknown."},
		{voters: 1, healthy: 1, quorum: 1, left: 0, want: "etcd: 1 member, 1 healthy, 1 needed for quorum. The cluster is not highly available."},
		{
			voters: 2, healthy: 2, quorum: 2, left: 0,
			want: "etcd: 2 members, 2 healthy, 2 needed for quorum. Kubernetes will be down if one more server fails.",
		},
		{
			voters: 3, healthy: 3, quorum: 2, left: 1,
			want: "etcd: 3 members, 3 healthy, 2 needed for quorum. 1 server can fail.",
		},
		{
			voters: 5, healthy: 5, quorum: 3, left: 2,
			want: "etcd: 5 members, 5 healthy, 3 needed for quorum. 2 servers can fail.",
		},
		{
			voters: 5, healthy: 1, quorum: 3, left: -2,
			want: "etcd: 5 members, 1 healthy, 3 needed for quorum. The quorum is lost, so Kubernetes is down until 2 more are healthy.",
		},
	} {
		got := quorumText(&controllerv1.ClusterStatus{Voters: c.voters, HealthyVoters: c.healthy, Quorum: c.quorum, MayFail: c.left})
		if got != c.want {
			t.Errorf("%d of %d: %q\nwant %q", c.healthy, c.voters, got, c.want)
		}
	}
}

func TestStatusShowsAPause(t *testing.T) {
	r := newRig(t)
	scenes["sick"](r.Fake)
	r.Fleet = proto.CloneOf(r.Fleet)
	clitest.Wants(t, r.Run("pause"), 0, "Paused: by admin@laptop since 14:02", "hlctl resume")
	clitest.Wants(t, r.Run("status"), 0, "- All changes are paused: by admin@laptop since 14:02", "to allow changes again: hlctl resume")
	clitest.Wants(t, r.Run("resume"), 0, "Changes go on.")
	if got := r.Run("status"); strings.Contains(got.Out, "paused") {
		t.Errorf("it is still said:\n%s", got.Out)
	}
}

func TestUnreachableAPIExitsWithThree(t *testing.T) {
	r := newRig(t)
	scenes["api silent"](r.Fake)
	for _, command := range []string{"k3s status", "k3s members", "k3s status -o json"} {
		clitest.Wants(t, r.Run(strings.Fields(command)...), 3, "the k3s API does not respond (no server could be asked)")
	}
	clitest.Wants(t, r.Run("status"), 0, "! Kubernetes does not respond: no server could be asked")
}
