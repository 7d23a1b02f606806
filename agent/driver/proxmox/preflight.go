package proxmox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/sys/stall"
	"github.com/homeiac/homelab/internal/text/human"
)

// preflight refuses a create that would fail halfway or when the VM starts, and lists all reasons
// at once. qm itself checks neither the free space, the image nor the snippets.
func (d *Driver) preflight(ctx context.Context, req *driverv1.CreateRequest, report driver.Report) error {
	var content int64 // the size of a template's disk says nothing about its content
	if req.GetTemplate() == nil {
		content, _ = d.inspectImage(req.GetImagePath()) // imageFault reports a fault
	}
	linked := req.GetTemplate() != nil && req.GetLinked()
	needed := func(of func(string) homelabv1.Provisioning) map[string]int64 {
		return space.NeededByVM(req.GetHardware(), linked, content, of)
	}
	node, faults, storages, err := d.storageCheck(ctx, needed, report)
	if err != nil {
		return err
	}

	if req.GetTemplate() != nil {
		more, err := d.templateFaults(req, storages)
		if err != nil {
			return err
		}
		faults = append(faults, more...)
	} else if fault := d.imageFault(req); fault != "" {
		faults = append(faults, fault)
	}

	for _, fault := range []string{
		d.fileFault("the user-data", req.GetUserData(), "snippets", storages),
		d.fileFault("the meta-data", req.GetMetaData(), "snippets", storages),
		d.fileFault("the network data", req.GetNetworkData(), "snippets", storages),
		d.hookFault(req.GetHardware().GetHookscript(), storages),
		d.fileFault("the ISO file", req.GetCdrom(), "iso", storages),
		d.cloudInitFault(req, storages),
	} {
		if fault != "" {
			faults = append(faults, fault)
		}
	}

	if len(faults) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d cannot be created on %s: %s", req.GetIdentity().GetVmid(), node, strings.Join(faults, "; "))
	}
	return nil
}

// storageCheck returns the faults of this node's storages for the needed bytes.
func (d *Driver) storageCheck(ctx context.Context, needed func(of func(string) homelabv1.Provisioning) map[string]int64, report driver.Report) (
	node string, faults []string, storages []parse.StorageConfig, err error,
) {
	m, err := d.host.Members()
	if err != nil {
		return "", nil, nil, err
	}
	if err := d.host.CheckQuorum(m); err != nil {
		return "", nil, nil, err
	}
	if storages, err = d.host.Storages(m.NodeName); err != nil {
		return "", nil, nil, err
	}

	need := needed(func(name string) homelabv1.Provisioning {
		return space.Provisioning(slices.ContainsFunc(storages, func(s parse.StorageConfig) bool { return s.Name == name && s.Thin }))
	})
	faults, err = d.claimSpace(ctx, need, storages, report)
	return m.NodeName, faults, storages, err
}

// imageFault returns what is wrong with the image, or "". Proxmox cannot make a disk smaller than
// its image.
func (d *Driver) imageFault(req *driverv1.CreateRequest) string {
	size, fault := d.inspectImage(req.GetImagePath())
	if want := req.GetHardware().GetSystemDisk().GetSizeBytes(); fault == "" && size > want {
		return fmt.Sprintf("the system disk (%s) is smaller than the image %s (%s)", human.Size(want), req.GetImagePath(), human.Size(size))
	}
	return fault
}

// inspectImage returns the virtual size of an image, or what is wrong with the file. Proxmox would
// import any file, even an empty one.
func (d *Driver) inspectImage(path string) (size int64, fault string) {
	size, err := files.ImageSize(d.host.Path(path))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return 0, fmt.Sprintf("the image %s does not exist", path)
	case err != nil:
		return 0, fmt.Sprintf("the image %s cannot be read: %v", path, err)
	case size == 0:
		return 0, fmt.Sprintf("the image %s is empty", path)
	}
	return size, ""
}

// fileFault returns what is wrong with a file that the VM needs from a storage, or "". Proxmox
// checks such files only when the VM starts. what names the file in the message.
func (d *Driver) fileFault(what, volid, content string, storages []parse.StorageConfig) string {
	if volid == "" {
		return ""
	}

	name := parse.Storage(volid)
	i := slices.IndexFunc(storages, func(s parse.StorageConfig) bool { return s.Name == name })
	if i < 0 {
		return fmt.Sprintf("there is no storage %q for this host, for %s %s", name, what, volid)
	}
	if !storages[i].Allows(content) {
		return fmt.Sprintf("storage %s does not allow the content type %s (only %s)", name, content, strings.Join(storages[i].Content, ", "))
	}
	if storages[i].Path == "" {
		return fmt.Sprintf("storage %s has no folder for %s", name, content)
	}

	_, file, _ := strings.Cut(volid, "/")
	switch _, err := d.host.Stat(storages[i], content, file); {
	case errors.Is(err, stall.ErrHangs):
		return fmt.Sprintf("storage %s does not respond", name)
	case err != nil || file == "":
		return fmt.Sprintf("%s %s is not there", what, volid)
	}
	return ""
}

// hookFault is like fileFault, but also checks that the hook script is executable.
func (d *Driver) hookFault(volid string, storages []parse.StorageConfig) string {
	const what = "the hook script"
	if fault := d.fileFault(what, volid, "snippets", storages); fault != "" || volid == "" {
		return fault
	}
	i := slices.IndexFunc(storages, func(s parse.StorageConfig) bool { return s.Name == parse.Storage(volid) })
	path := filepath.Join(storages[i].Folder("snippets"), volid[strings.LastIndexByte(volid, '/')+1:])
	if info, err := d.host.Stat(storages[i], "snippets", filepath.Base(path)); err != nil || info.Mode()&0o111 == 0 {
		return fmt.Sprintf("%s %s is not executable (chmod +x %s)", what, volid, path)
	}
	return ""
}

// cloudInitFault reports a cloud-init volume left by an earlier VM with the same VMID. Such a
// volume makes every create fail.
func (d *Driver) cloudInitFault(req *driverv1.CreateRequest, storages []parse.StorageConfig) string {
	for _, s := range storages {
		path, _ := files.Folder(s)
		if path == "" || s.Name != req.GetHardware().GetSystemDisk().GetStorage() {
			continue
		}

		vmid := req.GetIdentity().GetVmid()
		all, err := stall.Call(d.host.Path(path), stall.LongTimeout, func() ([]parse.ListedVolume, error) { return d.host.ListVisibleVolumes(s, vmid) })
		if err != nil {
			return fmt.Sprintf("storage %s cannot be checked: %v", s.Name, err)
		}
		for _, v := range append(all, d.inactiveVolumesOf(s, vmid)...) {
			if strings.HasPrefix(parse.VolumeName(v.Volid), fmt.Sprintf("vm-%d-cloudinit", v.VMID)) {
				return fmt.Sprintf("a cloud-init volume of an earlier VM %d is left over; remove it first: pvesm free %s", v.VMID, sh.Word(v.Volid))
			}
		}
	}
	return ""
}
