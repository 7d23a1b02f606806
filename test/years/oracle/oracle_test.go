package oracle_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/test/years/oracle"
)

const (
	day   = 24 * time.Hour
	guest = "photos"
)

// story is a guest with a week of nightly archives, from Monday to Sunday, under a retention of two days and one week.
type story struct {
	*oracle.Oracle
	writes   []*oracle.Write
	archives []*oracle.Archive
	broken   []oracle.Promise
}

func newStory() *story {
	s := &story{}
	s.Oracle = oracle.New(func(p oracle.Promise, _ string) { s.broken = append(s.broken, p) })
	s.AddGuest(guest, oracle.Retention{Days: 2, Weeks: 1})
	time.Sleep(day) // synctest begins on a Saturday
	for range 7 {
		time.Sleep(day)
		s.addNight(oracle.Job)
	}
	s.write()
	return s
}

func (s *story) latest() *oracle.Write {
	if len(s.writes) == 0 {
		return nil
	}
	return s.writes[len(s.writes)-1]
}

// write leaves only one new file on the disk.
func (s *story) write() {
	s.writes = append(s.writes, s.Write(guest, s.latest(), []int{len(s.writes)}))
}

func (s *story) addNight(author oracle.Author) *oracle.Archive {
	s.write()
	a := s.BeginArchive(fmt.Sprint("archive-", len(s.archives)), guest, s.latest(), author)
	s.FinishArchive(a)
	s.archives = append(s.archives, a)
	return a
}

// wipeLibrary backs up a library, deletes its files, and lets its retention pass. It returns the archive with the library.
func (s *story) wipeLibrary() *oracle.Archive {
	library := make([]int, 40)
	for i := range library {
		library[i] = 100 + i
	}
	s.writes = append(s.writes, s.Write(guest, s.latest(), library))
	full := s.BeginArchive("full", guest, s.latest(), oracle.Job)
	s.FinishArchive(full)

	s.Wipe(guest)
	for range 16 {
		time.Sleep(day)
		s.addNight(oracle.Job)
	}
	return full
}

func TestOracleTellsBrokenPromisesFromKeptOnes(t *testing.T) {
	const none oracle.Promise = ""
	for name, c := range map[string]struct {
		happen func(*story)
		want   oracle.Promise
	}{
		"a start with the latest write": {func(s *story) { s.Start(guest, s.latest()) }, none},
		"a start with an earlier write": {func(s *story) { s.Start(guest, s.writes[6]) }, oracle.LatestWrite},
		"the newest archive after a loss": {func(s *story) {
			s.LoseDisk(s.latest())
			s.Start(guest, s.writes[6])
		}, none},
		"an older archive after a loss": {func(s *story) {
			s.LoseDisk(s.latest())
			s.Start(guest, s.writes[5])
		}, oracle.LatestWrite},
		"the only disk is destroyed":     {func(s *story) { s.DestroyDisk(s.latest(), s.writes[:7]) }, oracle.LatestWrite},
		"one of two copies is destroyed": {func(s *story) { s.DestroyDisk(s.latest(), s.writes) }, none},

		"a surplus archive is deleted":   {func(s *story) { s.DeleteArchive(s.archives[4]) }, none},
		"yesterday's archive is deleted": {func(s *story) { s.DeleteArchive(s.archives[5]) }, oracle.KeptArchive},
		"the last archive of last week is deleted": {func(s *story) {
			for range 2 {
				time.Sleep(day)
				s.addNight(oracle.Job)
			}
			for _, a := range s.archives[:7] {
				s.DeleteArchive(a)
			}
		}, oracle.KeptArchive},
		"a lower retention was asked for": {func(s *story) {
			s.RequestRetention(guest, oracle.Retention{Days: 1})
			s.DeleteArchive(s.archives[5])
		}, none},
		"a protected archive is deleted": {func(s *story) {
			s.archives[0].Protect()
			s.DeleteArchive(s.archives[0])
		}, oracle.KeptArchive},
		"a stale archive pushes out a live one": {func(s *story) {
			time.Sleep(day)
			s.FinishArchive(s.BeginArchive("stale", guest, s.Write(guest, s.writes[2], nil), oracle.Job))
			s.DeleteArchive(s.archives[5])
		}, oracle.KeptArchive},

		"the last archive with a wiped library is deleted": {func(s *story) { s.DeleteArchive(s.wipeLibrary()) }, oracle.WipedFiles},
		"it is deleted after an acceptance": {func(s *story) {
			full := s.wipeLibrary()
			s.AcceptLoss(guest)
			s.DeleteArchive(full)
		}, none},
		"doctor passes after a wipe": {func(s *story) {
			s.wipeLibrary()
			s.PassDoctor()
		}, oracle.WipedFiles},

		"doctor passes": {func(s *story) { s.PassDoctor() }, none},
		"doctor passes without a recent archive": {func(s *story) {
			time.Sleep(4 * day)
			s.PassDoctor()
		}, oracle.GreenDoctor},
		"a deleted file stays away": {func(s *story) {
			file, _ := s.FindRestorableFile(guest)
			s.FinishFileRestore(guest, file)
		}, oracle.FileReturns},

		"a guest is off": {func(s *story) { s.SeeOff(guest, oracle.KeepsRunning) }, oracle.KeepsRunning},
		"a stopped guest is off": {func(s *story) {
			s.Excuse(guest, oracle.StoppedOnPurpose)
			s.SeeOff(guest, oracle.KeepsRunning)
		}, none},
		"a guest is off that has run since its stop": {func(s *story) {
			s.Excuse(guest, oracle.StoppedOnPurpose)
			s.SeeRunning(guest)
			s.SeeOff(guest, oracle.KeepsRunning)
		}, oracle.KeepsRunning},
		"one of three voters stops":       {func(s *story) { s.StopVoters(3, 3, 1) }, none},
		"one of two healthy voters stops": {func(s *story) { s.StopVoters(3, 2, 1) }, oracle.Quorum},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStory()
				c.happen(s)
				if want := slices.DeleteFunc([]oracle.Promise{c.want}, func(p oracle.Promise) bool { return p == none }); !slices.Equal(s.broken, want) {
					t.Errorf("broken promises = %v, want %v", s.broken, want)
				}
			})
		})
	}
}
