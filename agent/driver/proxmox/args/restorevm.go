package args

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Restore restores a backup with its identity. It fails if the VMID is in use.
func Restore(vmid int32, r *homelabv1.VmRestore) (Call, error) {
	if err := checkArchive(r.GetArchive()); err != nil {
		return Call{}, err
	}

	options := []string{"--archive", r.GetArchive()}
	if r.GetMovesDisks() {
		if len(r.GetStorages()) != 1 || !storageID.MatchString(r.GetStorages()[0]) {
			return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "storages %q", r.GetStorages())
		}
		options = append(options, "--storage", r.GetStorages()[0])
	}
	if r.GetStaysOff() {
		options = append(options, "--onboot", "0")
	}
	return qm(vmid, "create", options...), nil
}

// WithGenerationID returns a restore that gives the VM a vmgenid.
func WithGenerationID(restore Call, id string) Call {
	restore.Args = slices.Concat(restore.Args, []string{"--vmgenid", id})
	return restore
}

// Unprotect turns a VM's protection off.
func Unprotect(vmid int32) Call { return qm(vmid, "set", "--protection", "0") }

func checkArchive(volid string) error {
	if !storageID.MatchString(parse.Storage(volid)) {
		return errdefs.Errorf(errdefs.ErrInvalid, "archive %q", volid)
	}
	return nil
}

// Unplug takes the volume of another VMID out of a slot. Proxmox neither frees that volume nor keeps it as an unused disk.
func Unplug(vmid int32, slot, digest string) Call {
	return qm(vmid, "set", "--delete", slot, "--digest", digest)
}
