package records

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// testSeries is the record of a guest with the volumes a and b.
type testSeries struct{ TestHistory }

// try records the test of an archive in which a has the content, and b has a file. A nil content was not tested. It returns the result of a.
func (s *testSeries) try(archive string, a *homelabv1.VolumeContent) *homelabv1.VolumeTest {
	now := time.Unix(1e9, 0)
	from := &homelabv1.ArchiveTime{Volid: archive}
	found := []*homelabv1.VolumeTest{{Name: "a", Guest: "g", Archive: from, Content: a}, {Name: "b", Archive: from, Content: &homelabv1.VolumeContent{Files: 1}}}
	results := s.Judge(found, now)
	s.TestHistory = s.WithResults(results, GoodArchive(results), now)
	return results[0]
}

func TestOnlyAProofFailsAVolume(t *testing.T) {
	t.Parallel()
	type content = homelabv1.VolumeContent
	for name, c := range map[string]struct {
		before, now *content
		want        homelabv1.TestOutcome
		good        string
	}{
		"fewer files":              {&content{Files: 9}, &content{Files: 1}, passed, "new"},
		"19 files lost":            {&content{Files: 20}, &content{Files: 1}, passed, "new"},
		"20 files lost":            {&content{Files: 21}, &content{Files: 1}, failed, "old"},
		"half lost":                {&content{Files: 200}, &content{Files: 100}, passed, "new"},
		"more than half lost":      {&content{Files: 200}, &content{Files: 99}, failed, "old"},
		"unsupported":              {&content{Files: 9}, &content{Unsupported: "no FUSE"}, notTested, "old"},
		"emptied":                  {&content{Files: 9}, &content{}, failed, "old"},
		"gone":                     {&content{Files: 9}, &content{Missing: true}, failed, "old"},
		"always empty":             {&content{}, &content{}, passed, "new"},
		"newer than the backup":    {nil, &content{Missing: true}, notTested, "new"},
		"damaged":                  {&content{Files: 9}, &content{Files: 9, Damaged: []string{"x.db"}}, failed, "old"},
		"database is not checked":  {&content{Files: 9}, &content{Files: 9, Unchecked: []string{"x.db: no such module"}}, passed, "new"},
		"not tested, but had data": {&content{Files: 9}, nil, notTested, "old"},
	} {
		var s testSeries
		s.try("old", c.before)

		expect.Equal(t, name, s.try("new", c.now).GetOutcome(), c.want)
		expect.Equal(t, name+": protected archive", s.Good, c.good)
	}
}

func TestFailureLastsUntilATestPasses(t *testing.T) {
	t.Parallel()
	var s testSeries
	s.try("1", &homelabv1.VolumeContent{Files: 9})
	s.try("2", &homelabv1.VolumeContent{})

	s.try("3", nil)
	expect.Equal(t, "after an attempt without a result", s.Of("a").GetOutcome(), failed)
	expect.Equal(t, "the way back", s.Of("a").GetGood().GetVolid(), "1")

	s.try("4", &homelabv1.VolumeContent{Files: 2})
	expect.Equal(t, "after the files are back", s.Of("a").GetOutcome(), passed)
	expect.Equal(t, "protected archive", s.Good, "4")
}

func TestAcceptedDamageCoversOnlyThatDatabaseUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	withDamage := func(names ...string) *homelabv1.VolumeContent {
		return &homelabv1.VolumeContent{Files: 2, Damaged: names}
	}
	var s testSeries
	s.try("1", withDamage("x.db"))
	s.TestHistory = s.WithAccepted(Acceptance{All: true})

	expect.Equal(t, "the accepted damage", s.try("2", withDamage("x.db")).GetOutcome(), passed)
	expect.Equal(t, "other damage", s.try("3", withDamage("x.db", "y.db")).GetReason(), "y.db is damaged")
	s.try("4", withDamage())
	expect.Equal(t, "damage after a repair", s.try("5", withDamage("x.db")).GetOutcome(), failed)
}

func TestAcceptedCountLastsOnlyForANamedVolume(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		accept Acceptance
		counts []int64 // the second is accepted
		want   homelabv1.TestOutcome
	}{
		"a download folder":              {Acceptance{Volumes: []string{"a"}}, []int64{200, 0, 300, 0}, passed},
		"a tidied library":               {Acceptance{Volumes: []string{"a"}}, []int64{900, 100, 400, 50}, passed},
		"a tidied library that is wiped": {Acceptance{Volumes: []string{"a"}}, []int64{900, 100, 60, 49}, failed},
		"its guest":                      {Acceptance{All: true}, []int64{200, 0, 300, 0}, failed},
		"another volume":                 {Acceptance{Volumes: []string{"b"}}, []int64{200, 0, 0}, failed},
	} {
		var s testSeries
		for i, files := range c.counts {
			s.try("x", &homelabv1.VolumeContent{Files: files})
			if i == 1 {
				s.TestHistory = s.WithAccepted(c.accept)
			}
		}
		expect.Equal(t, name, s.Of("a").GetOutcome(), c.want)
	}
}

func TestAcceptedDatabaseLeavesTheCountGuarded(t *testing.T) {
	t.Parallel()
	var s testSeries
	s.try("1", &homelabv1.VolumeContent{Files: 2, Damaged: []string{"x.db"}})
	s.TestHistory = s.WithAccepted(Acceptance{Volumes: []string{"a"}})
	s.try("2", &homelabv1.VolumeContent{Files: 200})

	expect.Equal(t, "outcome", s.try("3", &homelabv1.VolumeContent{Files: 2}).GetOutcome(), failed)
}

func TestResultsFollowARenamedGuest(t *testing.T) {
	t.Parallel()
	old := Guest{Name: "docker"}
	old.Tests.Volumes = []*homelabv1.VolumeTest{{Name: "docker:/srv", Guest: "docker", PassedFiles: 7}, {Name: "docker/photos", Guest: "docker"}}

	renamed := old.WithName("apps").Tests

	expect.Equal(t, "files of the disk", renamed.Of("apps:/srv").GetPassedFiles(), 7)
	expect.Equal(t, "guest of the claim", renamed.Of("docker/photos").GetGuest(), "apps")
	expect.Equal(t, "the old record", old.Tests.Of("docker:/srv").GetGuest(), "docker")
}
