package plan_test

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Once no new faults occur, a user who repeats apply and runs the fixes in its notes gets a healthy fleet. Only a cluster with
// too many ruined servers, or with only two servers, needs more. No note asks the user to wait when waiting does not help.
func TestFixesInNotesLeadToHealthyFleet(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		u := drawTroubledUser(t)
		u.clearExternalFaults()

		for range 30 {
			p := u.applyUntilStuck()
			left := openNotes(p)
			fixes := fixesOf(p)
			if len(left)+len(p.GetSteps()) == 0 || (u.QuorumIsRuined() && u.isBeyondRepair(fixes...)) {
				return
			}
			if i := slices.IndexFunc(left, asksToWait); i >= 0 {
				u.fail("time does not end this: "+left[i].GetText(), p)
			}

			if u.followNotes(p) {
				continue
			}
			if !u.isBeyondRepair(fixes...) && !u.failsInRuinedGuest(p) {
				u.fail("no command is left to type", p)
			}
			return
		}
		u.fail("the commands lead in a circle", u.Plan())
	})
}

// drawTroubledUser draws a user whose fleet has had random faults and requests.
func drawTroubledUser(t *rapid.T) *user {
	u := &user{World: drawFleet(t), t: t, typed: map[string]int{}}
	for range rapid.IntRange(1, 3).Draw(t, "rounds") {
		for range rapid.IntRange(1, 3).Draw(t, "troubles") {
			u.injectFault()
		}
		if rapid.Bool().Draw(t, "applies") {
			apply(t, u.World, rapid.IntRange(0, 1).Draw(t, "luck"))
		}
	}
	return u
}

// clearExternalFaults clears the faults that only a user can repair.
func (u *user) clearExternalFaults() {
	clearFaults(u.World)
	clearMaintenanceFaults(u.World)
	clear(u.typed)              // what was refused may work now
	for _, h := range u.Hosts { // somebody else's VM may have taken a guest's VMID
		maps.DeleteFunc(h.VMs, func(_ int32, vm *plantest.VM) bool { return vm.Name == "web" })
	}
}

// isBeyondRepair reports whether one of the fixes rightly asks for what the model lacks: a snapshot for a cluster with too many
// ruined servers, or a third server.
func (u *user) isBeyondRepair(fixes ...remediation.Fix) bool {
	voters, _, _ := u.Quorum()
	return slices.ContainsFunc(fixes, func(w remediation.Fix) bool {
		restores := w.Command == remediation.Snapshots
		addsServer := w.Kind == remediation.KindEdit && w.Key == "guests"
		return (restores && u.QuorumIsRuined()) || (addsServer && voters == 2)
	})
}

func fixesOf(p *homelabv1.Plan) (fixes []remediation.Fix) {
	for _, n := range p.GetNotes() {
		fixes = append(fixes, remediation.FromProtos(n.GetWaysOut())...)
	}
	return fixes
}

func asksToWait(n *homelabv1.Note) bool {
	waits := slices.ContainsFunc(n.GetWaysOut(), func(w *homelabv1.WayOut) bool { return w.GetKind() == remediation.KindWait })
	return waits || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_BUSY
}

// openNotes returns the notes that make a run partial.
func openNotes(p *homelabv1.Plan) []*homelabv1.Note {
	return xslices.Without(p.GetNotes(), func(n *homelabv1.Note) bool {
		return slices.Contains([]homelabv1.NoteKind{homelabv1.NoteKind_NOTE_KIND_UNCHANGED, homelabv1.NoteKind_NOTE_KIND_INFO, homelabv1.NoteKind_NOTE_KIND_WARNING}, n.GetKind())
	})
}

// user simulates a user who acts only on homelab's output.
type user struct {
	*plantest.World
	t     *rapid.T
	typed map[string]int // how often each fix was applied
	story []string
	// refusal is the plan of the last advised command that did nothing.
	refusal *homelabv1.Plan
}

func (u *user) fail(why string, p *homelabv1.Plan) {
	u.t.Fatalf("%s\nafter: %s\nthe last refusal:\n%s\nthe plan:\n%s", why, strings.Join(u.story, "; "), renderProse(u.refusal), renderProse(p))
}

// failsInRuinedGuest reports whether p has a step that must fail because of what is on a guest's disk. The error of that
// step names the cause.
func (u *user) failsInRuinedGuest(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool {
		vm := u.Hosts[s.GetHost()].VMs[s.GetVmid()]
		return vm != nil && vm.K3sRuined && s.GetAction() == homelabv1.Action_ACTION_JOIN && !u.Records[s.GetGuest()].Joined
	})
}

// injectFault injects one random fault, or one user request that coincides with the faults.
func (u *user) injectFault() {
	g := u.Spec.Guests[rapid.SampledFrom(u.Spec.GuestNames()).Draw(u.t, "guest")]
	vm := (&userFleet{World: u.World}).vm(g.Name)
	kind := rapid.SampledFrom([]string{
		"breaks", "breaks", "hangs", "ruined", "k3s ruined", "stopped on purpose", "claims", "cpus", "upgrade", "new server", "role",
		"fails verify", "k3s.verify fails", "needs a reboot",
	}).Draw(u.t, "trouble")
	u.story = append(u.story, kind+" "+g.Name)

	switch {
	case kind == "breaks":
		injectFault(u.t, u.World)
	case kind == "upgrade":
		u.Spec.K3s.Version = "v1.35.1+k3s1"
	case kind == "k3s.verify fails":
		u.Spec.K3s.Verify, u.ClusterFailsFrom = commands, rapid.IntRange(1, 2).Draw(u.t, "from")
		g.CPUs++
	case kind == "cpus":
		g.CPUs++
	case kind == "new server" && g.K3s == nil:
		g.K3s = &spec.K3sNode{Role: spec.RoleServer}
	case kind == "role" && g.IsServer() && g.Name != firstServer(u.World):
		g.K3s = &spec.K3sNode{Role: spec.RoleAgent}
	case vm == nil || vm.Guest != g.Name || vm.Power != homelabv1.Power_POWER_RUNNING:
	case kind == "fails verify":
		g.Verify = commands
		vm.FailsVerify = true
		u.RunOperation(assess.Operation{Kind: assess.OpRestart, Guest: g.Name})
	case kind == "needs a reboot":
		vm.NeedsReboot = true
	case kind == "hangs":
		vm.Unreachable = true
	case kind == "ruined":
		vm.Unreachable = true
		vm.Ruined = true
	case kind == "k3s ruined" && vm.Data:
		vm.Active = false
		vm.K3sRuined = true
	case kind == "stopped on purpose":
		u.RunOperation(assess.Operation{Kind: assess.OpStop, Guest: g.Name})
	case kind == "claims" && vm.Data:
		vm.Claims = []string{"home/photos"}
	}
}

// applyUntilStuck applies and waits, until the plan has had the same steps for over an hour.
func (u *user) applyUntilStuck() *homelabv1.Plan {
	var last string
	for same, applies := 0, 0; ; applies++ {
		u.PassTime(20 * time.Minute)
		p := u.Plan()
		same++
		if p.GetDigest() != last {
			same = 0
			last = p.GetDigest()
		}
		switch {
		case same == 4 || len(p.GetSteps())+len(openNotes(p)) == 0:
			return p
		case applies > 60:
			u.fail("apply never comes to rest", p)
		}
		u.Apply(p, alwaysSucceed)
	}
}

// maxFixAttempts is how often the user tries the same fix.
const maxFixAttempts = 3

// followNotes applies the least used fix in a plan's notes. It reports whether there was a fix.
func (u *user) followNotes(p *homelabv1.Plan) bool {
	var best remediation.Fix
	for _, w := range fixesOf(p) {
		plainApply := w.Command == remediation.Apply && len(w.Args) == 0
		if u.canApplyFix(w) && !plainApply && (!best.Exists() || u.typed[w.String()] < u.typed[best.String()]) {
			best = w
		}
	}
	u.typed[best.String()]++
	if !best.Exists() || u.typed[best.String()] > maxFixAttempts {
		return false
	}
	for w := &best; w != nil; w = w.Next {
		u.story = append(u.story, cmp.Or(w.Line(), w.Purpose))
		if p := u.applyFirstStep(*w); p != nil && len(p.GetSteps()) == 0 && w.Command != remediation.Apply {
			u.refusal = p
			u.followNotes(p)
		}
	}
	return true
}

// canApplyFix reports whether the model can simulate the first step of a fix.
func (u *user) canApplyFix(w remediation.Fix) bool {
	_, planned := plan.DesiredFor(u.Desired(), w)
	known := w.Command == remediation.Resume || slices.Contains(w.Args, "uncordon") || (w.Key == "k3s.version" && w.Value != "")
	return (planned && w.Command != remediation.NewCluster) || known
}

// applyFix runs all steps of a fix, and reports whether the model can simulate them. A wait counts while time may still solve a problem.
func (u *user) applyFix(w remediation.Fix) bool {
	if w.Kind == remediation.KindWait {
		u.PassTime(max(w.Until.Sub(u.Now), 0))
		u.typed[w.Because]++
		return !w.Until.IsZero() || u.typed[w.Because] <= maxFixAttempts
	}
	if !u.canApplyFix(w) {
		return false
	}
	for next := &w; next != nil; next = next.Next {
		u.applyFirstStep(*next)
	}
	return true
}

// applyFirstStep runs the first step of a fix, and returns the plan of that step, if any.
func (u *user) applyFirstStep(w remediation.Fix) *homelabv1.Plan {
	want, planned := plan.DesiredFor(u.Desired(), w)
	switch destroyed := w.Flag("--destroy"); {
	case w.Command == remediation.Resume:
		r := u.Records[w.Args[0]]
		r.Failures = 0
		r.Attempts = nil
		u.Records[w.Args[0]] = r
	case slices.Contains(w.Args, "uncordon"):
		u.Nodes[w.Args[len(w.Args)-1]].Cordoned = false
	case w.Key == "k3s.version":
		u.Spec.K3s.Version = w.Value
	case !planned:
	case want.Operation != nil:
		p, _ := u.RunOperation(*want.Operation)
		return p
	case len(destroyed) > 0:
		return u.ApplyWithDestroy(destroyed[0])
	default:
		p := u.Plan()
		if i := slices.IndexFunc(p.GetNotes(), func(n *homelabv1.Note) bool { return n.GetUntil() != nil }); i >= 0 { // the run waits for that
			u.ObserveFor(p.GetNotes()[i].GetUntil().AsTime().Sub(u.Now))
			p = u.Plan()
		}
		u.Apply(p, alwaysSucceed)
		return p
	}
	return nil
}
