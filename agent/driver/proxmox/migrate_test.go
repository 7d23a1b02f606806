package proxmox_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/lab/pve/node"
)

func TestARunningVMMigratesWithItsDisks(t *testing.T) {
	h := newHost(t, func(c *node.Config) { c.Cluster = "home" })
	other := newHost(t, func(c *node.Config) { c.Cluster, c.LabDir, c.Name = "home", h.lab, "pve2" })
	d := h.driver()
	create(t, h, d)
	id := request(h).GetIdentity()
	if _, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: id, Deadline: durationpb.New(30 * time.Second)}, quiet); err != nil {
		t.Fatal(err)
	}
	req := &driverv1.MigrateRequest{Identity: id, Deadline: durationpb.New(30 * time.Second), Destination: &homelabv1.Destination{Node: "pve2", Storages: map[string]string{"local": "local-zfs"}}}
	for range 2 { // again, it is there already
		if vm, err := d.Migrate(t.Context(), req, quiet); err != nil || vm.GetPower() != homelabv1.Power_POWER_ABSENT {
			t.Fatalf("%v, %v", vm, err)
		}
	}
	if conf := other.read(other.conf(201)); !strings.Contains(conf, "scsi0: local-zfs:") {
		t.Errorf("its configuration there:\n%s", conf)
	}
	seen, err := other.driver().Inspect(t.Context(), 201)
	if err != nil || seen.GetVm().GetPower() != homelabv1.Power_POWER_RUNNING || seen.GetVm().GetMark() != id.GetMark() {
		t.Errorf("there: %v, %v", seen.GetVm(), err)
	}
	req.Destination.Node = "pve3"
	if _, err := other.driver().Migrate(t.Context(), req, quiet); err == nil || !strings.Contains(err.Error(), "pve3") {
		t.Errorf("to a node that does not exist: %v", err)
	}
}

// Proxmox moves the configuration, and then resumes the guest. On another CPU that can fail.
func TestAnErrorAfterTheConfigurationMovedIsReported(t *testing.T) {
	h := newHost(t, func(c *node.Config) { c.Cluster = "home" })
	other := newHost(t, func(c *node.Config) { c.Cluster, c.LabDir, c.Name, c.Trouble.OtherCPU = "home", h.lab, "pve2", true })
	d := h.driver()
	create(t, h, d)
	h.qm("set", "201", "--cpu", "host")
	h.qm("start", "201")
	_, err := d.Migrate(t.Context(), &driverv1.MigrateRequest{Identity: request(h).GetIdentity(), Deadline: halfMinute, Destination: &homelabv1.Destination{Node: "pve2"}}, quiet)
	wantRefused(t, err, "VM 201 is on pve2 now", "migration problems")
	if conf := other.read(other.conf(201)); !strings.Contains(conf, "cpu: host") {
		t.Errorf("its configuration there:\n%s", conf)
	}
}
