package proxmox

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// spaceMaxAge is how long creations share one pvesm status. Proxmox's own figures are up to that old.
const spaceMaxAge = 10 * time.Second

// recentSpace is the latest answer of pvesm status, and what creations have claimed since.
type recentSpace struct {
	semaphore chan struct{} // a lock that a context can give up on
	at        time.Time
	status    []parse.StorageStatus
	claimed   map[string]int64 // bytes by storage
}

func (r *recentSpace) lock(ctx context.Context) error {
	select {
	case r.semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errdefs.Errorf(errdefs.ErrUnavailable, "pvesm status is still running for another VM: %w", context.Cause(ctx))
	}
}

func (r *recentSpace) unlock() { <-r.semaphore }

// measure runs pvesm status, and keeps its answer. The caller holds the lock. It returns the program's standard error.
func (r *recentSpace) measure(ctx context.Context, d *Driver, report driver.Report) (string, error) {
	status, stderr, err := d.storageStatus(ctx, report)
	if err == nil {
		r.at = time.Now()
		r.status = status
		r.claimed = map[string]int64{}
	}
	return stderr, err
}

// storageStatus runs pvesm status, which waits for every storage that it contacts. It omits the content types of storages
// that hang, and of backup servers, which are often off. Storages for disk images are always contacted.
func (d *Driver) storageStatus(ctx context.Context, report driver.Report) (status []parse.StorageStatus, stderr string, err error) {
	storages, err := d.ownStorages()
	if err != nil {
		return nil, "", err
	}

	call := args.ListStorages()
	content := []string{"backup", "import", "iso", "rootdir", "snippets", "vztmpl"}
	for _, s := range storages {
		isBackupServer := s.Type == "pbs" || (s.Shared && slices.Equal(s.Content, []string{"backup"}))
		hangs := !isBackupServer && d.host.IsStorageHung(s)
		if hangs {
			status = append(status, parse.StorageStatus{Name: s.Name, Type: s.Type, Status: "not responding"})
		}
		if isBackupServer || hangs {
			content = slices.DeleteFunc(content, s.Allows)
			call = args.ListStoragesFor(append(content, "images"))
		}
	}

	out, err := d.programs.Run(ctx, call, nil, report)
	if err != nil {
		return nil, "", err
	}
	return append(status, parse.PvesmStatus(out.Stdout)...), out.Stderr, nil
}

// claimSpace returns the faults of the storages for the needed bytes. A recent answer of pvesm status can allow a
// creation, but only a new one can refuse it.
func (d *Driver) claimSpace(ctx context.Context, need map[string]int64, storages []parse.StorageConfig, report driver.Report) ([]string, error) {
	r := &d.space
	if err := r.lock(ctx); err != nil {
		return nil, err
	}
	defer r.unlock()

	if time.Since(r.at) < spaceMaxAge {
		total := maps.Clone(need)
		for name := range total {
			total[name] += r.claimed[name]
		}
		if len(storageFaults(total, storages, r.status, "")) == 0 {
			maps.Copy(r.claimed, total)
			return nil, nil
		}
	}

	stderr, err := r.measure(ctx, d, report)
	if err != nil {
		return nil, err
	}
	maps.Copy(r.claimed, need)
	return storageFaults(need, storages, r.status, stderr), nil
}

// storageFaults lists the storages that cannot take the needed bytes, with the reasons.
func storageFaults(needed map[string]int64, storages []parse.StorageConfig, status []parse.StorageStatus, stderr string) []string {
	var faults []string
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		c := slices.IndexFunc(storages, func(s parse.StorageConfig) bool { return s.Name == name })
		st := slices.IndexFunc(status, func(s parse.StorageStatus) bool { return s.Name == name })
		switch {
		case c < 0, st < 0 && storages[c].Allows("images"):
			faults = append(faults, fmt.Sprintf("there is no storage %q for this host (there are %s)", name, storageNames(storages)))
		case !storages[c].Allows("images"):
			faults = append(faults, fmt.Sprintf("storage %s does not allow disk images (only %s)", name, strings.Join(storages[c].Content, ", ")))
		case status[st].Status != "active":
			fault := fmt.Sprintf("storage %s is %s", name, status[st].Status)
			if why := parse.Reason("", stderr); why != "" {
				fault += ": " + why
			}
			faults = append(faults, fault)
		case status[st].AvailableBytes < needed[name]:
			faults = append(faults, fmt.Sprintf("storage %s: %s needed, %s available", name, human.Size(needed[name]), human.SizeBelow(status[st].AvailableBytes, needed[name])))
		}
	}
	return faults
}

func storageNames(storages []parse.StorageConfig) string {
	var all []string
	for _, s := range storages {
		all = append(all, s.Name)
	}
	if len(all) == 0 {
		return "none"
	}
	return strings.Join(all, ", ")
}
