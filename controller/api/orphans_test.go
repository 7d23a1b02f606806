package api

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// A volume that may be a data disk of ours is never offered to be freed.
func TestOrphanThatMayBeADataDiskIsMarkedToKeep(t *testing.T) {
	t.Parallel()
	guests := map[string]records.Guest{
		"k3s-2": {Name: "k3s-2", Host: "pve2", VMID: 202, AcrossVMs: records.AcrossVMs{Placeholder: records.PlaceholderVM{VMID: 210}}, DataDisks: []records.Disk{{Slot: "scsi1"}}},
		"k3s-3": {Name: "k3s-3", Host: "pve3", VMID: 203},
	}
	no := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO}

	for _, c := range []struct {
		host  string
		vmid  int32
		guest string
	}{{"pve2", 202, "k3s-2"}, {"pve2", 210, "k3s-2"}, {"pve1", 202, ""}, {"pve3", 203, ""}, {"pve2", 0, ""}} {
		o := &homelabv1.Orphan{Host: c.host, Vmid: c.vmid, Ours: no}
		markPossibleDataDisks([]*homelabv1.Orphan{o}, guests)
		if o.GetGuest() != c.guest {
			t.Errorf("VMID %d on %s: guest = %q, want %q", c.vmid, c.host, o.GetGuest(), c.guest)
		}
		if reason, keep := o.GetOurs().GetReason(), c.guest != ""; strings.Contains(reason, "keep it") != keep {
			t.Errorf("VMID %d on %s: reason = %q, want advice to keep it: %t", c.vmid, c.host, reason, keep)
		}
	}
}
