package host

import (
	"cmp"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/archive"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// archiveVolume matches the volume id of an archive in a folder, or on a Proxmox Backup Server. Its second or third group is the VMID.
var archiveVolume = regexp.MustCompile(`^[^:]+:backup/(vzdump-qemu-(\d+)-[^/]+|vm/(\d+)/[^/]+|[^/]+\.vma[^/]*)$`)

// LocateArchive returns where the archive with a volume id lies.
func (h *Host) LocateArchive(volid string) (archive.Location, error) {
	match := archiveVolume.FindStringSubmatch(volid)
	if match == nil {
		return archive.Location{}, errdefs.Errorf(errdefs.ErrInvalid, "%q is not the archive of a VM", volid)
	}
	s, err := h.findBackupStorage(parse.Storage(volid))
	if err != nil {
		return archive.Location{}, err
	}

	name := match[1]
	vmid, _ := strconv.ParseInt(match[2]+match[3], 10, 32) // a person may have renamed the file
	location := archive.Location{Volid: volid, VMID: int32(vmid)}
	switch {
	case s.Type == "pbs":
		location.Server, err = h.describeBackupServer(s, name)
	case s.Path == "":
		err = errNoBackupFolder(s.Name)
	default:
		location.Path = h.Path(s.Folder("backup"), name)
	}
	return location, err
}

// describeBackupServer follows PVE/Storage/PBSPlugin.pm and PVE/PBSClient.pm.
func (h *Host) describeBackupServer(s parse.StorageConfig, snapshot string) (*archive.Server, error) {
	secrets := h.Path("etc/pve/priv/storage", s.Name)
	text, err := readFile(secrets + ".pw")
	if err != nil {
		return nil, err
	}
	password, _, _ := strings.Cut(string(text), "\n")

	config := s.BackupServer
	address := s.Server
	if strings.Contains(address, ":") {
		address = "[" + address + "]"
	}
	if config.Port != "" {
		address += ":" + config.Port
	}

	server := &archive.Server{
		Repository: cmp.Or(config.User, "root@pam") + "@" + address + ":" + config.Datastore,
		Snapshot:   snapshot, Namespace: config.Namespace, Password: password, Fingerprint: config.Fingerprint,
	}
	if _, err := os.Stat(secrets + ".enc"); err == nil {
		server.KeyFile = secrets + ".enc"
	}
	return server, nil
}
