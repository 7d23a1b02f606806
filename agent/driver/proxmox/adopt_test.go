package proxmox_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func adoptee() *homelabv1.Identity {
	id := drivertest.Identity(201)
	id.Generation = 0
	id.Mark = "hl1:home:g-201:0:ffeeddccbbaa99887766554433221100"
	return id
}

func adopt(t *testing.T, d *proxmox.Driver) error {
	_, err := d.Adopt(t.Context(), &driverv1.AdoptRequest{Identity: adoptee(), Deadline: durationpb.New(20 * time.Second)}, ignoreEvents)
	return err
}

// createForeignVM makes a VM that may be adopted, with that description.
func (h *host) createForeignVM(description ...string) {
	h.t.Helper()
	argv := []string{"create", "201", "--name", "mine", "--memory", "64", "--scsi0", "local:1", "--smbios1", "uuid=" + adoptee().GetUuid()}
	for _, d := range description {
		argv = append(argv, "--description", d)
	}
	h.qm(argv...)
}

func TestMarkIsWrittenBelowDescription(t *testing.T) {
	for _, description := range []string{"", "one line", "a b\nc: d\n#e\n100% ünï %41\n\nlast"} {
		h := newHost(t)
		if description == "" {
			h.createForeignVM()
		} else {
			h.createForeignVM(description)
		}
		before := h.read(h.configPath(201))
		if err := adopt(t, h.driver()); err != nil {
			t.Fatalf("%q: adopt: %v", description, err)
		}

		const line = "#hl1%3Ahome%3Ag-201%3A0%3Affeeddccbbaa99887766554433221100\n"
		i := strings.LastIndex("\n"+before, "\n#")
		end := 0 // of the description
		if i >= 0 {
			end = i + strings.Index(before[i:], "\n") + 1
		}
		rest := before[:end] + line + before[end:]
		if got := h.read(h.configPath(201)); got != rest {
			t.Errorf("%q:\n%s\nwant\n%s", description, got, rest)
		}
	}
}

func TestAdoptRefusesUnsuitableVMs(t *testing.T) {
	for name, c := range map[string]struct {
		make func(h *host)
		says []string
	}{
		"without a uuid": {func(h *host) {
			h.createForeignVM()
			h.write(h.configPath(201), strings.Replace(h.read(h.configPath(201)), "smbios1: uuid="+adoptee().GetUuid(), "smbios1: serial=x", 1))
		}, []string{"no uuid", "qm set 201 --smbios1 serial=x,uuid="}},
		"of another fleet": {func(h *host) { h.createForeignVM("hl1:work:g-9:1:00112233445566778899aabbccddeeff") }, []string{"g-9", "another fleet, work"}},
		"a clone of ours":  {func(h *host) { h.createForeignVM("hl1:home:g-201:3:00112233445566778899aabbccddeeff") }, []string{"g-201", "generation 3", "a copy of the ownership marker"}},
		"with a torn mark": {func(h *host) { h.createForeignVM("hl1:home:g") }, []string{"a damaged ownership marker"}},
		"with two marks": {func(h *host) {
			h.createForeignVM(adoptee().GetMark() + "\nhl1:work:g-9:1:00112233445566778899aabbccddeeff")
		}, []string{"work"}},
		"under HA":          {func(h *host) { h.createForeignVM(); h.write("etc/pve/ha/resources.cfg", "vm: 201\n") }, []string{"HA"}},
		"locked":            {func(h *host) { h.createForeignVM(); h.qm("set", "201", "--lock", "backup") }, []string{"locked (backup)"}},
		"a template":        {func(h *host) { h.createForeignVM(); h.qm("template", "201") }, []string{"template"}},
		"half-built":        {func(h *host) { h.write(h.configPath(201), "lock: create\n") }, []string{"half-built"}},
		"that is not UTF-8": {func(h *host) { h.createForeignVM(); h.write(h.configPath(201), "#caf%E9\n"+h.read(h.configPath(201))) }, []string{"UTF-8"}},
	} {
		h := newHost(t)
		c.make(h)
		before := h.read(h.configPath(201))
		n := len(h.calls())

		err := adopt(t, h.driver())
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s: got %v, want ErrRefused", name, err)
			continue
		}
		for _, s := range c.says {
			if !strings.Contains(err.Error(), s) {
				t.Errorf("%s: %q does not say %q", name, err, s)
			}
		}
		if got := h.read(h.configPath(201)); got != before {
			t.Errorf("%s: configuration of VM 201 = %q, want %q", name, got, before)
		}
		if got := h.calls(); len(got) != n {
			t.Errorf("%s: calls = %v, want %d of them", name, got, n)
		}
	}
}

func TestAdoptRefusesVMThatChangesMeanwhile(t *testing.T) {
	h := newHost(t)
	h.createForeignVM("keep")
	h.wrapProgram("qm", fmt.Sprintf(`if [ "$1" = set ]; then echo "onboot: 1" >> %s; fi`, h.path(h.configPath(201))))
	err := adopt(t, h.driver())
	wantRefused(t, err, "changed since it was checked")
	text := h.read(h.configPath(201))
	if strings.Contains(text, "hl1") {
		t.Errorf("text = %q, want it without hl1", text)
	}
	expect.Contains(t, text, "onboot: 1")
}

func TestUnwrittenMarkIsDetected(t *testing.T) {
	h := newHost(t)
	h.createForeignVM("keep")
	h.wrapProgram("qm", `if [ "$1" = set ]; then exit 0; fi`)
	if err := adopt(t, h.driver()); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("adopt: got %v, want ErrUnavailable", err)
	}
	// A mark that was written counts, even if qm was killed before it reported success.
	if err := os.Remove(h.path("usr/sbin/qm")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(h.path("usr/real/qm"), h.path("usr/sbin/qm")); err != nil {
		t.Fatal(err)
	}
	h.wrapProgram("qm", `if [ "$1" = set ]; then $REAL "$@"; kill -9 $$; fi`)
	if err := adopt(t, h.driver()); err != nil {
		t.Errorf("error %v", err)
	}
}

func TestMoveIsVerifiedInBothConfigs(t *testing.T) {
	t.Parallel()
	placeholder := func(h *host, d *proxmox.Driver) {
		create(t, h, d)
		if _, err := d.CreateHolder(t.Context(), &driverv1.CreateHolderRequest{Identity: drivertest.Holder(), Name: "hl-holder-g-201"}, ignoreEvents); err != nil {
			t.Fatal(err)
		}
	}
	move := func(d *proxmox.Driver) error {
		_, err := d.MoveDisk(t.Context(), &driverv1.MoveDiskRequest{From: drivertest.Identity(201), To: drivertest.Holder(), Slot: "scsi1",
			Deadline: durationpb.New(10 * time.Second)}, ignoreEvents)
		return err
	}

	for name, c := range map[string]struct {
		script string
		kind   errdefs.Kind
		says   string
	}{
		"a move that does nothing":      {`if [ "$2" = move ]; then exit 0; fi`, errdefs.ErrUnavailable, "still has local:201/vm-201-disk-1.raw"},
		"a move that dies at the end":   {`if [ "$2" = move ]; then $REAL "$@"; kill -9 $$; fi`, "", ""},
		"a move that loses the disk":    {`if [ "$2" = move ]; then sed -i /scsi1/d $HOST/root/etc/pve/qemu-server/201.conf; exit 0; fi`, errdefs.ErrUnavailable, "pvesm list local"},
		"a move that brings another":    {`if [ "$2" = move ]; then $REAL "$@"; sed -i s/size=2G/size=1G/ $HOST/root/etc/pve/qemu-server/203.conf; exit 0; fi`, errdefs.ErrUnavailable, "1 GiB there instead of 2 GiB"},
		"a VM that changed in between":  {`if [ "$2" = move ] && [ ! -e $HOST/once ]; then touch $HOST/once; echo "onboot: 1" >> $HOST/root/etc/pve/qemu-server/201.conf; fi`, "", ""},
		"a snapshot that uses the disk": {`: snapshot`, errdefs.ErrRefused, "snapshot a uses the disk"},
		"a change that waits":           {`: pending`, errdefs.ErrRefused, "has a pending change"},
		"a foreign volume that is gone": {`: foreign`, errdefs.ErrRefused, "does not exist"},
	} {
		h := newHost(t)
		d := h.driver()
		placeholder(h, d)
		text := h.read(h.configPath(201))
		switch c.script {
		case ": snapshot":
			h.write(h.configPath(201), text+"\n[a]\nscsi1: local:201/vm-201-disk-1.raw,size=2G\n")
		case ": pending":
			h.write(h.configPath(201), text+"\n[PENDING]\ndelete: scsi1\n")
		case ": foreign":
			h.write(h.configPath(201), strings.Replace(text, "local:201/vm-201-disk-1.raw", "local:300/vm-300-disk-1.raw", 1))
		}
		h.wrapProgram("qm", c.script)

		err := move(d)
		if c.kind == "" && err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}
		if c.kind != "" && (!errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: got %v, want %v with %q", name, err, c.kind, c.says)
		}
	}

	// The move waits for programs that work on either VM.
	h := newHost(t)
	d := h.driver()
	placeholder(h, d)
	for _, id := range []int32{201, 203} {
		unlock := h.flock(id)
		_, err := d.MoveDisk(t.Context(), &driverv1.MoveDiskRequest{From: drivertest.Identity(201), To: drivertest.Holder(), Slot: "scsi1",
			Deadline: durationpb.New(300 * time.Millisecond)}, ignoreEvents)
		expect.ErrorOf(t, fmt.Sprintf("while VM %d is held", id), err, errdefs.ErrBusy, fmt.Sprint(id))
		unlock()
	}

	paused, release := h.pause("disk")
	moved := make(chan error, 1)
	go func() { moved <- move(d) }()
	paused()
	for _, id := range []*homelabv1.Identity{drivertest.Identity(201), drivertest.Holder()} {
		_, err := h.driver().Destroy(t.Context(), &driverv1.DestroyRequest{Identity: id, Loss: h.lossOf(id.GetVmid()),
			Deadline: durationpb.New(300 * time.Millisecond)}, ignoreEvents)
		expect.ErrorOf(t, fmt.Sprintf("VM %d meanwhile", id.GetVmid()), err, errdefs.ErrBusy, "qm disk move 201")
	}
	release()
	if err := <-moved; err != nil {
		t.Error(err)
	}
}

// A guest is renamed: its VM gets another name and mark, and keeps its description.
func TestMarkIsReplacedByMarkOfSameGuest(t *testing.T) {
	h := newHost(t)
	h.createForeignVM("the family's photos")
	d := h.driver()
	if err := adopt(t, d); err != nil {
		t.Fatal(err)
	}

	now := adoptee()
	old := adoptee().GetMark()
	now.Guest = "photos"
	now.Mark = "hl1:home:photos:0:00112233445566778899aabbccddeeff"
	req := &driverv1.AdoptRequest{Identity: now, Deadline: durationpb.New(20 * time.Second)}
	if _, err := d.Adopt(t.Context(), req, ignoreEvents); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("with another mark: %v", err)
	}

	req.Replaces = old
	req.Name = "photos"
	for range 2 {
		vm, err := d.Adopt(t.Context(), req, ignoreEvents)
		if err != nil {
			t.Fatalf("Adopt: %v", err)
		}
		if got := vm.GetName(); got != "photos" {
			t.Fatalf("name = %q, want photos", got)
		}
		if got, want := vm.GetMark(), now.GetMark(); got != want {
			t.Fatalf("mark = %v, want %v", got, want)
		}
	}
	conf := h.read(h.configPath(201))
	expect.Contains(t, conf, "family's photos")
	if strings.Contains(conf, old) {
		t.Errorf("its description: configuration = %q, want it without %q", conf, old)
	}
}
