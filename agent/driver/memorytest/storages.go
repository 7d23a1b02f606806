package memorytest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// activeStorage is a line of pvesm status.
type activeStorage struct {
	name                  string
	totalBytes, usedBytes int64
}

func (h *Host) listActiveStorages() []activeStorage {
	active := []activeStorage{{LocalStorage, LocalBytes, h.usedBytes}}
	if h.site.NAS.State == NASOnline {
		active = append(active, activeStorage{NASStorage, nasBytes, 1 << 30})
	}
	return active
}

// Storages implements driver.Optional.
func (d *hostDriver) Storages(context.Context) (storages []*homelabv1.Storage, err error) {
	err = d.withSession(discardEvent, func(*session) error {
		active := d.host.listActiveStorages()
		for _, c := range parse.Storages([]byte(d.host.cluster.formatStorages())) {
			storage := &homelabv1.Storage{
				Name: c.Name, Type: c.Type, Content: c.Content, Shared: c.Shared, Path: c.Path, Active: fact.No("inactive"), SpaceKnown: fact.Unknown("inactive"),
			}
			if i := slices.IndexFunc(active, func(s activeStorage) bool { return s.name == c.Name }); i >= 0 {
				storage.Active = fact.Yes("")
				storage.SpaceKnown = fact.Yes("")
				storage.TotalBytes = active[i].totalBytes
				storage.FreeBytes = active[i].totalBytes - active[i].usedBytes
			}
			storages = append(storages, storage)
		}
		return nil
	})
	return storages, err
}

// AllowContent implements driver.Optional.
func (d *hostDriver) AllowContent(ctx context.Context, req *driverv1.AllowContentRequest, report driver.Report) error {
	return d.withSession(report, func(s *session) error {
		c := d.host.cluster
		has, exists := c.content[req.GetStorage()]
		switch {
		case !exists:
			return errdefs.Errorf(errdefs.ErrNotFound, "there is no storage %q", req.GetStorage())
		case slices.Contains(has, req.GetContent()):
			return nil
		}

		content := append(slices.Clone(has), req.GetContent())
		return s.runWithQuorum(ctx, configTask, args.SetContent(req.GetStorage(), content, ""), func(*task) error {
			c.content[req.GetStorage()] = content
			return nil
		})
	})
}

// TryStorages implements driver.Optional.
func (d *hostDriver) TryStorages(ctx context.Context, req *driverv1.TryStoragesRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, target{phase: "checking", id: req.GetIdentity()}, report, func(_ context.Context, s *session) error {
		needed := map[string]int64{}
		for _, name := range req.GetStorages() {
			needed[name] = args.CloudInitBytes
		}
		if faults := s.host.listStorageFaults(needed); len(faults) > 0 {
			return errdefs.Errorf(errdefs.ErrRefused, "cannot create a test volume: %s", strings.Join(faults, "; "))
		}
		return nil
	})
}

// listStorageFaults lists the storages that cannot take the needed bytes of disks, with the reasons.
func (h *Host) listStorageFaults(needed map[string]int64) (faults []string) {
	free := LocalBytes - h.usedBytes
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		switch {
		case name == NASStorage:
			faults = append(faults, fmt.Sprintf("storage %s does not allow disk images", name))
		case name != LocalStorage:
			faults = append(faults, fmt.Sprintf("there is no storage %q for this host", name))
		case free < needed[name]:
			faults = append(faults, fmt.Sprintf("storage %s: %s needed, %s available", name, human.Size(needed[name]), human.SizeBelow(free, needed[name])))
		}
	}
	return faults
}
