package args

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// SystemSlot is where the only disk of a template is attached.
const SystemSlot = "scsi0"

// CreateTemplate creates the VM that will become a template, with the image imported as its only
// disk. Backups leave that disk out, because the image can be fetched again. Clones get all settings, also those of
// the disk, from Configure.
func CreateTemplate(req *driverv1.CreateTemplateRequest) (Call, error) {
	id := req.GetIdentity()
	faults := namedVMFaults(id, req.GetName())
	if !isImagePath(req.GetImagePath()) {
		faults = append(faults, fmt.Sprintf("image path %q", req.GetImagePath()))
	}
	if !storageID.MatchString(req.GetStorage()) {
		faults = append(faults, fmt.Sprintf("storage %q", req.GetStorage()))
	}
	if len(faults) > 0 {
		return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "cannot create a template with %s", strings.Join(faults, ", "))
	}

	return qm(id.GetVmid(), "create",
		"--name", req.GetName(),
		"--description", id.GetMark(),
		"--smbios1", "uuid="+id.GetUuid(),
		"--ostype", "l26",
		"--cores", "1",
		"--memory", "512",
		"--scsihw", scsiController,
		"--"+SystemSlot, fmt.Sprintf("%s:0,import-from=%s,discard=on,backup=0", req.GetStorage(), req.GetImagePath()),
		"--boot", "order="+SystemSlot,
		"--serial0", "socket",
		"--agent", "enabled=1",
		"--onboot", "0",
	), nil
}

// ConvertToTemplate turns a stopped VM into a template. Proxmox renames its volumes.
func ConvertToTemplate(vmid int32) Call { return qm(vmid, "template") }

// ConvertDiskToTemplate finishes a conversion to a template that was interrupted before the volume in slot
// was renamed.
func ConvertDiskToTemplate(vmid int32, slot string) Call { return qm(vmid, "template", "--disk", slot) }

// Clone creates a VM from a template, with the new VM's mark as its description. Configure applies
// the other settings. storage is the target for a full clone's disk; a linked clone stays on the
// template's storage.
func Clone(req *driverv1.CreateRequest, storage string) (Call, error) {
	if err := checkCreate(req); err != nil {
		return Call{}, err
	}

	id := req.GetIdentity()
	from := req.GetTemplate()
	argv := []string{
		"clone", strconv.Itoa(int(from.GetVmid())), strconv.Itoa(int(id.GetVmid())),
		"--name", req.GetHardware().GetName(), "--description", id.GetMark(),
	}
	if req.GetLinked() {
		argv = append(argv, "--full", "0")
	} else {
		argv = append(argv, "--full", "1")
		if storage != "" {
			argv = append(argv, "--storage", storage)
		}
	}
	return Call{Program: "qm", Args: argv, VMID: id.GetVmid(), Other: from.GetVmid()}, nil
}

// CloneOn makes the node that has the template run a call of Clone, and hand the new VM to the node target. pvesh
// reaches that node by SSH, and exits with 0 even if the clone fails there.
func CloneOn(clone Call, node, target string) Call {
	path := fmt.Sprintf("/nodes/%s/qemu/%d/clone", node, clone.Other)
	clone.Program = "pvesh"
	clone.Args = append([]string{"create", path, "--newid", clone.Args[2], "--target", target}, clone.Args[3:]...)
	return clone
}

// ConfigOn reads the configuration of a VM through the node that has it.
func ConfigOn(node string, vmid int32) Call {
	return Call{Program: "pvesh", Args: []string{"get", fmt.Sprintf("/nodes/%s/qemu/%d/config", node, vmid), "--output-format", "json"}}
}

// Configure gives a clone its identity and all the settings that Create would, in one qm set
// guarded by the digest. system is the clone's existing system volume.
func Configure(req *driverv1.CreateRequest, system, digest string) Call {
	return qm(req.GetIdentity().GetVmid(), "set", append(newVMArgs(req, system), "--digest", digest)...)
}

// templateFaults lists what is wrong with the template's identity.
func templateFaults(id, template *homelabv1.Identity) []string {
	faults := identityFaults(template)
	if template.GetVmid() == id.GetVmid() {
		faults = append(faults, "itself for its template")
	}
	return faults
}

func isImagePath(path string) bool {
	return strings.HasPrefix(path, "/") && !strings.Contains(path, "/../") && strings.IndexFunc(path, func(r rune) bool { return r == ',' || unicode.IsControl(r) }) < 0
}
