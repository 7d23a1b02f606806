package image

import (
	"context"
	"path/filepath"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Disk is a disk on this host that an image is made from.
type Disk struct {
	// Name is the sender for messages, such as "template 9000".
	Name string
	// Bytes is the disk's size, or 0 if unknown.
	Bytes int64
	// Copy writes the disk into an empty file, given by its path on the host. The file may reach maxBytes.
	Copy func(ctx context.Context, path string, maxBytes int64) error
}

// IsTemplateCopy reports whether an image is the copy of a template's disk.
func IsTemplateCopy(src *homelabv1.ImageSource) bool {
	return strings.HasPrefix(src.GetUrl(), "template:")
}

// fetchFromDisk copies the disk into the part, and verifies the copy like a download.
func (f *fetch) fetchFromDisk(ctx context.Context) (Image, error) {
	room, err := f.maxSize(FileInfo{VirtualBytes: f.Disk.Bytes})
	if err != nil {
		return Image{}, err
	}
	if err := f.p.restart(); err != nil {
		return Image{}, err
	}

	// A copy finds out only by trying whether it fits. It leaves a tenth, because a full storage would pause its VMs.
	if err := f.Disk.Copy(ctx, filepath.Join(f.To.Host, filepath.Base(f.p.path)), room-room/10); err != nil {
		return Image{}, err
	}

	file, err := f.p.f.Stat()
	if err != nil {
		return Image{}, err
	}
	if err := f.p.hashPrefix(ctx, file.Size()); err != nil {
		return Image{}, err
	}

	f.p.setTotal(file.Size())
	f.p.addBytes(int(file.Size()))
	f.p.addSender(f.Disk.Name)
	f.url = f.Source.GetUrl()

	img, differs, err := f.verifyAndStore()
	if differs != "" {
		return Image{}, errdefs.Errorf(errdefs.ErrRefused, "from %s: %s%s", f.Disk.Name, differs, f.digestMismatchHint())
	}
	return img, err
}
