package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/test/expect"
)

// The test uses the real driver on a simulated host. The guest gets back its files, its machine-id and its SSH host key, and
// cloud-init does not run again.
func TestOldSystemDiskIsRetainedAndRestored(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	uuid := l.guest(1).GetIdentity().GetUuid()
	rollbackDiskVM := func(generation int, until time.Time) *homelabv1.Identity {
		name := mark.RetainedDisk{Guest: "k3s-1", Until: until, UUID: uuid}.Name()
		return &homelabv1.Identity{
			Fleet: "home", Guest: name, Generation: int32(generation), Vmid: int32(289 + generation),
			Uuid: fmt.Sprintf("99999999-2222-4333-8444-%012d", generation), Mark: fmt.Sprintf("hl1:home:%s:%d:00112233445566778899aabbccddeeff", name, generation),
		}
	}
	first := rollbackDiskVM(1, time.Now().Add(time.Hour))
	second := rollbackDiskVM(2, time.Now().Add(-time.Hour))

	// as sets the generation of the guest's VM, the generation of its system disk, and the placeholder VM that retains a disk.
	as := func(generation, diskOf int32, placeholder *homelabv1.Identity) func(*agentv1.RunRequest) {
		return func(r *agentv1.RunRequest) {
			if r.GetStep().GetAction() == fetchStep {
				return
			}
			r.Want.CloudInit = "runcmd: [cat /var/lib/cloud/data/instance-id >>/root/boots]\n"
			r.Want.Identity.Generation = generation
			r.Want.DiskGeneration = diskOf
			r.Holder = placeholder
			r.Want.Identity.Mark = strings.Replace(r.Want.Identity.GetMark(), ":1:", fmt.Sprintf(":%d:", generation), 1)
			if placeholder == nil {
				return
			}
			r.Step.Kept = &homelabv1.KeptDisk{Slot: "scsi0", Storage: "local"}
			if r.GetStep().GetAction() != destroyStep {
				r.DataDisks = []*homelabv1.Disk{{Slot: "scsi0", Storage: "local"}}
			}
		}
	}

	root := func(vmid int32, name string) string {
		t.Helper()
		return filepath.Join(disk.Tree(l.volumeFile(vmid, "scsi0")), "root", name)
	}
	wantContent := func(file, want string) {
		t.Helper()
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatalf("%v: ReadFile: %v", file, err)
		}
		if string(text) != want {
			t.Errorf("%v: text = %q, want %q", file, string(text), want)
		}
	}

	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
		l.mustRun(1, a, as(1, 0, nil))
	}
	if err := os.WriteFile(root(201, "photos"), []byte(diskContent), 0o600); err != nil {
		t.Fatal(err)
	}

	l.mustRun(1, saveStep, as(1, 0, first))
	l.mustRun(1, stopStep, as(1, 0, nil))
	l.mustRun(1, destroyStep, as(1, 0, first))
	for _, a := range []homelabv1.Action{createStep, startStep, bootStep} {
		l.mustRun(1, a, as(2, 0, nil))
	}
	wantContent(root(290, "photos"), diskContent)
	if _, err := os.Stat(root(201, "photos")); !os.IsNotExist(err) {
		t.Errorf("the new disk has the old one's files: %v", err)
	}

	l.mustRun(1, stopStep, as(2, 0, nil))
	l.mustRun(1, detachStep, as(2, 0, second))
	l.mustRun(1, attachStep, as(2, 1, first))
	l.mustRun(1, startStep, as(2, 1, nil))
	s := l.mustRun(1, bootStep, as(2, 1, nil))
	expect.Contains(t, s.result.GetText(), "reached over SSH")
	wantContent(root(201, "photos"), diskContent)
	wantContent(root(201, "boots"), uuid+"-1\n")
	wantContent(root(291, "boots"), uuid+"-2\n")
	vm, _, err := l.agents[0].guests.FindAnyVM(t.Context(), 290)
	if err != nil {
		t.Fatalf("At: %v", err)
	}
	if vm != nil {
		t.Errorf("placeholder VM = %v, want none", vm)
	}

	free := func(placeholder *homelabv1.Identity) error {
		_, err := l.runStep(1, homelabv1.Action_ACTION_FREE, as(2, 1, placeholder), func(r *agentv1.RunRequest) { r.Want = nil })
		return err
	}
	err = free(first)
	expect.ErrorText(t, "free before its time", err, "retains a disk until")
	if err := free(second); err != nil {
		t.Error(err)
	}
	vm, _, err = l.agents[0].guests.FindAnyVM(t.Context(), 291)
	if err != nil {
		t.Fatalf("At: %v", err)
	}
	if vm != nil {
		t.Errorf("placeholder VM = %v, want none", vm)
	}
	r, err := l.agents[0].Orphans(t.Context(), &agentv1.OrphansRequest{})
	if err != nil {
		t.Fatalf("Orphans: %v", err)
	}
	if got := r.GetOrphans(); len(got) != 0 {
		t.Errorf("orphans = %v, want none", got)
	}
}
