package proxmox_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// templateHost is a host with the test template, a foreign VM that is based on it, and an old unreferenced volume of VMID 201.
type templateHost struct {
	*host
	d   *proxmox.Driver
	old string
}

func newTemplateHost(t *testing.T) *templateHost {
	t.Helper()
	h := newHost(t)
	w := &templateHost{host: h, d: h.driver()}
	if _, err := w.d.CreateTemplate(t.Context(), drivertest.TemplateRequest(h.world(nil, "local")), ignoreEvents); err != nil {
		t.Fatal(err)
	}
	h.qm("clone", "9000", "300", "--name", "theirs")
	w.old = h.alloc("local", 201)
	return w
}

func (w *templateHost) clone(linked bool) error {
	_, err := w.d.Create(w.t.Context(), drivertest.CloneRequest(w.world(nil, "local"), 201, linked), ignoreEvents)
	return err
}

func (w *templateHost) rollBack(change ...func(*driverv1.DestroyRequest)) error {
	req := &driverv1.DestroyRequest{Identity: drivertest.Identity(201), HalfBuilt: true, ClonedFrom: drivertest.Template(),
		VolumesBefore: []string{w.old}, Deadline: durationpb.New(20 * time.Second)}
	for _, f := range change {
		f(req)
	}
	_, err := w.d.Destroy(w.t.Context(), req, ignoreEvents)
	return err
}

// killAt kills the next program when it reaches the given point.
func (h *host) killAt(point string) {
	h.t.Helper()
	if err := h.pve.Update(func(c *node.Config) { c.Faults.Die = point }); err != nil {
		h.t.Fatal(err)
	}
}

// images returns the files of all VMs' volumes on storage local.
func (h *host) images() []string {
	var all []string
	_ = filepath.Walk(h.path("var/lib/vz/images"), func(path string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			all = append(all, strings.TrimPrefix(path, h.path("var/lib/vz/images")+"/"))
		}
		return nil
	})
	return all
}

// TestKilledCloneIsRolledBackByNameAndRetried: qm clone and qm set are killed
// at each point at which they leave something.
func TestKilledCloneIsRolledBackByNameAndRetried(t *testing.T) {
	t.Parallel()
	for _, point := range []string{"clone reserved", "clone copied", "clone drive", "before set", "set disks"} {
		for _, linked := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s-linked-%v", strings.ReplaceAll(point, " ", "-"), linked), func(t *testing.T) {
				w := newTemplateHost(t)
				files := w.images()
				template := w.read(w.configPath(9000))
				theirs := w.read(w.configPath(300))

				if point == "before set" {
					w.wrapProgram("qm", `if [ "$1" = set ] && [ ! -e $HOST/once ]; then touch $HOST/once; kill -9 $$; fi`)
				} else {
					w.killAt(point)
				}
				if err := w.clone(linked); errdefs.KindOf(err) != errdefs.ErrUnavailable {
					t.Fatalf("the clone that was killed: %v", err)
				}

				left := w.read(w.configPath(201))
				wantRefused(t, w.clone(linked), "half-built")
				wantRefused(t, w.rollBack(func(r *driverv1.DestroyRequest) { r.HalfBuilt = false }), "201")
				if w.read(w.configPath(201)) != left {
					t.Error("what refused it changed it")
				}
				if point != "clone reserved" {
					// Without the intent as proof, the VM may be a user's clone of one of our VMs.
					deadline := durationpb.New(300 * time.Millisecond)
					err := w.rollBack(func(r *driverv1.DestroyRequest) {
						r.ClonedFrom = nil
						r.Deadline = deadline
					})
					if err == nil {
						t.Error("rollback without a template: got no error, want one")
					}
					if got := w.read(w.configPath(201)); got != left {
						t.Errorf("rollback without a template: configuration of VM 201 = %q, want %q", got, left)
					}
				}

				for range 2 {
					if err := w.rollBack(); err != nil {
						t.Fatal(err)
					}
				}
				got := w.images()
				if !slices.Equal(got, files) {
					t.Errorf("images = %v, want %v", got, files)
				}
				if got := w.read(w.configPath(201)); got != "" {
					t.Errorf("configuration of VM 201 = %q, want none", got)
				}
				if got := w.read(w.configPath(9000)); got != template {
					t.Errorf("afterwards: configuration of VM 9000 = %q, want %q", got, template)
				}
				if got := w.read(w.configPath(300)); got != theirs {
					t.Errorf("afterwards: configuration of VM 300 = %q, want %q", got, theirs)
				}

				if err := w.clone(linked); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// qm clone was killed, but the observed state decides.
func TestCreateContinuesWithCompleteClone(t *testing.T) {
	w := newTemplateHost(t)
	w.killAt("clone done")
	if err := w.clone(true); err != nil {
		t.Fatal(err)
	}
	sets := 0
	for _, c := range w.calls() {
		if strings.HasPrefix(c, "qm set 201") {
			sets++
		}
	}
	if sets != 1 {
		t.Errorf("after the calls %q: sets = %v, want 1", w.calls(), sets)
	}
}

// ErrRefused would claim that nothing was changed.
func TestCloneConfigurationFailureIsNotRefusal(t *testing.T) {
	w := newTemplateHost(t)
	w.wrapProgram("qm", `if [ "$1" = set ]; then echo "unable to create image: No space left on device" >&2; exit 2; fi`)
	err := w.clone(true)
	if errdefs.KindOf(err) != errdefs.ErrUnavailable {
		t.Fatalf("clone: got %v of kind %q, want kind %q", err, errdefs.KindOf(err), errdefs.ErrUnavailable)
	}
	if got, want := err.Error(), "No space left"; !strings.Contains(got, want) {
		t.Fatalf("error = %q, want it to contain %q", got, want)
	}
	if err := w.rollBack(); err != nil {
		t.Error(err)
	}
}

// A rollback removes only what qm clone leaves. It spares a VM that has run, and volumes that other VMs reference.
func TestCloneRollbackLeavesWhatMayNotBeOurs(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(w *templateHost)
		says   string
	}{
		"a mark among other words": {func(w *templateHost) {
			w.write(w.configPath(201), "#my notes\n"+w.read(w.configPath(201)))
		}, "uuid"},
		"another mark": {func(w *templateHost) {
			w.write(w.configPath(201), strings.Replace(w.read(w.configPath(201)), "g-201", "g-202", 1))
		}, "mark"},
		"a template":            {func(w *templateHost) { w.qm("template", "201") }, "uuid"},
		"one that runs":         {func(w *templateHost) { w.qm("start", "201") }, "runs"},
		"one that is protected": {func(w *templateHost) { w.qm("set", "201", "--protection", "1") }, "protection"},
		"a volume of before": {func(w *templateHost) {
			w.qm("set", "201", "--scsi5", w.old)
		}, "existed before"},
		"a volume that others name": {func(w *templateHost) {
			w.write(w.configPath(300), w.read(w.configPath(300))+"scsi7: local:201/vm-201-disk-1.raw,size=64M\n")
		}, "other VMs use"},
		"a lock of another kind": {func(w *templateHost) { w.qm("set", "201", "--lock", "backup") }, "locked (backup)"},
	} {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			w := newTemplateHost(t)
			w.wrapProgram("qm", `if [ "$1" = set ] && [ ! -e $HOST/once ]; then touch $HOST/once; kill -9 $$; fi`)
			if err := w.clone(false); err == nil {
				t.Fatal("the set was killed")
			}

			c.change(w)
			before := w.read(w.configPath(201))
			files := w.images()
			err := w.rollBack(func(r *driverv1.DestroyRequest) { r.Deadline = durationpb.New(500 * time.Millisecond) })
			expect.ErrorText(t, "back", err, c.says)
			if got := w.read(w.configPath(201)); got != before {
				t.Errorf("afterwards: configuration of VM 201 = %q, want %q", got, before)
			}
			if got := w.images(); !slices.Equal(got, files) {
				t.Errorf("afterwards: images = %v, want %v", got, files)
			}
		})
	}
}

// That includes a base volume of the VMID itself.
func TestRollbackNeverFreesBaseVolume(t *testing.T) {
	w := newTemplateHost(t)
	base := w.path("var/lib/vz/images/201/base-201-disk-7.raw")
	if err := os.Rename(w.path("var/lib/vz/images", strings.TrimPrefix(w.old, "local:")), base); err != nil {
		t.Fatal(err)
	}
	w.write(w.configPath(201), "# qmclone temporary file\nlock: clone\n")
	w.runProgram("pvesm", "status")
	if err := w.rollBack(func(r *driverv1.DestroyRequest) { r.VolumesBefore = nil }); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(base); err != nil {
		t.Error(err)
	}
	for _, c := range w.calls() {
		if strings.HasPrefix(c, "pvesm free") {
			t.Errorf("%s was run", c)
		}
	}
}

// The creation of the template is killed at each point at which it leaves something.
func TestKilledTemplateIsFinishedOrRolledBack(t *testing.T) {
	for point, finishes := range map[string]bool{
		"create disks": false, "before template": true, "template marked": true, "template renamed": false,
	} {
		t.Run(strings.ReplaceAll(point, " ", "-"), func(t *testing.T) {
			h := newHost(t)
			d := h.driver()
			make := func() error {
				_, err := d.CreateTemplate(t.Context(), drivertest.TemplateRequest(h.world(nil, "local")), ignoreEvents)
				return err
			}

			if point == "before template" {
				h.wrapProgram("qm", `if [ "$1" = template ] && [ ! -e $HOST/once ]; then touch $HOST/once; kill -9 $$; fi`)
			} else {
				h.killAt(point)
			}
			if err := make(); errdefs.KindOf(err) != errdefs.ErrUnavailable {
				t.Fatalf("what was killed: %v", err)
			}

			if finishes {
				if err := make(); err != nil {
					t.Error(err)
				}
				if n := h.countCreates(); n != 1 {
					t.Errorf("%d creates were run", n)
				}
				return
			}

			if err := make(); err == nil {
				t.Error("it was made over what is half-built")
			}
			back := &driverv1.DestroyRequest{Identity: drivertest.Template(), HalfBuilt: true, Template: true, Deadline: durationpb.New(20 * time.Second)}
			for range 2 {
				if _, err := d.Destroy(t.Context(), back, ignoreEvents); err != nil {
					t.Fatal(err)
				}
			}
			left := h.images()
			if len(left) > 0 {
				t.Errorf("left = %v, want none", left)
			}
			if got := h.read(h.configPath(9000)); got != "" {
				t.Errorf("configuration of VM 9000 = %q, want none", got)
			}

			if err := make(); err != nil {
				t.Error(err)
			}
		})
	}
}

// A reference counts in any VM, in any section of its configuration, and on any node.
func TestTemplateStaysWhileItsDiskIsReferenced(t *testing.T) {
	const base, clone = "local:9000/base-9000-disk-0.raw", "local:9000/base-9000-disk-0.raw/400/vm-400-disk-0.qcow2"
	here := "etc/pve/nodes/pve1/"
	other := "etc/pve/nodes/other/"
	for name, c := range map[string]struct{ file, text string }{
		"a linked clone":         {here + "qemu-server/400.conf", "name: x\nscsi0: " + clone + ",size=1G\n"},
		"one that is unused":     {here + "qemu-server/400.conf", "name: x\nunused0: " + clone + "\n"},
		"one that is pending":    {here + "qemu-server/400.conf", "name: x\n\n[PENDING]\nscsi0: " + clone + ",size=1G\n"},
		"one in a snapshot":      {here + "qemu-server/400.conf", "name: x\n\n[before]\nscsi0: " + clone + ",size=1G\nsnaptime: 1\n"},
		"one of another node":    {other + "qemu-server/400.conf", "name: x\nscsi0: " + clone + ",size=1G\n"},
		"the disk itself":        {other + "qemu-server/400.conf", "name: x\nscsi3: " + base + ",size=1G\n"},
		"its path":               {other + "qemu-server/400.conf", "name: x\nscsi3: /var/lib/vz/images/9000/base-9000-disk-0.raw\n"},
		"a container":            {here + "lxc/400.conf", "hostname: x\nrootfs: " + clone + ",size=1G\n"},
		"a container's mount":    {other + "lxc/400.conf", "hostname: x\nmp0: " + base + ",mp=/x\n"},
		"a container's snapshot": {other + "lxc/400.conf", "hostname: x\n\n[before]\nmp0: " + base + ",mp=/x\n"},
	} {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			h := newHost(t)
			d := h.driver()
			if _, err := d.CreateTemplate(t.Context(), drivertest.TemplateRequest(h.world(nil, "local")), ignoreEvents); err != nil {
				t.Fatal(err)
			}
			h.write(c.file, c.text)
			h.runProgram("pvesm", "status") // any program updates .vmlist
			before := h.read(h.configPath(9000))
			files := h.images()
			remove := func() error {
				_, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Template(), Template: true,
					Loss: h.lossOf(drivertest.Template().GetVmid()), Deadline: durationpb.New(20 * time.Second)}, ignoreEvents)
				return err
			}

			if err := remove(); errdefs.KindOf(err) != errdefs.ErrRefused {
				t.Errorf("remove: got %v of kind %q, want kind %q", err, errdefs.KindOf(err), errdefs.ErrRefused)
			}

			// An unreadable configuration may reference the disk too.
			if err := os.Remove(h.path(c.file)); err != nil {
				t.Fatal(err)
			}
			if err := os.Mkdir(h.path(c.file), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := remove(); errdefs.KindOf(err) != errdefs.ErrUnavailable {
				t.Errorf("unreadable: error %v", err)
			}

			if got := h.read(h.configPath(9000)); got != before {
				t.Errorf("afterwards: configuration of VM 9000 = %q, want %q", got, before)
			}
			if got := h.images(); !slices.Equal(got, files) {
				t.Errorf("afterwards: images = %v, want %v", got, files)
			}
			for _, call := range h.calls() {
				if strings.HasPrefix(call, "qm destroy") || strings.HasPrefix(call, "qm set") || strings.HasPrefix(call, "pvesm free") {
					t.Errorf("%v was run, want no mutating call", call)
				}
			}
		})
	}
}

// All faults are reported at once.
func TestCloneChecksPreconditionsBeforeAnyChange(t *testing.T) {
	w := newTemplateHost(t)
	req := drivertest.CloneRequest(w.world(nil, "local"), 201, true)
	req.Hardware.SystemDisk.Storage = "local-zfs"
	req.Hardware.SystemDisk.SizeBytes = 1 << 20
	req.UserData = "local:snippets/gone.yaml"
	w.qm("set", "9000", "--scsi4", "local:1")
	_, err := w.d.Create(t.Context(), req, ignoreEvents)
	wantRefused(t, err, "local-zfs, but a linked clone of template 9000 is on local", "1 MiB", "scsi4", "gone.yaml")
	if w.read(w.configPath(201)) != "" {
		t.Error("something was made")
	}
}

// The test uses the space that the storage itself reports.
func TestLinkedCloneCostsAlmostNothing(t *testing.T) {
	w := newTemplateHost(t)
	free := func() int64 {
		all, err := w.d.Storages(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(all, func(s *homelabv1.Storage) bool { return s.GetName() == "local" })
		return all[i].GetFreeBytes()
	}
	before := free()
	if err := w.clone(true); err != nil {
		t.Fatal(err)
	}
	if took := before - free(); took > 64<<10 {
		t.Errorf("a linked clone took %d bytes", took)
	}
}

// TestLinkedCloneDependsOnTemplateWhereverItMoves: a disk that was moved to a placeholder still keeps the
// template from being removed.
func TestLinkedCloneDependsOnTemplateWhereverItMoves(t *testing.T) {
	w := newTemplateHost(t)
	if err := w.clone(true); err != nil {
		t.Fatal(err)
	}
	if _, err := w.d.CreateHolder(t.Context(), &driverv1.CreateHolderRequest{Identity: drivertest.Holder(), Name: "hl-holder-g-201"}, ignoreEvents); err != nil {
		t.Fatal(err)
	}

	move := &driverv1.MoveDiskRequest{From: drivertest.Identity(201), To: drivertest.Holder(), Slot: "scsi0"}
	if _, err := w.d.MoveDisk(t.Context(), move, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	placeholder := fmt.Sprintf("%d (", drivertest.Holder().GetVmid())
	seen, err := w.d.Inspect(t.Context(), drivertest.Template().GetVmid())
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	expect.Contains(t, strings.Join(seen.GetVm().GetLinkedClones(), ", "), placeholder)

	move.From, move.To, move.Boots = move.GetTo(), move.GetFrom(), true
	vm, err := w.d.MoveDisk(t.Context(), move, ignoreEvents)
	if err != nil {
		t.Fatalf("back: %v", err)
	}
	if !vm.GetLinkedClone() {
		t.Error("back: linked clone = false, want true")
	}
	if text := w.read(w.configPath(201)); !strings.Contains(text, "\nboot: order=scsi0\n") {
		t.Errorf("it does not boot from the disk that came back:\n%s", text)
	}
}

func TestClonesOfTemplateSizeShareStorageCheckAndSkipResize(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	w := h.world(nil, "local")
	template := drivertest.TemplateRequest(w)
	template.SizeBytes = drivertest.Request(w, 201).GetHardware().GetSystemDisk().GetSizeBytes()
	if _, err := d.Storages(t.Context()); err != nil { // while the plan is read
		t.Fatal(err)
	}
	if _, err := d.CreateTemplate(t.Context(), template, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	for _, vmid := range []int32{201, 202} {
		if _, err := d.Create(t.Context(), drivertest.CloneRequest(w, vmid, true), ignoreEvents); err != nil {
			t.Fatal(err)
		}
	}

	var verbs []string
	for _, call := range h.calls() {
		verbs = append(verbs, strings.Fields(call)[1])
	}
	if got, want := strings.Join(verbs, " "), "status create disk template clone set clone set"; got != want {
		t.Errorf("calls: %s\nwant:  %s", got, want)
	}
}
