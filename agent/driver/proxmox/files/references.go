package files

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// References holds the volumes and paths that the PVE cluster's configurations reference.
type References struct {
	volumes map[string]bool
	paths   map[string]bool
	// storages has every storage in storage.cfg, even if disabled, because several storages may
	// point to the same location.
	storages map[string]parse.StorageConfig
}

// References reads all configurations of the PVE cluster without the cache, except that of the VMID
// except (0 skips none). It fails if any configuration cannot be read.
func (h *Host) References(except int32) (*References, error) {
	return h.references(except, readVMUncached, func(path string) (parse.Container, error) { return readUncached(parse.LXC, path) })
}

// references implements References with the given read functions, which may use the cache.
func (h *Host) references(except int32, readVM func(path string) (*parse.Config, error), readContainer func(path string) (parse.Container, error)) (*References, error) {
	return retryIfGuestVanishes(func() (*References, error) { return h.readReferences(except, readVM, readContainer) })
}

// retryIfGuestVanishes reads the configurations of all guests. A guest can be destroyed or migrated after the list was read. A missing file
// does not show which happened, so it starts over.
func retryIfGuestVanishes[T any](readAll func() (T, error)) (all T, err error) {
	const poll, listLag = 10 * time.Millisecond, 500 * time.Millisecond
	wait.Until(context.Background(), poll, listLag, func() bool {
		all, err = readAll()
		return !errors.Is(err, fs.ErrNotExist)
	})
	return all, err
}

func (h *Host) readReferences(except int32, readVM func(path string) (*parse.Config, error), readContainer func(path string) (parse.Container, error)) (*References, error) {
	storages, err := h.AllStorages()
	if err != nil {
		return nil, err
	}
	n := &References{volumes: map[string]bool{}, paths: map[string]bool{}, storages: map[string]parse.StorageConfig{}}
	for _, s := range storages {
		n.storages[s.Name] = s
	}

	guests, err := h.VMList()
	if err != nil {
		return nil, err
	}
	for _, g := range guests {
		if g.VMID == except {
			continue
		}

		var volumes, paths []string
		if g.Type == "lxc" {
			ct, err := readContainer(h.PVEPath("nodes", g.Node, "lxc", fmt.Sprintf("%d.conf", g.VMID)))
			if err != nil {
				return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read the configuration of container %d: %w", g.VMID, err)
			}
			volumes = ct.Volumes
			paths = ct.Paths
		} else {
			c, err := readVM(h.PVEPath("nodes", g.Node, "qemu-server", fmt.Sprintf("%d.conf", g.VMID)))
			if err != nil {
				return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read the configuration of VM %d: %w", g.VMID, err)
			}
			volumes = c.Volumes()
			paths = c.Paths()
		}

		for _, v := range volumes {
			n.volumes[v] = true
			if base := parse.BaseVolume(v); base != "" {
				n.volumes[base] = true // a linked clone also references its base volume
			}
		}
		for _, p := range paths {
			n.paths[filepath.Clean(p)] = true
		}
	}
	return n, nil
}

// Has reports whether any configuration references the volume: by its id, by its longer name as a
// linked clone, through another storage with the same folder, pool or volume group, or by its path.
func (r *References) Has(volid string) bool {
	if r.volumes[volid] || HasLinkedCloneName(r.volumes, volid) || r.hasPathOf(volid) {
		return true
	}
	here, name, _ := strings.Cut(volid, ":")
	for other := range r.storages {
		if other == here || !mayShareVolumes(r.storages[here], r.storages[other]) {
			continue
		}
		if same := other + ":" + name; r.volumes[same] || HasLinkedCloneName(r.volumes, same) {
			return true
		}
	}
	return false
}

// hasPathOf reports whether a configuration references the volume's file or device by path.
func (r *References) hasPathOf(volid string) bool {
	storage, name, _ := strings.Cut(volid, ":")
	s := r.storages[storage]
	base, _ := Folder(s)
	if base == "" {
		return false
	}
	mapper := func(s string) string { return strings.ReplaceAll(s, "-", "--") }
	byMapper := s.VG != "" && r.paths["/dev/mapper/"+mapper(s.VG)+"-"+mapper(name)]
	return r.paths[filepath.Join(base, name)] || byMapper
}

// mayShareVolumes reports whether two storages may contain the same volumes. If it cannot compare their
// locations, it assumes so for any two of the same type.
func mayShareVolumes(a, b parse.StorageConfig) bool {
	switch {
	case a.Path != "" && b.Path != "":
		maybeOneShare := a.Shared && b.Shared && a.Type == b.Type
		return a.Folder("images") == b.Folder("images") || maybeOneShare
	case a.Pool != "" && b.Pool != "" && a.Type == "zfspool":
		return a.Pool == b.Pool
	case a.VG != "" && b.VG != "":
		return a.VG == b.VG
	}
	return a.Type == b.Type
}

// HasLinkedCloneName reports whether named contains the volume under its name as a linked clone. For example,
// local:9/base-9-disk-0.raw/201/vm-201-disk-0.qcow2 is local:201/vm-201-disk-0.qcow2.
func HasLinkedCloneName(named map[string]bool, volid string) bool {
	storage, name, _ := strings.Cut(volid, ":")
	for n := range named {
		if strings.HasPrefix(n, storage+":") && strings.HasSuffix(n, "/"+name) && parse.Base(n) != "" {
			return true
		}
	}
	return false
}

// LinkedClones lists the VMs of the PVE cluster whose disks are linked clones of this VM's base
// volumes. It reads nothing if the VM has no base volume. cached allows cached configurations, and
// must be false before a destroy.
func (h *Host) LinkedClones(vmid int32, c *parse.Config, cached bool) ([]string, error) {
	bases := map[string]bool{}
	for _, v := range c.Volumes() {
		if name := parse.VolumeName(v); strings.HasPrefix(name, "base-") && parse.Owner(v) == vmid {
			bases[name] = true
		}
	}
	if len(bases) == 0 {
		return nil, nil
	}
	read := readVMUncached
	if cached {
		read = h.configs.read
	}
	return h.clonesOf(vmid, bases, read)
}

func (h *Host) clonesOf(vmid int32, bases map[string]bool, read func(path string) (*parse.Config, error)) ([]string, error) {
	return retryIfGuestVanishes(func() ([]string, error) { return h.readClones(vmid, bases, read) })
}

func (h *Host) readClones(vmid int32, bases map[string]bool, read func(path string) (*parse.Config, error)) ([]string, error) {
	guests, err := h.VMList()
	if err != nil {
		return nil, err
	}

	var clones []string
	for _, g := range guests {
		if g.Type != "qemu" || g.VMID == vmid {
			continue
		}
		other, err := read(h.PVEPath("nodes", g.Node, "qemu-server", fmt.Sprintf("%d.conf", g.VMID)))
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "look for linked clones of VM %d: %w", vmid, err)
		}
		for _, v := range other.Volumes() {
			if bases[parse.Base(v)] {
				clones = append(clones, fmt.Sprintf("%d (%s)", g.VMID, other.Name()))
				break
			}
		}
	}
	return clones, nil
}
