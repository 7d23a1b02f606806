package proxmox_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// Other settings that a user has made in Proxmox stay unchanged.
func TestUpdateChangesOnlyNamedSetting(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	hw := request(h).GetHardware()
	h.qm("set", "201", "--numa", "1", "--net0", "virtio="+hw.GetNics()[0].GetMac()+",bridge=vmbr0,firewall=1")
	hw.Nics[0].Vlan = 7
	hw.Tags = []string{"b", "a"}
	hw.Onboot = !hw.GetOnboot()
	hw.DataDisks = append(hw.DataDisks, &homelabv1.Disk{Slot: "scsi9", Storage: "local", SizeBytes: 2 << 30, Options: map[string]string{"ssd": "1"}})
	hw.SystemDisk.SizeBytes += 1 << 30
	hw.Options = map[string]string{"balloon": "0"}

	update := func(settings ...string) (*homelabv1.VirtualMachine, error) {
		return d.Update(t.Context(), &driverv1.UpdateRequest{Identity: request(h).GetIdentity(), Hardware: hw, Settings: settings}, ignoreEvents)
	}
	all := []string{"net0", "tags", "onboot", "scsi9", "scsi0", "options.balloon"}
	vm, err := update(all...)
	if err != nil {
		t.Fatal(err)
	}
	conf := h.read(h.configPath(201))
	for _, want := range []string{"bridge=vmbr0,firewall=1,tag=7\n", "numa: 1\n", "tags: a;b\n", "balloon: 0\n", "scsi9: local:201/vm-201-disk-"} {
		if !strings.Contains(conf, want) {
			t.Errorf("%q is not in\n%s", want, conf)
		}
	}

	have := vm.GetHardware()
	if got := have.GetNics()[0].GetVlan(); got != 7 {
		t.Errorf("nics[0] vlan = %v, want 7", got)
	}
	if got := have.GetNics()[0].GetOptions()["firewall"]; got != "1" {
		t.Errorf("nics[0] options[firewall] = %q, want 1", got)
	}
	if got := have.GetOptions()["numa"]; got != "1" {
		t.Errorf("options[numa] = %q, want 1", got)
	}
	if got, want := have.GetSystemDisk().GetSizeBytes(), hw.GetSystemDisk().GetSizeBytes(); got != want {
		t.Errorf("system disk size bytes = %v, want %v", got, want)
	}

	before := h.read(h.configPath(201))
	_, err = update(all...)
	if err != nil {
		t.Fatalf("again: %v", err)
	}
	if got := h.read(h.configPath(201)); got != before {
		t.Errorf("again: configuration of VM 201 = %q, want %q", got, before)
	}

	// A removed disk is detached, and not freed.
	hw.DataDisks = hw.DataDisks[:len(hw.DataDisks)-1]
	vm, err = update("scsi9")
	if err != nil {
		t.Fatalf("update: %v", err)
	}
	if !slices.ContainsFunc(vm.GetVolumes(), func(v *homelabv1.Volume) bool { return v.GetSlot() == "unused0" }) {
		t.Errorf("volumes = %v, want one in unused0", vm.GetVolumes())
	}

	if _, err := update("colour"); !errors.Is(err, errdefs.ErrUnsupported) {
		t.Errorf("a setting that nobody knows: %v", err)
	}
	hw.Options["description"] = "mine"
	if _, err := update("options.description"); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("the mark's place: %v", err)
	}
}

// TestSettingsThatShareAKey: several interfaces at once, a disk and its backup flag, and an option
// that left the Spec, beside one that somebody set in Proxmox.
func TestSettingsThatShareAKey(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	hw := request(h).GetHardware()
	update := func(settings ...string) {
		t.Helper()
		if _, err := d.Update(t.Context(), &driverv1.UpdateRequest{Identity: request(h).GetIdentity(), Hardware: hw, Settings: settings}, ignoreEvents); err != nil {
			t.Fatal(err)
		}
	}
	count := func(text string, want int) {
		t.Helper()
		if conf := h.read(h.configPath(201)); strings.Count(conf, text) != want {
			t.Errorf("%q is not there %d times:\n%s", text, want, conf)
		}
	}

	nics := hw.GetNics()
	for _, mac := range []string{"BC:24:11:00:00:01", "BC:24:11:00:00:02"} {
		hw.Nics = append(hw.Nics, &homelabv1.Nic{Mac: mac, Bridge: "vmbr0", Options: map[string]string{"queues": "2"}})
	}
	added := len(nics)
	first := fmt.Sprintf("net%d", added)
	second := fmt.Sprintf("net%d", added+1)
	hw.DataDisks = append(hw.DataDisks, &homelabv1.Disk{Slot: "scsi9", Storage: "local", SizeBytes: 1 << 30})
	hw.ExcludeFromBackup = true
	update("backup", first, second, "scsi9")
	count("queues=2\n", 2)
	count("\nscsi9: ", 1)
	count("backup=0", len(hw.GetDataDisks())+1)

	h.qm("set", "201", "--"+first, "virtio=BC:24:11:00:00:01,bridge=vmbr0,queues=2,firewall=1")
	hw.Nics[added].Options = nil
	update(first + ".queues")
	count("queues=2", 1)
	count("firewall=1", 1)

	hw.Nics = nics
	update(first, second)
	count("queues=2", 0)
	count(second+":", 0)
}

func TestLiveDiskChangeMergesWithPendingChange(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.qm("start", "201")
	hw := request(h).GetHardware()
	hw.SystemDisk.Options = map[string]string{"ssd": "1", "mbps": "50"}
	for i, setting := range []string{"scsi0.ssd", "scsi0.mbps"} {
		req := &driverv1.UpdateRequest{Identity: request(h).GetIdentity(), Hardware: hw, Settings: []string{setting}, AtOnce: i > 0}
		if _, err := d.Update(t.Context(), req, ignoreEvents); err != nil {
			t.Fatal(err)
		}
	}
	_, pending, _ := strings.Cut(h.read(h.configPath(201)), "[PENDING]")
	expect.Contains(t, pending, "ssd=1", "mbps=50")
}
