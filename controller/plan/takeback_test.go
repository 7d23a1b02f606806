package plan_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/records/correct"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/test/expect"
)

// newRenumberedStory has the worker's VM 202 restored as VM 100. The original is gone, and its Node is not Ready.
func newRenumberedStory(t *testing.T) *backupStory {
	s := &backupStory{story: newVolumeStory(t, volumeScene{})}
	s.host = s.seen.Hosts["pve1"].Observation
	s.nodes = s.seen.Hosts["pve1"].Probes["server"].GetK3S().GetNodes()
	s.host.Vms[1].Vmid = 100
	return s
}

// copyWorker adds a VM with the worker's uuid and marker.
func (s *backupStory) copyWorker(vmid int32) *homelabv1.VirtualMachine {
	vm := proto.CloneOf(s.host.Vms[1])
	vm.Vmid = vmid
	s.host.Vms = append(s.host.Vms, vm)
	return vm
}

func (s *backupStory) changeWorkerRecord(change func(*records.Guest)) {
	rec := s.want.Guests["worker"]
	change(&rec)
	s.want.Guests["worker"] = rec
}

func TestRenumberedVMIsTakenBackOnlyWithProof(t *testing.T) {
	const takenBack = "VM 100 was restored from a backup of VM 202"
	forget := func(s *backupStory) {
		delete(s.want.Guests, "worker")
		s.want.Spec.Guests["worker"].VMID = 0
	}

	for name, c := range map[string]struct {
		want   string
		change func(*backupStory)
	}{
		"the original is gone": {takenBack, func(*backupStory) {}},
		"without records":      {takenBack, forget},
		"an older generation":  {takenBack, func(s *backupStory) { s.changeWorkerRecord(func(r *records.Guest) { r.Generation = 3 }) }},
		"guests adopt": {takenBack, func(s *backupStory) {
			s.want.Operation = &assess.Operation{Kind: assess.OpAdopt, Guest: "worker", VMID: 100}
		}},

		"heal":                     {"", func(s *backupStory) { s.want.HealOnly = true }},
		"a clone":                  {"the VM is a clone", func(s *backupStory) { s.host.Vms[1].Uuid = uuidOf(100) }},
		"two copies":               {"VM 101 on pve1 is a restored copy", func(s *backupStory) { s.copyWorker(101) }},
		"the guest has a VM":       {"the guest has another VM", func(s *backupStory) { s.copyWorker(202) }},
		"an unmarked original":     {"VM 202, still exists", func(s *backupStory) { s.copyWorker(202).Mark = "" }},
		"a recreation":             {"newer disks", func(s *backupStory) { s.changeWorkerRecord(func(r *records.Guest) { r.Recreating = true }) }},
		"a locked VM":              {"create", func(s *backupStory) { s.host.Vms[1].Lock = "create" }},
		"another host":             {"the Spec names a different host", func(s *backupStory) { s.want.Spec.Guests["worker"].Host = "pve2" }},
		"the last host is unknown": {"last seen on pve9", func(s *backupStory) { s.changeWorkerRecord(func(r *records.Guest) { r.Host = "pve9" }) }},
		"a replaced VM": {"has replaced it", func(s *backupStory) {
			s.want.Replaced[uuidOf(202)] = records.ReplacedVM{Guest: "worker", Generation: 1}
		}},
		"a host is off": {"hlctl hosts remove pve2", func(s *backupStory) {
			s.host.PveNodes = nil
			s.seen.Hosts["pve2"] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_SILENT}
		}},
		"the original reports to the cluster": {"may still be running", func(s *backupStory) {
			forget(s)
			s.nodes.Nodes[1].Ready = fact.Yes("")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRenumberedStory(t)
			c.change(s)

			p := s.plan()
			expect.Contains(t, renderProse(p), c.want)
			expect.Equal(t, "VM 100 has a step", strings.Contains(renderGraph(p), "VM 100"), c.want == takenBack)
		})
	}
}

func TestTakeBackStartsGuestsOnlyWhileNoServerRuns(t *testing.T) {
	s := newRenumberedStory(t)
	s.want.Guests = nil
	s.want.Cluster = nil
	s.want.Operation = &assess.Operation{Kind: assess.OpTakeBack}
	expect.None(t, "steps beside a running server", s.plan().GetSteps())

	s.host.Vms[0].Power = homelabv1.Power_POWER_STOPPED
	clear(s.seen.Hosts["pve1"].Probes)
	graph := renderGraph(s.plan())
	expect.Contains(t, graph, "boot/pve1/server  VM 201", "boot/pve1/worker  VM 100")
	expect.Absent(t, graph, "mount/", "init/", "join/")
}

func TestStartAllowsSnippetsFirst(t *testing.T) {
	for _, op := range []*assess.Operation{nil, {Kind: assess.OpStart, Guest: "worker"}} {
		s := newVolumeStory(t, volumeScene{volume: photosFolder})
		host := s.seen.Hosts["pve1"].Observation
		host.AllowsContent = true
		host.Storages[0].Content = []string{"images"}
		host.Vms[1].Snippets = []string{"local:snippets/" + mark.SnippetName("lab", "worker", 1)}
		s.want.Operation = op
		expect.Contains(t, renderGraph(s.plan()), "start/pve1/worker  VM 202\n    after allow/pve1/local")

		s.want.HealOnly = true
		expect.Absent(t, renderGraph(s.plan()), "allow/")
	}
}

func TestRenumberedGuestKeepsItsBackups(t *testing.T) {
	s := newBackupStory(t)
	s.observe()
	s.host.BackupJobs = []*homelabv1.BackupJob{{Id: "nightly", Vmids: []int32{201, 202}}}
	s.host.Vms[1].Vmid = 100
	s.host.Vms[1].Mark = mark.Make(s.key, "lab", "worker", 100, uuidOf(202), 1)
	s.seen.Hosts["pve1"].Probes["worker"].Identity = nil
	correct.FromMarks(s.want, s.seen, s.now) // as if the result of the step was lost

	expect.Equal(t, "coverage", s.observe().GetCoverage(), homelabv1.Coverage_COVERAGE_BACKED_UP)
	expect.Equal(t, "VMID of the volume", s.want.Volumes.All[0].Disk.VMID, 100)
	expect.Contains(t, renderProse(s.plan()), "job nightly lists the old VMID 202", "the Spec still says 202")
	expect.Absent(t, renderGraph(s.plan()), "refused")
}

func TestApplyWaitsForTheK3sOfAGuestThatWasJustTakenBack(t *testing.T) {
	w := applyFirstPlan(t, newQuickStart(t, 1))
	want := w.Desired()
	delete(want.Guests, "worker-1")
	seen := w.Observed()
	host := seen.Hosts["pve1"]
	host.Probes["worker-1"].GetK3S().AgentActive = fact.No("activating")
	for _, vm := range host.Observation.GetVms() {
		vm.ProcessStarted = timestamppb.New(w.Now)
	}

	text := render(plan.Make(want, seen, w.Now))
	expect.Contains(t, text, "waiting", "k3s is not running")
	expect.Absent(t, text, "rejoin")
}
