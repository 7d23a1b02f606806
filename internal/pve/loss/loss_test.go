package loss_test

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/loss"
)

func TestUnlistedNamesLossesThatThePlanOmits(t *testing.T) {
	system := &homelabv1.Volume{Volid: "tank:vm-201-disk-0", Slot: "scsi0"}
	data := &homelabv1.Volume{Volid: "tank:vm-201-disk-1", Slot: "scsi1", SizeBytes: 1 << 30}
	theirs := &homelabv1.Volume{Volid: "tank:vm-9999-pvc-0a1b", Slot: "scsi2"}
	vm := &homelabv1.VirtualMachine{Vmid: 201, Volumes: []*homelabv1.Volume{system, data, theirs}}
	only := func(v ...*homelabv1.Volume) *homelabv1.Loss { return &homelabv1.Loss{Volumes: v} }
	expecting := func(bytes int64) *homelabv1.Loss {
		return &homelabv1.Loss{Volumes: []*homelabv1.Volume{system}, Incoming: []*homelabv1.Disk{{Slot: "scsi1", Storage: "tank", SizeBytes: bytes}}}
	}
	const dataDisk = "volume tank:vm-201-disk-1 (scsi1, 1 GiB)"

	for _, c := range []struct {
		name        string
		listed, now *homelabv1.Loss
		want        string
	}{
		{name: "all is listed, and another VMID's volume stays", listed: only(system, data), now: loss.Of(vm), want: ""},
		{name: "less than was listed", listed: only(system, data), now: loss.Of(vm, "scsi1"), want: ""},
		{name: "a disk that was to move", listed: only(system), now: loss.Of(vm), want: dataDisk},
		{name: "an empty list", listed: only(), now: loss.Of(vm, "scsi0"), want: dataDisk},
		{name: "no list allows no loss", listed: nil, now: loss.Of(vm, "scsi0"), want: dataDisk},
		{name: "a disk that got its name after the plan", listed: expecting(1 << 30), now: loss.Of(vm), want: ""},
		{name: "another disk in its place", listed: expecting(2 << 30), now: loss.Of(vm), want: dataDisk},
		{
			name: "a new snapshot and a new claim", listed: &homelabv1.Loss{Snapshots: []string{"a"}},
			now:  &homelabv1.Loss{Snapshots: []string{"a", "b"}, Claims: []string{"default/db"}},
			want: "snapshot b, the data of claim default/db",
		},
	} {
		if got := loss.Unlisted(c.listed, c.now); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
