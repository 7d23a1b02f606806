// Package archive reads the saved disks of a Proxmox backup where it lies: in a file on a backup storage, or on a Backup Server.
// It keeps the indexes of files on the host. Package vma has the format, and the caller finds the archive.
package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/homeiac/homelab/internal/pve/vma"
)

// ErrDamaged means that an archive has a wrong checksum, is malformed, or is cut off.
// An I/O error, a timeout, a missing program, or an archive that was deleted or replaced meanwhile is never ErrDamaged.
var ErrDamaged = vma.ErrDamaged

// accessTimeout limits each access to a backup storage.
const accessTimeout = 45 * time.Second

// Location says where an archive lies: in the file at Path, or on a Server.
type Location struct {
	Volid string
	VMID  int32
	// Path is a path for this process. It ends in .vma, .vma.zst, .vma.gz or .vma.lzo.
	Path   string
	Server *Server
}

// Options say how an archive is read.
type Options struct {
	// Verify reads and checks a whole file even if it has an index. On a Backup Server, OpenDisk reads the whole disk.
	Verify bool
	// KeepsOtherIndex keeps an existing index from displacing that of the archive last used, which the caller may need next.
	KeepsOtherIndex bool
	// BytesPerSecond limits the reading of a whole file or disk. 0 means no limit.
	BytesPerSecond int64
	// Progress is called often while a whole file or disk is read. It may be nil.
	Progress func(done, total int64)
}

// newLimiter returns a limiter for reads of up to chunkSize.
func (o Options) newLimiter() *rate.Limiter {
	if o.BytesPerSecond <= 0 {
		return rate.NewLimiter(rate.Inf, 0)
	}
	return rate.NewLimiter(rate.Limit(o.BytesPerSecond), chunkSize)
}

func (o Options) report(done, total int64) {
	if o.Progress != nil {
		o.Progress(done, total)
	}
}

// Archive is an open archive. It and its disks are safe for concurrent use.
type Archive struct {
	volid string

	mu     sync.Mutex
	source source // nil after Close
}

// source is an archive of one kind. Its methods, and the functions that they return, are called one at a time.
type source interface {
	openDisk(ctx context.Context, name string) (size int64, read readFunc, err error)
	close()
}

// readFunc fills p from a range that lies inside a disk.
type readFunc func(ctx context.Context, p []byte, offset int64) error

var errClosed = errors.New("the archive is closed")

// Open opens an archive. It reads a file once from start to end, unless the file has an index. ctx limits only the call itself.
func (s *Store) Open(ctx context.Context, at Location, options Options) (*Archive, error) {
	if at.Server != nil {
		return &Archive{volid: at.Volid, source: &snapshot{store: s, server: *at.Server, options: options}}, nil
	}

	reader, err := s.openFile(ctx, at, options)
	if errors.Is(err, ErrDamaged) {
		err = errors.Join(err, s.Forget(func(volid string) bool { return volid == at.Volid }))
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", at.Volid, err)
	}
	return &Archive{volid: at.Volid, source: reader}, nil
}

// OpenDisk opens the disk that was in a slot, such as scsi1. It returns ErrNotFound if the archive has no such disk.
// The disk can be read until ctx ends or the archive is closed.
func (a *Archive) OpenDisk(ctx context.Context, slot string) (*Disk, error) {
	var size int64
	var read readFunc
	err := a.use(ctx, func() (err error) {
		size, read, err = a.source.openDisk(ctx, "drive-"+slot)
		return err
	})
	if err != nil {
		return nil, err
	}

	return &Disk{size: size, read: func(p []byte, offset int64) error {
		return a.use(ctx, func() error { return read(ctx, p, offset) })
	}}, nil
}

func (a *Archive) use(ctx context.Context, access func() error) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.source == nil {
		return errClosed
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := access(); err != nil {
		return fmt.Errorf("read %s: %w", a.volid, err)
	}
	return nil
}

// Close waits for a running read, and releases the archive's files and programs. It may be called again.
func (a *Archive) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.source != nil {
		a.source.close()
		a.source = nil
	}
	return nil
}

// Disk is a saved disk.
type Disk struct {
	size int64
	read func(p []byte, offset int64) error
}

// Size returns the disk's size in bytes.
func (d *Disk) Size() int64 { return d.size }

// ReadAt implements io.ReaderAt.
func (d *Disk) ReadAt(p []byte, offset int64) (int, error) {
	if offset < 0 {
		return 0, fmt.Errorf("the offset %d is negative", offset)
	}

	n := int(max(0, min(int64(len(p)), d.size-offset)))
	if err := d.read(p[:n], offset); err != nil {
		return 0, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}
