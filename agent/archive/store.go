package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Store opens archives, and keeps their indexes. It is safe for concurrent use, and must not be copied.
type Store struct {
	// Dir is a folder on the host's root disk that has only the indexes. It is created when it is needed.
	Dir string
	// Root is the host's root folder, which has usr/bin/qemu-nbd and usr/bin/lzop. The default is "/".
	Root string

	statfs func(string, *unix.Statfs_t) error // replaces unix.Statfs in tests
	mu     sync.Mutex                         // is held from each listing of Dir until the changes that depend on it
}

// An index is named ROLE,VOLID. Each guest has two roles, each with one index: the archive last verified, and the one last used.
// An index with both roles has two hard links.
type entry struct {
	path, role, volid string
	info              fs.FileInfo // its time is that of the last use
}

func roleOf(at Location, options Options) string {
	if options.Verify {
		return fmt.Sprintf("%d-verified", at.VMID)
	}
	return fmt.Sprintf("%d-used", at.VMID)
}

// list returns the indexes, beginning with the one that was used longest ago.
func (s *Store) list() ([]entry, error) {
	files, err := os.ReadDir(s.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	var entries []entry
	for _, f := range files {
		role, escaped, isIndex := strings.Cut(f.Name(), ",")
		volid, nameErr := url.PathUnescape(escaped)
		if info, err := f.Info(); err == nil && isIndex && nameErr == nil {
			entries = append(entries, entry{filepath.Join(s.Dir, f.Name()), role, volid, info})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return a.info.ModTime().Compare(b.info.ModTime()) })
	return entries, nil
}

// IsIndexed reports whether an archive has an index. It does not access the archive, so the index may be outdated.
func (s *Store) IsIndexed(volid string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	entries, _ := s.list() // an index that cannot be listed cannot be used
	return slices.ContainsFunc(entries, func(e entry) bool { return e.volid == volid })
}

// Forget deletes the indexes of archives that are gone.
func (s *Store) Forget(isGone func(volid string) bool) error {
	return s.remove(func(e entry) bool { return isGone(e.volid) })
}

// remove deletes the indexes that match, in the order of list. An open archive can still read its index.
func (s *Store) remove(matches func(entry) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.removeLocked(matches)
}

func (s *Store) removeLocked(matches func(entry) bool) error {
	entries, err := s.list()
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !matches(e) {
			continue
		}
		if err := os.Remove(e.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// makeRoom deletes indexes until the root disk has room for that many bytes.
func (s *Store) makeRoom(bytes int64) error {
	if err := s.remove(func(entry) bool { return s.checkRoom(s.Dir, bytes) != nil }); err != nil {
		return err
	}
	return s.checkRoom(s.Dir, bytes)
}

// createIndex creates a file that has no name until it is published, so a killed agent leaves nothing behind.
func (s *Store) createIndex(expected int64) (*file, error) {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return nil, err
	}
	if err := s.makeRoom(expected); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(s.Dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	return &file{os: f, folder: s.Dir, checkRoom: s.makeRoom}, nil
}

// openIndex opens an archive's index, and gives it its role at once. Linux cannot link a file again after its last name is deleted.
func (s *Store) openIndex(at Location, options Options) (*file, fs.FileInfo, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	entries, _ := s.list() // an index that cannot be listed cannot be used
	for _, e := range slices.Backward(entries) {
		if e.volid != at.Volid {
			continue
		}
		f, err := os.Open(e.path)
		if err != nil {
			return nil, nil, err
		}

		index := &file{os: f, folder: s.Dir, size: e.info.Size()}
		if !options.KeepsOtherIndex {
			_ = s.publishLocked(index, roleOf(at, options), at.Volid) // without it, a later reader only takes longer
		}
		return index, e.info, nil
	}
	return nil, nil, fs.ErrNotExist
}

// publish gives an index a role, and deletes the index that had that role.
func (s *Store) publish(index *file, role, volid string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.publishLocked(index, role, volid)
}

func (s *Store) publishLocked(index *file, role, volid string) error {
	path := filepath.Join(s.Dir, role+","+url.PathEscape(volid))
	if err := s.removeLocked(func(e entry) bool { return e.role == role && e.path != path }); err != nil {
		return err
	}

	own, ownErr := index.os.Stat()
	named, namedErr := os.Stat(path)
	if ownErr != nil || namedErr != nil || !os.SameFile(own, named) {
		_ = os.Remove(path) // the link fails if this has failed
		if err := unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", index.os.Fd()), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW); err != nil {
			return err
		}
	}
	return os.Chtimes(path, time.Time{}, time.Now())
}
