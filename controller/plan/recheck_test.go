package plan_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// threeServers returns a world with three healthy servers.
func threeServers(t *testing.T) *plantest.World {
	t.Helper()
	w := twoServers()
	w.Spec.Guests["k3s-3"].K3s.Role = spec.RoleServer
	for _, g := range w.Spec.Guests {
		g.OnUnhealthy = spec.PolicyRecreate
		g.Timeouts = spec.Timeouts{Boot: 5 * time.Minute, CloudInit: 10 * time.Minute, Join: 10 * time.Minute, UnwellAfter: time.Minute, Soak: 30 * time.Second}
	}
	w.Spec.Guests["k3s-2"].DataDisks = []spec.DataDisk{{Slot: "scsi1", Storage: "disks", Size: 1 << 30}}
	mustApply(t, w, w.Plan())
	w.Now = w.Now.Add(time.Hour)
	return w
}

// mustApply carries out a plan, in which no step may fail or violate the model.
func mustApply(t *testing.T, w *plantest.World, p *homelabv1.Plan) {
	t.Helper()
	ok := w.Apply(p, alwaysSucceed)
	if len(w.Violations) > 0 {
		t.Fatalf("violations = %q, want none", w.Violations)
	}
	if !ok {
		t.Fatalf("a step failed, want all to succeed:\n%s", render(p))
	}
}

func stopVM(w *plantest.World, host string, vmid int32) *plantest.VM {
	vm := w.Hosts[host].VMs[vmid]
	vm.Power = homelabv1.Power_POWER_STOPPED
	vm.Active = false
	vm.Booted = false
	return vm
}

// A step that was safe when it was planned may be unsafe when it is about to run, so each disruptive step is checked again.
func TestDestructiveStepsAreRecheckedBeforeTheyRun(t *testing.T) {
	for _, c := range []struct {
		name   string
		before string // the verb of the step that is rechecked
		happen func(*plantest.World)
		why    string // a part of the expected reason; empty if the step may run
	}{
		{name: "nothing happened", before: "stop", happen: func(*plantest.World) {}, why: ""},
		{name: "nothing happened", before: "leave", happen: func(*plantest.World) {}, why: ""},
		{name: "nothing happened", before: "detach", happen: func(*plantest.World) {}, why: ""},
		{name: "nothing happened", before: "destroy", happen: func(*plantest.World) {}, why: ""},
		{
			name: "it came back by itself", before: "stop",
			happen: func(w *plantest.World) {
				vm := w.Hosts["pve2"].VMs[202]
				vm.Power = homelabv1.Power_POWER_RUNNING
				vm.Booted = true
				vm.Active = true
			},
			why: "the guest is healthy again",
		},
		{
			name: "somebody started it again", before: "leave",
			happen: func(w *plantest.World) {
				vm := w.Hosts["pve2"].VMs[202]
				vm.Power = homelabv1.Power_POWER_RUNNING
				vm.Booted = true
				vm.Started = w.Now
			},
			why: "may still be using the node and the etcd member",
		},
		{
			name: "nobody knows since when its host is up", before: "destroy",
			happen: func(w *plantest.World) { w.Hosts["pve2"].Uptime = 0 }, why: "the uptime of pve2 is unknown",
		},
		{name: "another server died", before: "leave", happen: func(w *plantest.World) { stopVM(w, "pve3", 203) }, why: "safety limit"},
		{
			name: "another guest died", before: "destroy",
			happen: func(w *plantest.World) { stopVM(w, "pve3", 203) }, why: "safety limit",
		},
		{
			name: "somebody protects it", before: "destroy",
			happen: func(w *plantest.World) { w.Hosts["pve2"].VMs[202].Protection = true }, why: "protection",
		},
		{
			name: "HA took it", before: "stop",
			happen: func(w *plantest.World) { w.Hosts["pve2"].VMs[202].HA = true }, why: "Proxmox HA",
		},
		{
			name: "somebody took a snapshot", before: "destroy",
			happen: func(w *plantest.World) { w.Hosts["pve2"].VMs[202].Snapshots = []string{"mine"} },
			why:    "snapshots",
		},
		{
			name: "the VMID is somebody else's now", before: "destroy",
			happen: func(w *plantest.World) {
				w.Hosts["pve2"].VMs[202] = &plantest.VM{VMID: 202, Name: "photos", UUID: w.UUID(), Power: homelabv1.Power_POWER_STOPPED}
			},
			why: "is not a guest of this fleet",
		},
		{
			name: "it was recreated meanwhile", before: "destroy",
			happen: func(w *plantest.World) {
				vm := w.Hosts["pve2"].VMs[202]
				vm.Generation, vm.Mark = 2, w.Mark("k3s-2", 202, vm.UUID, 2)
			},
			why: "was replaced after the plan was made",
		},
		{name: "it is gone", before: "destroy", happen: func(w *plantest.World) { delete(w.Hosts["pve2"].VMs, 202) }, why: ""},
		{
			name: "it is gone", before: "detach",
			happen: func(w *plantest.World) { delete(w.Hosts["pve2"].VMs, 202) }, why: "no longer exists",
		},
		{
			name: "its host fell silent", before: "destroy",
			happen: func(w *plantest.World) { w.Hosts["pve2"].Off = true }, why: "host unreachable",
		},
		{
			name: "the storage went off", before: "destroy",
			happen: func(w *plantest.World) { w.Hosts["pve2"].Storages[0].Active = plantest.No("offline") },
			why:    "not active",
		},
		{
			name: "the k3s API fell silent", before: "leave",
			happen: func(w *plantest.World) {
				w.Hosts["pve1"].VMs[201].K3sRuined = true
				w.Hosts["pve3"].VMs[203].K3sRuined = true
			},
			why: "the k3s API does not respond",
		},
		{
			name: "all changes were paused", before: "stop",
			happen: func(w *plantest.World) { w.Paused = "moving house" }, why: "moving house",
		},
	} {
		t.Run(c.name+" before "+c.before, func(t *testing.T) {
			w := threeServers(t)
			stopVM(w, "pve2", 202)
			p := w.Plan()

			var asked *homelabv1.Step
			w.BeginRun(p)
			for _, s := range p.GetSteps() {
				if strings.HasPrefix(s.GetId(), c.before+"/") {
					asked = s
					break
				}
				if err := w.RunStep(s, plantest.Succeeds); err != nil {
					t.Fatalf("Carry(%s): %v", s.GetId(), err)
				}
			}
			if asked == nil {
				t.Fatalf("the plan has no %s: %v", c.before, p)
			}

			c.happen(w)
			why := plan.RecheckStep(w.Desired(), w.Observed(), asked, w.Now).GetReason()
			wantReason(t, why, c.why)
			if len(w.Violations) > 0 {
				t.Errorf("violations = %q, want none", w.Violations)
			}
		})
	}
}

// A migration destroys nothing, so the checks before a destruction do not apply.
func TestVMWithSnapshotsMigrates(t *testing.T) {
	w := threeServers(t)
	w.Spec.Guests["k3s-2"].Host = "pve1"
	w.Hosts["pve2"].VMs[202].Snapshots = []string{"mine"}
	p := w.Plan()
	i := slices.IndexFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_MIGRATE })
	if i < 0 {
		t.Fatalf("it is not migrated: %v", p)
	}

	if why := plan.RecheckStep(w.Desired(), w.Observed(), p.GetSteps()[i], w.Now).GetReason(); !strings.Contains(why, "the VM has snapshots on local storage, so the VM must be stopped") {
		t.Errorf("while it runs: %q", why)
	}

	stopVM(w, "pve2", 202)
	if why := plan.RecheckStep(w.Desired(), w.Observed(), p.GetSteps()[i], w.Now).GetReason(); why != "" {
		t.Errorf("the stopped VM is refused with %q, want it to migrate", why)
	}
}

func TestServerMigratesOnlyIfOthersHaveQuorum(t *testing.T) {
	w := threeServers(t)
	w.Spec.Guests["k3s-2"].Host = "pve1"
	migration := w.Plan().GetSteps()[0]
	if migration.GetAction() != homelabv1.Action_ACTION_MIGRATE {
		t.Fatalf("first step = %s, want a migration", migration.GetId())
	}

	stopVM(w, "pve3", 203)
	wantReason(t, plan.RecheckStep(w.Desired(), w.Observed(), migration, w.Now).GetReason(), "servers would be healthy")
}

func TestOneOfTwoServersRestartsOnlyWhileTheOtherRuns(t *testing.T) {
	w := twoServers()
	w.Apply(w.Plan(), alwaysSucceed)
	want := w.Desired()
	want.Operation = &assess.Operation{Kind: assess.OpRestart, Guest: "k3s-1"}
	steps := plan.Make(want, w.Observed(), w.Now).GetSteps()
	i := slices.IndexFunc(steps, func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_STOP })
	if i < 0 {
		t.Fatalf("steps = %v, want a stop", steps)
	}
	wantReason(t, plan.RecheckStep(want, w.Observed(), steps[i], w.Now).GetReason(), "")

	stopVM(w, "pve2", 202)
	wantReason(t, plan.RecheckStep(want, w.Observed(), steps[i], w.Now).GetReason(), "the other server is down")
}

func TestOneOfTwoServersDoesNotRestartIntoAnAddressThatLeftTheSpec(t *testing.T) {
	w := twoServers()
	w.Apply(w.Plan(), alwaysSucceed)
	want := w.Desired()
	inside := want.Guests["k3s-1"].GuestSettings
	address := change.AddressSetting(0)
	inside[address] = change.MarkPending(change.MarkSent(address, inside[address], "192.0.2.99/24"))
	want.Operation = &assess.Operation{Kind: assess.OpRestart, Guest: "k3s-1"}
	if steps := plan.Make(want, w.Observed(), w.Now).GetSteps(); len(steps) > 0 {
		t.Errorf("it restarts: %v", steps)
	}
}

func TestApplyRevertsAnAddressThatBlocksADrain(t *testing.T) {
	w := twoServers()
	w.Apply(w.Plan(), alwaysSucceed)
	inside := w.Desired().Guests["k3s-1"].GuestSettings
	address := change.AddressSetting(0)
	inside[address] = change.MarkPending(change.MarkSent(address, inside[address], "192.0.2.99/24"))
	drain := assess.Operation{Kind: assess.OpDrain, Host: "pve1", WithoutQuorum: true}
	if p, _ := w.RunOperationWith(drain, alwaysSucceed); len(p.GetSteps()) > 0 {
		t.Fatalf("it is drained:\n%s", render(p))
	}
	w.Apply(w.Plan(), alwaysSucceed)
	if p, _ := w.RunOperationWith(drain, alwaysSucceed); len(p.GetSteps()) == 0 {
		t.Errorf("it is still not drained:\n%s", render(p))
	}
}

func TestMemberRefNamesNodeAndEtcdMember(t *testing.T) {
	w := threeServers(t)
	stopVM(w, "pve2", 202)
	ref := assess.Of(w.Desired(), w.Observed(), w.Now).MemberRef("k3s-2")
	expect.Equal(t, "Node", ref.GetNode(), "k3s-2")
	expect.Equal(t, "etcd id", ref.GetEtcdId(), w.Nodes["k3s-2"].ID)
	expect.Equal(t, "needed votes", ref.GetNeeded(), 2)
	if got := ref.GetEtcdName(); !strings.HasPrefix(got, "k3s-2-") {
		t.Errorf("etcd name = %q, want the prefix k3s-2-", got)
	}

	ref = assess.Of(w.Desired(), w.Observed(), w.Now).MemberRef("nobody")
	expect.Equal(t, "Node of an unknown guest", ref.GetNode(), "")
	expect.Equal(t, "etcd id of an unknown guest", ref.GetEtcdId(), "")
}

// A symptom lasts while it is observed, and starts again after a gap or with a new VM. A symptom that cannot be observed is unknown.
func TestHistoryTracksWhenASymptomBegan(t *testing.T) {
	w := threeServers(t)
	track := func() assess.History {
		w.History = assess.Of(w.Desired(), w.Observed(), w.Now).UpdatedHistories()
		return w.History["k3s-2"]
	}
	since := func(h assess.History) time.Time {
		for _, s := range h {
			if s.Signal == assess.SignalUnreachable {
				return s.Since
			}
		}
		return time.Time{}
	}

	if at := since(track()); !at.IsZero() {
		t.Errorf("a guest that is well is silent since %s", at)
	}

	vm := w.Hosts["pve2"].VMs[202]
	vm.Unreachable = true
	began := w.Now
	for range 3 {
		if at := since(track()); !at.Equal(began) {
			t.Errorf("silent since %s, it began at %s", at, began)
		}
		w.Now = w.Now.Add(30 * time.Second)
	}

	w.Hosts["pve2"].Off = true
	w.Now = w.Now.Add(30 * time.Second)
	if at := since(track()); !at.Equal(began) {
		t.Errorf("a silent host took the symptom away: %s", at)
	}

	w.Hosts["pve2"].Off = false
	w.Now = w.Now.Add(time.Hour) // without any observation
	if at := since(track()); !at.Equal(w.Now) {
		t.Errorf("after a gap it is silent since %s, not since now", at)
	}

	vm.Lock = "backup" // a backup may freeze the guest
	if at := since(track()); !at.IsZero() {
		t.Errorf("while it is backed up it is silent since %s", at)
	}

	vm.Lock = ""
	w.Now = w.Now.Add(time.Second)
	if at := since(track()); !at.Equal(w.Now) {
		t.Errorf("after its backup it is silent since %s, not since now", at)
	}

	vm.Unreachable = false
	if at := since(track()); !at.IsZero() {
		t.Errorf("it answers and is silent since %s", at)
	}
}

func TestFindingsReportDifferencesFromTheSpec(t *testing.T) {
	for _, c := range []struct {
		name   string
		happen func(*plantest.World)
		kind   string
		text   string
	}{
		{
			name: "a member of nobody",
			happen: func(w *plantest.World) {
				w.Nodes["old"] = &plantest.K3sNode{Node: "old", VM: w.Hosts["pve1"].VMs[201], Server: true, ID: "99", Version: "v1.35.0+k3s1"}
			},
			kind: "ghost-member", text: "belongs to no guest",
		},
		{
			name: "a learner", happen: func(w *plantest.World) { w.Nodes["k3s-3"].Learner = true },
			kind: "learner", text: "is still a learner",
		},
		{
			name:   "another version",
			happen: func(w *plantest.World) { w.Nodes["k3s-3"].Version = "v1.34.0+k3s1" }, kind: "version",
			text: "v1.34.0",
		},
		{
			name:   "a Node that takes no pods",
			happen: func(w *plantest.World) { w.Nodes["k3s-3"].Cordoned = true }, kind: "cordoned",
			text: "uncordon k3s-3",
		},
		{
			name: "two servers",
			happen: func(w *plantest.World) {
				delete(w.Nodes, "k3s-3")
				w.Hosts["pve3"].VMs[203].Data = false
				w.Hosts["pve3"].VMs[203].Active = false
			},
			kind: "two-servers", text: "add a third",
		},
		{
			name: "a stopped voter", happen: func(w *plantest.World) { stopVM(w, "pve3", 203) },
			kind: "stopped-voter", text: "hlctl k3s remove k3s-3",
		},
		{
			name: "no Node", happen: func(w *plantest.World) { w.Nodes["k3s-3"].NoNode = true },
			kind: "not-member", text: "hlctl k3s join k3s-3",
		},
		{
			name: "the quorum is lost",
			happen: func(w *plantest.World) {
				w.Hosts["pve2"].VMs[202].Active = false
				w.Hosts["pve3"].VMs[203].Active = false
			},
			kind: "unknown", text: "does not respond",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := threeServers(t)
			if f := assess.Of(w.Desired(), w.Observed(), w.Now).Findings(); len(f) > 0 {
				t.Fatalf("of a cluster that is well: %v", f)
			}

			c.happen(w)
			for _, f := range assess.Of(w.Desired(), w.Observed(), w.Now).Findings() {
				if f.Kind == c.kind && strings.Contains(f.Text, c.text) {
					return
				}
			}
			t.Errorf("no %s with %q: %v", c.kind, c.text, assess.Of(w.Desired(), w.Observed(), w.Now).Findings())
		})
	}
}

func TestFindingsReportVIPLeaseAndUnfinishedRestore(t *testing.T) {
	w := threeServers(t)
	want := w.Desired()
	seen := w.Observed()
	want.Spec.K3s.VIP = netip.MustParseAddr("192.0.2.50")
	want.Cluster.Restoring = "good"
	for _, host := range seen.Hosts {
		for _, probe := range host.Probes {
			for _, n := range probe.GetK3S().GetNodes().GetNodes() {
				n.Address = "192.0.2.50"
			}
		}
	}
	found := fmt.Sprint(assess.Of(want, seen, w.Now).Findings())
	for _, text := range []string{"has 192.0.2.50, which is also k3s.endpoint.vip", "hlctl k3s restore good"} {
		if !strings.Contains(found, text) {
			t.Errorf("no %q in %s", text, found)
		}
	}
}

func TestFindingsReportDifferentServerFlags(t *testing.T) {
	w := threeServers(t)
	w.Spec.K3s.Endpoint = "192.168.4.79"
	seen := w.Observed()
	for host, guest := range map[string]string{"pve1": "k3s-1", "pve2": "k3s-2", "pve3": "k3s-3"} {
		k := seen.Hosts[host].Probes[guest].GetK3S()
		k.ConfigYaml = "node-name: " + guest + "\ndisable: [servicelb]\n"
		k.ServingNames = []string{"127.0.0.1", "192.168.4.79"}
	}
	if f := assess.Of(w.Desired(), seen, w.Now).Findings(); len(f) > 0 {
		t.Fatalf("findings of equal servers = %v, want none", f)
	}

	odd := seen.Hosts["pve2"].Probes["k3s-2"].GetK3S()
	odd.ConfigYaml = "node-name: k3s-2\n"
	odd.ServingNames = []string{"127.0.0.1"}
	f := assess.Of(w.Desired(), seen, w.Now).Findings()
	if len(f) != 2 {
		t.Fatalf("findings = %v, want 2", f)
	}
	expect.Equal(t, "first finding", f[0].Kind, "certificate")
	expect.Contains(t, f[0].Text, "192.168.4.79")
	expect.Equal(t, "second finding", f[1].Kind, "config")
	expect.Contains(t, f[1].Text, "k3s-2: not set")
}

// etcd accepts one learner at a time, so the recreation of a server that never joined waits until another server has finished its join.
func TestServerRecreationWaitsForALearner(t *testing.T) {
	w := threeServers(t)
	never := w.Hosts["pve2"].VMs[202]
	delete(w.Nodes, "k3s-2")
	never.Data = false
	never.Active = false
	never.Unreachable = true
	r := w.Records["k3s-2"]
	r.Joined = false
	w.Records["k3s-2"] = r
	w.Nodes["k3s-3"].Learner = true
	w.ObserveFor(10 * time.Minute)

	p := w.Plan()
	for _, s := range p.GetSteps() {
		if s.GetGuest() == "k3s-2" {
			t.Errorf("%s is planned beside a learner", s.GetId())
		}
	}

	text := ""
	for _, n := range p.GetNotes() {
		if n.GetGuest() == "k3s-2" {
			text += n.GetText()
		}
	}
	if !strings.Contains(text, "learner k3s-3") {
		t.Errorf("it is not said why k3s-2 waits: %q", text)
	}

	w.Nodes["k3s-3"].Learner = false
	p = w.Plan()
	for _, want := range []string{"destroy/pve2/k3s-2", "join/pve2/k3s-2"} {
		if !slices.Contains(stepIDs(p), want) {
			t.Errorf("steps without a learner = %q, want %s among them", stepIDs(p), want)
		}
	}
}

// One apply finishes a restart that was interrupted after the drain.
func TestApplyUncordonsAfterAnInterruptedRestart(t *testing.T) {
	w := threeServers(t)
	stopVM(w, "pve3", 203)
	w.Nodes["k3s-3"].Cordoned = true
	r := w.Records["k3s-3"]
	r.Cordoned = true
	w.Records["k3s-3"] = r
	w.Spec.Guests["k3s-3"].OnUnhealthy = spec.PolicyRestart

	expect.Equal(t, "the apply succeeds", w.Apply(w.Plan(), alwaysSucceed), true)
	expect.Equal(t, "the Node is cordoned", w.Nodes["k3s-3"].Cordoned, false)
	if p := w.Plan(); len(p.GetSteps()) > 0 {
		t.Errorf("the second apply does something: %s", render(p))
	}
}

// A user who removes a data disk from the Spec and adds it again expects the old data.
func TestDetachedDataDiskIsNotReplacedByEmptyDisk(t *testing.T) {
	w := threeServers(t)
	disks := w.Spec.Guests["k3s-2"].DataDisks
	w.Spec.Guests["k3s-2"].DataDisks = nil
	w.Apply(w.Plan(), alwaysSucceed)
	w.ObserveFor(time.Hour)

	w.Spec.Guests["k3s-2"].DataDisks = disks
	p := w.Plan()
	expect.Contains(t, render(p), "attach/pve2/k3s-2")
	expect.Absent(t, render(p), "change/pve2/k3s-2")

	w.Apply(p, alwaysSucceed)
	w.ObserveFor(time.Hour)
	w.Spec.Guests["k3s-2"].DataDisks = nil
	if got := render(w.Plan()); !strings.Contains(got, "detach/pve2/k3s-2") {
		t.Errorf("the disk that came back has left the Spec again:\n%s", got)
	}
}

// A node without corosync names no cluster, and still lists the VMs of all nodes.
func TestMissingCorosyncAffectsOnlyItsHost(t *testing.T) {
	w := threeServers(t)
	for _, h := range w.Hosts {
		h.PVE = "home"
	}
	w.Hosts["pve3"].NoCorosync = true
	p := w.Plan()
	for _, n := range p.GetNotes() {
		expect.Absent(t, n.GetText(), "so none of them is changed")
		if n.GetHost() != "pve3" && n.GetKind() != homelabv1.NoteKind_NOTE_KIND_UNCHANGED {
			t.Fatalf("want only pve3 to be affected, got:\n%s", render(p))
		}
	}
}

func TestOnbootIsOffUntilTheDataDisksAreBack(t *testing.T) {
	for _, failing := range []homelabv1.Action{homelabv1.Action_ACTION_DESTROY, homelabv1.Action_ACTION_ATTACH} {
		w := threeServers(t)
		startsWithHost := func() bool { return w.Hosts["pve2"].VMs[w.Records["k3s-2"].VMID].OnBoot }
		w.RunOperationWith(assess.Operation{Kind: assess.OpRecreate, Guest: "k3s-2"}, func(s *homelabv1.Step) plantest.Outcome {
			if s.GetAction() == failing {
				return plantest.Fails
			}
			return plantest.Succeeds
		})
		expect.Equal(t, "onboot after a failed "+failing.String(), startsWithHost(), false)

		p := w.Plan()
		expect.Absent(t, render(p), "change/pve2/k3s-2")
		mustApply(t, w, p)
		expect.Equal(t, "onboot after the next apply", startsWithHost(), true)
	}
}

func TestApplyUncordonsANodeWhoseMoveIsRefused(t *testing.T) {
	w := threeServers(t)
	w.Nodes["k3s-3"].Cordoned = true
	r := w.Records["k3s-3"]
	r.Cordoned = true
	w.Records["k3s-3"] = r
	w.Spec.Guests["k3s-3"].Host = "pve1"
	w.Hosts["pve3"].VMs[203].Protection = true

	p := w.Plan()
	expect.Contains(t, render(p), "the guest stays on pve3")
	w.Apply(p, alwaysSucceed)
	expect.Equal(t, "the Node is cordoned", w.Nodes["k3s-3"].Cordoned, false)
}
