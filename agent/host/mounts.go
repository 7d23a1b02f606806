package host

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// mountPoints are the folders at which file systems are mounted, without the root.
type mountPoints []string

// readMountPoints reads the kernel's table, which touches no share. It returns none if the table cannot be read.
func (h *Host) readMountPoints() (all mountPoints) {
	text, _ := h.readText("proc/mounts")
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && f[1] != "/" {
			all = append(all, f[1])
		}
	}
	return all
}

// isMounted reports whether a storage's folder is on a file system of its own now.
func (m mountPoints) isMounted(s parse.StorageConfig) bool {
	switch {
	case s.Name == "local": // a ZFS installation mounts a part of the system disk there
		return false
	case s.MountPoint != "":
		return slices.Contains(m, strings.TrimSuffix(s.MountPoint, "/"))
	case s.Type != "dir" && s.Type != "btrfs":
		return slices.Contains(m, strings.TrimSuffix(s.Path, "/"))
	}
	return slices.ContainsFunc(m, func(point string) bool { return strings.HasPrefix(s.Path+"/", point+"/") })
}

// isOnRoot reports whether a storage is a plain folder of the system disk, and not a share or a disk that should be mounted.
func (m mountPoints) isOnRoot(s parse.StorageConfig) bool {
	expectsMount := s.Shared || s.MountPoint != ""
	return s.Path != "" && !expectsMount && !m.isMounted(s)
}

// findUnexpected returns the mount point of a directory storage that is on a mounted disk, unless storage.cfg expects a mount.
func (m mountPoints) findUnexpected(s parse.StorageConfig) (innermost string) {
	if s.Type != "dir" || s.MountPoint != "" || !m.isMounted(s) {
		return ""
	}
	for _, point := range m {
		if strings.HasPrefix(s.Path+"/", point+"/") && len(point) > len(innermost) {
			innermost = point
		}
	}
	return innermost
}

// MountedBackupStorage returns the folder of a storage for backups, as a path for this process. It returns ErrRefused unless
// the storage is mounted, because files in an empty mount point would fill the system disk and be lost with it.
func (h *Host) MountedBackupStorage(name string) (string, error) {
	s, err := h.findBackupStorage(name)
	switch {
	case err != nil:
		return "", err
	case s.Path == "":
		return "", errNoBackupFolder(name)
	case !h.readMountPoints().isMounted(s):
		return "", errdefs.Errorf(errdefs.ErrRefused,
			"storage %s is not mounted; connect its server or mount its disk, then check it: pvesm status --storage %[1]s", name)
	}
	return h.Path(s.Path), nil
}

// findBackupStorage returns an enabled storage for backups.
func (h *Host) findBackupStorage(name string) (none parse.StorageConfig, _ error) {
	text, err := h.readOptionalFile("etc/pve/storage.cfg")
	if err != nil {
		return none, errdefs.Errorf(errdefs.ErrRefused, "%v", err)
	}

	all := parse.Storages(text)
	i := slices.IndexFunc(all, func(s parse.StorageConfig) bool { return s.Name == name })
	switch {
	case i < 0 || !all[i].Allows("backup"):
		return none, errNoBackupFolder(name)
	case all[i].Disabled:
		return none, errdefs.Errorf(errdefs.ErrRefused, "storage %s is disabled; to enable it: pvesm set %[1]s --disable 0", name)
	}
	return all[i], nil
}

func errNoBackupFolder(name string) error {
	return errdefs.Errorf(errdefs.ErrRefused, "there is no storage %s with a folder for backups", name)
}
