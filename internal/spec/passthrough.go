package spec

import (
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/pve/requirement"
)

// A propertyFormat is one of Proxmox's lists such as q35,viommu=intel. The patterns follow
// qemu-server (PCI.pm, USB.pm, Machine.pm), within the characters that agents accept.
type propertyFormat struct {
	first      string                    // the property that may be written without its name
	properties map[string]*regexp.Regexp // nil for a boolean
}

// A bus is a kind of passthrough device.
type bus struct {
	propertyFormat
	key, what  string
	maxDevices int // devices of one VM
}

const pciAddress = `([0-9a-f]{4,}:)?[0-9a-f]{2}:[01][0-9a-f](\.[0-7])?`

var (
	mappingName = wholeMatchPattern(`[A-Za-z][A-Za-z0-9_-]*`)
	pciID       = wholeMatchPattern(`0x[0-9a-fA-F]{4}`)

	pciBus = bus{key: "pci", what: "a PCI device (e.g. 0000:b3:00.0,pcie=1)", maxDevices: 16, propertyFormat: propertyFormat{"host", map[string]*regexp.Regexp{
		"host": wholeMatchPattern(pciAddress + "(;" + pciAddress + ")*"), "mapping": mappingName,
		"pcie": nil, "x-vga": nil, "rombar": nil, "legacy-igd": nil,
		"mdev": wholeMatchPattern(`[A-Za-z0-9_-]+`), "romfile": wholeMatchPattern(`[A-Za-z0-9_.-]+`), "driver": wholeMatchPattern(`vfio|keep`),
		"vendor-id": pciID, "device-id": pciID, "sub-vendor-id": pciID, "sub-device-id": pciID,
	}}}
	usbBus = bus{key: "usb", what: "a USB device (e.g. 18d1:9302,usb3=1)", maxDevices: 14, propertyFormat: propertyFormat{"host", map[string]*regexp.Regexp{
		"host": wholeMatchPattern(`[0-9a-f]{4}:[0-9a-f]{4}|\d{1,3}-\d{1,3}(\.\d{1,3})*|spice`), "mapping": mappingName, "usb3": nil,
	}}}
	machineFormat = propertyFormat{"type", map[string]*regexp.Regexp{
		"type":   wholeMatchPattern(`pc|q35|pc(-i440fx|-q35)?-\d+(\.\d+)+(\+pve\d+)?(\.pxe)?`),
		"viommu": wholeMatchPattern(`intel|virtio`), "aw-bits": wholeMatchPattern(`3[2-9]|[45]\d|6[0-4]`), "enable-s3": nil, "enable-s4": nil,
	}}
)

func wholeMatchPattern(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`^(?:` + pattern + `)$`)
}

// canonical returns a value with its first property, or a mapping, in front, and with booleans as 1
// and 0. It returns "" if the value is invalid.
func (f propertyFormat) canonical(text string) string {
	var first, rest []string
	for part := range strings.SplitSeq(text, ",") {
		name, value, named := strings.Cut(strings.TrimSpace(part), "=")
		if !named {
			name, value = f.first, name
		}
		if name == f.first {
			value = strings.ReplaceAll(strings.ToLower(value), "0x", "")
		}

		pattern, known := f.properties[name]
		on, isBool := parseBool(value)
		switch {
		case !known, pattern == nil && !isBool, pattern != nil && !pattern.MatchString(value):
			return ""
		case pattern == nil:
			rest = append(rest, name+"="+qmBool(on))
		case name == f.first:
			first = append(first, value)
		case name == "mapping":
			first = append(first, name+"="+value)
		default:
			rest = append(rest, name+"="+value)
		}
	}

	if len(first) != 1 {
		return ""
	}
	return strings.Join(append(first, rest...), ",")
}

func readMachine(m *mapping, g *Guest) {
	v, ok := m.readText("machine")
	if !ok {
		return
	}
	g.Machine = machineFormat.canonical(strings.ToLower(v))
	switch {
	case g.Machine == "":
		m.addFault("machine", "%s is not a machine type (q35, pc or e.g. pc-q35-9.2)", showValue(v))
	case strings.Contains(g.Machine, "viommu=intel") && !isQ35(g.Machine):
		m.addFault("machine", "viommu=intel needs the type q35")
	}
}

// caseSensitive matches the properties of a device whose values are names.
var caseSensitive = regexp.MustCompile(`(mapping|romfile|mdev)=`)

// readDevices reads a list of passthrough devices in qm's syntax.
func readDevices(m *mapping, b bus) []string {
	all, nodes := m.readTexts(b.key)
	var devices []string
	for i, raw := range all {
		device := raw
		if !caseSensitive.MatchString(raw) {
			device = strings.ToLower(raw)
		}
		device = b.canonical(device)

		same := func(d string) bool {
			return slices.ContainsFunc(exclusiveAddresses(d), func(a string) bool { return slices.Contains(exclusiveAddresses(device), a) })
		}
		switch {
		case device == "":
			m.r.addFault(nodes[i], m.pathOf(b.key), "%s is not %s", showValue(raw), b.what)
		case slices.ContainsFunc(devices, same):
			m.r.addFault(nodes[i], m.pathOf(b.key), "%s is listed twice", showValue(raw))
		case len(devices) == b.maxDevices:
			m.r.addFault(nodes[i], m.pathOf(b.key), "has too many devices: Proxmox allows %d", b.maxDevices)
		default:
			devices = append(devices, device)
		}
	}
	return devices
}

// exclusiveAddresses returns the addresses of a device that nobody else can use. A mediated device, such as
// a virtual GPU, shares its card.
func exclusiveAddresses(device string) []string {
	if strings.Contains(device, ",mdev=") {
		return nil
	}
	return requirement.DeviceAddresses(device)
}

func hasPCIeFlag(device string) bool { return slices.Contains(strings.Split(device, ","), "pcie=1") }

// isQ35 reports whether a machine type has PCI Express.
func isQ35(machine string) bool { return strings.Contains(machine, "q35") }

// ExclusiveDevices returns the devices that no other running guest on the guest's host can have.
func (g *Guest) ExclusiveDevices() (all []string) {
	if g.IsStandby() {
		return nil
	}
	for _, device := range slices.Concat(g.PCI, g.USB) {
		all = append(all, exclusiveAddresses(device)...)
	}
	return all
}
