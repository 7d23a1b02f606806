package plan_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// drawAnyWorld draws a world of any of the other tests, and then changes what those leave alone.
func drawAnyWorld(t *rapid.T) *plantest.World {
	var w *plantest.World
	switch rapid.IntRange(0, 4).Draw(t, "kind of world") {
	case 4:
		w = drawFleetOn(t, rapid.IntRange(1, 3).Draw(t, "hosts"))
	case 0:
		w = drawWorld(t, true)
	case 1:
		w = drawFleet(t)
		injectFault(t, w)
		apply(t, w, 1)
	case 2:
		written := drawEditableFleet(t)
		for range rapid.IntRange(1, 4).Draw(t, "changes") {
			written.edit()
		}
		w = written.World
		if rapid.Bool().Draw(t, "applied") {
			apply(t, w, 1)
		}
	default:
		p := &userFleet{World: drawFleet(t), t: t}
		for range rapid.IntRange(0, 3).Draw(t, "events") {
			p.doRandomEvent()
		}
		w = p.World
	}

	if rapid.Bool().Draw(t, "upkeep") {
		drawVerify(t, w)
		drawUpdates(t, w)
	}
	for range rapid.IntRange(0, 2).Draw(t, "faults") {
		injectFault(t, w)
	}
	w.ObserveFor(rapid.SampledFrom([]time.Duration{0, 2 * time.Minute, 11 * time.Minute}).Draw(t, "watched"))
	return w
}

// drawEdits changes the Spec and the records in ways that the model cannot carry out, but the planner must handle.
func drawEdits(t *rapid.T, want *assess.Desired, now time.Time) {
	sp := *want.Spec
	sp.Guests, want.Guests, want.Spec = maps.Clone(sp.Guests), maps.Clone(want.Guests), &sp

	for range rapid.IntRange(0, 3).Draw(t, "edits") {
		name := rapid.SampledFrom(sp.GuestNames()).Draw(t, "guest")
		g := *sp.Guests[name]
		r := want.Guests[name]
		sp.Guests[name] = &g

		switch kind := rapid.IntRange(0, 12).Draw(t, "edit"); {
		case kind == 0 && sp.K3s != nil:
			cluster := *sp.K3s
			cluster.Version, sp.K3s = "v1.35.9+k3s1", &cluster
		case kind == 1 && g.K3s != nil:
			g.K3s = &spec.K3sNode{Role: g.K3s.Role, Name: g.K3s.Name, Labels: map[string]string{"node-role.kubernetes.io/storage": "true"}}
		case kind == 2:
			want.Drained = map[string]records.Drain{g.Host: {At: now.Add(-time.Hour), Guests: sp.GuestNames(), Ended: rapid.Bool().Draw(t, "ended")}}
		case kind == 3:
			g.Host = rapid.SampledFrom(sp.HostNames()).Draw(t, "host")
		case kind == 4:
			delete(sp.Guests, name)
			g.Name, g.Was, sp.Guests[name+"x"] = name+"x", name, &g
		case kind == 5:
			g.CPUs++
		case r.Name == "":
		case kind == 6:
			r.BackAt = now.Add(-time.Second)
		case kind == 7:
			r.Recreating = true
		case kind == 8:
			r.ImageSHA256 = strings.Repeat("cd", 32)
		case kind == 9:
			r.Updating = true
		case kind == 10:
			r.Unverified = true
			r.ClusterUnverified = true
		case kind == 11:
			r.Unverified = true
			r.VerifyFailure = "exit 1"
		case kind == 12:
			r.ClusterVerifyFailure = "exit 1"
		}

		if r.Name != "" {
			want.Guests[name] = r
		}
	}
}

var operationKinds = []assess.OperationKind{
	assess.OpRecreate, assess.OpDelete, assess.OpAdopt, assess.OpStart, assess.OpStop, assess.OpRestart, assess.OpJoin, assess.OpRemove, assess.OpRejoin,
	assess.OpUndo, assess.OpSnapshot, assess.OpClearOrphans, assess.OpFetchImages, assess.OpPruneImages, assess.OpRestore, assess.OpRecreateOutdated,
	assess.OpUpgrade, assess.OpDrain, assess.OpUndrain, assess.OpDestroy, assess.OpForgetCluster, assess.OpDefrag, assess.OpFree, assess.OpSnippets,
	assess.OpUpdate, assess.OpDownload, assess.OpHostUpdate, assess.OpHealthCheck,
}

// drawRequest draws an apply, a run of heal or an operation, with any flags.
func drawRequest(t *rapid.T, want *assess.Desired, now time.Time) {
	guest := rapid.SampledFrom(slices.Concat(want.Spec.GuestNames(), slices.Sorted(maps.Keys(want.Guests))))
	flag := func(name string) bool { return rapid.IntRange(0, 3).Draw(t, name) == 3 }

	want.Operation = nil
	want.HealOnly = false
	want.NoRestart = false
	want.Destroy = nil
	if flag("--destroy") {
		want.Destroy = map[string]bool{guest.Draw(t, "named"): true}
		want.IgnoreBudgets = want.Destroy
	}

	if rapid.Bool().Draw(t, "apply") {
		want.HealOnly = flag("heal")
		if !want.HealOnly {
			want.NoRestart = flag("--no-restart")
		}
		return
	}

	op := &assess.Operation{Kind: rapid.SampledFrom(operationKinds).Draw(t, "operation")}
	switch op.Kind {
	case assess.OpDrain, assess.OpUndrain:
		op.Host, op.Migrate, op.WithoutQuorum = rapid.SampledFrom(want.Spec.HostNames()).Draw(t, "host"), rapid.Bool().Draw(t, "--migrate"), flag("--without-quorum")
	case assess.OpStart, assess.OpStop, assess.OpRestart:
		op.Everyone = op.Kind != assess.OpRestart && flag("--all")
		if !op.Everyone {
			op.Guests = rapid.SliceOfNDistinct(guest, 1, len(want.Spec.Guests), rapid.ID).Draw(t, "guests")
		}
	case assess.OpUpdate, assess.OpDownload, assess.OpHostUpdate, assess.OpHealthCheck:
		drawStage(t, want, op, now)
	case assess.OpRestore:
		op.Snapshot = &homelabv1.Snapshot{Name: "daily", At: timestamppb.New(now.Add(-time.Hour))}
	case assess.OpFree:
		op.VMID = rapid.Int32Range(200, 210).Draw(t, "vmid")
	case assess.OpDestroy:
		op.All = flag("--all")
		op.DataDisks = op.All || flag("--data-disks")
	case assess.OpRecreateOutdated:
	default:
		op.Guest, op.Newest = guest.Draw(t, "guest"), flag("--newest")
	}
	want.Operation = op
}

// drawStage completes a stage of an update or a reboot.
func drawStage(t *rapid.T, want *assess.Desired, op *assess.Operation, now time.Time) {
	host := rapid.SampledFrom(want.Spec.HostNames()).Draw(t, "host")
	op.Guests = want.Spec.GuestNames()
	op.Everyone = true
	op.Maintenance = &assess.MaintenanceStage{Hosts: []string{host}}
	switch op.Kind {
	case assess.OpUpdate:
		want.NoRestart = rapid.Bool().Draw(t, "--no-restart")
		if !want.NoRestart && rapid.Bool().Draw(t, "window") {
			op.Maintenance.WindowCloses = now.Add(time.Hour)
		}
	case assess.OpHostUpdate, assess.OpHealthCheck:
		op.Host = host
		op.Guests = xslices.Filter(op.Guests, func(name string) bool { return want.Guests[name].Host == host })
		if op.Kind == assess.OpHostUpdate {
			op.Maintenance.Downloaded = true
			op.Maintenance.Reboot = &assess.Reboot{BootID: "boot-0", Begins: true}
		}
	default:
	}
}

// Every request gets a plan in which each guest's steps form one chain, and no two voters are away at once unless a
// person stops them. Nothing runs on a drained host, heal changes no setting, and --no-restart interrupts no healthy guest.
func TestPlansAreOrderedAndFollowRequestPolicy(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/2, func(t *rapid.T) {
		w := drawAnyWorld(t)
		want := w.Desired()
		seen := w.Observed()
		want.Inspection = w.Inspect(true)
		drawEdits(t, &want, w.Now)
		drawRequest(t, &want, w.Now)

		p := plan.Make(want, seen, w.Now)
		state := assess.Of(want, seen, w.Now)
		checkNoCycle(t, p)
		if want.Operation == nil || want.Operation.Is(assess.OpRecreateOutdated, assess.OpUpgrade, assess.OpUndrain, assess.OpUpdate, assess.OpHostUpdate) {
			checkOrder(t, w, p)
		}

		for _, s := range p.GetSteps() {
			if want.HealOnly && (changesSettings(w, p, s) && s.GetThrough() == "" || s.GetTarget() != "") {
				t.Fatalf("heal plans %s:\n%s", s.GetId(), render(p))
			}
			if h := state.Fleet.Hosts[s.GetHost()]; h.Drained && s.GetAction() != homelabv1.Action_ACTION_CHECK {
				t.Fatalf("%s runs on a drained host:\n%s", s.GetId(), render(p))
			}
			restarts := interrupts(s) && s.GetTarget() == "" && s.GetAction() != homelabv1.Action_ACTION_DETACH && s.GetAction() != homelabv1.Action_ACTION_INSTALL
			if g := state.Guest(s.GetGuest()); want.NoRestart && restarts && g.Condition.Health == assess.Healthy && !g.Record.Recreating {
				t.Fatalf("--no-restart plans %s:\n%s", s.GetId(), render(p))
			}
		}
	})
}
