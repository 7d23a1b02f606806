package parse

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// StorageConfig is one storage of storage.cfg.
type StorageConfig struct {
	// Name is the storage id.
	Name string
	// Type is dir, zfspool, lvmthin...
	Type string
	// Path is the folder of a directory storage, or the mount point of a network storage.
	Path string
	// Pool is a ZFS pool or dataset.
	Pool string
	// VG is a volume group, and ThinPool a thin pool in it.
	VG, ThinPool string
	// Content lists the allowed content types.
	Content []string
	// Folders maps content types to custom subfolders of Path (content-dirs).
	Folders map[string]string
	// Nodes restricts the storage to these nodes. Empty means all nodes.
	Nodes    []string
	Disabled bool
	// Servers are the IP addresses of the machines that serve it.
	Servers []string
	// Server is the name or the address of its main server, without a port. Base is the storage that holds its volume group.
	Server, Base string
	// Export is the export of an NFS server, or the share of an SMB server. Subdir is a folder in that share.
	Export, Subdir string
	// Shared is true if all nodes see the same volumes.
	Shared bool
	// MountPoint, if set, must be mounted for the storage to be active (is_mountpoint). It is Path
	// unless the file names another folder.
	MountPoint string
	// Thin is true if disks are thin-provisioned.
	Thin bool
	// VolumeChain is true if snapshots are a chain of volumes (snapshot-as-volume-chain).
	VolumeChain bool
	// Retention is its retention of backups (prune-backups).
	Retention string
	// BackupServer counts only for a Proxmox Backup Server.
	BackupServer BackupServerConfig
}

// Source identifies the files of a storage on a NAS or a Proxmox Backup Server. It is empty for other storages.
func (s *StorageConfig) Source() string {
	if s.Export == "" && s.BackupServer.Datastore == "" {
		return ""
	}
	return path.Join(s.Server, s.Export, s.Subdir, s.Folders["backup"], s.BackupServer.Datastore, s.BackupServer.Namespace)
}

// BackupServerConfig has the settings of a storage on a Proxmox Backup Server, other than its server.
type BackupServerConfig struct {
	User, Port, Datastore, Namespace, Fingerprint string
}

var storageHead = regexp.MustCompile(`^(\S+):\s*(\S+)\s*$`)

// plugin holds the properties of a storage type (PVE/Storage/*Plugin.pm).
type plugin struct {
	// content lists the default content types.
	content []string
	// shared is true if the type is always shared, whatever storage.cfg says.
	shared bool
	// templates is true if a disk can become a template's base image for linked clones.
	templates bool
	// renames is true if a disk can be reassigned to another VM.
	renames bool
	// thin is true if disks are thin-provisioned by default. ZFS needs the sparse option for that.
	thin bool
}

var plugins = map[string]plugin{
	"dir":         {content: []string{"images", "rootdir"}, templates: true, renames: true, thin: true},
	"btrfs":       {content: []string{"images", "rootdir"}, templates: true, renames: true, thin: true},
	"nfs":         {content: []string{"images"}, shared: true, templates: true, renames: true, thin: true},
	"cifs":        {content: []string{"images"}, shared: true, templates: true, renames: true, thin: true},
	"glusterfs":   {content: []string{"images"}, shared: true, templates: true, renames: true, thin: true}, // until PVE 8
	"cephfs":      {content: []string{"backup"}, shared: true},
	"zfspool":     {content: []string{"images", "rootdir"}, templates: true, renames: true},
	"lvmthin":     {content: []string{"images", "rootdir"}, templates: true, renames: true, thin: true},
	"lvm":         {content: []string{"images"}, renames: true},
	"rbd":         {content: []string{"images"}, shared: true, templates: true, renames: true, thin: true},
	"zfs":         {content: []string{"images"}, shared: true, templates: true},
	"iscsi":       {content: []string{"images"}, shared: true},
	"iscsidirect": {content: []string{"images"}, shared: true},
	"pbs":         {content: []string{"backup"}, shared: true},
	"esxi":        {content: []string{"import"}, shared: true},
}

// subfolders maps each content type to its default folder below a storage's path
// (PVE/Storage/Plugin.pm).
var subfolders = map[string]string{
	"images": "images", "rootdir": "private", "iso": "template/iso", "vztmpl": "template/cache",
	"backup": "dump", "snippets": "snippets", "import": "import",
}

// CreatesDisks reports whether Proxmox can create disks on a type of storage. An iSCSI target has the content images, but
// only offers the LUNs that it has.
func CreatesDisks(kind string) bool { return kind != "iscsi" && kind != "iscsidirect" }

// Storages reads storage.cfg.
func Storages(text []byte) []StorageConfig {
	var all []StorageConfig
	var s *StorageConfig
	for line := range strings.Lines(string(text)) {
		line = strings.TrimRight(line, "\r\n")
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if m := storageHead.FindStringSubmatch(line); m != nil && line[0] != ' ' && line[0] != '\t' {
			kind := strings.ToLower(m[1])
			all = append(all, StorageConfig{Name: m[2], Type: kind, Shared: plugins[kind].shared, Thin: plugins[kind].thin})
			s = &all[len(all)-1]
			continue
		}
		if s != nil {
			key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			s.applyLine(key, strings.TrimSpace(value))
		}
	}

	for i := range all {
		all[i].fillDefaults()
		if base := slices.IndexFunc(all, func(s StorageConfig) bool { return s.Name == all[i].Base }); base >= 0 {
			all[i].Server = all[base].Server
			all[i].Servers = all[base].Servers
		}
	}
	return withLocal(all)
}

// applyLine applies one line of a storage's section.
func (s *StorageConfig) applyLine(key, value string) {
	switch key {
	case "path":
		s.Path = value
	case "pool":
		s.Pool = value
	case "vgname":
		s.VG = value
	case "thinpool":
		s.ThinPool = value
	case "content":
		s.Content = splitList(value)
	case "content-dirs":
		s.Folders = map[string]string{}
		for _, one := range splitList(value) {
			if content, folder, ok := strings.Cut(one, "="); ok {
				s.Folders[content] = folder
			}
		}
	case "base":
		s.Base = Storage(value)
	case "server", "portal":
		s.Server = withoutPort(value)
		s.Servers = append(s.Servers, addressesIn(value)...)
	case "server2", "monhost":
		s.Servers = append(s.Servers, addressesIn(value)...)
	case "export", "share":
		s.Export = value
	case "subdir":
		s.Subdir = value
	case "username":
		s.BackupServer.User = value
	case "port":
		s.BackupServer.Port = value
	case "datastore":
		s.BackupServer.Datastore = value
	case "namespace":
		s.BackupServer.Namespace = value
	case "fingerprint":
		s.BackupServer.Fingerprint = value
	case "nodes":
		s.Nodes = splitList(value)
	case "disable":
		s.Disabled = value == "" || parseBool(value)
	case "shared":
		s.Shared = s.Shared || value == "" || parseBool(value)
	case "snapshot-as-volume-chain":
		s.VolumeChain = value == "" || parseBool(value)
	case "prune-backups":
		s.Retention = value
	case "maxfiles": // until PVE 8
		s.Retention = "keep-last=" + value
	case "sparse":
		s.Thin = value == "" || parseBool(value)
	case "preallocation":
		s.Thin = value != "falloc" && value != "full"
	case "is_mountpoint":
		switch {
		case parseBool(value):
			s.MountPoint = "yes"
		case strings.HasPrefix(value, "/"):
			s.MountPoint = value
		}
	}
}

// fillDefaults fills in the storage type's defaults.
func (s *StorageConfig) fillDefaults() {
	if p, known := plugins[s.Type]; s.Content == nil && known {
		s.Content = slices.Clone(p.content)
	} else if s.Content == nil {
		s.Content = []string{"images", "rootdir"}
	}
	if s.Path == "" && slices.Contains([]string{"nfs", "cifs", "cephfs", "glusterfs"}, s.Type) {
		s.Path = "/mnt/pve/" + s.Name
	}
	if s.MountPoint == "yes" {
		s.MountPoint = s.Path
	}
}

// withLocal ensures that the storage "local" exists and is the directory /var/lib/vz, as Proxmox
// does on every node (PVE/Storage/Plugin.pm, parse_config).
func withLocal(all []StorageConfig) []StorageConfig {
	const folder = "/var/lib/vz"
	i := slices.IndexFunc(all, func(s StorageConfig) bool { return s.Name == "local" })
	if i >= 0 && all[i].Type == "dir" && (all[i].Path == "" || all[i].Path == folder) {
		all[i].Path = folder
		all[i].Nodes = nil
		return all
	}

	local := StorageConfig{
		Name: "local", Type: "dir", Path: folder, Thin: true, Content: []string{"backup", "images", "iso", "rootdir", "snippets", "vztmpl"},
	}
	if i < 0 {
		return append(all, local)
	}
	all[i] = local
	return all
}

// IsEnabledOn reports whether the storage is enabled on a node.
func (s StorageConfig) IsEnabledOn(node string) bool {
	return !s.Disabled && (len(s.Nodes) == 0 || slices.Contains(s.Nodes, node))
}

// Allows reports whether the storage allows a content type.
func (s StorageConfig) Allows(content string) bool { return slices.Contains(s.Content, content) }

// Folder returns the folder for a content type, or "" if the storage has no path.
func (s StorageConfig) Folder(content string) string {
	if s.Path == "" {
		return ""
	}
	if own := s.Folders[content]; own != "" {
		return path.Join(s.Path, own)
	}
	return path.Join(s.Path, subfolders[content])
}

// SupportsTemplates reports whether the storage supports template disks. It returns false for unknown,
// third-party storage types.
func (s StorageConfig) SupportsTemplates() bool { return plugins[s.Type].templates }

// SupportsRename reports whether the storage can reassign a disk to another VM, which renames the volume.
func (s StorageConfig) SupportsRename() bool { return plugins[s.Type].renames }

func splitList(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' || r == ';' })
}

// StorageStatus is one line of pvesm status.
type StorageStatus struct {
	// Name is the storage's id.
	Name string
	Type string
	// Status is active, inactive or disabled.
	Status string
	// TotalBytes, UsedBytes and AvailableBytes are 0 unless the storage is active.
	TotalBytes, UsedBytes, AvailableBytes int64
}

// PvesmStatus reads the output of pvesm status, whose sizes are in KiB.
func PvesmStatus(out string) []StorageStatus {
	var all []StorageStatus
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) < 6 || (f[0] == "Name" && f[1] == "Type") {
			continue
		}
		kib := func(s string) int64 {
			n, _ := strconv.ParseInt(s, 10, 64) // N/A is 0
			return n << 10
		}
		all = append(all, StorageStatus{Name: f[0], Type: f[1], Status: f[2],
			TotalBytes: kib(f[3]), UsedBytes: kib(f[4]), AvailableBytes: kib(f[5])})
	}
	return all
}

// ListedVolume is one line of pvesm list.
type ListedVolume struct {
	Volid string
	// Format is raw, qcow2, iso and so on. Type is the content type, such as images or snippets.
	Format, Type string
	SizeBytes    int64
	// VMID is the owning VM, or 0 if the volume has no owner.
	VMID int32
}

// PvesmList reads the output of pvesm list, whose sizes are in bytes.
func PvesmList(out string) []ListedVolume {
	var all []ListedVolume
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) < 4 || f[0] == "Volid" || Storage(f[0]) == "" {
			continue
		}
		v := ListedVolume{Volid: f[0], Format: f[1], Type: f[2]}
		v.SizeBytes, _ = strconv.ParseInt(f[3], 10, 64)
		if len(f) > 4 {
			v.VMID = parseInt32(f[4], 0)
		}
		all = append(all, v)
	}
	return all
}
