package plan_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/test/expect"
)

// backupJob is a job in Proxmox. It runs at the multiples of every, on the days for which on is true.
type backupJob struct {
	every time.Duration
	on    func(time.Time) bool
	// These are keep-last, keep-daily, keep-weekly and keep-monthly.
	last, daily, weekly, monthly int
}

// prune applies the retention to archives, which are sorted newest first. As in Proxmox, each option skips the periods that an earlier one covers.
func (job backupJob) prune(archives []*homelabv1.Archive) (kept []*homelabv1.Archive) {
	keep := func(count int, period func(time.Time) string) {
		for ; len(archives) > 0 && count > 0; archives = archives[1:] {
			covered := func(a *homelabv1.Archive) bool {
				return period(a.GetAt().AsTime()) == period(archives[0].GetAt().AsTime())
			}
			if !slices.ContainsFunc(kept, covered) {
				kept = append(kept, archives[0])
				count--
			}
		}
	}

	keep(job.last, time.Time.String)
	keep(job.daily, func(at time.Time) string { return at.Format(time.DateOnly) })
	keep(job.weekly, func(at time.Time) string { return fmt.Sprint(at.ISOWeek()) })
	keep(job.monthly, func(at time.Time) string { return at.Format("2006-01") })
	return kept
}

func onDays(days ...time.Weekday) func(time.Time) bool {
	return func(at time.Time) bool { return slices.Contains(days, at.Weekday()) }
}

// listAt lets the controller ask the NAS at a time, and returns the volume's status.
func (s *backupStory) listAt(at time.Time, archives []*homelabv1.Archive, answers bool) *homelabv1.VolumeStatus {
	s.now = at
	s.list.Failure = "timeout"
	if answers {
		s.list.Failure = ""
		s.list.Listed = at
		s.list.Archives = archives
	}
	return s.observe()
}

func TestBackupWarningComesOnlyAfterTheJobHasStopped(t *testing.T) {
	weekdays := onDays(time.Monday, time.Tuesday, time.Wednesday, time.Thursday, time.Friday)
	officeHours := func(at time.Time) bool { return weekdays(at) && at.Hour() >= 7 && at.Hour() <= 18 }
	for name, c := range map[string]struct {
		job    backupJob
		sleeps bool // the NAS answers only right after a backup
		day    int  // of the warning, after the last backup
	}{
		"nightly, keep-last=1":                                 {job: backupJob{every: day, last: 1}, day: 4},
		"nightly, keep-last=2":                                 {job: backupJob{every: day, last: 2}, day: 4},
		"nightly, keep-last=2, keep-monthly=1":                 {job: backupJob{every: day, last: 2, monthly: 1}, day: 4},
		"nightly, keep-daily=7, keep-weekly=4, keep-monthly=6": {job: backupJob{every: day, daily: 7, weekly: 4, monthly: 6}, day: 4},
		"weekdays, keep-last=3":                                {job: backupJob{every: day, on: weekdays, last: 3}, day: 4},
		"in office hours, keep-last=3":                         {job: backupJob{every: time.Hour, on: officeHours, last: 3}, day: 1},
		"weekends, keep-last=3":                                {job: backupJob{every: day, on: onDays(time.Saturday, time.Sunday), last: 3}, day: 35},
		"weekly, keep-weekly=4":                                {job: backupJob{every: day, on: onDays(time.Sunday), weekly: 4}, day: 16},
		"monthly, two so far":                                  {job: backupJob{every: day, on: func(at time.Time) bool { return at.Day() == 1 }, monthly: 6}, day: 35},
		"nightly, to a NAS that sleeps":                        {job: backupJob{every: day, last: 3}, sleeps: true, day: 11},
		"weekly, to a NAS that sleeps":                         {job: backupJob{every: day, on: onDays(time.Sunday), last: 3}, sleeps: true, day: 23},
	} {
		t.Run(name, func(t *testing.T) {
			s := newBackupStory(t)
			begins := time.Date(2027, 2, 1, 0, 0, 0, 0, time.UTC)
			ends := begins.Add(38 * day) // after a Wednesday

			var archives []*homelabv1.Archive
			for now := begins; now.Before(ends.Add(40 * day)); now = now.Add(time.Hour) {
				runs := now.Before(ends) && now.Equal(now.Truncate(c.job.every)) && (c.job.on == nil || c.job.on(now))
				if runs {
					s.addArchive(s.now.Sub(now))
					archives = c.job.prune(append([]*homelabv1.Archive{s.archive}, archives...))
				}
				if now.Hour()%12 != 0 {
					continue
				}
				if len(archives) == 0 || !s.listAt(now, archives, runs || !c.sleeps).GetStopped() {
					continue
				}

				expect.Equal(t, "the job has stopped", now.After(ends), true)
				expect.Equal(t, "day of the warning", int(now.Sub(s.archive.GetAt().AsTime())/day), c.day)
				return
			}
			t.Error("no warning has come")
		})
	}
}

// backupProblem returns the kind of the problem with the backups, or "".
func (s *backupStory) backupProblem() problem.Kind {
	for _, p := range problemsOf(s.want, s.seen, s.now) {
		if p.Kind.Info().Check == problem.CheckVolumes {
			return p.Kind
		}
	}
	return ""
}

func (s *backupStory) dismiss(ago time.Duration) {
	rec := s.want.Guests["worker"]
	rec.BackupsDismissed = s.now.Add(-ago)
	s.want.Guests["worker"] = rec
}

func newOldVolumeStory(t *testing.T, daysAgo ...time.Duration) *backupStory {
	s := newBackupStory(t)
	s.nodes.LocalVolumes[0].Created = s.ago(400 * day)
	s.folders.Disks[photosFolder].Created = s.ago(400 * day)
	s.list.Archives = nil
	for _, days := range daysAgo {
		s.addArchive(days * day)
	}
	s.observe()
	return s
}

func TestBackupAgeHoldsWhateverTheStoragesDo(t *testing.T) {
	old := []time.Duration{180, 181, 182}
	fresh := []time.Duration{1, 2, 3}
	setNightly := func(s *backupStory) { s.host.BackupJobs[0].Schedule = "02:00" }
	for name, c := range map[string]struct {
		days   []time.Duration
		change func(*backupStory)
		want   problem.Kind
	}{
		"made once":                        {old[:1], func(*backupStory) {}, problem.VMBackupOld},
		"made twice":                       {old[:2], func(*backupStory) {}, problem.VMBackupsStopped},
		"the server is gone":               {old, func(s *backupStory) { s.list.Failure = "refused" }, problem.VMBackupsStopped},
		"the storage was removed":          {old, func(s *backupStory) { s.host.Storages = s.host.Storages[:1] }, problem.VMBackupsStopped},
		"an archive is unreadable":         {old, func(s *backupStory) { s.archive.Unreadable = "wrong key" }, problem.VMBackupsStopped},
		"all archives have vanished":       {fresh, func(s *backupStory) { s.list.Archives = nil }, problem.VMBackupsStopped},
		"the only archive has vanished":    {fresh[:1], func(s *backupStory) { s.list.Archives = nil }, ""},
		"a night is missing":               {[]time.Duration{4, 6, 7}, setNightly, problem.VMBackupsStopped},
		"the job was weekly until today":   {[]time.Duration{6, 13, 20}, setNightly, ""},
		"dismissed":                        {old, func(s *backupStory) { s.dismiss(0) }, problem.VMBackupOld},
		"dismissed before the last backup": {old, func(s *backupStory) { s.dismiss(181 * day) }, problem.VMBackupsStopped},
		"no archive could be read in time": {fresh, func(s *backupStory) {
			s.list.Archives = s.list.Archives[2:]
			s.archive.Unreadable = "timeout"
		}, ""},
	} {
		s := newOldVolumeStory(t, c.days...)
		s.host.BackupJobs = []*homelabv1.BackupJob{{Id: "nightly", Storage: "nas", Vmids: []int32{202}}}
		c.change(s)
		s.observe()
		expect.Equal(t, name, s.backupProblem(), c.want)
	}
}

func TestBackupOfANightlyJobIsOverdueAfterThreeDays(t *testing.T) {
	for age, want := range map[time.Duration]problem.Kind{3*day - time.Hour: "", 3*day + time.Hour: problem.VMBackupsStopped} {
		s := newOldVolumeStory(t)
		s.host.BackupJobs = []*homelabv1.BackupJob{{Id: "nightly", Storage: "nas", Vmids: []int32{202}, Schedule: "02:00"}}
		s.list.Listed = s.now
		for night := range time.Duration(3) {
			s.addArchive(age + night*day)
		}

		s.observe()
		expect.Equal(t, age.String(), s.backupProblem(), want)
	}
}

func TestFreshBackupOnTheSameHostHidesNoOverdueOne(t *testing.T) {
	s := newOldVolumeStory(t, 60, 61, 62)
	s.host.Storages = append(s.host.Storages, &homelabv1.Storage{Name: "usb", Content: []string{"backup"}})
	s.list = records.ArchiveList{Host: "pve1", Storage: "usb", Listed: s.now, VMIDs: []int32{202}}
	s.addArchive(time.Hour)
	s.want.Archives["host/pve1/usb"] = s.list

	expect.Equal(t, "problem", s.backupProblem(), problem.VMBackupsStopped)
}

func TestBackupServerIsLocatedAsForAReboot(t *testing.T) {
	address := []string{"192.0.2.60"}
	for name, c := range map[string]struct {
		here     *homelabv1.Fact
		resident *homelabv1.Resident
		want     string
	}{
		"the host itself":               {fact.Yes(""), nil, " (same host)"},
		"a container":                   {fact.Yes(""), &homelabv1.Resident{Vmid: 103, Node: "pve1", Running: true, Addresses: address}, " (same host)"},
		"a stopped container":           {nil, &homelabv1.Resident{Vmid: 103, Node: "pve1", Addresses: address}, " (same host)"},
		"a container elsewhere":         {fact.No(""), &homelabv1.Resident{Vmid: 103, Node: "pve2", Running: true, Addresses: address}, ""},
		"another machine":               {fact.No(""), nil, ""},
		"perhaps a container with DHCP": {nil, &homelabv1.Resident{Vmid: 103, Node: "pve1", Running: true}, " (server not located)"},
	} {
		s := newBackupStory(t)
		s.list.Neighbours = &homelabv1.HostInspection{
			Providers: []*homelabv1.Provider{{Storage: "nas", Server: "pbs", Addresses: address, Here: c.here}}, Residents: []*homelabv1.Resident{c.resident},
		}
		v := s.observe()
		expect.Equal(t, name, words.Backup(v, s.now), "25 h ago on nas"+c.want)
	}
}
