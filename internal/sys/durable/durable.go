// Package durable writes files that survive a crash and a power cut. A file is always complete, and
// is on the disk when the call returns.
package durable

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Write replaces a file atomically, with mode 0600. After a crash the file has either the old or
// the new content. The new content is on disk when Write returns. The folder must exist.
func Write(path string, data []byte) error {
	// Use a dot file, so that readers of the folder do not mistake a leftover for a real file.
	return WriteFrom(path, ".tmp-*", func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// WriteFrom is like Write, but write supplies the content. If write fails, the file stays as it was.
// temp is the pattern for the name of the temporary file, as in os.CreateTemp.
func WriteFrom(path, temp string, write func(io.Writer) error) error {
	dir := filepath.Dir(path)
	tmp, err := os.CreateTemp(dir, temp) // 0600
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) // already renamed on success
	if err := errors.Join(write(tmp), tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp.Name(), path); err != nil {
		return err
	}
	return Sync(dir)
}

// Rewrite is like Write, but follows a symlink and keeps it. A user's file may be a link into their
// dotfiles.
func Rewrite(path string, data []byte) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	return Write(path, data)
}

// RemoveTemp removes temporary files that an interrupted Write left in dir. It removes only files
// older than before, so that it does not disturb a running Write.
func RemoveTemp(dir string, before time.Time) error {
	left, err := filepath.Glob(filepath.Join(dir, ".tmp-*"))
	if err != nil {
		return err
	}
	for _, path := range left {
		if st, err := os.Lstat(path); err == nil && st.Mode().IsRegular() && st.ModTime().Before(before) {
			err = os.Remove(path)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// Remove removes a file durably. It succeeds when the file does not exist.
func Remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return Sync(filepath.Dir(path))
}

// SetAside moves a file into the folder dir, which it creates, and returns the file's new path. It replaces a file of
// the same name there.
func SetAside(path, dir string) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	newPath := filepath.Join(dir, filepath.Base(path))
	if err := os.Rename(path, newPath); err != nil {
		return "", err
	}
	return newPath, errors.Join(Sync(dir), Sync(filepath.Dir(path)))
}

// Sync makes the creation, renaming and removal of files in a folder durable.
func Sync(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
