package proxmox_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

const users = `user:root@pam:1:0:::::
user:ann@pve:1:0:::::
pool:prod::101,201::
acl:0:/vms/201:ann@pve:PVEVMUser:
`

const rules = "[OPTIONS]\nenable: 1\n\n[RULES]\nIN SSH(ACCEPT)\n"

// newHostWithAccessSettings returns a host with a VM that has a pool, permissions and a firewall.
func newHostWithAccessSettings(t *testing.T) *host {
	h := newHost(t)
	create(t, h, h.driver())
	h.write("etc/pve/user.cfg", users)
	h.write("etc/pve/firewall/201.fw", rules)
	h.write(h.configPath(201), strings.Replace(h.read(h.configPath(201)), "bridge=vmbr0", "bridge=vmbr0,firewall=1", 1))
	return h
}

// qm destroy drops these settings, with or without --purge. Each call uses a new driver, as after a crash.
func TestRecreatedVMKeepsPoolPermissionsAndFirewall(t *testing.T) {
	h := newHostWithAccessSettings(t)
	if _, err := h.driver().Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Loss: h.lossOf(201)}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	got := h.read("etc/pve/user.cfg")
	if strings.Contains(got, "201") {
		t.Fatalf("after the destroy: user.cfg = %q, want it without 201", got)
	}
	if got := h.read("etc/pve/firewall/201.fw"); got != "" {
		t.Fatalf("after the destroy: firewall rules = %q, want none", got)
	}

	create(t, h, h.driver())
	got = h.read("etc/pve/user.cfg")
	for _, line := range []string{"pool:prod::101,201:", "acl:0:/vms/201:ann@pve:PVEVMUser:"} {
		if !strings.Contains(got, line) {
			t.Errorf("%q is not in\n%s", line, got)
		}
	}
	if got := h.read("etc/pve/firewall/201.fw"); got != rules {
		t.Errorf("firewall rules: %q", got)
	}
	if got := h.read(h.configPath(201)); !strings.Contains(got, "firewall=1") {
		t.Errorf("its interface is not filtered:\n%s", got)
	}
	if left, _ := os.ReadDir(h.lab + "/state/surroundings"); len(left) > 0 {
		t.Errorf("left = %v, want none", left)
	}
}

// TestAccessSettingsThatCannotBeRestoredAreReported: the guest works without its pool.
func TestAccessSettingsThatCannotBeRestoredAreReported(t *testing.T) {
	h := newHostWithAccessSettings(t)
	d := h.driver()
	if _, err := d.Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Loss: h.lossOf(201)}, ignoreEvents); err != nil {
		t.Fatal(err)
	}

	h.write("etc/pve/user.cfg", "user:root@pam:1:0:::::\nuser:ann@pve:1:0:::::\n")
	var told []string
	req := request(h)
	if _, err := d.Create(t.Context(), req, func(e *homelabv1.Event) {
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_NOTE {
			told = append(told, e.GetText())
		}
	}); err != nil {
		t.Fatal(err)
	}

	if len(told) != 1 {
		t.Fatalf("notes = %v, want 1", told)
	}
	expect.Contains(t, told[0], "pool 'prod' does not exist", "pvesh set /pools/prod --vms 201")
	if got := h.read("etc/pve/user.cfg"); !strings.Contains(got, "acl:0:/vms/201:ann@pve:PVEVMUser:") {
		t.Errorf("the rest is restored:\n%s", got)
	}
}

// The next guest with that VMID must not inherit the access settings.
func TestDeletedGuestLeavesNothingBehind(t *testing.T) {
	h := newHostWithAccessSettings(t)
	if _, err := h.driver().Destroy(t.Context(), &driverv1.DestroyRequest{Identity: drivertest.Identity(201), Loss: h.lossOf(201), Purge: true},
		ignoreEvents); err != nil {
		t.Fatal(err)
	}
	create(t, h, h.driver())
	if got := h.read("etc/pve/user.cfg"); strings.Contains(got, "201") {
		t.Errorf("restored:\n%s", got)
	}
}

// A console's task lasts as long as the console is open.
func TestOpenConsoleDoesNotMakeVMBusy(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	shut, err := h.pve.OpenConsole(201)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = shut() }()
	if !strings.Contains(h.read("var/log/pve/tasks/active"), "vncproxy:201:") {
		t.Fatal("no console is open")
	}

	seen, err := d.Observe(t.Context(), false)
	if err != nil {
		t.Fatalf("observed: %v", err)
	}
	if got := seen.GetVms()[0].GetTasks(); len(got) > 0 {
		t.Errorf("observed: VMs[0] tasks = %v, want none", got)
	}
	if _, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201), Deadline: durationpb.New(20 * time.Second)}, ignoreEvents); err != nil {
		t.Errorf("start: %v", err)
	}
}

func TestVMJoinsChangesAndLeavesPool(t *testing.T) {
	h := newHost(t)
	h.write("etc/pve/user.cfg", "pool:nightly::::\npool:weekly::::\n")
	d := h.driver()
	req := request(h)
	req.Hardware.Options = map[string]string{"pool": "nightly"}
	vm, err := d.Create(t.Context(), req, ignoreEvents)
	got := vm.GetHardware().GetOptions()["pool"]
	if err != nil {
		t.Fatalf("Create: %v", err)
	}
	if got != "nightly" {
		t.Fatalf("pool = %q, want nightly", got)
	}

	for _, want := range []string{"weekly", "weekly", "", "nightly"} {
		req.Hardware.Options["pool"] = want
		update := &driverv1.UpdateRequest{Identity: req.GetIdentity(), Hardware: req.GetHardware(), Settings: []string{"options.pool"}, AtOnce: true}
		vm, err = d.Update(t.Context(), update, ignoreEvents)
		got := vm.GetHardware().GetOptions()["pool"]
		if err != nil {
			t.Fatalf("Update: %v", err)
		}
		if got != want {
			t.Errorf("pool = %v, want %v", got, want)
		}
	}
}
