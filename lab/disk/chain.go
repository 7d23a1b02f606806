package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// A volume's snapshots can be a chain of files, each backed by the previous one. The current volume starts empty at each snapshot.

// ChainFile returns the path of a volume's snapshot.
func ChainFile(volume, name string) string {
	return filepath.Join(filepath.Dir(volume), "snap-"+name+"-"+filepath.Base(volume))
}

// ChainSnapshot keeps the present state of a qcow2 volume under a name.
func ChainSnapshot(volume, name string) error {
	snap := ChainFile(volume, name)
	_, size, err := Info(volume)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(snap); err == nil {
		return fmt.Errorf("%s: %w", snap, os.ErrExist)
	}
	return errors.Join(os.Rename(volume, snap), Create(volume, "qcow2", size, filepath.Base(snap)), CopyTree(volume, snap))
}

// ChainRollback gives a volume the state of its newest snapshot.
func ChainRollback(volume, name string) error {
	snap := ChainFile(volume, name)
	_, size, err := Info(snap)
	if err != nil {
		return err
	}
	return errors.Join(os.Remove(volume), removeTree(Tree(volume)), Create(volume, "qcow2", size, filepath.Base(snap)), CopyTree(snap, volume))
}

// ChainDrop deletes a snapshot. The image that it backed is rebased onto the snapshot's own backing file.
func ChainDrop(volume, name string) error {
	snap := ChainFile(volume, name)
	child := volume
	for Backing(child) != filepath.Base(snap) {
		if Backing(child) == "" {
			return fmt.Errorf("%s stands on no snapshot %s", volume, name)
		}
		child = filepath.Join(filepath.Dir(volume), Backing(child))
	}
	_, size, err := Info(child)
	if err != nil {
		return err
	}
	// The snapshot has the data. Only the guest's files are kept from the child.
	return errors.Join(os.Remove(child), os.Rename(snap, child), removeTree(Tree(snap)), Resize(child, size))
}

// ChainRemove deletes all snapshots of a volume. newest is the volume's former backing file.
func ChainRemove(volume, newest string) error {
	for name := newest; name != ""; {
		file := filepath.Join(filepath.Dir(volume), name)
		name = NewestInChain(file)
		if err := errors.Join(os.Remove(file), removeTree(Tree(file))); err != nil {
			return err
		}
	}
	return nil
}

// NewestInChain returns the file of the snapshot that backs a volume, or "".
func NewestInChain(volume string) string {
	if b := Backing(volume); b != "" && b == filepath.Base(b) {
		return b
	}
	return "" // no backing file, or a template's volume
}
