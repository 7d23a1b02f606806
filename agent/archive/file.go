package archive

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/sys/stall"
	"github.com/homeiac/homelab/internal/text/human"
)

// file is a file on a storage that may hang. A read that fails may still write to its buffer later, so that buffer must be dropped.
type file struct {
	os     *os.File
	folder string
	size   int64
	// opened describes an archive when it was opened. It is nil for a temporary file.
	opened os.FileInfo
	// checkRoom returns an error unless a temporary file may grow by that many bytes.
	checkRoom func(bytes int64) error
}

var errChanged = errdefs.Errorf(errdefs.ErrUnavailable, "the file has changed while it was read")

func openArchiveFile(ctx context.Context, path string) (*file, error) {
	folder := filepath.Dir(path)
	return stall.CallContext(ctx, folder, accessTimeout, func() (*file, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		info, err := f.Stat()
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return &file{os: f, folder: folder, size: info.Size(), opened: info}, nil
	})
}

// createTemporary creates a file without a name on a backup storage, which must have room for the expected size.
func (s *Store) createTemporary(ctx context.Context, folder string, expected int64) (*file, error) {
	checkRoom := func(bytes int64) error { return s.checkRoom(folder, bytes) }
	return stall.CallContext(ctx, folder, accessTimeout, func() (*file, error) {
		if err := checkRoom(expected); err != nil {
			return nil, err
		}
		f, err := os.CreateTemp(folder, ".homelab-") // NFS lacks O_TMPFILE
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "%s is not writable: %w", folder, errors.Unwrap(err))
		}
		if err := os.Remove(f.Name()); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return &file{os: f, folder: folder, checkRoom: checkRoom}, nil
	})
}

// checkRoom returns ErrRefused unless the folder's file system keeps its reserve after that many more bytes.
func (s *Store) checkRoom(folder string, bytes int64) error {
	statfs := unix.Statfs
	if s.statfs != nil {
		statfs = s.statfs
	}
	var st unix.Statfs_t
	if err := statfs(folder, &st); err != nil {
		return &os.PathError{Op: "statfs", Path: folder, Err: err}
	}

	free := int64(st.Bavail) * st.Bsize
	total := int64(st.Blocks) * st.Bsize
	reserve := min(total/10, 4<<30)
	if folder == s.Dir {
		reserve = total / 100 * (100 - space.MaxRootPercent + 5) // the agent refuses steps on a fuller root disk
	}

	if free-bytes < reserve {
		return errdefs.Errorf(errdefs.ErrRefused, "%s has only %s free, and needs at least %s", folder, human.SizeBelow(free, bytes+reserve),
			human.Size(bytes+reserve))
	}
	return nil
}

func (f *file) access(ctx context.Context, do func() error) error {
	_, err := stall.CallContext(ctx, f.folder, accessTimeout, func() (struct{}, error) { return struct{}{}, do() })
	return err
}

// read fills p. It fails if an archive has changed since it was opened, so that a mix of two files is not taken for damage.
func (f *file) read(ctx context.Context, p []byte, offset int64) error {
	return f.access(ctx, func() error {
		_, err := f.os.ReadAt(p, offset)
		if errors.Is(err, io.EOF) {
			return errChanged
		}
		if err != nil || f.opened == nil {
			return err
		}

		now, err := f.os.Stat()
		if err == nil && (now.Size() != f.opened.Size() || !now.ModTime().Equal(f.opened.ModTime())) {
			return errChanged
		}
		return err
	})
}

// readCopy is like read, but the caller may use p after an error.
func (f *file) readCopy(ctx context.Context, p []byte, offset int64) error {
	own := make([]byte, len(p))
	if err := f.read(ctx, own, offset); err != nil {
		return err
	}
	copy(p, own)
	return nil
}

// append adds to a temporary file. It syncs, because NFS reports a failed write only then. After an error, append nothing more.
func (f *file) append(ctx context.Context, p []byte) error {
	offset := f.size
	f.size += int64(len(p))
	return f.access(ctx, func() error {
		if err := f.checkRoom(int64(len(p))); err != nil {
			return err
		}
		if _, err := f.os.WriteAt(p, offset); err != nil {
			return err
		}
		return f.os.Sync()
	})
}

// close gives up on a storage that hangs. f may be nil.
func (f *file) close() {
	if f == nil {
		return
	}
	// With a key of its own, the call is made even if the folder is known to hang.
	_ = stall.Do(f.os.Name(), stall.ShortTimeout, f.os.Close) // nothing is left to write
}

// writerFunc and readerAtFunc bind a context to a file, for code that takes none.
type (
	writerFunc   func(p []byte) error
	readerAtFunc func(p []byte, offset int64) error
)

func (write writerFunc) Write(p []byte) (int, error) {
	if err := write(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (read readerAtFunc) ReadAt(p []byte, offset int64) (int, error) {
	if err := read(p, offset); err != nil {
		return 0, err
	}
	return len(p), nil
}
