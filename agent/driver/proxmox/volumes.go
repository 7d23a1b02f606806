package proxmox

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// listVolumes lists the volumes of a VMID (or all, if vmid is 0) on this node's storages for disk
// images. unlisted maps each storage that could not be listed to the reason. All nodes share
// storage.cfg and a node often lacks some storages, so the caller decides which failures matter.
func (d *Driver) listVolumes(ctx context.Context, vmid int32, report driver.Report) (all []parse.ListedVolume, unlisted map[string]string, err error) {
	storages, err := d.ownStorages()
	if err != nil {
		return nil, nil, err
	}

	unlisted = map[string]string{}
	for _, s := range storages {
		if !s.Allows("images") {
			continue
		}
		some, err := d.volumesOn(ctx, s, vmid, report)
		switch {
		case err != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)):
			return nil, nil, err
		case err != nil:
			unlisted[s.Name] = err.Error()
		}
		all = append(all, some...)
	}

	slices.SortFunc(all, func(a, b parse.ListedVolume) int { return strings.Compare(a.Volid, b.Volid) })
	return all, unlisted, nil
}

// joinUnlistedReasons joins the reasons why storages could not be listed. If matter is given, only those
// storages count.
func joinUnlistedReasons(unlisted map[string]string, matter ...string) string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		if len(matter) == 0 || slices.Contains(matter, name) {
			all = append(all, unlisted[name])
		}
	}
	return strings.Join(all, "; ")
}

// volumesOn lists the disk images of a VMID (or all, if vmid is 0) on one storage.
func (d *Driver) volumesOn(ctx context.Context, s parse.StorageConfig, vmid int32, report driver.Report) ([]parse.ListedVolume, error) {
	if d.host.IsStorageHung(s) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "storage %s: its folder %s does not respond", s.Name, s.Path)
	}
	if s.Type == "dir" && s.MountPoint == "" {
		return stall.Call(d.host.Path(s.Path), stall.LongTimeout, func() ([]parse.ListedVolume, error) { return d.filesOn(s, vmid) })
	}

	out, err := d.programs.Run(ctx, args.ListVolumes(s.Name, vmid), nil, report)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "storage %s: %w", s.Name, err)
	}

	var all []parse.ListedVolume
	for _, v := range parse.PvesmList(out.Stdout) {
		// pvesm also lists the VMID's backups, which are not disks.
		if (v.Type == "images" || v.Type == "rootdir") && (vmid == 0 || v.VMID == vmid) {
			all = append(all, v)
		}
	}
	return all, nil
}

// filesOn is volumesOn for a directory storage. It starts no process.
func (d *Driver) filesOn(s parse.StorageConfig, vmid int32) ([]parse.ListedVolume, error) {
	if info, err := os.Stat(d.host.Path(s.Path)); err != nil || !info.IsDir() {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "storage %s: its folder %s does not exist", s.Name, s.Path)
	}
	all, err := d.host.ListVisibleVolumes(s, vmid)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "storage %s: %w", s.Name, err)
	}
	for i := range all {
		all[i].SizeBytes, _ = files.ImageSize(d.host.Path(s.Folder("images"), strings.TrimPrefix(all[i].Volid, s.Name+":")))
	}
	return all, nil
}

// ownStorages returns the storages that are enabled on this node.
func (d *Driver) ownStorages() ([]parse.StorageConfig, error) {
	m, err := d.host.Members()
	if err != nil {
		return nil, err
	}
	return d.host.Storages(m.NodeName)
}

// storage returns the storage with that name, of those that are enabled on this node.
func (d *Driver) storage(name string) (parse.StorageConfig, error) {
	storages, err := d.ownStorages()
	if err != nil {
		return parse.StorageConfig{}, err
	}
	i := slices.IndexFunc(storages, func(s parse.StorageConfig) bool { return s.Name == name })
	if i < 0 {
		return parse.StorageConfig{}, errdefs.Errorf(errdefs.ErrRefused, "there is no storage %q for this host (there are %s)", name, storageNames(storages))
	}
	return storages[i], nil
}
