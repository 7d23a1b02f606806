package change

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// DiffSystemDisk compares the wanted system disk with one in another slot than scsi0.
func DiffSystemDisk(want *homelabv1.Hardware, have *homelabv1.Disk) []*homelabv1.Change {
	var l changeList
	d := want.GetSystemDisk()
	l.compareDisk("disk", &homelabv1.Disk{Slot: have.GetSlot(), SizeBytes: d.GetSizeBytes(), Options: mergeSettings(d.GetOptions(), have.GetOptions(), nil)}, have)
	if hasArchive(have) {
		l.addIfDifferent(have.GetSlot()+".backup", "backup", archiveText(nil, have), archiveText(want, d))
	}
	return l.changes
}

// Digests returns a digest for each setting of a guest that apply may skip in an adopted VM. Those of the
// adoption show which settings the Spec has changed since.
func Digests(sp *spec.Spec, g *spec.Guest) map[string]string {
	all := map[string]string{}
	inside := GuestSettings(sp, g)
	put := func(setting string, value any) {
		text, _ := json.Marshal(value) // cannot fail for values of a Spec
		all[setting] = fmt.Sprintf("%.8x", sha256.Sum256(text))
	}

	for _, setting := range []string{SSHKeys, DNS, Search, Gateway, "image", "user", "cdrom", "cloudInit"} {
		put(setting, inside[setting])
	}
	for i := range g.NICs {
		put(AddressSetting(i), inside[AddressSetting(i)])
	}

	put("firmware", g.Firmware)
	put("machine", g.Machine)
	put("hookscript", g.HookScript)
	put("startup", g.Startup.String())
	put("tags", joinSortedWords(g.Tags))
	put("options", fmt.Sprint(g.Options))
	put("backup", g.Backup)
	return all
}
