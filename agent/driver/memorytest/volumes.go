package memorytest

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// These are the sizes of the storages. Both are thin, and their use does not grow.
const (
	LocalBytes = 2 << 40
	nasBytes   = 16 << 40
)

// Volume is a volume on a host's storage local. It stays the same value when it is moved to another VM or host.
type Volume struct {
	ID   string
	Size int64
	// Content is the caller's to set. It is empty for a new disk, and travels with moves, clones, archives and restores.
	Content string

	owner int32
}

// SetUsedBytes sets how much of the storage local is in use.
func (h *Host) SetUsedBytes(bytes int64) {
	h.usedBytes = bytes
	h.cluster.writeFiles()
}

// AddVolume creates a volume with the given ID, which no configuration references.
func (h *Host) AddVolume(id string, size int64) *Volume {
	volume := &Volume{Size: size}
	h.storeVolume(volume, id)
	return volume
}

// AllocateVolume creates a raw volume with the next free name of a VMID, which no configuration references.
func (h *Host) AllocateVolume(vmid int32, size int64) *Volume {
	return h.AddVolume(h.nextVolumeID(vmid, "", ".raw"), size)
}

// VolumesOf returns the volumes of a VMID in the order of their IDs, whether a configuration references them or not.
func (h *Host) VolumesOf(vmid int32) []*Volume {
	return slices.DeleteFunc(h.sortedVolumes(), func(volume *Volume) bool { return volume.owner != vmid })
}

func (h *Host) sortedVolumes() []*Volume {
	return slices.SortedFunc(maps.Values(h.Volumes), func(a, b *Volume) int { return cmp.Compare(a.ID, b.ID) })
}

func (h *Host) storeVolume(volume *Volume, id string) {
	volume.ID = id
	volume.owner = parse.Owner(id)
	h.Volumes[id] = volume
}

func (h *Host) renameVolume(volume *Volume, id string) {
	delete(h.Volumes, volume.ID)
	h.storeVolume(volume, id)
}

// nextVolumeID returns the ID of a VMID's next volume. base is the ID of the base volume of a linked clone, or empty.
func (h *Host) nextVolumeID(vmid int32, base, extension string) string {
	folder := fmt.Sprintf("%s:%d/", LocalStorage, vmid)
	if base != "" {
		folder = fmt.Sprintf("%s/%d/", base, vmid)
	}

	present := h.VolumesOf(vmid)
	for n := 0; ; n++ {
		number := fmt.Sprintf("-%d-disk-%d", vmid, n)
		isTaken := slices.ContainsFunc(present, func(volume *Volume) bool { return strings.HasSuffix(volume.ID, number+path.Ext(volume.ID)) })
		if !isTaken {
			return folder + "vm" + number + extension
		}
	}
}

func cloudInitVolumeID(vmid int32) string {
	return fmt.Sprintf("%s:%d/vm-%[2]d-cloudinit.qcow2", LocalStorage, vmid)
}

func (h *Host) addCloudInitVolume(vmid int32) *Volume {
	return h.AddVolume(cloudInitVolumeID(vmid), args.CloudInitBytes)
}

// freeVolumesOf frees the volumes that a VM references and owns.
func (h *Host) freeVolumesOf(v *VM) {
	for _, id := range v.volids {
		if parse.Owner(id) == v.VMID {
			delete(h.Volumes, id)
		}
	}
}

// isReferenced reports whether a VM other than except references a volume, also as the base of a linked clone.
func (h *Host) isReferenced(id string, except *VM) bool {
	for _, v := range h.VMs {
		if v != except && slices.ContainsFunc(v.volids, func(named string) bool { return named == id || isCloneOf(named, id) }) {
			return true
		}
	}
	return false
}

func isCloneOf(id, base string) bool {
	rest, isLonger := strings.CutPrefix(id, base)
	return isLonger && strings.HasPrefix(rest, "/")
}

// isLeftover reports whether a volume belongs to no configuration, and to no unfinished VM.
func (h *Host) isLeftover(volume *Volume) bool {
	if h.isReferenced(volume.ID, nil) {
		return false
	}
	owner := h.VMs[volume.owner]
	return owner == nil || !owner.config.Unfinished()
}

// listLinkedClones names the VMs whose disks are linked clones of a template's.
func (h *Host) listLinkedClones(template *VM) (clones []string) {
	if !template.Template {
		return nil
	}
	needsTemplate := func(id string) bool {
		return slices.ContainsFunc(template.volids, func(base string) bool { return isCloneOf(id, base) })
	}

	for _, v := range h.SortedVMs() {
		if slices.ContainsFunc(v.volids, needsTemplate) {
			clones = append(clones, fmt.Sprintf("%d (%s)", v.VMID, v.Name))
		}
	}
	return clones
}
