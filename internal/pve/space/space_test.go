package space_test

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/space"
)

func TestDiskSpaceNeededAndFreed(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		name         string
		storage      *homelabv1.Storage
		linked       bool
		needs, frees int64
	}{
		{name: "thin", storage: &homelabv1.Storage{Provisioning: space.Provisioning(true)}, linked: false, needs: 5 * gib, frees: 0},
		{
			name: "thick", storage: &homelabv1.Storage{Provisioning: space.Provisioning(false)}, linked: false,
			needs: 100 * gib, frees: 100 * gib,
		},
		{
			name:    "a linked clone on thick storage",
			storage: &homelabv1.Storage{Provisioning: space.Provisioning(false)}, linked: true, needs: 5 * gib,
			frees: 0,
		},
	} {
		needs := space.NeededBySystemDisk(c.storage.GetProvisioning(), c.linked, 100*gib, 3*gib)
		frees := space.FreedByDisk(c.storage, &homelabv1.VirtualMachine{LinkedClone: c.linked}, &homelabv1.Disk{SizeBytes: 100 * gib})
		if needs != c.needs {
			t.Errorf("%s: bytes needed = %v, want %v", c.name, needs, c.needs)
		}
		if frees != c.frees {
			t.Errorf("%s: bytes freed = %v, want %v", c.name, frees, c.frees)
		}
	}
}
