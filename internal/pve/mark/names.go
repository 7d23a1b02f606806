package mark

import (
	"strconv"
	"strings"
	"time"
)

// A template's mark uses a name that no guest can have.
const (
	templatePrefix = "template@"
	templateDigits = 12
)

// TemplateName returns the name for a template's mark, built from the first 12 hex digits of the
// image's SHA-256. It returns "" if the digest is shorter.
func TemplateName(sha256 string) string {
	if len(sha256) < templateDigits {
		return ""
	}
	return templatePrefix + strings.ToLower(sha256[:templateDigits])
}

// TemplateOf returns the image digest's prefix from the name in a template's mark. ok is false for
// any other name.
func TemplateOf(guest string) (digits string, ok bool) {
	digits, ok = strings.CutPrefix(guest, templatePrefix)
	return digits, ok && len(digits) == templateDigits
}

const (
	retainedPrefix     = "kept@"
	retainedNodeSuffix = "@member"
)

// RetainedDisk describes a placeholder VM that stores a guest's retained system disk. It is encoded as the name in that
// VM's mark. The HMAC covers every field, so the data survives the loss of the store, and the
// expiry cannot be forged.
type RetainedDisk struct {
	Guest string
	// Until is when the disk may be freed, in whole seconds.
	Until time.Time
	// UUID is the smbios1 uuid of the VM that the disk came from. The mark carries that VM's
	// generation.
	UUID string
	// WasK3sNode is true if the guest was a cluster node, so the disk holds stale cluster data.
	WasK3sNode bool
}

// Name encodes k as the name in a mark.
func (k RetainedDisk) Name() string {
	name := retainedPrefix + k.Guest + "@" + strconv.FormatInt(k.Until.Unix(), 10) + "@" + k.UUID
	if k.WasK3sNode {
		name += retainedNodeSuffix
	}
	return name
}

// ParseRetainedDisk decodes a name that RetainedDisk.Name produced. ok is false for any other name.
func ParseRetainedDisk(name string) (k RetainedDisk, ok bool) {
	rest, ok := strings.CutPrefix(name, retainedPrefix)
	if !ok {
		return RetainedDisk{}, false
	}
	rest, wasNode := strings.CutSuffix(rest, retainedNodeSuffix)
	fields := strings.Split(rest, "@")
	if len(fields) != 3 || fields[0] == "" || fields[2] == "" {
		return RetainedDisk{}, false
	}
	until, err := strconv.ParseInt(fields[1], 10, 64)
	if err != nil || until <= 0 {
		return RetainedDisk{}, false
	}
	return RetainedDisk{Guest: fields[0], Until: time.Unix(until, 0), UUID: fields[2], WasK3sNode: wasNode}, true
}

const retiredPrefix = "retired@"

// RetiredName returns the name in the mark of a VM that was a guest until that guest moved to another host.
func RetiredName(guest string) string { return retiredPrefix + guest }

// GuestOfRetired is the reverse of RetiredName. ok is false for any other name.
func GuestOfRetired(name string) (guest string, ok bool) {
	return strings.CutPrefix(name, retiredPrefix)
}

// RetiredVMName returns the name that a retired VM has in Proxmox.
func RetiredVMName(guest string) string { return "old-" + guest }

// IsRetired reports whether the text of a mark says retired. Such a VM has the uuid of its guest, and often the VMID too.
func IsRetired(text string) bool {
	m, _ := Parse(text)
	return strings.HasPrefix(m.Guest, retiredPrefix)
}
