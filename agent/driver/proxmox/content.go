package proxmox

import (
	"context"
	"crypto/sha1"
	"fmt"
	"os"
	"slices"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// AllowContent implements driver.Optional. pvesm takes only the whole list, so the digest of storage.cfg keeps it
// from removing what somebody has added meanwhile.
func (d *Driver) AllowContent(ctx context.Context, req *driverv1.AllowContentRequest, report driver.Report) error {
	has, digest, err := d.storageContent(req.GetStorage())
	if err != nil || slices.Contains(has, req.GetContent()) {
		return err
	}
	content := append(slices.DeleteFunc(has, func(c string) bool { return c == "none" }), req.GetContent())
	out, err := d.programs.Run(ctx, args.SetContent(req.GetStorage(), content, digest), nil, report)
	has, _, _ = d.storageContent(req.GetStorage())
	if slices.Contains(has, req.GetContent()) {
		return nil
	}
	if err != nil {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "storage %s still does not allow %s: %s", req.GetStorage(), req.GetContent(), out.Reason())
}

// storageContent returns the content types of a storage, and Proxmox's digest of storage.cfg.
func (d *Driver) storageContent(storage string) (content []string, digest string, err error) {
	text, err := os.ReadFile(d.host.PVEPath("storage.cfg"))
	if err != nil {
		return nil, "", errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/storage.cfg: %w", err)
	}
	for _, s := range parse.Storages(text) {
		if s.Name == storage {
			return s.Content, fmt.Sprintf("%x", sha1.Sum(text)), nil
		}
	}
	return nil, "", errdefs.Errorf(errdefs.ErrNotFound, "there is no storage %q", storage)
}
