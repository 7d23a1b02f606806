package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// contentFolder is where a storage of files keeps a type of content.
var contentFolder = map[string]string{
	"images": "images", "iso": "template/iso", "vztmpl": "template/cache", "snippets": "snippets", "import": "import", "backup": "dump",
}

// Volume is a parsed volume ID.
type Volume struct {
	Store   *Storage
	ID      string // STORAGE:NAME
	Content string // images, iso, snippets, ...
	VMID    string // of its owner, for images
	Name    string // file name, for images
	Format  string
	base    string // the base volume of a linked clone
}

// OnBase returns name, prefixed with the volume's base volume if the volume is a linked clone.
func (v *Volume) OnBase(name string) string {
	if v.base == "" {
		return name
	}
	return v.base + "/" + name
}

// ParseVolume takes a volume ID apart. It need not exist. Its callers use the volume, so it gets its device.
func (r *Storages) ParseVolume(volid string) (*Volume, error) {
	v, err := r.namedVolume(volid)
	if err == nil {
		r.activateLV(v.Store, v.Name)
	}
	return v, err
}

func (r *Storages) namedVolume(volid string) (*Volume, error) {
	id, name := schema.SplitVolume(volid)
	if id == "" {
		return nil, fail.With(255, "unable to parse volume ID '%s'", volid)
	}
	s, err := r.FindStorage(id)
	if err != nil {
		return nil, err
	}
	return s.Parse(name)
}

var (
	clonedFile  = regexp.MustCompile(`^(\d+)/(\S+)/(\d+)/(\S+)$`)
	ownedFile   = regexp.MustCompile(`^(\d+)/(\S+)$`)
	diskFile    = regexp.MustCompile(`^[^/\s]+\.(raw|qcow2|vmdk|subvol)$`)
	chainedFile = regexp.MustCompile(`^snap-.*\.qcow2$`)
	deviceName  = regexp.MustCompile(`^(vm|base)-(\d+)-\S+$`)
	zfsClone    = regexp.MustCompile(`^(base-\d+-\S+)/((vm|base)-\d+-\S+)$`)
	lvmName     = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9\-_.]*[A-Za-z0-9]$`)
	backupOwner = regexp.MustCompile(`^vzdump-(?:openvz|lxc|qemu)-(\d+)-.+`)
)

// contentFile is the form of a file's name for each type of content but images; what
// it captures is the format that a list shows.
var contentFile = map[string]*regexp.Regexp{
	"iso":      regexp.MustCompile(`^[^/]+\.(?:(?i)iso|img)$`),
	"vztmpl":   regexp.MustCompile(`^[^/]+\.tar(?:\.(gz|xz|zst|bz2))?$`),
	"backup":   regexp.MustCompile(`^[^/]+\.(tgz|(?:tar|vma)(?:\.(?:gz|lzo|zst|bz2))?)$`),
	"snippets": regexp.MustCompile(`^[^/]+$`),
	"import":   regexp.MustCompile(`^[ A-Za-z0-9\-.+=_]+\.(ova|ovf|qcow2|raw|vmdk)$`),
}

// Parse takes the name of a volume apart, as the storage's plugin does.
func (s *Storage) Parse(name string) (*Volume, error) {
	v := &Volume{Store: s, ID: s.ID + ":" + name, Content: "images", Name: name, Format: "raw"}
	if !s.IsFileBased() {
		return s.parseDevice(v)
	}

	var base string
	if m := clonedFile.FindStringSubmatch(name); m != nil {
		base = m[2]
		v.base = m[1] + "/" + m[2]
		v.VMID = m[3]
		v.Name = m[4]
	} else if m := ownedFile.FindStringSubmatch(name); m != nil {
		v.VMID = m[1]
		v.Name = m[2]
	} else {
		return s.parseContent(v)
	}

	for _, file := range []string{base, v.Name} {
		m := diskFile.FindStringSubmatch(file)
		switch {
		case file == "":
		case chainedFile.MatchString(file):
			return nil, fail.With(255, "'%s' is a snapshot filename, not a volume!", file)
		case m == nil:
			return nil, fail.With(255, "unable to parse volume filename '%s'", file)
		default:
			v.Format = m[1]
		}
	}
	return v, nil
}

func (s *Storage) parseContent(v *Volume) (*Volume, error) {
	typ, file, _ := strings.Cut(v.Name, "/")
	form := contentFile[typ]
	if form == nil || !form.MatchString(file) {
		return nil, fail.With(255, "unable to parse directory volume name '%s'", v.Name)
	}

	v.Content = typ
	v.Name = file
	if m := form.FindStringSubmatch(file); len(m) > 1 {
		v.Format = m[1]
	}
	switch typ {
	case "iso":
		v.Format = "iso"
	case "snippets":
		v.Format = "snippet"
	case "vztmpl":
		v.Format = map[bool]string{true: "tar", false: "t" + v.Format}[v.Format == ""]
	case "backup":
		if m := backupOwner.FindStringSubmatch(file); m != nil {
			v.VMID = m[1]
		}
	}
	return v, nil
}

func (s *Storage) parseDevice(v *Volume) (*Volume, error) {
	if s.Kind().NameInErrors == "zfs" {
		if m := zfsClone.FindStringSubmatch(v.Name); m != nil {
			v.base = m[1]
			v.Name = m[2]
		}
	} else if !lvmName.MatchString(v.Name) {
		return nil, fail.With(255, "lvm name '%s' contains illegal characters", v.Name)
	}
	m := deviceName.FindStringSubmatch(v.Name)
	if m == nil || (s.Type == "lvm" && m[1] == "base") {
		return nil, fail.With(255, "unable to parse %s volume name '%s'", s.Kind().NameInErrors, v.Name)
	}
	v.VMID = m[2]
	return v, nil
}

// Path returns where the volume is on the host.
func (v *Volume) Path() string {
	s := v.Store
	switch {
	case !s.IsFileBased():
		return filepath.Join(s.baseDir(), v.Name)
	case v.Content == "images":
		return filepath.Join(s.contentDir("images"), v.VMID, v.Name)
	}
	return filepath.Join(s.contentDir(v.Content), v.Name)
}

// contentDir returns where the storage keeps a type of content: content-dirs can name another.
func (s *Storage) contentDir(content string) string {
	for _, dir := range schema.SplitList(s.get("content-dirs")) {
		if typ, path, _ := strings.Cut(dir, "="); typ == content {
			return filepath.Join(s.baseDir(), path)
		}
	}
	return filepath.Join(s.baseDir(), contentFolder[content])
}

// GuestVolumes lists the volumes of guests on a storage, of vmid or of all ("").
func (r *Storages) GuestVolumes(s *Storage, vmid string) ([]*Volume, error) {
	var list []*Volume
	add := func(name string) {
		if v, err := s.Parse(name); err == nil && v.Content == "images" && (vmid == "" || v.VMID == vmid) {
			list = append(list, v)
		}
	}

	if !s.IsFileBased() {
		entries, err := os.ReadDir(r.Path(s.baseDir()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		inactive, _ := os.ReadDir(r.Path(s.baseDir(), inactiveFolder)) // missing before the first boot
		for _, e := range append(entries, inactive...) {
			if e.IsDir() {
				continue
			}
			// With ZFS, a clone's name includes its base volume. With LVM it does not.
			if b := disk.Backing(r.Path(s.baseDir(), e.Name())); b != "" && s.Kind().NameInErrors == "zfs" {
				add(b + "/" + e.Name())
			} else {
				add(e.Name())
			}
		}
		return list, nil
	}

	owners, err := os.ReadDir(r.Path(s.contentDir("images")))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, o := range owners {
		entries, err := os.ReadDir(r.Path(s.contentDir("images"), o.Name()))
		if err != nil {
			continue
		}
		for _, e := range entries {
			if e.IsDir() {
				continue
			}
			name := o.Name() + "/" + e.Name()
			// A linked clone's name includes its base volume. A btrfs snapshot names no base.
			backing := disk.Backing(r.Path(s.contentDir("images"), name))
			if base, ok := strings.CutPrefix(backing, "../"); ok && s.Type != "btrfs" {
				name = base + "/" + name
			}
			add(name)
		}
	}
	return list, nil
}
