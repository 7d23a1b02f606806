package storage

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// These suffixes name the files beside an archive.
const (
	protectedSuffix = ".protected"
	// NotesSuffix names the file with an archive's notes.
	NotesSuffix = ".notes"
)

// standardArchive matches the names that vzdump gives to archives of VMs. Pruning skips all others.
var standardArchive = regexp.MustCompile(`^(vzdump-qemu-\d+-\d{4}_\d\d_\d\d-\d\d_\d\d_\d\d)\.vma`)

// timeInName returns when an archive began. Proxmox reads that from a standard name, in its own time zone.
func timeInName(name string) (time.Time, bool) {
	const layout = "2006_01_02-15_04_05"
	m := standardArchive.FindStringSubmatch(name)
	if m == nil {
		return time.Time{}, false
	}
	began, err := time.ParseInLocation(layout, m[1][len(m[1])-len(layout):], time.Local)
	return began, err == nil
}

// Archive is the backup of a VM.
type Archive struct {
	*Volume
	Time time.Time
}

// Retention returns the storage's own prune-backups, or "".
func (s *Storage) Retention() string { return s.get("prune-backups") }

// PrunableArchives returns the archives of a VM that are neither protected nor renamed.
func (r *Storages) PrunableArchives(s *Storage, vmid string) ([]Archive, error) {
	list, err := r.contents(s)
	var archives []Archive
	for _, c := range list {
		if c.VMID == vmid && standardArchive.MatchString(c.Name) && !r.isProtected(c.Volume) {
			archives = append(archives, Archive{c.Volume, time.Unix(c.ctime, 0)})
		}
	}
	return archives, err
}

// ArchiveLog returns the copy of vzdump's log that is beside an archive, as a path of the lab's machine.
func (r *Storages) ArchiveLog(v *Volume) string {
	name, _, _ := strings.Cut(v.Name, ".")
	return filepath.Join(filepath.Dir(r.volumeFile(v)), name+".log")
}

// RemoveArchive deletes an archive with its notes and its log.
func (r *Storages) RemoveArchive(v *Volume) error {
	return errors.Join(disk.Remove(r.volumeFile(v)), os.RemoveAll(r.volumeFile(v)+NotesSuffix), os.RemoveAll(r.ArchiveLog(v)))
}

// ProtectArchive protects an archive from pruning and from deletion.
func (r *Storages) ProtectArchive(v *Volume) error {
	return os.WriteFile(r.volumeFile(v)+protectedSuffix, nil, 0o644)
}

// freeArchive deletes an archive as pvesm free does.
func (r *Storages) freeArchive(v *Volume) error {
	if r.isProtected(v) {
		return fail.With(255, "cannot remove protected volume '%s' on '%s'", "backup/"+v.Name, v.Store.ID)
	}
	if slices.Contains(r.Config().Faults.NoDelete, v.Store.ID) {
		return fail.With(255, "unlink '%s' failed - Permission denied", r.volumeFile(v))
	}
	return r.RemoveArchive(v)
}

func (r *Storages) isProtected(v *Volume) bool {
	_, err := os.Stat(r.volumeFile(v) + protectedSuffix)
	return err == nil
}

// describeArchive adds what only backups have to an entry of a storage's content.
func (r *Storages) describeArchive(v *Volume, entry map[string]any) {
	entry["subtype"] = "qemu"
	if r.isProtected(v) {
		entry["protected"] = 1
	}
	if notes, err := os.ReadFile(r.volumeFile(v) + NotesSuffix); err == nil {
		entry["notes"], _, _ = strings.Cut(string(notes), "\n")
	}
}

// extractConfig implements pvesm extractconfig. A file that is no real archive counts as a configuration, so that a test can write one.
func (r *Storages) extractConfig(p schema.Params) error {
	v, err := r.ExistingVolume(p["volume"])
	if err != nil {
		return err
	}
	f, err := os.Open(r.volumeFile(v))
	if err != nil {
		return err
	}
	defer f.Close()

	head, _ := io.ReadAll(io.LimitReader(decompress(f), 128<<10)) // the damage of an archive may come later
	text, _, _ := bytes.Cut(head, []byte{0})
	const blobsField, configField = 48, 3068
	if string(text) == "VMA" && len(head) > configField {
		blob := head[binary.BigEndian.Uint32(head[blobsField:])+binary.BigEndian.Uint32(head[configField:]):]
		text = blob[2:][:binary.LittleEndian.Uint16(blob)]
	}
	r.Printf("%s\n", text)
	return nil
}

// decompress returns the content of a file, if that is compressed with zstd or gzip.
func decompress(f *os.File) io.Reader {
	in := bufio.NewReader(f)
	switch magic, _ := in.Peek(2); string(magic) {
	case "\x28\xb5":
		if out, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1)); err == nil {
			return out
		}
	case "\x1f\x8b":
		if out, err := gzip.NewReader(in); err == nil {
			return out
		}
	}
	return in
}

// describeBackup returns the attributes of an archive, which have all lines of its notes.
func (r *Storages) describeBackup(p schema.Params) (any, error) {
	v, err := r.ExistingVolume(p["volume"])
	if err != nil {
		return nil, err
	}

	attributes := map[string]any{"path": r.volumeFile(v), "protected": 0}
	if r.isProtected(v) {
		attributes["protected"] = 1
	}
	if notes, err := os.ReadFile(r.volumeFile(v) + NotesSuffix); err == nil {
		attributes["notes"] = string(notes)
	}
	return attributes, nil
}

// changeBackup writes the notes of an archive, and then its protection.
func (r *Storages) changeBackup(p schema.Params) (any, error) {
	v, err := r.ExistingVolume(p["volume"])
	if err != nil {
		return nil, err
	}
	if slices.Contains(r.Config().Faults.NoDelete, v.Store.ID) {
		return nil, fail.With(255, "unable to open file '%s' - Permission denied", r.volumeFile(v)+NotesSuffix)
	}

	if notes, isSet := p["notes"]; isSet {
		if err := os.WriteFile(r.volumeFile(v)+NotesSuffix, []byte(notes), 0o644); err != nil {
			return nil, err
		}
	}
	switch _, isSet := p["protected"]; {
	case !isSet:
		return nil, nil
	case p.On("protected"):
		return nil, r.ProtectArchive(v)
	}
	return nil, os.RemoveAll(r.volumeFile(v) + protectedSuffix)
}
