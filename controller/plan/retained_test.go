package plan_test

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// The plan says why the system disk is not retained, and that the disk is destroyed.
func TestPlanExplainsWhySystemDiskIsNotRetained(t *testing.T) {
	text, err := os.ReadFile("testdata/retained-recreate.txtar")
	if err != nil {
		t.Fatal(err)
	}

	const host = "-- seen/pve1.yaml --\n"
	const disk = "disks: [{slot: scsi0, storage: local, size_bytes: 20GiB}]"
	for _, c := range []struct{ name, old, now, why string }{
		{name: "kept", old: "", now: "", why: "kept"},
		{name: "the Spec wants none", old: "disk: 20GiB", now: "disk: 20GiB, keep: 0", why: ""},
		{name: "a linked clone", old: disk, now: disk + ", linked_clone: true", why: "kept"},
		{
			name: "no room", old: host,
			now: host + "observation:\n  storages: [{name: local, type: dir, content: [images, snippets], active: \"yes\", space_known: \"yes\", " +
				"free_bytes: 9GiB, provisioning: thick, path: /var/lib/vz}]\n",
			why: "storage local has no space for both the old and the new disk (9 GiB free",
		},
		{
			name: "thin, and room for the image", old: host,
			now: host + "observation:\n  storages: [{name: local, type: dir, content: [images, snippets], active: \"yes\", space_known: \"yes\", " +
				"free_bytes: 9GiB, provisioning: thin, path: /var/lib/vz}]\n",
			why: "kept",
		},
		{
			name: "a storage that cannot rename", old: host,
			now: host + "observation:\n  storages: [{name: local, type: zfs, content: [images, snippets], active: \"yes\", space_known: \"yes\", " +
				"free_bytes: 90GiB, path: /x}]\n",
			why: "storage local (zfs) cannot reassign a disk to another VM",
		},
		{name: "snapshots", old: disk, now: disk + ", snapshots: [before]", why: "the VM has snapshots"},
		{name: "no VMID", old: "vmids: 200-299", now: "vmids: 251-251", why: "no VMID is free in vmids: 251-251"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := parseStory(t, txtar.Parse(bytes.Replace(text, []byte(c.old), []byte(c.now), 1)))
			p := plan.Make(s.want, s.seen, s.now)

			var destroy *homelabv1.Step
			for _, step := range p.GetSteps() {
				if step.GetAction() == homelabv1.Action_ACTION_DESTROY {
					destroy = step
				}
			}
			notes := ""
			for _, n := range p.GetNotes() {
				notes += n.GetText() + "\n"
			}

			switch retained := destroy.GetKept() != nil; {
			case destroy == nil || retained != (c.why == "kept"):
				t.Errorf("want a destruction (disk kept: %t), got:\n%s", c.why == "kept", render(p))
			case !retained && !strings.Contains(destroy.GetReason(), "and its system disk"):
				t.Errorf("it does not say what is destroyed: %s", destroy.GetReason())
			case !retained && (c.why == "") != !strings.Contains(notes, "is not retained") || !retained && !strings.Contains(notes, c.why):
				t.Errorf("notes %q, want %q", notes, c.why)
			}
		})
	}
}

func TestRetainedDisksOfOneGuestNeverExpireTogether(t *testing.T) {
	text, err := os.ReadFile("testdata/op-undo.txtar")
	if err != nil {
		t.Fatal(err)
	}
	until := func(text []byte) int64 {
		s := parseStory(t, txtar.Parse(text))
		for _, step := range plan.Make(s.want, s.seen, s.now).GetSteps() {
			if step.GetAction() == homelabv1.Action_ACTION_DETACH {
				return step.GetKept().GetUntil().GetSeconds()
			}
		}
		t.Fatal("no disk is put away")
		return 0
	}
	taken := until(text)
	if got := until(regexp.MustCompile(`@\d{10}@`).ReplaceAll(text, fmt.Appendf(nil, "@%d@", taken))); got != taken+1 {
		t.Errorf("until %d, beside a disk that is kept until %d", got, taken)
	}
}
