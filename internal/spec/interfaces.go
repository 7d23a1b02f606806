package spec

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The network data of Proxmox renames a guest's interfaces to eth0, eth1 and so on. With our own, they keep the names
// that the image gives them, such as ens18.
var (
	ethName   = regexp.MustCompile(`\beth\d\b`)
	imageName = regexp.MustCompile(`\ben(p\d+)?s\d+\b`)
	// failsToRename matches the address of an image whose initramfs brings the first interface up (cloud-init#6887).
	failsToRename = regexp.MustCompile(`ubuntu-26\.04|resolute`)
)

// NeedsEthNames reports whether the Spec relies on names like eth0 in a guest, and its image can give them. The keys
// that take an interface decide. Without them, any mention in the guest's texts counts.
func (s *Spec) NeedsEthNames(g *Guest) bool {
	if s.CannotRenameInterfaces(g) {
		return false
	}
	if explicit := s.explicitInterfaces(g); ethName.MatchString(explicit) || imageName.MatchString(explicit) {
		return ethName.MatchString(explicit)
	}
	texts := append([]string{g.CloudInit}, g.Verify...)
	if g.K3s != nil && s.K3s != nil {
		texts = slices.AppendSeq(texts, maps.Values(s.K3s.Manifests))
	}
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, "eth") && ethName.MatchString(text) })
}

// CannotRenameInterfaces reports whether a guest's image misses its fixed address with the network data of Proxmox.
func (s *Spec) CannotRenameInterfaces(g *Guest) bool {
	image := s.Images[g.Image]
	return image != nil && failsToRename.MatchString(image.URL)
}

// explicitInterfaces returns a text with the interfaces that the Spec names for flannel and kube-vip in a guest.
func (s *Spec) explicitInterfaces(g *Guest) (names string) {
	if g.K3s == nil || s.K3s == nil {
		return ""
	}
	if name, explicit := s.K3s.ConfigOf(g.K3s)["flannel-iface"]; explicit {
		names = fmt.Sprint(name, " ")
	}
	if g.IsServer() {
		names += s.K3s.Interface
	}
	return names
}

// warnOfInterfaceName warns of an interface that a guest will not have.
func (c *guestChecker) warnOfInterfaceName(e guestEntry) {
	if name := ethName.FindString(c.spec.explicitInterfaces(e.guest)); name != "" && c.spec.CannotRenameInterfaces(e.guest) {
		c.warn(e.nodeAt("image", "k3s"), "guests."+e.guest.Name,
			"image %s has no interface %s; remove flannel-iface and k3s.endpoint.interface, or use the image's interface name, such as ens18", e.guest.Image, name)
	}
}
