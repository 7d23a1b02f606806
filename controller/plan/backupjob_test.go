package plan_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// drawBackupJob sets backups.storage in some worlds.
func drawBackupJob(t *rapid.T, w *plantest.World) {
	if rapid.IntRange(0, 2).Draw(t, "backup job") > 0 {
		return
	}
	w.AddBackupStorage()
	w.Spec.Backups = &spec.Backups{Storage: plantest.BackupStorage}
	for _, name := range w.Spec.GuestNames() {
		w.Spec.Guests[name].Backup = rapid.IntRange(0, 4).Draw(t, "backup") > 0
	}
}

func mustSelectItsGuests(t rapid.TB, w *plantest.World, story []string) {
	t.Helper()
	for _, h := range w.Hosts {
		if got, want := w.GuestsInJobs(h), w.GuestsAround(h); !slices.Equal(got, want) {
			t.Fatalf("the jobs of %s select %q, want %q\n%s", h.Name, got, want, strings.Join(story, "\n"))
		}
	}
}

// Whatever earlier runs have left, the jobs select exactly the guests after an apply that has done everything.
func TestJobsSelectExactlyTheGuests(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		w := drawWorld(t, false)
		p := w.Plan()
		isComplete := w.Apply(drawStepOrder(t, w, p), alwaysSucceed) && len(plan.Obstacles(p)) == 0
		if isComplete && !slices.ContainsFunc(w.Spec.HostNames(), func(name string) bool { return !w.Spec.Hosts[name].Enabled }) {
			mustSelectItsGuests(t, w, []string{render(p)})
		}
	})
}

// jobWorld is the quick start's fleet with a NAS, before backups.storage is set. Its server has VMID 200, and its worker 201.
type jobWorld struct {
	*plantest.World
	host *plantest.Host
}

func newJobWorld(t *testing.T) jobWorld {
	w := newQuickStart(t, 1)
	w.AddBackupStorage()
	return jobWorld{applyFirstPlan(t, w), w.Hosts["pve1"]}
}

func (w jobWorld) setKey() { w.Spec.Backups = &spec.Backups{Storage: plantest.BackupStorage} }

func (w jobWorld) nas() *homelabv1.Storage { return w.host.Storages[len(w.host.Storages)-1] }

func (w jobWorld) job() *homelabv1.BackupJob {
	return backupjob.Find(w.host.BackupJobs, backupjob.ID(w.Spec.Name, nil))
}

// apply applies the Spec, checks that a second apply has no steps, and returns the text of the first plan.
func (w jobWorld) apply(t *testing.T) string {
	t.Helper()
	p := w.Plan()
	w.Apply(p, alwaysSucceed)
	expect.None(t, "steps of the second plan", w.Plan().GetSteps())
	return strings.Join(strings.Fields(renderProse(p)), " ")
}

// addArchive adds a backup of the worker's VM.
func (w jobWorld) addArchive(age time.Duration) *homelabv1.Archive {
	at := w.Now.Add(-age)
	vm := w.host.VMs[201]
	a := &homelabv1.Archive{Volid: "nas:backup/vzdump-qemu-201-" + at.Format("2006_01_02-15_04_05") + ".vma.zst", Vmid: 201, At: timestamppb.New(at), Uuid: vm.UUID, Mark: vm.Mark}
	w.Archives = append(w.Archives, a)
	return a
}

func TestNewGuestAvoidsTheVMIDsOfArchives(t *testing.T) {
	w := newQuickStart(t, 1)
	w.AddBackupStorage()
	w.Spec.Backups = &spec.Backups{Storage: plantest.BackupStorage}
	w.Archives = []*homelabv1.Archive{{Vmid: 200, Volid: "nas:backup/vzdump-qemu-200-2025_01_01-02_00_00.vma.zst"}}
	applyFirstPlan(t, w)

	job := w.Hosts["pve1"].BackupJobs[0]
	expect.DeepEqual(t, "VMIDs", job.GetVmids(), []int32{201, 202})
}

func TestApplyCorrectsTheJobAndKeepsItsRetention(t *testing.T) {
	for want, edit := range map[string]func(*homelabv1.BackupJob){
		"the job is disabled":            func(job *homelabv1.BackupJob) { job.Disabled = true },
		"the job does not list worker-1": func(job *homelabv1.BackupJob) { job.Vmids = []int32{200} },
		"the job also lists VMID 100":    func(job *homelabv1.BackupJob) { job.Vmids = []int32{100, 200, 201} },
		"the job's schedule is monthly":  func(job *homelabv1.BackupJob) { job.Schedule = "monthly" },
		"the job writes to usb":          func(job *homelabv1.BackupJob) { job.Storage = "usb" },
	} {
		w := newJobWorld(t)
		w.setKey()
		w.apply(t)
		w.job().Retention = "keep-monthly=12"
		expect.None(t, "steps for a person's retention", w.Plan().GetSteps())
		right := proto.CloneOf(w.job())

		edit(w.job())
		expect.None(t, "steps of heal", w.PlanWith(func(want *assess.Desired) { want.HealOnly = true }).GetSteps())
		expect.Contains(t, w.apply(t), want)
		expect.Equal(t, "the job is right again", proto.Equal(w.job(), right), true)
	}
}

func TestJobIsRefusedWithAFix(t *testing.T) {
	for want, change := range map[string]func(jobWorld){
		`pve1 has no storage "usb"`:                    func(w jobWorld) { w.Spec.Backups.Storage = "usb" },
		"use a storage that allows backups: nas":       func(w jobWorld) { w.Spec.Backups.Storage = "usb" },
		"storage local on pve1 does not allow backups": func(w jobWorld) { w.Spec.Backups.Storage = "local" },
	} {
		w := newJobWorld(t)
		w.setKey()
		change(w)

		expect.Equal(t, "obstacles", len(plan.Obstacles(w.Plan())), 1)
		expect.None(t, "obstacles of heal", plan.Obstacles(w.PlanWith(func(want *assess.Desired) { want.HealOnly = true })))
		expect.Contains(t, w.apply(t), want)
		expect.None(t, "jobs", w.host.BackupJobs)
	}
}

func TestJobGoesWithItsKeyOrItsSpec(t *testing.T) {
	w := newJobWorld(t)
	w.setKey()
	w.apply(t)
	w.Spec.Backups = nil
	expect.Contains(t, w.apply(t), "the archives remain")
	expect.None(t, "jobs without the key", w.host.BackupJobs)

	w.setKey()
	w.apply(t)
	w.job().Retention = "keep-monthly=12"
	w.job().NotesTemplate = "nightly"
	w.Spec.Was = w.Spec.Name
	w.Spec.Name = "renamed"
	expect.Contains(t, w.apply(t), "which has the Spec's former name")
	expect.Equal(t, "jobs after a rename", len(w.host.BackupJobs), 1)
	expect.Equal(t, "retention after a rename", w.job().GetRetention(), "keep-monthly=12")
	expect.Contains(t, w.job().GetNotesTemplate(), "nightly")

	destroy := func(want *assess.Desired) { want.Operation = &assess.Operation{Kind: assess.OpDestroy} }
	w.host.VMs[201].Lock = "backup"
	expect.Absent(t, renderGraph(w.PlanWith(destroy)), "unschedule/")
	w.host.VMs[201].Lock = ""
	w.job().Vmids = append(w.job().Vmids, 300) // a guest that is not destroyed
	expect.Contains(t, renderGraph(w.PlanWith(destroy)), "unschedule/pve1")
}

func TestFailedCreationLeavesTheOtherGuestsInTheJob(t *testing.T) {
	w := newQuickStart(t, 1)
	w.AddBackupStorage()
	w.Spec.Backups = &spec.Backups{Storage: plantest.BackupStorage}
	w.Apply(w.Plan(), func(s *homelabv1.Step) plantest.Outcome {
		if s.GetId() == "create/pve1/worker-1" {
			return plantest.Fails
		}
		return plantest.Succeeds
	})
	expect.DeepEqual(t, "guests in the job", w.GuestsInJobs(w.Hosts["pve1"]), []string{"server-1"})
}

func TestJobListsExactlyTheVMsOfItsGuests(t *testing.T) {
	w := newJobWorld(t)
	w.setKey()
	w.apply(t)
	selects := func(edit func(*homelabv1.Observation)) []int32 {
		seen := w.Observed()
		edit(seen.Hosts["pve1"].Observation)
		return assess.Of(w.Desired(), seen, w.Now).BackupJobs(assess.Outlook{})[0].Want.GetVmids()
	}
	uuid := w.host.VMs[201].UUID
	otherVM := func(uuid string) func(*homelabv1.Observation) {
		return func(o *homelabv1.Observation) {
			o.ClusterVmids = append(o.ClusterVmids[:1:1], &homelabv1.ClusterVmid{Vmid: 201, Type: "qemu", Uuid: uuid})
		}
	}

	expect.DeepEqual(t, "beside a retired VM", selects(otherVM(uuid)), []int32{200})
	delete(w.host.VMs, 201)
	expect.DeepEqual(t, "with a lost guest", selects(func(*homelabv1.Observation) {}), []int32{200, 201})
	expect.DeepEqual(t, "after another VM has taken its VMID", selects(otherVM(uuidOf(1))), []int32{200})
}

func TestFleecingIsTurnedOnOnceAndOffWhenUnfit(t *testing.T) {
	w := newJobWorld(t)
	w.setKey()
	pool := &homelabv1.Storage{Name: "a-pool", Type: "lvmthin", Content: []string{"images"}, TotalBytes: 100, FreeBytes: 20, SpaceKnown: plantest.Yes(),
		Active: plantest.Yes()}
	w.host.Storages = slices.Insert(w.host.Storages, 0, pool)

	expect.Contains(t, w.apply(t), "fleecing on a-pool")
	w.job().Fleecing = "1,storage=a-pool" // as Proxmox writes it
	expect.None(t, "steps", w.Plan().GetSteps())

	pool.FreeBytes = 19
	expect.Contains(t, w.apply(t), "too full or unfit for fleecing")
	pool.FreeBytes = 90
	w.apply(t)
	expect.Equal(t, "fleecing with room again", w.job().GetFleecing(), "")

	w.job().Fleecing = backupjob.Fleecing("a-pool")
	pool.FreeBytes = 1
	expect.None(t, "steps for the owner's fleecing", w.Plan().GetSteps())
}

func TestStorageOnAMountedDiskGetsItsMountPoint(t *testing.T) {
	w := newJobWorld(t)
	w.setKey()
	w.nas().UnexpectedMount = "/mnt/usb"

	expect.Contains(t, w.apply(t), "storage nas needs is_mountpoint /mnt/usb")
}

// An undo detaches the system disk for a moment.
func TestStatusSurvivesAVMWithoutASystemDisk(t *testing.T) {
	s := newBackupStory(t)
	s.host.Vms[1].Hardware = &homelabv1.Hardware{}

	expect.Equal(t, "selection", s.observe().GetSelection(), homelabv1.BackupSelection_BACKUP_SELECTION_NOT_SELECTED)
}

func TestJobNeitherGainsNorLosesAVMThatTheOwnerExcludes(t *testing.T) {
	w := newJobWorld(t)
	owners := &homelabv1.BackupJob{Id: "owner", All: true, Excluded: []int32{201}, Storage: plantest.BackupStorage}
	w.host.BackupJobs = append(w.host.BackupJobs, owners)
	w.setKey()
	expect.Contains(t, w.apply(t), "one of your jobs excludes the VM")
	expect.DeepEqual(t, "VMIDs", w.job().GetVmids(), []int32{200})

	owners.Excluded = []int32{200, 201}
	w.apply(t)
	expect.DeepEqual(t, "VMIDs after the owner has excluded both", w.job().GetVmids(), []int32{200})

	worker := w.Spec.Guests["worker-1"]
	worker.Own["backup"] = true
	worker.DefaultsExclude = true
	w.apply(t)
	expect.DeepEqual(t, "VMIDs if that key only undoes the defaults", w.job().GetVmids(), []int32{200})

	worker.DefaultsExclude = false
	w.apply(t)
	expect.DeepEqual(t, "VMIDs with backup: include", w.job().GetVmids(), []int32{200, 201})
}
