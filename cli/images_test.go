package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const digest = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

// storedImages returns a status with complete images, an older image, and partial downloads.
func storedImages() *controllerv1.StatusResponse {
	s := mixedStatus()
	image := func(name, host string) *controllerv1.ImageStatus {
		return &controllerv1.ImageStatus{
			Name: name, Host: host, Storage: "local", Type: homelabv1.ImageType_IMAGE_TYPE_DISK, Format: "qcow2", Bytes: 596 << 20, DoneBytes: 596 << 20,
			Sha256: digest, Verification: homelabv1.Verification_VERIFICATION_LIST, Current: true,
		}
	}

	one := image("noble", "pve1")
	older := image("noble", "pve1")
	one.Template = 9000
	older.Sha256 = "f" + digest[1:]
	older.Current = false

	coming := image("noble", "pve2")
	coming.DoneBytes = 595 << 20
	coming.Active = true
	coming.Verification = homelabv1.Verification_VERIFICATION_UNSPECIFIED
	part := &controllerv1.ImageStatus{Name: "haos", Host: "pve2", Storage: "local", DoneBytes: 12 << 20}

	packed := image("haos", "pve1")
	packed.Format = "raw"
	packed.Compression = "xz"
	packed.Verification = homelabv1.Verification_VERIFICATION_NO

	iso := image("tools", "pve1")
	iso.Storage = "isos"
	iso.Format = "iso"
	iso.Type = homelabv1.ImageType_IMAGE_TYPE_ISO
	iso.Verification = homelabv1.Verification_VERIFICATION_SPEC

	s.Images = []*controllerv1.ImageStatus{iso, coming, older, one, part, packed}
	return s
}

// imageFetchPlan returns a plan that fetches images and makes a template from one of them.
func imageFetchPlan() *homelabv1.Plan {
	fetch := func(host, image string) *homelabv1.Step {
		return step("fetch/"+host+"/"+image, host+" does not hold it yet")
	}
	p := &homelabv1.Plan{Digest: "images", Steps: []*homelabv1.Step{
		fetch("pve1", "noble"), fetch("pve2", "noble"), fetch("pve3", "noble"), fetch("pve2", "tools"), templateStep("pve2", 9000),
	}}
	p.Steps[3].Reason = "it stands for another file now: 0123456789ab -> f123456789ab"
	return p
}

func templateStep(host string, vmid int32) *homelabv1.Step {
	s := step("template/"+host+"/noble", "2 guests are to be cloned from it", "fetch/"+host+"/noble")
	s.Vmid = vmid
	return s
}

// prunePlan returns a plan that removes a template and two files, and skips another template.
func prunePlan() *homelabv1.Plan {
	template := step("prune/pve1/noble", "no disk stands on it")
	file := step("prune/pve2/noble", "nobody is made of it")
	forgotten := step("prune/pve2/x", "no name stands for it")
	template.Vmid = 9000
	template.ImageSha256 = digest
	file.Storage = "local"
	file.ImageSha256 = "f" + digest[1:]
	forgotten.Image = ""
	forgotten.Storage = "local"
	forgotten.ImageSha256 = digest
	return &homelabv1.Plan{
		Digest: "prune", Steps: []*homelabv1.Step{template, file, forgotten},
		Notes: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_INFO, "", "pve3", "template 9001 of noble stays: the disk of VM 117 stands on it")},
	}
}

// clonePlan returns a plan that clones a guest from a template on its host.
func clonePlan() *homelabv1.Plan {
	p := &homelabv1.Plan{Digest: "cloning", Steps: []*homelabv1.Step{step("fetch/pve1/noble", "pve1 does not hold it yet"), templateStep("pve1", 9000)}}
	for _, guest := range []string{"k3s-1", "k3s-2"} {
		create := step("create/pve1/"+guest, "there is no VM of it: VM 201, a linked clone of template 9000", "template/pve1/noble")
		create.Clone = homelabv1.CloneKind_CLONE_KIND_LINKED
		create.TemplateVmid = 9000
		create.Image = "noble"
		create.ImageSha256 = digest
		p.Steps = append(p.Steps, create, step("start/pve1/"+guest, "so that it boots", create.GetId()))
	}
	return p
}

func TestImageCommandsSendTheirArguments(t *testing.T) {
	const fetch, prune = controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES
	for command, want := range map[string]*controllerv1.Operation{
		"images fetch":                                {Kind: fetch},
		"images fetch noble tools --host pve2":        {Kind: fetch, Images: []string{"noble", "tools"}, Host: "pve2"},
		"images fetch noble --newest -f homelab.yaml": {Kind: fetch, Images: []string{"noble"}, Newest: true},
		"images prune":                                {Kind: prune},
	} {
		t.Run(command, func(t *testing.T) {
			r := newRig(t)
			r.Planned = imageFetchPlan()
			r.BeforeSend = func(context.Context, *controllerv1.ApplyResponse) {
				t.Error("it was carried out without being confirmed")
			}
			clitest.Wants(t, r.Run(strings.Fields(command)...), 1, "nothing was done", "--yes")
			clitest.Wants(t, r.Run(append(strings.Fields(command), "-o", "json")...), 1, "nothing was done", "--yes")

			r.BeforeSend = nil
			clitest.Wants(t, r.Run(append(strings.Fields(command), "--yes")...), 0, "4 done")
			got := r.lastPlanRequest()
			if diff := cmp.Diff(want, got.GetOperation(), protocmp.Transform()); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
			if (len(got.GetSpec()) > 0) != strings.Contains(command, "-f") {
				t.Errorf("sent the Spec %q, want one only with -f", got.GetSpec())
			}
		})
	}
}

func TestDryPruneReachesNoHost(t *testing.T) {
	r := newRig(t)
	scenes["prune"](r.Fake)
	r.BeforeSend = func(context.Context, *controllerv1.ApplyResponse) { t.Error("apply was called") }
	clitest.Wants(t, r.Run("images", "prune", "--dry-run", "--yes"), 0, "1 template to remove, 2 image files to remove.   hlctl images prune")
	r.Planned = &homelabv1.Plan{Notes: prunePlan().GetNotes()}
	clitest.Wants(t, r.Run("images", "prune", "--dry-run"), 0, "pve3: template 9001 of noble stays", "Nothing to remove.")
}

func TestPruneOfMoreThanWasShownIsNotConfirmed(t *testing.T) {
	r := newRig(t)
	scenes["prune"](r.Fake)
	less := prunePlan()
	less.Digest = "less"
	less.Steps = less.GetSteps()[1:2]
	r.Planned, r.ChangedPlans = less, []*homelabv1.Plan{prunePlan()}
	clitest.Wants(t, r.Run("images", "prune", "--yes"), 1, "destroys more than you confirmed (affects image 0123456789ab on pve2 and template 9000 of noble on pve1)")
	r.Planned = prunePlan()
	r.ChangedPlans = []*homelabv1.Plan{less}
	clitest.Wants(t, r.Run("images", "prune", "--yes"), 0, "image noble  removed on pve2")
}

// A transfer reports its progress every second, which is too often for a log.
func TestTransferProgressIsThrottledInALog(t *testing.T) {
	var out clitest.Buffer
	a := show.Printer{Terminal: &terminal.Terminal{Out: &out, Now: func() time.Time { return clitest.StartTime }, Columns: 80, Format: "table"}}
	p := imageFetchPlan()
	s := show.NewRunState(p)
	l := a.NewView(s)
	defer l.Close()

	for second := range 26 {
		e := &homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Step: "fetch/pve1/noble", Host: "pve1", Phase: "fetching",
			Time: timestamppb.New(clitest.StartTime.Add(time.Duration(second) * time.Second)), Text: fmt.Sprintf("%d MiB of 512 MiB", second*20),
		}
		if second == 0 {
			e.Kind = homelabv1.EventKind_EVENT_KIND_STEP_STARTED
		}
		l.ShowEvent(e, s.RecordEvent(e, clitest.StartTime))
	}

	const want = `14:02:00         pve1  fetching noble
14:02:10         pve1  fetching noble  200 MiB of 512 MiB
14:02:20         pve1  fetching noble  400 MiB of 512 MiB
`
	if got := out.String(); got != want {
		t.Errorf("-want +got:\n%s", cmp.Diff(want, got))
	}
}

func TestInterruptedFetchNamesTheImage(t *testing.T) {
	s := show.NewRunState(imageFetchPlan())
	s.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Step: "fetch/pve3/noble", Host: "pve3"}, clitest.StartTime)
	if diff := cmp.Diff([]string{"image noble on pve3 (fetching)"}, s.ActiveGuests()); diff != "" {
		t.Errorf("ActiveGuests (-want +got):\n%s", diff)
	}
}

// The running step is named although another step for the same image and host has finished. Deleting the file is immediate, but
// deleting the template needs qm.
func TestInterruptedPruneNamesTheRunningStep(t *testing.T) {
	p := &homelabv1.Plan{Steps: []*homelabv1.Step{
		{Id: "prune/pve1/noble@0123456789ab", Action: homelabv1.Action_ACTION_PRUNE, Host: "pve1", Image: "noble", ImageSha256: "0123456789ab", Storage: "local"},
		{Id: "prune/pve1/template@0123456789ab/9000", Action: homelabv1.Action_ACTION_PRUNE, Host: "pve1", Image: "noble", ImageSha256: "0123456789ab", Vmid: 9000},
	}}
	s := show.NewRunState(p)
	tell := func(kind homelabv1.EventKind, step int) {
		s.RecordEvent(&homelabv1.Event{Kind: kind, Step: p.GetSteps()[step].GetId(), Host: "pve1"}, clitest.StartTime)
	}

	tell(homelabv1.EventKind_EVENT_KIND_STEP_STARTED, 0)
	tell(homelabv1.EventKind_EVENT_KIND_STEP_STARTED, 1)
	tell(homelabv1.EventKind_EVENT_KIND_STEP_DONE, 0)
	if diff := cmp.Diff([]string{"image noble on pve1 (removing)"}, s.ActiveGuests()); diff != "" {
		t.Errorf("ActiveGuests (-want +got):\n%s", diff)
	}

	tell(homelabv1.EventKind_EVENT_KIND_STEP_DONE, 1)
	if got := s.ActiveGuests(); len(got) > 0 {
		t.Errorf("ActiveGuests = %q, want none", got)
	}
}

// A plan without steps has the same digest before and after the wait.
func TestFetchIsNotReportedAsBusyAfterTheWait(t *testing.T) {
	r := newRig(t)
	r.Planned = &homelabv1.Plan{Digest: "none", Notes: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_BUSY, "", "pve1", "step fetch/pve1/noble is in flight")}}
	r.ChangedPlans = []*homelabv1.Plan{{Digest: "none", Notes: []*homelabv1.Note{note(homelabv1.NoteKind_NOTE_KIND_UNCHANGED, "", "pve1", "holds image noble already")}}}
	got := r.Run("images", "fetch", "--yes")
	clitest.Wants(t, got, 0, "pve1: holds image noble already", "Nothing to do.")
	clitest.Lacks(t, got.Out, "busy", "skipped")
}

// Without /etc/pve, a host cannot list its storages.
func TestImagesOfADegradedHostAreNotReportedAsAbsent(t *testing.T) {
	r := newRig(t)
	r.Fleet = &controllerv1.StatusResponse{Fleet: "homelab", Hosts: []*homelabv1.HostStatus{{Name: "pve1", State: homelabv1.HostState_HOST_STATE_DEGRADED}}}
	clitest.Succeeds(t, r.Run("images"), "! pve1 degraded", "its images are not shown")
}
