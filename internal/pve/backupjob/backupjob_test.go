package backupjob

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// The files list the archives of a VM on Proxmox VE 9.2, before and after a job with the default retention.
func TestSurplusIsWhatRealProxmoxRemoves(t *testing.T) {
	var before []struct {
		Volid            string
		Ctime, Protected int64
	}
	text, err := os.ReadFile("testdata/before.json")
	expect.NoError(t, "ReadFile", err)
	expect.NoError(t, "Unmarshal", json.Unmarshal(text, &before))
	after, err := os.ReadFile("testdata/after.txt")
	expect.NoError(t, "ReadFile", err)

	var archives []*homelabv1.Archive
	var want, got []string
	for _, b := range before {
		archives = append(archives, &homelabv1.Archive{Volid: b.Volid, At: timestamppb.New(time.Unix(b.Ctime, 0)), Protected: b.Protected != 0})
		if !strings.Contains(string(after), b.Volid) {
			want = append(want, b.Volid)
		}
	}
	archives = slices.DeleteFunc(archives, func(a *homelabv1.Archive) bool { return !IsPrunable(a) })
	archives = append(archives, &homelabv1.Archive{At: timestamppb.New(time.Date(2027, 1, 4, 14, 34, 10, 0, time.UTC))}) // that of the run
	slices.SortFunc(archives, func(a, b *homelabv1.Archive) int { return b.GetAt().AsTime().Compare(a.GetAt().AsTime()) })
	for _, a := range ParseRetention(DefaultRetention).Surplus(archives, time.UTC) {
		got = append(got, a.GetVolid())
	}

	slices.Sort(got)
	expect.Equal(t, "number removed by Proxmox", len(want), 7)
	expect.DeepEqual(t, "removed", got, want)
	expect.None(t, "removed by "+KeepAll, ParseRetention(KeepAll).Surplus(archives, time.UTC))
}

// Proxmox accepts a longer ID, but then can neither run nor delete the job.
func TestIDsAreShortAndDistinct(t *testing.T) {
	long := strings.Repeat("a", 62)
	id := ID(long+"1", nil)
	expect.Equal(t, id+" has at most 50 characters", len(id) <= 50, true)
	expect.Equal(t, "our form", HasOurForm(id), true)
	expect.Equal(t, "ID of another Spec is the same", ID(long+"2", nil) == id, false)
	expect.Equal(t, "ID in another fleet is the same", ID(long+"1", []byte{1}) == id, false)
	expect.Equal(t, "form of a person's job", HasOurForm("backup-1a2b3c4d-5e6f"), false)
}

func TestSelectsFollowsProxmox(t *testing.T) {
	for name, c := range map[string]struct {
		job  *homelabv1.BackupJob
		want bool
	}{
		"listed":       {&homelabv1.BackupJob{Vmids: []int32{200}}, true},
		"not listed":   {&homelabv1.BackupJob{Vmids: []int32{201}}, false},
		"disabled":     {&homelabv1.BackupJob{All: true, Disabled: true}, false},
		"all":          {&homelabv1.BackupJob{All: true, Node: "pve1"}, true},
		"excluded":     {&homelabv1.BackupJob{All: true, Excluded: []int32{200}}, false},
		"another node": {&homelabv1.BackupJob{All: true, Node: "pve2"}, false},
		"its pool":     {&homelabv1.BackupJob{Pool: "k3s"}, true},
		"another pool": {&homelabv1.BackupJob{Pool: "web"}, false},
	} {
		expect.Equal(t, name, Selects(c.job, 200, "pve1", "k3s"), c.want)
	}
}

func TestTagStaysBesideTheOwnersText(t *testing.T) {
	tag := JobTag(nil)
	foreign := string(JobTag([]byte{1}))
	for template, want := range map[string]struct{ template, notes string }{
		"":                             {"{{guestname}} TAG", "web TAG"},
		"{{guestname}} " + foreign:     {"{{guestname}} TAG", "web TAG"},
		"[TAG] {{vmid}} on {{node}}":   {"[TAG] {{vmid}} on {{node}}", "[TAG] 200 on pve1"},
		`{{cluster}} (a\\b)\nline two`: {`{{cluster}} (a\\b) TAG\nline two`, "standalone node (a\\b) TAG\nline two"},
	} {
		withTag := strings.NewReplacer("TAG", string(tag)).Replace
		got := tag.AddTo(withTag(template))
		expect.Equal(t, "template", got, withTag(want.template))

		a := &homelabv1.Archive{Vmid: 200, Name: "web", Notes: withTag(want.notes)}
		expect.Equal(t, "match of "+got, HasNotesOf(a, got), true)
		a.Notes += " keep"
		expect.Equal(t, "match of changed notes with "+got, HasNotesOf(a, got), false)
	}
}

func TestCommentIsReadAsItWasWritten(t *testing.T) {
	for _, c := range []Comment{{}, {Retention: DefaultRetention}, {Retention: KeepAll, Fleecing: "local-lvm"}, {Fleecing: "a.b"},
		{Retention: "keep-last=1", HandedOver: true}} {
		got, ok := ParseComment(c.String())
		expect.Equal(t, c.String()+" is read", ok, true)
		expect.Equal(t, "comment", got, c)
	}
	_, ok := ParseComment("Managed by homelab (backups.storage)")
	expect.Equal(t, "a release's comment is read", ok, false)
}
