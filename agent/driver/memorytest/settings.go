package memorytest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// This file does the work of qm set.

var (
	driveKey = regexp.MustCompile(`^(ide|sata|scsi|virtio|efidisk|tpmstate|unused)\d+$`)
	// allocation matches a request for a new volume, with its storage and its size in GiB.
	allocation = regexp.MustCompile(`^([\w.-]+):(\d+|cloudinit)$`)

	// hotSetting matches the settings that a running VM takes at once, with the default of the setting hotplug.
	hotSetting = regexp.MustCompile(`^(lock|name|onboot|shares|startup|protection|hookscript|tags|migrate_\w+|cpuunits|cpulimit|balloon|tablet|` +
		`ci\w+|nameserver|searchdomain|sshkeys|(ipconfig|net|usb|unused)\d+)$`)
	hotDisk = regexp.MustCompile(`^(scsi|virtio)\d+$`)
	// coldDiskOptions are read only when QEMU starts.
	coldDiskOptions = strings.Fields("aio discard iothread queues product cache ssd vendor ro")
)

// setOptions changes a VM's settings. An empty value removes its setting.
func (h *Host) setOptions(v *VM, options map[string]string) error {
	options, err := h.allocateDrives(v.VMID, options)
	if err != nil {
		return err
	}

	next := v.config.AtNextStart().Main.Keys
	for key, value := range options {
		switch key {
		case "description":
			v.config.Main.Description = value
		case "revert":
			for reverted := range strings.SplitSeq(value, ",") {
				putSetting(next, reverted, v.config.Main.Keys[reverted])
			}
		default:
			putSetting(next, key, value)
		}
	}
	h.applySettings(v, next)
	return nil
}

// applySettings gives a VM the settings next. What its process cannot take at once stays pending.
func (h *Host) applySettings(v *VM, next map[string]string) {
	current := v.config.Main.Keys
	keys := slices.AppendSeq(slices.Collect(maps.Keys(current)), maps.Keys(next))
	slices.Sort(keys)

	pending := map[string]string{}
	var deletions []string
	for _, key := range slices.Compact(keys) {
		switch value := next[key]; {
		case value == current[key]:
		case v.State == Stopped || isHotPluggable(key, current[key], value):
			h.replaceSetting(v, key, value)
		case value == "":
			deletions = append(deletions, key)
		default:
			pending[key] = value
		}
	}

	putSetting(pending, "delete", strings.Join(deletions, ","))
	v.config.Pending.Keys = pending
	h.saveConfig(v)
}

func isHotPluggable(key, from, to string) bool {
	if !driveKey.MatchString(key) || parse.IsUnusedSlot(key) {
		return hotSetting.MatchString(key)
	}
	if from == "" || to == "" {
		return hotDisk.MatchString(key)
	}

	before := parse.Options(from, "file")
	after := parse.Options(to, "file")
	return !slices.ContainsFunc(coldDiskOptions, func(name string) bool { return before[name] != after[name] })
}

// replaceSetting changes one current setting. A disk that loses its slot stays as an unused one. A cloud-init volume or an unused disk
// is freed.
func (h *Host) replaceSetting(v *VM, key, value string) {
	old, _ := v.config.Drive(key)
	putSetting(v.config.Main.Keys, key, value)

	switch {
	case parse.Owner(old.Volid) != v.VMID, old.Volid == volumeIn(value):
	case old.IsCloudInit(), parse.IsUnusedSlot(key):
		delete(h.Volumes, old.Volid)
	default:
		v.config.Main.Keys[vmconfig.TargetSlot("unused0", v.config)] = old.Volid
	}
}

// allocateDrives creates the volumes that the drives among the options ask for. It returns the options as the configuration has them.
func (h *Host) allocateDrives(vmid int32, options map[string]string) (map[string]string, error) {
	stored := maps.Clone(options)
	for _, key := range slices.Sorted(maps.Keys(options)) {
		if !driveKey.MatchString(key) || options[key] == "" {
			continue
		}

		drive := parse.Options(options[key], "file")
		if err := h.allocateDrive(vmid, drive); err != nil {
			return nil, err
		}
		if volume := h.Volumes[drive["file"]]; volume != nil && drive["media"] != "cdrom" && !parse.IsUnusedSlot(key) {
			drive["size"] = args.FormatSize(volume.Size)
		}
		stored[key] = formatDrive(drive)
	}
	return stored, nil
}

// allocateDrive replaces a request for a new volume among the properties of a drive with that volume.
func (h *Host) allocateDrive(vmid int32, drive map[string]string) error {
	request := allocation.FindStringSubmatch(drive["file"])
	switch {
	case request == nil:
	case request[1] != LocalStorage:
		return fmt.Errorf("storage '%s' does not exist", request[1])
	case request[2] == "cloudinit":
		drive["file"] = h.addCloudInitVolume(vmid).ID
		drive["media"] = "cdrom"
	case drive["import-from"] != "":
		size, err := files.ImageSize(h.path(drive["import-from"]))
		if err != nil {
			return fmt.Errorf("non-existent or non-regular file '%s'", drive["import-from"])
		}
		drive["file"] = h.AllocateVolume(vmid, size).ID
		delete(drive, "import-from")
	default:
		gibibytes, _ := strconv.ParseInt(request[2], 10, 32) // the pattern has matched digits
		drive["file"] = h.AllocateVolume(vmid, gibibytes<<30).ID
	}
	return nil
}

func formatDrive(drive map[string]string) string {
	parts := []string{drive["file"]}
	for _, name := range slices.Sorted(maps.Keys(drive)) {
		if name != "file" {
			parts = append(parts, name+"="+drive[name])
		}
	}
	return strings.Join(parts, ",")
}

// volumeIn returns the volume in the setting of a drive.
func volumeIn(setting string) string { return parse.Options(setting, "file")["file"] }

// withVolume returns the setting of a drive with another volume.
func withVolume(setting, id string) string { return strings.Replace(setting, volumeIn(setting), id, 1) }

// putSetting sets a key, or removes it if the value is empty.
func putSetting(settings map[string]string, key, value string) {
	if value == "" {
		delete(settings, key)
	} else {
		settings[key] = value
	}
}

// resizeDisk does the work of qm disk resize.
func (h *Host) resizeDisk(v *VM, slot string, bytes int64) error {
	volume := v.Disks[slot]
	if volume == nil {
		return fmt.Errorf("volume '%s' does not exist", volumeIn(v.config.Main.Keys[slot]))
	}
	volume.Size = bytes

	for _, settings := range []map[string]string{v.config.Main.Keys, v.config.Pending.Keys} {
		if drive := parse.Options(settings[slot], "file"); drive["file"] == volume.ID {
			drive["size"] = args.FormatSize(bytes)
			settings[slot] = formatDrive(drive)
		}
	}
	h.saveConfig(v)
	return nil
}
