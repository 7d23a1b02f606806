package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/xslices"
)

// tryStorages proves that the storages create a volume for the replacement VM.
func (s *site) tryStorages(ctx context.Context, id *homelabv1.Identity, storages []string, e step.Emit) error {
	_, err := step.ChangeVM(ctx, s.driver.TryStorages, &driverv1.TryStoragesRequest{Identity: id, Storages: storages}, e)
	if err == nil || errors.Is(err, errdefs.ErrUnsupported) {
		return nil
	}
	return fmt.Errorf("recreating the VM would fail: %w", err)
}

// storagesToTry returns the storages on which the replacement of vm gets new disks. It skips a thick storage that has
// enough space only after the destruction.
func storagesToTry(o *homelabv1.Observation, vm *homelabv1.VirtualMachine, hw *homelabv1.Hardware) []string {
	added := xslices.Filter(hw.GetDataDisks(), func(d *homelabv1.Disk) bool { return volumeInSlot(vm, d.GetSlot()) == "" })
	return slices.DeleteFunc(storagesOf(append(added, hw.GetSystemDisk())...), func(name string) bool {
		st, err := host.UsableStorage(o, name, "")
		return err == nil && st.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THICK && space.IsExhausted(st)
	})
}
