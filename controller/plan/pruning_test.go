package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/test/expect"
)

var (
	jobNotes    = "worker-1 " + string(backupjob.JobTag(nil))
	manualNotes = "worker-1 " + string(backupjob.ManualTag(nil))
)

// newPruningWorld has homelab's job, which keeps the last two archives.
func newPruningWorld(t *testing.T) jobWorld {
	w := newJobWorld(t)
	w.setKey()
	w.Spec.Backups.Retention = "keep-last=2"
	w.apply(t)
	return w
}

// addNoted adds an archive of the worker with notes. Add the newest first.
func (w jobWorld) addNoted(age time.Duration, notes string) *homelabv1.Archive {
	a := w.addArchive(age)
	a.Name = "worker-1"
	a.Notes = notes
	return a
}

// prune returns the volume ids that the pruning deletes and releases.
func (w jobWorld) prune() (deleted, released []string) {
	p := w.PlanWith(func(want *assess.Desired) { want.Operation = &assess.Operation{Kind: assess.OpPruneArchives} })
	for _, s := range p.GetSteps() {
		for _, a := range s.GetPruning().GetDeletes() {
			deleted = append(deleted, a.GetVolid())
		}
		for _, c := range xslices.Filter(s.GetPruning().GetChanges(), backupjob.EndsHold) {
			released = append(released, c.GetArchive().GetVolid())
		}
	}
	return deleted, released
}

// spoilers each make an archive of the job one that homelab must neither delete nor count.
var spoilers = map[string]func(jobWorld, *homelabv1.Archive){
	"no tag":               func(_ jobWorld, a *homelabv1.Archive) { a.Notes = "" },
	"another fleet's tag":  func(_ jobWorld, a *homelabv1.Archive) { a.Notes = "worker-1 " + string(backupjob.JobTag([]byte{1})) },
	"a word after the tag": func(_ jobWorld, a *homelabv1.Archive) { a.Notes += " keep" },
	"a word before":        func(_ jobWorld, a *homelabv1.Archive) { a.Notes = "keep " + string(backupjob.JobTag(nil)) },
	"a second line":        func(_ jobWorld, a *homelabv1.Archive) { a.Notes += "\nkeep" },
	"protected":            func(_ jobWorld, a *homelabv1.Archive) { a.Protected = true },
	"renamed": func(_ jobWorld, a *homelabv1.Archive) {
		a.Volid = fmt.Sprint("nas:backup/vzdump-qemu-201-old", a.GetAt().GetSeconds(), ".vma")
	},
	"unreadable":   func(_ jobWorld, a *homelabv1.Archive) { a.Unreadable, a.Uuid, a.Mark = "damaged", "", "" },
	"a retired VM": func(_ jobWorld, a *homelabv1.Archive) { a.Mark = "" },
	"a clone":      func(_ jobWorld, a *homelabv1.Archive) { a.Uuid = uuidOf(1) },
	"another guest": func(w jobWorld, a *homelabv1.Archive) {
		a.Uuid = uuidOf(1)
		a.Mark = w.Mark("other", 201, uuidOf(1), 0)
	},
	"a copy of the guest": func(w jobWorld, a *homelabv1.Archive) {
		a.Uuid = uuidOf(1)
		a.Mark = w.Mark("worker-1", 201, uuidOf(1), 1)
	},
	"from the future": func(w jobWorld, a *homelabv1.Archive) { a.At.Seconds += int64(1000 * day / time.Second) },
}

func TestArchiveIsPrunedOnlyWithProof(t *testing.T) {
	for name, spoil := range spoilers {
		w := newPruningWorld(t)
		newest := w.addNoted(day, jobNotes)
		w.addNoted(2*day, jobNotes)
		oldest := w.addNoted(3*day, jobNotes)
		deleted, _ := w.prune()
		expect.DeepEqual(t, "deleted", deleted, []string{oldest.GetVolid()})

		spoil(w, newest)
		deleted, _ = w.prune()
		expect.None(t, "pushed out by an archive with: "+name, deleted)

		w.Archives = nil
		w.addNoted(day, jobNotes)
		w.addNoted(2*day, jobNotes)
		spoil(w, w.addNoted(3*day, jobNotes))
		deleted, _ = w.prune()
		expect.None(t, "deleted despite: "+name, deleted)
	}
}

func TestNothingIsPrunedWhile(t *testing.T) {
	type change func(jobWorld, *assess.Desired)
	for name, change := range map[string]change{
		"changes are paused":        func(_ jobWorld, want *assess.Desired) { want.Paused = "by a test" },
		"the Spec is from a backup": func(_ jobWorld, want *assess.Desired) { want.Recovered = true },
		"a run reads an archive": func(_ jobWorld, want *assess.Desired) {
			want.Claims = []records.GuestClaim{{Guest: "server-1", Action: homelabv1.Action_ACTION_COPY_FILES}}
		},
		"its host is paused":  func(w jobWorld, _ *assess.Desired) { w.host.Paused = true },
		"the archive is held": func(w jobWorld, _ *assess.Desired) { w.Archives[2].Words = []string{backupjob.Passed} },
		"a file list is being made": func(w jobWorld, want *assess.Desired) {
			want.Operation.Pruning = &assess.PruningRequest{Listed: w.Now, Uncounted: []string{w.Archives[0].GetUuid()}}
		},
		"a listing has not been counted": func(w jobWorld, want *assess.Desired) {
			want.Operation.Pruning = &assess.PruningRequest{Listed: w.Now.Add(-day)}
		},
		"the Spec keeps more":       func(w jobWorld, _ *assess.Desired) { w.Spec.Backups.Retention = "keep-last=3" },
		"the owner has a retention": func(w jobWorld, _ *assess.Desired) { w.job().Retention = "keep-last=1" },
		"the job has no record":     func(w jobWorld, _ *assess.Desired) { w.job().Comment = "" },
		"the job writes elsewhere":  func(w jobWorld, _ *assess.Desired) { w.job().Storage = "usb" },
		"the Spec's retention is new": func(w jobWorld, _ *assess.Desired) {
			w.job().Comment = backupjob.Comment{Retention: "keep-last=3"}.String()
		},
		"another job has the tag": func(w jobWorld, _ *assess.Desired) {
			w.SetBackupJob(w.host, &homelabv1.BackupJob{Id: "mine", All: true, Storage: "nas", NotesTemplate: w.job().GetNotesTemplate()})
		},
	} {
		w := newPruningWorld(t)
		for age := range time.Duration(3) {
			w.addNoted(age*day, jobNotes)
		}

		want := w.Desired()
		want.Operation = &assess.Operation{Kind: assess.OpPruneArchives}
		change(w, &want)
		expect.None(t, "steps while "+name, plan.Make(want, w.Observed(), w.Now).GetSteps())
	}
}

func TestNothingIsPrunedWhileAVMIsRestored(t *testing.T) {
	w := newPruningWorld(t)
	for age := range time.Duration(3) {
		w.addNoted(age*day, jobNotes)
	}
	want := w.Desired()
	want.Operation = &assess.Operation{Kind: assess.OpPruneArchives}
	seen := w.Observed()
	host := seen.Hosts["pve1"].Observation
	host.Vms = append(host.Vms, &homelabv1.VirtualMachine{Vmid: 900, Tasks: []string{"UPID:pve1:1:2:3:qmrestore:900:root@pam:"}})

	expect.None(t, "steps", plan.Make(want, seen, w.Now).GetSteps())

	want.Paused = "by a test"
	expect.None(t, "notes during a pause", plan.Make(want, seen, w.Now).GetNotes())
}

func TestNothingIsPrunedOfAGuestWhoseHostWasRemoved(t *testing.T) {
	w := newPruningWorldOfTwoHosts(t)
	p := w.PlanWith(func(want *assess.Desired) {
		want.Operation = &assess.Operation{Kind: assess.OpPruneArchives}
		want.Removed = map[string]bool{w.host.Name: true}
	})
	for _, s := range p.GetSteps() {
		expect.None(t, "deleted", s.GetPruning().GetDeletes())
	}
}

// newPruningWorldOfTwoHosts has the worker on pve2, with one archive too many.
func newPruningWorldOfTwoHosts(t *testing.T) jobWorld {
	world := newQuickStart(t, 2)
	world.AddBackupStorage()
	w := jobWorld{applyFirstPlan(t, world), world.Hosts["pve2"]}
	w.Spec.Backups = &spec.Backups{Storage: "nas", Retention: "keep-last=1"}
	w.apply(t)
	w.addNoted(day, jobNotes)
	w.addNoted(2*day, jobNotes)
	deleted, _ := w.prune()
	expect.Equal(t, "archives that are deleted", len(deleted), 1)
	return w
}

func TestNothingIsPrunedWhileAHostOfTheJobLacksItsStorage(t *testing.T) {
	w := newPruningWorldOfTwoHosts(t)
	other := w.Hosts["pve1"]
	other.Storages = other.Storages[:len(other.Storages)-1]
	deleted, _ := w.prune()
	expect.None(t, "deleted", deleted)
}

func TestPruningKeepsTheNewestArchiveOfALostVM(t *testing.T) {
	w := newPruningWorld(t)
	last := w.addNoted(day, jobNotes)
	last.Disks = map[string]string{"scsi0": "local"}
	record := w.Records["worker-1"]
	record.DataDisks = []records.Disk{{Slot: "scsi1"}}
	w.Records["worker-1"] = record
	delete(w.host.VMs, 201)

	st := assess.Of(w.Desired(), w.Observed(), w.Now)
	expect.DeepEqual(t, "archives with losses", st.ArchivesWithLosses(st.Guest("worker-1")), []string{last.GetVolid()})
	expect.None(t, "counted archives", st.BackupJobs(assess.Outlook{})[0].OwnArchives(st)[1].Counted)
}

func TestArchivesWithoutADataDiskPushOutNoneThatHasIt(t *testing.T) {
	w := newPruningWorld(t)
	var archives []*homelabv1.Archive
	for age := range time.Duration(6) {
		archives = append(archives, w.addNoted(age*day, jobNotes))
		archives[age].Disks = map[string]string{"scsi0": "local"}
		if age >= 3 {
			archives[age].Disks["scsi1"] = "local"
		}
	}

	deleted, _ := w.prune()

	expect.DeepEqual(t, "deleted archives", deleted, []string{archives[2].GetVolid(), archives[5].GetVolid()})
}

func TestManualArchivesAreReleasedByRankAndAge(t *testing.T) {
	w := newPruningWorld(t)
	w.addNoted(0, jobNotes)
	w.addNoted(time.Hour, jobNotes)
	w.nas().Retention = "keep-last=9"
	var manual []*homelabv1.Archive
	for _, age := range []time.Duration{1, 2, 13, 13} {
		manual = append(manual, w.addNoted(age*day+time.Duration(len(manual))*time.Second, manualNotes))
		manual[len(manual)-1].Protected = true
		manual[len(manual)-1].Words = []string{backupjob.Protected}
	}

	_, released := w.prune()
	expect.DeepEqual(t, "released as the fourth", released, []string{manual[3].GetVolid()})

	manual[3].Protected = false
	manual[3].Words = nil
	w.Now = w.Now.Add(day)
	deleted, released := w.prune()
	expect.DeepEqual(t, "deleted after its release", deleted, []string{manual[3].GetVolid()})
	expect.DeepEqual(t, "released after 14 days", released, []string{manual[2].GetVolid()})
}

func TestApplyChoosesTheRetention(t *testing.T) {
	released := func(retention string, skips bool) func(jobWorld) {
		return func(w jobWorld) {
			w.SetBackupJob(w.host, &homelabv1.BackupJob{
				Id: backupjob.ID(w.Spec.Name, nil), Vmids: []int32{200, 201}, Storage: "nas", Schedule: spec.DefaultBackupSchedule,
				Retention: retention, SkipsPruning: skips, NotesTemplate: "{{guestname}}", Comment: "Managed by homelab (backups.storage)",
			})
		}
	}
	withKey := func(change func(jobWorld)) func(jobWorld) {
		return func(w jobWorld) {
			change(w)
			w.Spec.Backups.Retention = "keep-last=9"
		}
	}
	const all, standard = backupjob.KeepAll, backupjob.DefaultRetention
	ofStorage := func(w jobWorld) { w.nas().Retention = "keep-last=4" }

	for name, c := range map[string]struct {
		change                func(jobWorld)
		inJob, recorded, says string
	}{
		"the default":                {func(jobWorld) {}, all, standard, "to nas at 02:00, and keep 3 daily and 2 weekly archives"},
		"a storage that keeps all":   {func(w jobWorld) { w.nas().Retention = all }, all, standard, "about 42 GiB in all"},
		"a retention of the storage": {ofStorage, all, "keep-last=4", "keep 4 last archives"},
		"the key":                    {withKey(ofStorage), all, "keep-last=9", "keep 9 last archives"},
		"a Backup Server":            {func(w jobWorld) { w.nas().Type = "pbs" }, all, all, "keep all archives"},
		"the released default":       {released(standard, false), all, standard, "does not leave the pruning to homelab"},
		"a released job without one": {released("", false), all, standard, "lack homelab's tag"},
		"a suspension":               {released(all, true), all, standard, ""},
		"the owner keeps all":        {released(all, false), all, "", "keep all archives"},
		"that, and the key":          {withKey(released(all, false)), all, "keep-last=9", ""},
		"the owner's retention":      {released("keep-daily=30", false), "keep-daily=30", "keep-daily=30", "keep 30 daily archives"},
		"that beside the key":        {withKey(released("keep-daily=30", false)), "keep-daily=30", "keep-last=9", "backups.retention has no effect"},
		"a job that was handed over": {func(w jobWorld) {
			released(standard, false)(w)
			w.job().Comment = backupjob.Comment{Retention: standard, HandedOver: true}.String()
		}, all, standard, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newJobWorld(t)
			w.setKey()
			c.change(w)

			expect.Contains(t, w.apply(t), c.says)
			record, _ := backupjob.ParseComment(w.job().GetComment())
			expect.Equal(t, "retention in the job", w.job().GetRetention(), c.inJob)
			expect.Equal(t, "recorded retention", record.Retention, c.recorded)
			expect.Equal(t, "skips pruning", w.job().GetSkipsPruning(), false)
		})
	}
}

func TestLowerRetentionNeedsAConfirmation(t *testing.T) {
	w := newPruningWorld(t)
	kept := w.addNoted(day, jobNotes)
	goes := w.addNoted(2*day, jobNotes)
	earlier := w.addArchive(3 * day)
	planned := func(confirmed string) (comment, text string) {
		p := w.PlanWith(func(want *assess.Desired) { want.Destroy = map[string]bool{confirmed: true} })
		for _, s := range p.GetSteps() {
			comment += s.GetBackupJob().GetComment()
		}
		return comment, renderProse(p)
	}

	w.Spec.Backups.Retention = "keep-last=1"
	w.Spec.Backups.Schedule = "03:00"
	comment, text := planned("worker-1")
	expect.Contains(t, comment, "keep-last=2")
	expect.Contains(t, text, goes.GetVolid(), "--destroy archives/worker-1", "keep-last=2")
	expect.Absent(t, text, kept.GetVolid(), earlier.GetVolid())

	comment, text = planned("archives/worker-1")
	expect.Contains(t, comment, "keep-last=1")
	expect.Contains(t, text, goes.GetVolid())

	w.host.BackupJobs = nil
	comment, text = planned("")
	expect.Contains(t, comment, "once an apply has confirmed")
	expect.Contains(t, text, goes.GetVolid(), "--destroy archives/worker-1")
}

func TestRetentionOutlivesTheKeyAndTheJob(t *testing.T) {
	w := newPruningWorld(t)
	w.Spec.Backups.Retention = ""
	w.nas().Retention = "keep-last=1"
	expect.None(t, "steps without the key", w.PlanWith(func(*assess.Desired) {}).GetSteps())

	w.host.BackupJobs = nil
	p := w.PlanWith(func(want *assess.Desired) {
		want.BackupHistories = map[string]records.BackupHistory{w.Records["worker-1"].UUID: {Retention: "keep-last=2"}}
	})
	expect.Contains(t, p.GetSteps()[0].GetBackupJob().GetComment(), "keep-last=2")
}

func TestDoctorAccountsForAllArchives(t *testing.T) {
	w := newPruningWorld(t)
	w.addNoted(day, jobNotes).Bytes = 600 << 30
	earlier := w.addArchive(2 * day)
	deleted := w.addArchive(3 * day)
	deleted.Uuid = uuidOf(1)
	deleted.Mark = w.Mark("deleted", 201, uuidOf(1), 1)
	w.addArchive(4 * day).Protected = true
	w.addArchive(5 * day).Uuid = uuidOf(2)
	w.nas().FreeBytes = 1000 << 30

	ids, text := w.backupProblems(func(*homelabv1.Observation) {})
	expect.Contains(t, ids, "backup-storage-full:nas", "archives-large", "archives-not-pruned")
	expect.Contains(t, text, "no room for all archives that the retention keeps", "never prunes 2 archives", deleted.GetVolid()+" "+earlier.GetVolid())

	st := assess.Of(w.Desired(), w.Observed(), w.Now)
	lacksRoom := func(st *assess.State, guest string) bool {
		return st.CheckRoomForBackups([]*assess.Guest{st.Guest(guest)}).Blocks()
	}
	expect.Equal(t, "no room for the server", lacksRoom(st, "server-1"), false)
	expect.Equal(t, "no room for the worker", lacksRoom(st, "worker-1"), true)
	expect.Contains(t, st.Handovers()[0].GetRisk(), earlier.GetVolid())

	want := w.Desired()
	for key, list := range want.Archives {
		list.Failure = "not mounted"
		want.Archives[key] = list
	}
	expect.Equal(t, "no room on an absent storage", lacksRoom(assess.Of(want, w.Observed(), w.Now), "worker-1"), false)

	w.Archives = w.Archives[:1]
	st = assess.Of(w.Desired(), w.Observed(), w.Now)
	expect.Equal(t, "risk with only our archives", st.Handovers()[0].GetRisk(), "")

	seen := w.Observed()
	host := seen.Hosts["pve1"]
	host.State = homelabv1.HostState_HOST_STATE_SILENT
	seen.Hosts["pve1"] = host
	expect.Contains(t, assess.Of(w.Desired(), seen, w.Now).Handovers()[0].GetRisk(), "could not be listed")
}

func TestPruningNeverDeletesWhatMustStay(t *testing.T) {
	t.Parallel()
	names := slices.Sorted(maps.Keys(spoilers))
	w := newPruningWorld(t)
	start := w.Now
	checkProperty(t, worldCount/5, func(t *rapid.T) {
		var retention backupjob.Retention
		for i := range retention {
			retention[i] = rapid.SampledFrom([]int{0, 0, 1, 3}).Draw(t, "count")
		}
		w.Spec.Backups.Retention = retention.Option()
		w.job().Comment = backupjob.Comment{Retention: retention.Option()}.String()
		w.job().Retention = rapid.SampledFrom([]string{backupjob.KeepAll, backupjob.KeepAll, backupjob.KeepAll, "", "keep-last=1"}).Draw(t, "retention of the job")
		w.SetBackupJob(w.host, &homelabv1.BackupJob{Id: "mine", Storage: "nas", All: rapid.Bool().Draw(t, "second job")})

		w.Now = start
		w.Archives = nil
		var ours []*homelabv1.Archive
		var age time.Duration
		for range rapid.IntRange(0, 30).Draw(t, "archives") {
			age += time.Duration(rapid.IntRange(1, 200).Draw(t, "hours")) * time.Hour
			a := w.addNoted(age, jobNotes)
			if rapid.IntRange(0, 2).Draw(t, "is not ours") == 0 {
				spoilers[rapid.SampledFrom(names).Draw(t, "why")](w, a)
			} else {
				ours = append(ours, a)
			}
		}
		w.Now = start.Add(rapid.SampledFrom([]time.Duration{0, 0, 0, 100 * day}).Draw(t, "error of the clock"))

		var want []string
		if w.job().GetRetention() == backupjob.KeepAll {
			for _, a := range retention.Surplus(ours, w.Now.Location()) {
				want = append(want, a.GetVolid())
			}
		}
		deleted, _ := w.prune()
		if !slices.Equal(deleted, want) || (len(ours) > 0 && slices.Contains(deleted, ours[0].GetVolid())) {
			t.Fatalf("deleted %v, want %v", deleted, want)
		}
	})
}
