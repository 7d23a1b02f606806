package proxmox

import (
	"context"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pveparse"
)

// checkStoragesActive refuses a VM that has a volume on an inactive storage, because qm destroy would leave the
// volume behind and report success.
func (s *session) checkStoragesActive(ctx context.Context, c *pveparse.Config) error {
	var used []string
	for _, v := range c.Volumes() {
		if pveparse.Owner(v) != 0 {
			used = append(used, pveparse.Storage(v))
		}
	}
	if len(used) == 0 {
		return nil
	}
	out, err := s.d.programs.Run(ctx, args.Storages(), nil, s.report)
	if err != nil {
		return err
	}
	status := map[string]string{}
	for _, st := range pveparse.PvesmStatus(out.Stdout) {
		status[st.Name] = st.Status
	}
	slices.Sort(used)
	for _, name := range slices.Compact(used) {
		switch status[name] {
		case "active":
		case "":
			return s.refuse(c, "its storage %s does not exist on this host", name)
		default:
			return s.refuse(c, "its storage %s is %s", name, status[name])
		}
	}
	return nil
}

// freed verifies that a destroyed VM's own volumes are gone, and frees any that remain by name.
func (s *session) freed(ctx context.Context, own, warnings []string) error {
	left, err := s.remainingVolumes(ctx, own)
	if err != nil || len(left) == 0 {
		return err
	}
	for _, v := range left {
		if _, err := s.d.programs.Run(ctx, args.Free(v, s.id.GetVmid()), nil, s.report); err != nil {
			warnings = append(warnings, err.Error())
		}
	}
	if left, err = s.remainingVolumes(ctx, left); err != nil || len(left) == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is destroyed, but its volumes %s are still there: %s (pvesm free %s)",
		s.id.GetVmid(), strings.Join(left, ", "), strings.Join(warnings, "; "), left[0])
}

// remainingVolumes returns the subset of volumes that still exist.
func (s *session) remainingVolumes(ctx context.Context, volumes []string) ([]string, error) {
	if len(volumes) == 0 {
		return nil, nil
	}
	m, err := s.d.host.Members()
	if err != nil {
		return nil, err
	}
	storages, err := s.d.host.Storages(m.NodeName)
	if err != nil {
		return nil, err
	}
	var left []string
	for _, st := range storages {
		if !slices.ContainsFunc(volumes, func(v string) bool { return pveparse.Storage(v) == st.Name }) {
			continue
		}
		there, err := s.d.volumesOn(ctx, st, s.id.GetVmid(), s.report)
		if err != nil {
			return nil, err
		}
		for _, l := range there {
			for _, v := range volumes {
				if v == l.Volid || files.NamedAs(map[string]bool{v: true}, l.Volid) {
					left = append(left, v)
				}
			}
		}
	}
	return left, nil
}
