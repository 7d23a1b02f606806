package vmconfig

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// CheckAdoptable refuses a VM that may not get the identity's mark. An already adopted VM is not an error. digest may be empty. replaces
// is an old mark that the VM may still have, from the guest's former name.
func CheckAdoptable(id *homelabv1.Identity, c *parse.Config, digest, replaces string) error {
	vmid := id.GetVmid()
	refuse := func(format string, a ...any) error {
		return errdefs.Errorf(errdefs.ErrRefused, "cannot adopt VM %d (%s): %s", vmid, c.Name(), fmt.Sprintf(format, a...))
	}
	switch uuid := strings.ToLower(id.GetUuid()); {
	case c.HalfBuilt():
		return HalfBuiltError(vmid)
	case c.UUID() == "":
		return refuse("it has no uuid, so homelab could not recognise it later; give it one and try again (qm set %d --smbios1 %s)", vmid, smbiosWithNewUUID(c))
	case uuid == "":
		return errdefs.Errorf(errdefs.ErrInvalid, "the identity of VM %d has no uuid", vmid)
	case c.UUID() != uuid:
		return refuse("its uuid is %s, not %s: it is not the VM that was checked (qm config %d)", c.UUID(), uuid, vmid)
	}

	marks := c.Marks()
	if i := slices.IndexFunc(marks, func(m string) bool { return m != id.GetMark() && m != replaces }); i >= 0 {
		return refuse("%s; if no fleet manages it, first remove that line from its notes", describeOtherMark(id, marks[i]))
	}
	if slices.Contains(marks, id.GetMark()) {
		return nil // adopted already
	}

	switch {
	case digest != "" && c.Digest != digest:
		return refuse("it changed since it was checked (qm config %d)", vmid)
	case c.Lock() != "":
		return refuse("it is locked (%s)", c.Lock())
	case !utf8.ValidString(c.Main.Description):
		return refuse("its description is not UTF-8 and would be changed by writing it again")
	}
	if _, ok := c.Pending.Keys["description"]; ok || slices.Contains(c.PendingDeletions(), "description") {
		return refuse("it has a pending change to its description (qm pending %d)", vmid)
	}
	return nil
}

// IsAdopted reports whether a configuration is as the request wants it.
func IsAdopted(c *parse.Config, req *driverv1.AdoptRequest) bool {
	return c.Mark() == req.GetIdentity().GetMark() && (req.Onboot == nil || c.OnBoot() == req.GetOnboot())
}

// DescriptionWithMark returns a VM's description with a mark in the place of its old mark, or else on a new last line.
func DescriptionWithMark(c *parse.Config, mark string) string {
	if c.Mark() != "" {
		return strings.Replace(c.Main.Description, c.Mark(), mark, 1)
	}

	description := strings.TrimRight(c.Main.Description, " \t\r\n")
	if description == "" {
		return mark
	}
	return description + "\n" + mark
}

// smbiosWithNewUUID returns the VM's smbios1 value with a new uuid added, for use in a shell command.
func smbiosWithNewUUID(c *parse.Config) string {
	uuid := "uuid=$(cat /proc/sys/kernel/random/uuid)"
	if rest := c.Main.Keys["smbios1"]; rest != "" {
		return rest + "," + uuid
	}
	return uuid
}

// describeOtherMark describes an unexpected mark for an error message.
func describeOtherMark(id *homelabv1.Identity, text string) string {
	m, err := mark.Parse(text)
	switch {
	case err != nil:
		return fmt.Sprintf("its notes contain a damaged ownership marker (%v): %q", err, text)
	case m.Fleet != id.GetFleet():
		return fmt.Sprintf("it has the ownership marker of guest %s of another fleet, %s", m.Guest, m.Fleet)
	}
	return fmt.Sprintf("it has a copy of the ownership marker of guest %s, generation %d, probably because it is a clone", m.Guest, m.Generation)
}
