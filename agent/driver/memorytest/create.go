package memorytest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"uuid"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/text/human"
)

// Create implements driver.Driver.
func (d *hostDriver) Create(ctx context.Context, req *driverv1.CreateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	system := req.GetHardware().GetSystemDisk()
	call, err := args.Create(req)
	if req.GetTemplate() != nil {
		call, err = args.Clone(req, system.GetStorage())
	}
	if err != nil {
		return nil, err
	}

	return d.changeVM(ctx, targetOf("creating", req), report, func(ctx context.Context, s *session) error {
		s.clones = req.GetTemplate() != nil
		create := func() error { return s.create(ctx, call) }
		if s.clones {
			create = func() error { return s.clone(ctx, call, req) }
		}

		if err := s.createIfMissing(ctx, func() []string { return s.host.listCreateFaults(req) }, create); err != nil {
			return err
		}
		return s.growDisk(ctx, system)
	})
}

// CreateHolder implements driver.Optional.
func (d *hostDriver) CreateHolder(ctx context.Context, req *driverv1.CreateHolderRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	call, err := args.CreatePlaceholder(req)
	if err != nil {
		return nil, err
	}
	return d.changeVM(ctx, targetOf("creating", req), report, func(ctx context.Context, s *session) error {
		return s.createIfMissing(ctx, func() []string { return nil }, func() error { return s.create(ctx, call) })
	})
}

// CreateTemplate implements driver.Optional.
func (d *hostDriver) CreateTemplate(ctx context.Context, req *driverv1.CreateTemplateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	call, err := args.CreateTemplate(req)
	if err != nil {
		return nil, err
	}

	return d.changeVM(ctx, targetOf("creating", req), report, func(ctx context.Context, s *session) error {
		listFaults := func() []string {
			size, faults := s.host.inspectImage(req.GetImagePath())
			return append(faults, s.host.listStorageFaults(map[string]int64{req.GetStorage(): size})...)
		}
		if err := s.createIfMissing(ctx, listFaults, func() error { return s.create(ctx, call) }); err != nil {
			return err
		}

		if v, err := s.findOwnVM(s.id); err != nil || v.Template {
			return err
		}
		if err := s.growDisk(ctx, &homelabv1.Disk{Slot: args.SystemSlot, SizeBytes: req.GetSizeBytes()}); err != nil {
			return err
		}
		return s.convertToTemplate(ctx)
	})
}

// createIfMissing creates the session's VM unless it exists. It refuses a VMID that is taken, and a request with faults.
func (s *session) createIfMissing(ctx context.Context, listFaults func() []string, create func() error) error {
	h := s.host
	vmid := s.id.GetVmid()
	if _, err := s.awaitOwnVM(ctx); !errors.Is(err, errdefs.ErrNotFound) {
		return err
	}
	if who := h.describeOtherGuest(vmid); who != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "VMID %d is taken by %s; give the guest another VMID in the Spec", vmid, who)
	}
	if !h.HasQuorum() {
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s", h.quorumFact().GetReason())
	}

	if faults := listFaults(); len(faults) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d cannot be created on %s: %s", vmid, h.Name, strings.Join(faults, "; "))
	}
	return create()
}

// listCreateFaults lists why a new VM would fail halfway, or at its start.
func (h *Host) listCreateFaults(req *driverv1.CreateRequest) []string {
	hw := req.GetHardware()
	imageBytes, faults := h.inspectSource(req)
	isThin := func(string) homelabv1.Provisioning { return homelabv1.Provisioning_PROVISIONING_THIN }
	faults = append(faults, h.listStorageFaults(space.NeededByVM(hw, req.GetLinked(), imageBytes, isThin))...)

	for _, file := range []string{req.GetUserData(), req.GetMetaData(), req.GetNetworkData(), hw.GetHookscript(), req.GetCdrom()} {
		if file != "" && !h.hasFile(file) {
			faults = append(faults, file+" is not there")
		}
	}
	if id := cloudInitVolumeID(req.GetIdentity().GetVmid()); h.Volumes[id] != nil {
		faults = append(faults, "a cloud-init volume of an earlier VM is left over; remove it first: pvesm free "+id)
	}
	return faults
}

// inspectSource returns the faults of a new VM's image or template, and the size of the image.
func (h *Host) inspectSource(req *driverv1.CreateRequest) (imageBytes int64, faults []string) {
	if id := req.GetTemplate(); id != nil {
		template := h.VMs[id.GetVmid()]
		if template == nil {
			return 0, []string{fmt.Sprintf("there is no template %d", id.GetVmid())}
		}
		return 0, vmconfig.TemplateFaults(req, template.config, parse.Storages([]byte(h.cluster.formatStorages())))
	}

	imageBytes, faults = h.inspectImage(req.GetImagePath())
	if want := req.GetHardware().GetSystemDisk().GetSizeBytes(); imageBytes > want {
		faults = append(faults, fmt.Sprintf("the system disk (%s) is smaller than the image (%s)", human.Size(want), human.Size(imageBytes)))
	}
	return imageBytes, faults
}

func (h *Host) inspectImage(path string) (size int64, faults []string) {
	size, err := files.ImageSize(h.path(path))
	if err != nil || size == 0 {
		return 0, []string{fmt.Sprintf("the image %s does not exist, or is empty", path)}
	}
	return size, nil
}

// create runs qm create. While that takes its time, the VM is half-built.
func (s *session) create(ctx context.Context, call args.Call) error {
	h := s.host
	return s.run(ctx, createTask, call, func(t *task) error {
		if err := h.checkVMIDFree(call.VMID); err != nil {
			return err
		}
		options, err := h.allocateDrives(call.VMID, call.Values())
		if err != nil {
			return err
		}
		v := h.WriteConfig(call.VMID, "lock: create\n")
		if err := t.stayHalfCreated(); err != nil {
			return err
		}

		options["lock"] = ""
		options["vmgenid"] = h.site.newGenerationID()
		if err := h.setOptions(v, options); err != nil {
			return err
		}
		h.notifyVM(VMCreated, ByProduct, v, "create")
		return nil
	})
}

// stayHalfCreated takes the time of a create or a clone, and checks that the task can then write the configuration.
func (t *task) stayHalfCreated() error {
	if err := t.pass(HalfCreated); err != nil {
		return err
	}
	if err := t.takeTime(); err != nil {
		return err
	}
	return t.host.checkQuorum()
}

// clone runs qm clone, and then gives the clone its identity and its settings.
func (s *session) clone(ctx context.Context, call args.Call, req *driverv1.CreateRequest) error {
	h := s.host
	template := h.VMs[req.GetTemplate().GetVmid()]
	slot := req.GetHardware().GetSystemDisk().GetSlot()
	if err := s.run(ctx, cloneTask, call, func(t *task) error { return t.cloneTemplate(template, slot, req) }); err != nil {
		return err
	}

	if err := s.awaitIdle(ctx); err != nil {
		return err
	}
	v := h.VMs[call.VMID]
	if v == nil || !vmconfig.IsHalfCloned(s.id, v.config) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d was cloned, but has changed since", call.VMID)
	}

	configure := args.Configure(req, v.Disks[slot].ID, v.config.Digest)
	return s.runWithQuorum(ctx, configTask, configure, func(*task) error {
		if err := h.setOptions(v, configure.Values()); err != nil {
			return err
		}
		h.notifyVM(VMCreated, ByProduct, v, "clone")
		return nil
	})
}

// cloneTemplate leaves a VM with the requested name and mark, but with a random uuid and the template's settings.
func (t *task) cloneTemplate(template *VM, slot string, req *driverv1.CreateRequest) error {
	h := t.host
	vmid := req.GetIdentity().GetVmid()
	if err := h.checkVMIDFree(vmid); err != nil {
		return err
	}

	base := template.Disks[slot]
	id := h.nextVolumeID(vmid, "", ".raw")
	if req.GetLinked() {
		id = h.nextVolumeID(vmid, base.ID, ".qcow2")
	}
	h.AddVolume(id, base.Size).Content = base.Content
	v := h.WriteConfig(vmid, "#qmclone temporary file\nlock: clone\n")
	if err := t.stayHalfCreated(); err != nil {
		return err
	}

	options := maps.Clone(template.config.Main.Keys)
	maps.Copy(options, map[string]string{
		"name": req.GetHardware().GetName(), "description": req.GetIdentity().GetMark(), "smbios1": "uuid=" + uuid.New().String(),
		"vmgenid": h.site.newGenerationID(),
		slot:      withVolume(options[slot], id), "template": "", "lock": "",
	})
	return h.setOptions(v, options)
}

func (s *session) convertToTemplate(ctx context.Context) error {
	h := s.host
	v, err := s.awaitOwnVM(ctx)
	if err != nil {
		return err
	}
	if v.State != Stopped {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is running, so it cannot become a template; stop it first", v.VMID)
	}

	return s.runWithQuorum(ctx, configTask, args.ConvertToTemplate(v.VMID), func(*task) error {
		settings := v.config.Main.Keys
		for slot, disk := range v.Disks {
			h.renameVolume(disk, strings.Replace(disk.ID, "/vm-", "/base-", 1))
			settings[slot] = withVolume(settings[slot], disk.ID)
		}
		settings["template"] = "1"
		h.saveConfig(v)
		h.notifyVM(VMChanged, ByProduct, v, "make a template of")
		return nil
	})
}
