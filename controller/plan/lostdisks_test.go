package plan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/test/expect"
)

// loseVM destroys a guest's VM with all its disks, as qm destroy does.
func loseVM(w *plantest.World, guest string) {
	rec := w.Records[guest]
	delete(w.Hosts[rec.Host].VMs, rec.VMID)
	delete(w.Data, guest)
}

func newestSnapshot(w *plantest.World) *homelabv1.Snapshot {
	return &homelabv1.Snapshot{Name: "newest", At: timestamppb.New(w.Now), K3SVersion: w.Spec.K3s.Version}
}

func TestLostDiskIsReplacedByThePrintedCommand(t *testing.T) {
	for step, lose := range map[string]func(*plantest.World){
		"create/pve1/worker-1": func(w *plantest.World) { loseVM(w, "worker-1") },
		"change/pve1/worker-1": func(w *plantest.World) { w.Nodes["worker-1"].VM.Hardware.DataDisks = nil },
	} {
		w := applyFirstPlan(t, newQuickStart(t, 1))
		lose(w)
		w.ObserveFor(time.Hour)

		refusal := w.Plan()
		expect.None(t, "steps without the name", refusal.GetSteps())
		fixes := remediation.FromProtos(openNotes(refusal)[0].GetWaysOut())
		want, _ := plan.DesiredFor(w.Desired(), fixes[len(fixes)-1])

		p := plan.Make(want, w.Observed(), w.Now)
		expect.Contains(t, render(p), step, "mount/pve1/worker-1", "is replaced by an empty disk")
		expect.Absent(t, render(p), "destroy/", "refused")
	}
}

func TestDiskIsNotReplacedWhileItMayExist(t *testing.T) {
	w := applyFirstPlan(t, newQuickStart(t, 2))
	loseVM(w, "worker-1")
	w.ObserveFor(time.Hour)
	rec := w.Records["worker-1"]
	rec.DataDisks[0].Storage = "old"
	otherHost := map[string]string{"pve1": "pve2", "pve2": "pve1"}[rec.Host]

	type vm = homelabv1.VirtualMachine
	type container = homelabv1.ClusterVmid
	guestVolume := &homelabv1.ContainerConfig{Volumes: []string{fmt.Sprintf("local:%d/vm-%[1]d-disk-1.raw", rec.VMID)}}
	volume := func(slot string, owner int32) []*homelabv1.Volume {
		return []*homelabv1.Volume{{Slot: slot, Volid: fmt.Sprintf("local:%d/vm-%[1]d-disk-1.raw", owner)}}
	}
	yes := plantest.Yes()
	uuid := w.UUID()
	placeholder := assess.PlaceholderName("worker-1")

	for name, c := range map[string]struct {
		active   *homelabv1.Fact
		leftover int32
		host     string
		vm       *vm
		ct       *container
		want     string
	}{
		"nothing":              {active: yes, want: "create/"},
		"inactive storage":     {active: plantest.No("off"), want: "which is not active"},
		"unknown storage":      {active: plantest.Unknown("timeout"), want: "which cannot be checked"},
		"orphaned volume":      {active: yes, leftover: rec.VMID, want: "may be the disk"},
		"copy with the uuid":   {active: yes, host: otherHost, vm: &vm{Readable: yes, Uuid: rec.UUID}, want: "is a copy"},
		"copy with the marker": {active: yes, host: otherHost, vm: &vm{Readable: yes, Uuid: uuid, Mark: w.Mark("worker-1", rec.VMID, rec.UUID, 1)}, want: "is a copy"},
		"copy of a placeholder VM": {
			active: yes, host: rec.Host, vm: &vm{Readable: yes, Uuid: uuid, Mark: w.Mark(placeholder, 701, uuid, 1)}, want: "is a copy",
		},
		"detached in a placeholder VM": {
			active: yes, host: rec.Host, vm: &vm{Readable: yes, Uuid: uuid, Mark: w.Mark(placeholder, 700, uuid, 1), Volumes: volume("unused0", 700)}, want: "(unused0)",
		},
		"attached to another VM": {active: yes, host: rec.Host, vm: &vm{Readable: yes, Volumes: volume("scsi3", rec.VMID)}, want: "(scsi3)"},
		"unreadable VM":          {active: yes, host: rec.Host, vm: &vm{}, want: "cannot be"},
		"restore in progress":    {active: yes, host: otherHost, vm: &vm{Readable: yes, Tasks: []string{"UPID:pve:1:1:1:qmrestore:700:root@pam:"}}, want: "is restoring"},
		"mounted in a container": {active: yes, ct: &container{Node: rec.Host, Container: guestVolume}, want: "container 700"},
		"container elsewhere":    {active: yes, ct: &container{Node: otherHost, Container: guestVolume}, want: "create/"},
	} {
		t.Run(name, func(t *testing.T) {
			seen := w.Observed()
			o := seen.Hosts[rec.Host].Observation
			o.Storages = append([]*homelabv1.Storage{{Name: "old", Active: c.active}}, o.Storages...)
			if c.leftover != 0 {
				o.LeftoverVmids = []int32{c.leftover}
			}
			if c.vm != nil {
				c.vm.Vmid = 700
				c.vm.Power = homelabv1.Power_POWER_STOPPED
				there := seen.Hosts[c.host].Observation
				there.Vms = append(there.Vms, c.vm)
			}
			if c.ct != nil {
				c.ct.Vmid = 700
				c.ct.Type = "lxc"
				o.ClusterVmids = append(o.ClusterVmids, c.ct)
			}

			want := w.Desired()
			want.Destroy = map[string]bool{"worker-1": true}
			text := render(plan.Make(want, seen, w.Now))
			expect.Contains(t, text, c.want)
			expect.Equal(t, "the guest is created", strings.Contains(text, "create/"), c.want == "create/")
		})
	}
}

// Whichever VMs are lost, and whatever their hosts lack, a restore that passes its first phase brings all nodes back.
func TestRestoreIsRefusedBeforeItsFirstPhaseOrNotAtAll(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/20, func(t *rapid.T) {
		w := drawFleet(t)
		hasObstacle := false
		for _, name := range w.Spec.GuestNames() {
			if rapid.Bool().Draw(t, "lost") {
				loseVM(w, name)
				hasObstacle = drawObstacle(t, w, name) || hasObstacle
			}
		}
		w.ObserveFor(time.Hour)

		want := w.Desired()
		want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: newestSnapshot(w)}
		first := plan.Make(want, w.Observed(), w.Now)
		if !first.GetForgetsCluster() {
			if !hasObstacle || len(first.GetSteps()) > 0 {
				t.Fatalf("the refusal has steps, or no cause:\n%s", render(first))
			}
			return
		}

		confirmed := map[string]bool{}
		expected, seen := plan.SecondPhase(assess.Of(want, w.Observed(), w.Now), w.Observed(), first)
		for _, name := range plan.Make(expected, seen, w.Now).GetByName() {
			confirmed[name] = true
		}
		w.DiscardCluster(first, want.Operation.Snapshot)
		second := w.PlanWith(func(want *assess.Desired) { want.Destroy = confirmed })
		for name, g := range w.Spec.Guests {
			if g.IsK3sNode() && joinOf(second, name) == nil {
				t.Fatalf("%s does not come back:\n%s", name, render(second))
			}
		}
	})
}

// drawObstacle may keep a lost guest from being created again, and reports whether it has tried to.
func drawObstacle(t *rapid.T, w *plantest.World, guest string) bool {
	rec := w.Records[guest]
	h := w.Hosts[rec.Host]
	switch rapid.SampledFrom([]string{"", "", "", "orphan", "full", "name", "copy"}).Draw(t, "obstacle") {
	case "orphan":
		h.Leftovers = append(h.Leftovers, rec.VMID)
	case "full":
		h.Storages[0].FreeBytes = 1
	case "name":
		h.VMs[rec.VMID+500] = &plantest.VM{VMID: rec.VMID + 500, Name: guest, UUID: w.UUID()}
	case "copy":
		h.VMs[rec.VMID+500] = &plantest.VM{VMID: rec.VMID + 500, Name: "restored", UUID: rec.UUID}
	default:
		return false
	}
	return true
}

func TestRehearsalTriesTheLossOfTheServers(t *testing.T) {
	w := applyFirstPlan(t, newQuickStart(t, 1))
	rehearse := func() []*homelabv1.Note {
		return plan.RehearseRestore(assess.Of(w.Desired(), w.Observed(), w.Now), w.Observed(), newestSnapshot(w))
	}
	expect.None(t, "obstacles of a default cluster", rehearse())

	h := w.Hosts["pve1"]
	h.MemoryBytes = 9 << 30
	h.Storages[0].FreeBytes = 1 << 30
	expect.None(t, "obstacles on a host that has room only in place of the server", rehearse())

	h.Leftovers = []int32{w.Records["server-1"].VMID}
	obstacle := rehearse()[0]
	expect.Contains(t, human.FirstLine(obstacle.GetText()), "an orphaned volume")
	expect.Contains(t, obstacle.GetText(), "pvesm free", "hlctl orphans")
	expect.Equal(t, "cause", obstacle.GetCause(), homelabv1.Cause_CAUSE_ASSUMED_LOSS)

	h.Leftovers = nil
	h.Bridges = nil
	expect.Contains(t, fmt.Sprint(rehearse()), "if the servers' VMs were lost", "vmbr0")
}

func TestRestoreWaitsForTheTakeBackOfARestoredVM(t *testing.T) {
	w := applyFirstPlan(t, newQuickStart(t, 1))
	server := w.Nodes["server-1"].VM
	w.Hosts["pve1"].VMs[100] = &plantest.VM{VMID: 100, Name: server.Name, UUID: server.UUID, Mark: server.Mark, Power: homelabv1.Power_POWER_STOPPED}
	snap := newestSnapshot(w)
	expect.None(t, "obstacles of the rehearsal", plan.RehearseRestore(assess.Of(w.Desired(), w.Observed(), w.Now), w.Observed(), snap))

	loseVM(w, "server-1")
	p := w.PlanWith(func(want *assess.Desired) { want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: snap} })
	expect.None(t, "steps", p.GetSteps())
	expect.Contains(t, render(p), "to take the VM back")
}

func TestOnlyServerWithoutItsDiskIsNotStartedInVain(t *testing.T) {
	w := applyFirstPlan(t, newQuickStart(t, 1))
	server := w.Nodes["server-1"].VM
	server.ShutDown()
	server.Hardware.DataDisks = nil
	w.ObserveFor(time.Hour)

	adviser := plan.NewAdviser(assess.Of(w.Desired(), w.Observed(), w.Now), w.Observed())
	advice := fmt.Sprint(adviser.FixesFor(problem.Problem{Kind: problem.ClusterDown}))
	expect.Contains(t, advice, "apply --destroy server-1")
	expect.Absent(t, advice, "guests start")
}
