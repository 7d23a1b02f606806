package proxmox_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

func TestRunningVMMigratesWithItsDisks(t *testing.T) {
	h := newHost(t, func(c *node.Config) { c.Cluster = "home" })
	other := newHost(t, func(c *node.Config) {
		c.Cluster = "home"
		c.LabDir = h.lab
		c.Name = "pve2"
	})
	d := h.driver()
	create(t, h, d)
	id := request(h).GetIdentity()
	if _, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: id, Deadline: durationpb.New(30 * time.Second)}, ignoreEvents); err != nil {
		t.Fatal(err)
	}

	req := &driverv1.MigrateRequest{Identity: id, Deadline: durationpb.New(30 * time.Second), Destination: &homelabv1.Destination{Node: "pve2", Storages: map[string]string{"local": "local-zfs"}}}
	_, err := d.Migrate(t.Context(), req, ignoreEvents)
	expect.ErrorText(t, "with its cloud-init drive", err, "unsupported format 'qcow2' for storage type zfspool")

	vm, err := d.SetCloudInit(t.Context(), &driverv1.SetCloudInitRequest{Identity: id, Eject: true}, ignoreEvents)
	if err != nil {
		t.Fatalf("SetCloudInit: %v", err)
	}
	if got := vm.GetPending(); len(got) > 0 {
		t.Fatalf("pending = %v, want none", got)
	}
	for range 2 { // the second call finds the VM already migrated
		vm, err := d.Migrate(t.Context(), req, ignoreEvents)
		if err != nil {
			t.Fatalf("Migrate: %v", err)
		}
		if got := vm.GetPower(); got != homelabv1.Power_POWER_ABSENT {
			t.Fatalf("power = %v, want absent", got)
		}
	}
	for range 2 {
		if _, err := other.driver().SetCloudInit(t.Context(), &driverv1.SetCloudInitRequest{Identity: id}, ignoreEvents); err != nil {
			t.Fatal(err)
		}
	}

	conf := other.read(other.configPath(201))
	expect.Contains(t, conf, "scsi0: local-zfs:", "scsi30: local-zfs:vm-201-cloudinit")
	seen, err := other.driver().Inspect(t.Context(), 201)
	if err != nil {
		t.Fatalf("there: %v", err)
	}
	if got := seen.GetVm().GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("there: VM power = %v, want running", got)
	}
	if got, want := seen.GetVm().GetMark(), id.GetMark(); got != want {
		t.Errorf("there: VM mark = %v, want %v", got, want)
	}

	req.Destination.Node = "pve3"
	_, err = other.driver().Migrate(t.Context(), req, ignoreEvents)
	expect.ErrorText(t, "to a node that does not exist", err, "pve3")
}

// Proxmox moves the configuration, and then resumes the guest. On another CPU that can fail.
func TestErrorAfterConfigMovedIsReported(t *testing.T) {
	h := newHost(t, func(c *node.Config) { c.Cluster = "home" })
	other := newHost(t, func(c *node.Config) {
		c.Cluster = "home"
		c.LabDir = h.lab
		c.Name = "pve2"
		c.Faults.OtherCPU = true
	})
	d := h.driver()
	create(t, h, d)
	h.qm("set", "201", "--cpu", "host")
	h.qm("start", "201")
	_, err := d.Migrate(t.Context(), &driverv1.MigrateRequest{Identity: request(h).GetIdentity(), Deadline: halfMinute, Destination: &homelabv1.Destination{Node: "pve2"}}, ignoreEvents)
	wantRefused(t, err, "VM 201 is on pve2 now", "migration problems")
	if conf := other.read(other.configPath(201)); !strings.Contains(conf, "cpu: host") {
		t.Errorf("its configuration there:\n%s", conf)
	}
}

func TestLinkedCloneIsCopiedBeforeMigration(t *testing.T) {
	for _, c := range []struct {
		storage string
		runs    bool
		refusal string
	}{{"local", true, ""}, {"local-zfs", false, ""}, {"local-zfs", true, "only while the VM is stopped"}} {
		h := newHost(t, func(c *node.Config) { c.Cluster = "home" })
		other := newHost(t, func(c *node.Config) {
			c.Cluster = "home"
			c.LabDir = h.lab
			c.Name = "pve2"
		})
		id := request(h).GetIdentity()
		h.qm("create", "9000", "--scsi0", c.storage+":1,discard=on")
		h.qm("template", "9000")
		h.qm("clone", "9000", "201", "--description", id.GetMark())
		h.qm("set", "201", "--smbios1", "uuid="+id.GetUuid())
		if c.runs {
			h.qm("start", "201")
		}

		d := h.driver()
		req := &driverv1.MigrateRequest{Identity: id, Deadline: halfMinute, Destination: &homelabv1.Destination{Node: "pve2"}}
		_, err := d.Migrate(t.Context(), req, ignoreEvents)
		expect.ErrorText(t, fmt.Sprintf("%v, as it is", c), err, "as it's a clone of 'base-9000-disk-0")

		req.Destination.Unlink = []string{"scsi0"}
		_, err = d.Migrate(t.Context(), req, ignoreEvents)
		if c.refusal != "" {
			wantRefused(t, err, c.refusal)
			continue
		}
		conf := other.read(other.configPath(201))
		if err != nil {
			t.Fatalf("%v: Migrate: %v", c, err)
		}
		if strings.Contains(conf, "base-") {
			t.Errorf("%v: configuration = %q, want it without base-", c, conf)
		}
		if strings.Contains(conf, "unused") {
			t.Errorf("%v: configuration = %q, want it without unused", c, conf)
		}
		if want := "discard=on"; !strings.Contains(conf, want) {
			t.Errorf("%v: configuration = %q, want it to contain %q", c, conf, want)
		}
		left, err := d.Inspect(t.Context(), 201)
		if err != nil {
			t.Fatalf("%v: Inspect: %v", c, err)
		}
		if got := left.GetVolumes(); len(got) > 0 {
			t.Errorf("%v: left volumes = %v, want none", c, got)
		}
	}
}

func TestObserveListsDrivesSnippetsAndReplications(t *testing.T) {
	h := newHost(t)
	h.write(h.configPath(130), `cicustom: user=local:snippets/a.yaml,meta=local:snippets/a.meta
ide0: none,media=cdrom
ide2: local:iso/x.iso,media=cdrom
sata0: /dev/sdb,shared=1
scsi0: local-zfs:vm-130-disk-0,replicate=0,size=1G

[PENDING]
scsi1: local-zfs:vm-130-disk-1

[before]
scsi0: local-zfs:vm-130-disk-0,size=1G
vmstate: local-zfs:vm-130-state-before
`)
	h.write("etc/pve/replication.cfg", "local: 130-0\n\ttarget pve2\n\tremove_job full\n")

	vm := observeOnlyVM(t, h.driver())
	want := &homelabv1.VirtualMachine{
		Snippets: []string{"local:snippets/a.meta", "local:snippets/a.yaml"}, Replications: []*homelabv1.Replication{{Node: "pve2", Removing: true}},
		Drives: []*homelabv1.Drive{
			{Slot: "ide2", Volid: "local:iso/x.iso", Cdrom: true}, {Slot: "sata0", Volid: "/dev/sdb", Shared: true},
			{Slot: "scsi0", Volid: "local-zfs:vm-130-disk-0", SizeBytes: 1 << 30, InSnapshot: true, NotReplicated: true},
			{Volid: "local-zfs:vm-130-disk-1"}, {Volid: "local-zfs:vm-130-state-before"},
		},
	}
	got := &homelabv1.VirtualMachine{Snippets: vm.GetSnippets(), Replications: vm.GetReplications(), Drives: vm.GetDrives()}
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Errorf("result (-want +got):\n%s", diff)
	}
}
