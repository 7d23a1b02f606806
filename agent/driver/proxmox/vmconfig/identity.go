package vmconfig

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// CheckIdentity rejects an incomplete identity, which could match another VM.
func CheckIdentity(id *homelabv1.Identity) error {
	if id.GetVmid() < 100 || id.GetUuid() == "" || !args.IsValidMark(id.GetMark()) {
		return errdefs.Errorf(errdefs.ErrInvalid, "the identity is incomplete: VMID %d, uuid %q, mark %q", id.GetVmid(), id.GetUuid(), id.GetMark())
	}
	return nil
}

// CheckOurs compares a VM's uuid and mark with the identity. If they differ, it returns ErrRefused with
// a description of the VM it found.
func CheckOurs(id *homelabv1.Identity, c *parse.Config) error {
	var differs []string
	if c.UUID() != strings.ToLower(id.GetUuid()) {
		differs = append(differs, fmt.Sprintf("its uuid is %s, not %s", orNone(c.UUID()), id.GetUuid()))
	}
	if c.Mark() != id.GetMark() {
		differs = append(differs, fmt.Sprintf("its ownership marker is %s, not %s", orNone(c.Mark()), id.GetMark()))
	}
	if len(differs) == 0 {
		return nil
	}

	whose := "a VM without a name"
	if c.Name() != "" {
		whose = fmt.Sprintf("VM %q", c.Name())
	}
	return errdefs.Errorf(errdefs.ErrRefused, "VMID %d is %s, which is not guest %s of fleet %s: %s; it was not touched (see it with: qm config %d)",
		id.GetVmid(), whose, id.GetGuest(), id.GetFleet(), strings.Join(differs, ", "), id.GetVmid())
}

func orNone(s string) string {
	return cmp.Or(s, "none")
}

// CheckUnprotected refuses a VM whose protection is on, and a template.
func CheckUnprotected(vmid int32, c *parse.Config) error {
	switch {
	case c.Protection():
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is not changed, because it is protected (to change that: qm set %d --protection 0)", vmid, vmid)
	case c.IsTemplate():
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is a template", vmid)
	}
	return nil
}

// HalfBuiltError refuses a change of a half-built VM.
func HalfBuiltError(vmid int32) error {
	return errdefs.Errorf(errdefs.ErrRefused, "VM %d is incomplete (half-built), because its creation or deletion was interrupted; %v",
		vmid, remediation.Apply.To("to roll it back first"))
}

// IsHalfCloned reports whether a VM is an unfinished clone for this identity. Such a VM has either
// the stub configuration that qm clone writes first, or a different uuid and only our mark as its
// description. Anybody's clone of one of our VMs looks the same, so only an open intent proves that
// the VM is ours.
func IsHalfCloned(id *homelabv1.Identity, c *parse.Config) bool {
	if c.CloneBegun() {
		return true
	}
	likeNewClone := !c.IsTemplate() && len(c.Snapshots) == 0 && (c.Lock() == "" || c.Lock() == "clone")
	onlyOurMark := id.GetMark() != "" && c.Main.Description == id.GetMark()
	return likeNewClone && onlyOurMark && c.UUID() != strings.ToLower(id.GetUuid())
}

// IsDiscardable reports whether a configuration has an identity, or is the stub that Proxmox writes until a backup is unpacked. The stub
// has no identity, so only the caller's record proves whose it is.
func IsDiscardable(id *homelabv1.Identity, c *parse.Config) bool {
	isStub := c.UUID() == "" && c.Name() == "" && c.Main.Description == "" && len(c.Volumes()) == 0
	return isStub || CheckOurs(id, c) == nil
}

// IsRestoredAsPlanned reports whether the configuration of a restored VM has the identity, and no more access to its host than want allows.
func IsRestoredAsPlanned(id *homelabv1.Identity, text []byte, want *homelabv1.VmRestore) bool {
	access := parse.HostAccess(string(text), func(d parse.Drive) bool { return d.IsVolume() && parse.Owner(d.Volid) == id.GetVmid() })
	hasMoreAccess := slices.ContainsFunc(access, func(setting string) bool { return !slices.Contains(want.GetHostAccess(), setting) })
	return CheckOurs(id, parse.VM(text)) == nil && !hasMoreAccess
}

// LacksGenerationID reports whether the VM of an archive needs a vmgenid, without which its backups look like those of its old copy. Proxmox
// renews the value, but adds none. An owner may have turned the device off, and Proxmox gives it only to x86 VMs.
// hostArch is a value of GOARCH.
func LacksGenerationID(c *parse.Config, hostArch string) bool {
	arch := c.Main.Keys["arch"]
	return c.Main.Keys["vmgenid"] == "" && (arch == "x86_64" || (arch == "" && hostArch == "amd64"))
}

// IsPlaceholder reports whether the identity or the mark identifies the VM as a placeholder VM.
func IsPlaceholder(id *homelabv1.Identity, c *parse.Config) bool {
	m, err := mark.Parse(c.Mark())
	markedAsPlaceholder := err == nil && strings.HasPrefix(m.Guest, PlaceholderPrefix)
	return strings.HasPrefix(id.GetGuest(), PlaceholderPrefix) || markedAsPlaceholder
}

// PlaceholderPrefix is the prefix of the guest name in a placeholder VM's mark.
const PlaceholderPrefix = "holder@"
