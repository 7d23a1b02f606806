package vmconfig

import (
	"testing"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

const ownDisk = "local-lvm:vm-201-disk-0"

func parseConfig(text string) *parse.Config { return parse.VM([]byte(text)) }

func TestLockedTemplateIsNotDestroyed(t *testing.T) {
	id := &homelabv1.Identity{Vmid: 201}
	req := &driverv1.DestroyRequest{Template: true}

	expect.NoError(t, "without a lock", CheckDestroyable(id, parseConfig("template: 1\n"), req, nil))
	expect.ErrorText(t, "with a lock", CheckDestroyable(id, parseConfig("template: 1\nlock: clone\n"), req, nil), "is locked")
}

func TestHalfBuiltVMIsRemovedOnlyWithItsOwnNewVolumes(t *testing.T) {
	isUsed := func(string) bool { return false }
	check := func(text string, req *driverv1.DestroyRequest) error {
		return CheckRemovable(201, parseConfig(text), req, isUsed)
	}

	expect.NoError(t, "a new volume", check("scsi0: "+ownDisk+"\n", nil))
	expect.ErrorText(t, "protected", check("protection: 1\n", nil), "its protection is on")
	expect.ErrorText(t, "a volume to keep", check("scsi0: "+ownDisk+"\n", &driverv1.DestroyRequest{Keep: []string{ownDisk}}), "existed before")
	expect.ErrorText(t, "a base volume", check("scsi0: local-lvm:base-201-disk-0\n", nil), "other VMs use")
}

func TestRollbackFreesNoFileOfAUser(t *testing.T) {
	expect.Equal(t, "a generated name", IsFreedByRollback(ownDisk, nil), true)
	expect.Equal(t, "a user's file", IsFreedByRollback("local:201/photos.qcow2", nil), false)
}
