package agent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

const (
	templateStep = homelabv1.Action_ACTION_TEMPLATE
	pruneStep    = homelabv1.Action_ACTION_PRUNE
)

func labTemplate() *homelabv1.Identity {
	return &homelabv1.Identity{
		Fleet: "home", Guest: "template@0011223344aa", Generation: 1, Vmid: 9000,
		Uuid: "99999999-2222-4333-8444-000000009000", Mark: "hl1:home:template@0011223344aa:1:00112233445566778899aabbccddeeff",
	}
}

// asTemplate turns a step into one about the template of the guests' image.
func (l *lab) asTemplate(r *agentv1.RunRequest) {
	r.Template, r.Image, r.ImagesStorage, r.DisksStorage = labTemplate(), l.guest(1).GetImage(), "local", "local"
	r.Step.Guest = r.Template.GetGuest()
	r.Step.Vmid = r.Template.GetVmid()
	r.Want = nil
	if r.GetStep().GetAction() == rollbackStep {
		r.Want = &homelabv1.GuestWant{Identity: r.Template}
		r.Template = nil
	}
}

// asClone returns a modifier that creates the guest as a clone.
func asClone(kind homelabv1.CloneKind) func(*agentv1.RunRequest) {
	return func(r *agentv1.RunRequest) { r.Want.Clone, r.Want.Template = kind, labTemplate() }
}

// killAt kills the next program on host pve1 when it reaches the given point.
func (l *lab) killAt(point string) {
	l.t.Helper()
	h, err := pve.Open(filepath.Join(l.dir, "hosts/pve1"))
	if err != nil {
		l.t.Fatal(err)
	}
	if err := h.Update(func(c *node.Config) { c.Faults.Die = point }); err != nil {
		l.t.Fatal(err)
	}
}

// inventory lists the VMs' files on host pve1: volumes, snippets and configurations.
func (l *lab) inventory() []string {
	var all []string
	root := filepath.Join(l.dir, "hosts/pve1/root")
	for _, dir := range []string{"var/lib/vz/images", "var/lib/vz/template/iso", "etc/pve/qemu-server/."} {
		_ = filepath.WalkDir(filepath.Join(root, dir)+"/", func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() && strings.HasSuffix(path, ".fs") {
				return filepath.SkipDir
			}
			if err == nil && d.Type().IsRegular() {
				all = append(all, strings.TrimPrefix(path, root+"/"))
			}
			return nil
		})
	}
	return all
}

// observeVM returns the agent's observation of a VM, and the open intents.
func (l *lab) observeVM(vmid int32) (*homelabv1.VirtualMachine, []*homelabv1.Intent) {
	l.t.Helper()
	r, err := l.agents[0].Observe(l.t.Context(), &agentv1.ObserveRequest{Fresh: true})
	if err != nil {
		l.t.Fatal(err)
	}
	for _, vm := range r.GetObservation().GetVms() {
		if vm.GetVmid() == vmid {
			return vm, r.GetObservation().GetIntents()
		}
	}
	return nil, r.GetObservation().GetIntents()
}

// The template is not pruned while the guest's disk is based on it.
func TestClonedGuestBootsAndIsRecreated(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	linked := asClone(homelabv1.CloneKind_CLONE_KIND_LINKED)
	_, err := l.runStep(1, templateStep, l.asTemplate)
	expect.ErrorText(t, "without its image", err, "must be downloaded first")

	l.mustRun(1, fetchStep)
	_, err = l.runStep(1, createStep, linked)
	expect.ErrorText(t, "without its template", err, "template 9000")
	if _, intents := l.observeVM(9000); len(intents) != 0 {
		t.Errorf("what was refused left %v", intents)
	}

	s := l.mustRun(1, templateStep, l.asTemplate)
	if got, want := s.result.GetText(), "created template 9000 from image lab ("; !strings.HasPrefix(got, want) {
		t.Errorf("template: text = %q, want the prefix %q", got, want)
	}
	if s.result.GetLearned().GetImageSha256() == "" {
		t.Error("template: image sha256 is missing")
	}

	l.run++
	again := l.mustRun(1, templateStep, l.asTemplate)
	expect.None(t, "again: calls", again.calls())
	if again.result.GetChanged() {
		t.Errorf("again: result = %v, want no change", again.result)
	}

	withDigest := func(r *agentv1.RunRequest) { r.Want.Image.Sha256 = s.result.GetLearned().GetImageSha256() }
	s = l.mustRun(1, createStep, linked, withDigest)
	got := s.calls()
	if want := []string{"snippet write", "qm clone", "qm set", "qm disk"}; !slices.Equal(got, want) {
		t.Errorf("clone: calls = %q, want %q", got, want)
	}
	if s.result.GetLearned().GetImageSha256() == "" {
		t.Error("clone: image sha256 is missing")
	}
	vm, intents := l.observeVM(201)
	if !vm.GetLinkedClone() {
		t.Error("clone: linked clone = false, want true")
	}
	if vm.GetHalfBuilt() {
		t.Error("clone: half built = true, want false")
	}
	expect.None(t, "clone: intents", intents)

	l.mustRun(1, startStep)
	l.mustRun(1, bootStep)
	if b := l.probeGuest(1).GetBooted(); !fact.IsYes(b) {
		t.Fatalf("booted = %v, want yes", b)
	}

	l.run++
	s = l.mustRun(1, createStep, linked)
	expect.None(t, "again: calls", s.calls())
	_, err = l.runStep(1, pruneStep, l.asTemplate)
	expect.ErrorText(t, "prune with a clone", err, "201 (k3s-1)")

	// The guest is recreated from the template, although its image is gone.
	images, _ := filepath.Glob(filepath.Join(l.dir, "hosts/pve1/root/var/lib/vz/template/homelab/*"))
	for _, f := range images {
		if err := os.Rename(f, filepath.Join(l.dir, filepath.Base(f))); err != nil {
			t.Fatal(err)
		}
	}
	next := func(r *agentv1.RunRequest) {
		linked(r)
		if a := r.GetStep().GetAction(); a != stopStep && a != destroyStep {
			r.Want.Identity.Generation = 2
			r.Want.Identity.Mark = strings.Replace(r.Want.Identity.GetMark(), ":1:", ":2:", 1)
		}
	}
	for _, a := range []homelabv1.Action{stopStep, destroyStep, createStep, startStep, bootStep} {
		l.mustRun(1, a, next)
	}

	l.mustRun(1, stopStep, next, func(r *agentv1.RunRequest) {
		r.Want.Identity.Generation = 2
		r.Want.Identity.Mark = strings.Replace(r.Want.Identity.GetMark(), ":1:", ":2:", 1)
	})
	l.mustRun(1, destroyStep, func(r *agentv1.RunRequest) {
		r.Want.Identity.Generation = 2
		r.Want.Identity.Mark = strings.Replace(r.Want.Identity.GetMark(), ":1:", ":2:", 1)
		r.Purge = true
		r.Named = true
	})

	s = l.mustRun(1, pruneStep, l.asTemplate)
	if want := "removed template 9000"; s.result.GetText() != want {
		t.Errorf("prune: text = %q, want %q", s.result.GetText(), want)
	}
	if s := l.mustRun(1, pruneStep, l.asTemplate); s.result.GetChanged() {
		t.Errorf("prune again: %v", s.result)
	}
	if left := l.inventory(); len(left) != 0 {
		t.Errorf("left = %v, want none", left)
	}
}

// The repair does not touch a foreign VM that is based on the same template.
func TestNextRunRepairsKilledTemplateOrClone(t *testing.T) {
	t.Parallel()
	// test/e2e covers the other points, with the built programs.
	for _, point := range []string{"template renamed", "clone drive"} {
		t.Run(strings.ReplaceAll(point, " ", "-"), func(t *testing.T) {
			l := newLab(t, 1)
			l.mustRun(1, fetchStep)
			step := templateStep
			about := l.asTemplate
			vmid := int32(9000)
			if strings.HasPrefix(point, "clone") || strings.HasPrefix(point, "set") {
				l.mustRun(1, templateStep, l.asTemplate)
				step = createStep
				about = asClone(homelabv1.CloneKind_CLONE_KIND_LINKED)
				vmid = 201
			}

			before := l.inventory()
			l.killAt(point)
			if _, err := l.runStep(1, step, about); err == nil {
				t.Fatal("it was killed")
			}

			l.run++
			vm, intents := l.observeVM(vmid)
			if len(intents) != 1 {
				t.Fatalf("intents = %v, want 1", intents)
			}
			if got := intents[0].GetIdentity().GetVmid(); got != vmid {
				t.Fatalf("identity VMID = %v, want %v", got, vmid)
			}
			if !vm.GetHalfBuilt() {
				t.Fatal("half built = false, want true")
			}
			if got := intents[0].GetWorker(); !fact.IsNo(got) {
				t.Fatalf("intents[0] worker = %v, want no", got)
			}
			if step == createStep {
				_, err := l.runStep(1, createStep, about)
				expect.ErrorText(t, "create over the half-built VM", err, "is incomplete")
			}

			l.mustRun(1, rollbackStep, about)
			if left := l.inventory(); !slices.Equal(left, before) {
				t.Errorf("after the rollback %v, before %v", left, before)
			}
			if s := l.mustRun(1, rollbackStep, about); s.result.GetChanged() {
				t.Error("again: changed = true, want false")
			}

			l.mustRun(1, step, about)
			vm, intents = l.observeVM(vmid)
			if vm == nil {
				t.Error("VM is missing")
			}
			if vm.GetHalfBuilt() {
				t.Error("half built = true, want false")
			}
			expect.None(t, "intents", intents)
		})
	}
}

// The reason is reported at once, and again whenever the half-built VM is found.
func TestFailedCloneReportsProxmoxReason(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	l.mustRun(1, fetchStep)
	l.mustRun(1, templateStep, l.asTemplate)

	hooked := func(req *agentv1.RunRequest) {
		asClone(homelabv1.CloneKind_CLONE_KIND_LINKED)(req)
		req.Want.Hardware.Hookscript = "local:snippets/not-there.sh"
	}
	_, err := l.runStep(1, createStep, hooked)
	expect.ErrorOf(t, "what can be seen is refused before", err, errdefs.ErrRefused, "hook script local:snippets/not-there.sh is missing")
	vm, intents := l.observeVM(201)
	if vm != nil {
		t.Fatalf("VM = %v, want none", vm)
	}
	if len(intents) > 0 {
		t.Fatalf("intents = %v, want none", intents)
	}

	odd := func(req *agentv1.RunRequest) {
		asClone(homelabv1.CloneKind_CLONE_KIND_LINKED)(req)
		req.Want.Hardware.Nics[0].Mac = "01:24:11:00:00:01" // a multicast address
	}
	for range 2 {
		l.run++
		_, err := l.runStep(1, createStep, odd)
		expect.ErrorText(t, "create", err, "qm set 201: ", "net0")
		if errors.Is(err, errdefs.ErrUnavailable) {
			t.Errorf("create: got %v, want another kind than ErrUnavailable", err)
		}
	}
	l.mustRun(1, rollbackStep, odd)
}

// A user's clone has a copy of our mark, which does not make it ours.
func TestForeignCloneIsNotOursWithoutIntent(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	l.mustRun(1, fetchStep)
	l.mustRun(1, templateStep, l.asTemplate)

	h, err := pve.Open(filepath.Join(l.dir, "hosts/pve1"))
	if err != nil {
		t.Fatal(err)
	}
	argv := []string{filepath.Join(h.Path(), "usr/sbin/qm"), "clone", "9000", "201", "--description", l.guest(1).GetIdentity().GetMark()}
	if code := h.Run(t.Context(), argv, strings.NewReader(""), t.Output(), t.Output()); code != 0 {
		t.Fatalf("code = %v, want 0", code)
	}

	before := l.inventory()
	if vm, _ := l.observeVM(201); vm.GetHalfBuilt() {
		t.Error("half built = true, want false")
	}

	about := asClone(homelabv1.CloneKind_CLONE_KIND_LINKED)
	for _, a := range []homelabv1.Action{createStep, rollbackStep, destroyStep} {
		if _, err := l.runStep(1, a, about); err == nil {
			t.Errorf("%s was done", a)
		}
	}
	if left := l.inventory(); !slices.Equal(left, before) {
		t.Errorf("left %v, before %v", left, before)
	}
}

// The next prune finishes the work.
func TestInterruptedPruneIsFinished(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	l.mustRun(1, fetchStep)
	l.mustRun(1, templateStep, l.asTemplate)

	svc := l.agents[0]
	id := labTemplate()
	if err := svc.intents.Write(&homelabv1.Intent{Identity: id, Step: "prune/pve1/lab", Destroying: true}); err != nil {
		t.Fatal(err)
	}
	conf := filepath.Join(l.dir, "hosts/pve1/root/etc/pve/qemu-server/9000.conf")
	if err := os.WriteFile(conf, []byte("lock: destroyed\n"), 0o640); err != nil { // its volume is still there
		t.Fatal(err)
	}

	if s := l.mustRun(1, pruneStep, l.asTemplate); !s.result.GetChanged() {
		t.Error("prune: changed = false, want true")
	}
	left := l.inventory()
	if len(left) != 0 {
		t.Errorf("left = %v, want none", left)
	}
	expect.None(t, "intents", svc.intents.List())
}

// A VM would not start without its ISO. That also applies to a foreign VM, and to an ISO that only a snapshot references.
func TestISOInDriveIsNotPruned(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	content := make([]byte, 64<<10)
	copy(content[32769:], "CD001")
	l.write("files/tools.iso", content)
	iso := func(r *agentv1.RunRequest) {
		r.Want = nil
		r.ImagesStorage = "local"
		r.Wan = true
		r.Image = &homelabv1.ImageSource{Name: "tools", Url: "file:" + filepath.Join(l.dir, "files/tools.iso"), Type: homelabv1.ImageType_IMAGE_TYPE_ISO}
	}

	sum := l.mustRun(1, fetchStep, iso).result.GetLearned().GetImageSha256()
	named := func(r *agentv1.RunRequest) { iso(r); r.Image.Sha256 = sum }
	file := "tools-" + sum[:12] + ".iso"
	conf := filepath.Join(l.dir, "hosts/pve1/root/etc/pve/nodes/pve1/qemu-server/310.conf")
	for _, text := range []string{
		"name: theirs\nide2: local:iso/" + file + ",media=cdrom\n",
		"name: theirs\n\n[before]\nide2: local:iso/" + file + ",media=cdrom\nsnaptime: 1\n",
	} {
		if err := os.WriteFile(conf, []byte(text), 0o640); err != nil {
			t.Fatal(err)
		}
		_, err := l.runStep(1, pruneStep, named)
		expect.ErrorOf(t, "prune while a VM has it in its drive", err, errdefs.ErrRefused, "VM 310")
	}

	if err := os.Remove(conf); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(conf, 0o755); err != nil { // an unreadable configuration
		t.Fatal(err)
	}
	if _, err := l.runStep(1, pruneStep, named); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("pruned while a configuration cannot be read: %v", err)
	}

	if err := os.Remove(conf); err != nil {
		t.Fatal(err)
	}
	if s := l.mustRun(1, pruneStep, named); !s.result.GetChanged() {
		t.Error("prune: changed = false, want true")
	}
}
