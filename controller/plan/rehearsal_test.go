package plan_test

import (
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/status"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/test/expect"
)

func readStory(t *testing.T, name string) *story {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/" + name + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	return parseStory(t, archive)
}

func TestRehearsalDoesNotWaitForAHostThatHasJustBooted(t *testing.T) {
	s := readStory(t, "op-restore")
	s.seen.Hosts["pve1"].Observation.UptimeSeconds = 30

	if got := plan.RehearseRestore(assess.Of(s.want, s.seen, s.now), s.seen, s.want.Operation.Snapshot); len(got) > 0 {
		t.Errorf("obstacles = %v, want none", got)
	}
}

func TestRehearsalOnlyRemarksOnWhatTheUserHasChosen(t *testing.T) {
	switchedOff := readStory(t, "op-restore")
	switchedOff.want.Spec.K3s.Snapshots.Every = 0

	for want, s := range map[string]*story{
		"k3s.existing":          readStory(t, "existing-cluster"),
		"without embedded etcd": readStory(t, "sqlite-defrag"),
		"to restore yet":        readStory(t, "op-restore"),
		"switched off":          switchedOff,
	} {
		s.want.Operation = nil
		facts := status.Facts{Now: s.now, Busy: func(string) bool { return false }, Specs: []status.Spec{{Assessed: assess.Of(s.want, s.seen, s.now), Seen: s.seen}}}
		remarks := problem.OfRestores(status.Of(facts), nil)
		if len(remarks) != 1 {
			t.Fatalf("%s: remarks = %v, want one", want, remarks)
		}
		expect.Contains(t, remarks[0].Title, want)
		expect.Equal(t, "severity", remarks[0].Severity, problem.Info)
	}
}

func TestClusterIsNotLostWhileUnmanagedServersMayRun(t *testing.T) {
	s := readStory(t, "op-restore-beside-unmanaged-servers")
	for _, h := range s.seen.Hosts {
		h.Observation.Vms = nil
		clear(h.Probes)
	}
	expect.Equal(t, "reason for the loss", assess.Of(s.want, s.seen, s.now).Cluster.Lost, "")

	s.want.Unmanaged = nil
	if assess.Of(s.want, s.seen, s.now).Cluster.Lost == "" {
		t.Error("the cluster is not lost without those servers, want it lost")
	}
}

func TestLostGuestReturnsInTheMemoryThatItHad(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*plantest.World)
		fits   bool
	}{
		"other programs have filled the host": {func(*plantest.World) {}, true},
		"the Spec asks for more now":          {func(w *plantest.World) { w.Spec.Guests["server-1"].Memory.Bytes += 1 << 30 }, false},
		"the host has less memory now":        {func(w *plantest.World) { w.Hosts["pve1"].MemoryBytes = 5 << 30 }, false},
	} {
		w := applyFirstPlan(t, newQuickStart(t, 1))
		h := w.Hosts["pve1"]
		h.VMs[150] = &plantest.VM{VMID: 150, Name: "other", Power: homelabv1.Power_POWER_RUNNING, Memory: h.MemoryBytes - 5<<30}
		tc.change(w)
		snap := newestSnapshot(w)

		obstacles := plan.RehearseRestore(assess.Of(w.Desired(), w.Observed(), w.Now), w.Observed(), snap)
		expect.Equal(t, name+": the rehearsal passes", len(obstacles) == 0, tc.fits)

		loseVM(w, "server-1")
		p := w.PlanWith(func(want *assess.Desired) {
			want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: snap}
			want.Destroy = map[string]bool{"server-1": true}
		})
		expect.Equal(t, name+": the restore is planned", p.GetForgetsCluster(), tc.fits)
	}
}
