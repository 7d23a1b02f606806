package plan_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// addEarlierArchive gives the guest db a backup from the night before.
func (s *story) addEarlierArchive() *homelabv1.Archive {
	earlier := proto.CloneOf(s.archiveOf(206))
	earlier.Volid = "nas:backup/earlier.vma"
	earlier.At = timestamppb.New(earlier.GetAt().AsTime().Add(-24 * time.Hour))
	s.editLists(func(list *records.ArchiveList) { list.Archives = append(slices.Clip(list.Archives), earlier) })
	return earlier
}

func TestRestoreOfAVMNamesOnlyATrustedEarlierArchive(t *testing.T) {
	for want, access := range map[string][]string{"nas:backup/earlier.vma": nil, "": {"args: -S"}} {
		s := afterLossOf("db")(t)
		s.addEarlierArchive().HostAccess = access

		step := s.plan().GetSteps()[0]

		expect.Equal(t, "the archive", step.GetVmRestore().GetArchive(), "nas:backup/206.vma")
		expect.Equal(t, "the earlier archive", step.GetEarlierVmRestore().GetArchive(), want)
		expect.Equal(t, step.GetReason(), strings.Contains(step.GetReason(), "if that is damaged, from the backup of 2026-11-21"), want != "")
	}
}

func TestLostVMIsNotRestoredIfNothingSaysWhichOfTwoCopiesItWas(t *testing.T) {
	for isRestored, generations := range map[bool][3]string{true: {"b", "a", "a"}, false: {"a", "b", "a"}} { // the newest comes first
		s := afterLossOf("db")(t)
		archives := []*homelabv1.Archive{s.archiveOf(206), s.addEarlierArchive(), s.addEarlierArchive()}
		archives[2].Volid = "nas:backup/earliest.vma"
		archives[2].At.Seconds -= 24 * 60 * 60
		for i, a := range archives {
			a.Vmgenid = generations[i]
		}

		p := s.plan()

		restores := slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetVmRestore() != nil })
		expect.Equal(t, "restores", restores, isRestored)
		expect.Equal(t, render(p), strings.Contains(render(p), "two copies of the VM"), !isRestored)
	}
}

func TestRestoreOfAVMNamesTheGoodArchiveOfAFailedVolume(t *testing.T) {
	s := afterLossOf("db")(t)
	good := s.addEarlierArchive()
	s.editRecord("db", func(r *records.Guest) {
		r.Tests.Volumes = []*homelabv1.VolumeTest{{
			Name: "db:/srv", Guest: "db", Outcome: homelabv1.TestOutcome_TEST_OUTCOME_FAILED, Reason: "a.db is damaged",
			Good: &homelabv1.ArchiveTime{Volid: good.GetVolid(), At: good.GetAt()},
		}}
	})

	p := s.plan()

	expect.Equal(t, "the archive", p.GetSteps()[0].GetVmRestore().GetArchive(), "nas:backup/206.vma")
	expect.Contains(t, renderProse(p), "db:/srv has failed its last test: a.db is damaged", "hlctl volumes restore db:/srv --from earlier.vma")
}
