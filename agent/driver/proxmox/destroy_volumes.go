package proxmox

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// checkStoragesActive refuses a VM that has a volume on an inactive storage, because qm destroy would leave the
// volume behind and report success.
func (s *session) checkStoragesActive(ctx context.Context, c *parse.Config) error {
	var used []string
	for _, v := range c.Volumes() {
		if parse.Owner(v) != 0 {
			used = append(used, parse.Storage(v))
		}
	}
	if len(used) == 0 {
		return nil
	}

	all, _, err := s.d.storageStatus(ctx, s.report)
	if err != nil {
		return err
	}
	status := map[string]string{}
	for _, st := range all {
		status[st.Name] = st.Status
	}

	slices.Sort(used)
	for _, name := range slices.Compact(used) {
		switch status[name] {
		case "active":
		case "":
			return vmconfig.DestroyRefusal(s.id.GetVmid(), c, "its storage %s does not exist on this host, or does not allow disk images", name)
		default:
			return vmconfig.DestroyRefusal(s.id.GetVmid(), c, "its storage %s is %s", name, status[name])
		}
	}
	return nil
}

// freeRemainingVolumes verifies that a destroyed VM's own volumes are gone, and frees any that remain by name.
func (s *session) freeRemainingVolumes(ctx context.Context, own, warnings []string) error {
	left, err := s.remainingVolumes(ctx, own)
	if err != nil || len(left) == 0 {
		return err
	}

	for _, v := range left {
		why := freeFailure(s.d.programs.Run(ctx, args.FreeVolume(v, s.id.GetVmid()), nil, s.report))
		if why != "" && !strings.Contains(strings.Join(warnings, "\n"), why) {
			warnings = append(warnings, why)
		}
	}

	if left, err = s.remainingVolumes(ctx, left); err != nil || len(left) == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d was destroyed, but its volumes %s still exist: %s (pvesm free %s)",
		s.id.GetVmid(), strings.Join(left, ", "), strings.Join(warnings, "; "), left[0])
}

// freeFailure returns what pvesm free complained of, or "". It exits with 0 when its task fails.
func freeFailure(out programs.Output, err error) string {
	if err != nil {
		return err.Error()
	}
	return parse.Reason("", out.Stderr)
}

// checkZFSHolds refuses a VM if ZFS holds a snapshot of one of its volumes, as replication tools make it do. qm destroy would
// remove the VM, and leave that volume in the way of the next one. The disks in the slots in moved leave the VM first.
func (s *session) checkZFSHolds(c *parse.Config, moved ...string) error {
	var datasets []string
	for _, v := range c.Volumes() {
		leaves := slices.ContainsFunc(c.Main.Drives(), func(d parse.Drive) bool { return d.Volid == v && slices.Contains(moved, d.Slot) })
		if leaves || parse.Owner(v) != s.id.GetVmid() {
			continue
		}
		if st, err := s.d.storage(parse.Storage(v)); err == nil && st.Type == "zfspool" {
			datasets = append(datasets, st.Pool+"/"+parse.VolumeName(v))
		}
	}
	if len(datasets) == 0 {
		return nil
	}

	// zfs fails for a volume that is gone, and still lists the others.
	out, err := s.d.programs.Query("zfs", append([]string{"list", "-Hp", "-r", "-t", "snapshot", "-o", "name,userrefs"}, datasets...)...)
	if errors.Is(err, stall.ErrHangs) {
		return err
	}

	var held []string
	for line := range strings.Lines(out) {
		if name, holds, ok := strings.Cut(strings.TrimSpace(line), "\t"); ok && holds != "0" {
			held = append(held, name)
		}
	}
	if len(held) == 0 {
		return nil
	}
	return vmconfig.DestroyRefusal(s.id.GetVmid(), c, "a snapshot of its volumes has a ZFS hold\nto see the tag, run on the host: zfs holds %s\n"+
		"if nothing needs the snapshot: zfs release TAG %[1]s", strings.Join(held, " "))
}

// remainingVolumes returns the subset of volumes that still exist.
func (s *session) remainingVolumes(ctx context.Context, volumes []string) ([]string, error) {
	if len(volumes) == 0 {
		return nil, nil
	}
	storages, err := s.d.ownStorages()
	if err != nil {
		return nil, err
	}

	var left []string
	for _, st := range storages {
		if !slices.ContainsFunc(volumes, func(v string) bool { return parse.Storage(v) == st.Name }) {
			continue
		}
		there, err := s.d.volumesOn(ctx, st, s.id.GetVmid(), s.report)
		if err != nil {
			return nil, err
		}
		for _, l := range there {
			for _, v := range volumes {
				if v == l.Volid || files.HasLinkedCloneName(map[string]bool{v: true}, l.Volid) {
					left = append(left, v)
				}
			}
		}
	}
	return left, nil
}
