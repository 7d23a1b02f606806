package k3s

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// FolderDisk says which disk holds all files of a folder. At least one of Slot and Root is set.
type FolderDisk struct {
	// Slot is the VM's drive, such as scsi1. It is empty unless the file system is directly on that drive or on one of its partitions.
	Slot string
	// Root is true on the root file system, if that is on a block device. With LVM, that device can span several disks.
	Root bool
	// Created is the folder's birth time by the guest's clock, or zero if unknown.
	Created time.Time
}

const blockSeparator = "\n//\n"

var driveLink = regexp.MustCompile(`_drive-(scsi\d+)(-part\d+)?$`)

// singleDeviceTypes are the file systems that keep their files on the device that the mount table names.
var singleDeviceTypes = []string{"ext2", "ext3", "ext4", "xfs"}

// readFolderDisks evaluates the blocks that volumefolders.sh prints after its list.
func readFolderDisks(folders []string, evidence string) map[string]FolderDisk {
	var blocks [][]string
	for block := range strings.SplitSeq(strings.TrimSuffix(evidence, "\n"), blockSeparator) {
		blocks = append(blocks, strings.Split(block, "\n"))
	}
	if len(blocks) != 5 {
		return nil
	}

	paths, births := blocks[0], blocks[1]
	links, devices := blocks[2], blocks[3]
	mounts := blocks[4]
	if len(paths) != len(folders) || len(births) != len(folders) || len(links) != len(devices) {
		return nil // a warning, or a line break in a name, has shifted the lines
	}

	slots := map[string]string{}
	for i, link := range links {
		if m := driveLink.FindStringSubmatch(link); m != nil {
			slots[devices[i]] = m[1]
		}
	}

	disks := map[string]FolderDisk{}
	for i, folder := range folders {
		if first := slices.Index(folders, folder); first < i {
			if paths[first] != paths[i] { // two folders have this name
				delete(disks, folder)
			}
			continue
		}

		device, root := findDevice(paths[i], mounts)
		disk := FolderDisk{Slot: slots[device], Root: root}
		if seconds, _ := strconv.ParseInt(births[i], 10, 64); seconds > 0 {
			disk.Created = time.Unix(seconds, 0)
		}
		if disk.Slot != "" || disk.Root {
			disks[folder] = disk
		}
	}
	return disks
}

// findDevice returns the block device that holds everything in a folder, or "" if findmnt's lines prove none.
func findDevice(folder string, mounts []string) (device string, root bool) {
	folder = strings.TrimSuffix(folder, "/") + "/"
	var nearest, fsType, rootDevice string
	for _, line := range mounts {
		fields := strings.Split(line, " ")
		if len(fields) != 3 {
			return "", false
		}
		target, err := strconv.Unquote(`"` + strings.TrimSuffix(fields[1], "/") + `/"`) // findmnt writes a space as \x20
		if target == "/" {
			rootDevice = fields[0]
		}

		switch covers := strings.HasPrefix(folder, target); {
		case err != nil,
			!covers && strings.HasPrefix(target, folder),
			covers && len(target) < len(nearest): // it hides the nearer mount, unless that was moved there later
			return "", false
		case covers:
			nearest = target
			device, fsType = fields[0], fields[2]
		}
	}

	if !strings.HasPrefix(device, "/dev/") || !slices.Contains(singleDeviceTypes, fsType) {
		return "", false
	}
	return device, device == rootDevice
}
