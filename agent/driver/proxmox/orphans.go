package proxmox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Orphans implements driver.Optional. It lists the volumes before it reads the configurations, so a
// volume that is attached meanwhile is not reported. It also skips VMIDs with a running program or
// a half-built VM, whose volumes are about to be attached or rolled back.
func (d *Driver) Orphans(ctx context.Context) (*driverv1.OrphansResponse, error) {
	unknown := func(err error) *driverv1.OrphansResponse {
		return &driverv1.OrphansResponse{Known: fact.Unknownf("%v", err)}
	}

	members, err := d.host.Members()
	if err != nil {
		return unknown(err), nil
	}
	atWork, err := d.programs.Running()
	if err != nil {
		return unknown(err), nil
	}

	listed, unlisted, err := d.listVolumes(ctx, 0, discardEvent)
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("list the volumes: %w", err)
	}
	if err != nil {
		return unknown(err), nil
	}
	named, err := d.host.References(0)
	if err != nil {
		return unknown(err), nil
	}

	// Without a quorum, the other nodes' configurations may be stale.
	if err := d.host.CheckQuorum(members); err != nil {
		return unknown(err), nil
	}
	// pmxcfs may have stopped during the scan.
	if _, err := d.host.Members(); err != nil {
		return unknown(err), nil
	}

	seen := &driverv1.OrphansResponse{Known: fact.Yes("")}
	if len(unlisted) > 0 {
		seen.Known = fact.Unknownf("%s (if this host does not have the storage: pvesm set %s --nodes NODE,...)", joinUnlistedReasons(unlisted), slices.Sorted(maps.Keys(unlisted))[0])
	}
	for _, v := range listed {
		if named.Has(v.Volid) || len(atWork[v.VMID].Names) > 0 || d.hasHalfBuiltVM(v.VMID) || d.isFleecingImage(v) {
			continue
		}
		seen.Orphans = append(seen.Orphans, &homelabv1.Orphan{
			Host: members.NodeName, Volid: v.Volid, Vmid: v.VMID, Storage: parse.Storage(v.Volid), SizeBytes: v.SizeBytes,
		})
	}
	return seen, nil
}

// hasHalfBuiltVM reports whether this host has a half-built VM with that VMID.
func (d *Driver) hasHalfBuiltVM(vmid int32) bool {
	c, err := d.host.Config(vmid)
	return err == nil && c.Unfinished()
}

// isFleecingImage reports whether a volume is the temporary image of an existing VM's backup. Proxmox removes such an image, at the
// latest with that VM's next backup.
func (d *Driver) isFleecingImage(v parse.ListedVolume) bool {
	if !strings.Contains(v.Volid, fmt.Sprintf("vm-%d-fleece-", v.VMID)) {
		return false
	}
	guests, err := d.host.VMList()
	return err != nil || slices.ContainsFunc(guests, func(g parse.ClusterGuest) bool { return g.VMID == v.VMID })
}
