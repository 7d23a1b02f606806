package change

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// RecreateTexts describes each of the changes that need a recreation of the guest.
func RecreateTexts(all []*homelabv1.Change) []string {
	var texts []string
	for _, c := range all {
		texts = append(texts, recreateText(c))
	}
	return texts
}

func recreateText(c *homelabv1.Change) string {
	parsed := setting.Parse(c)
	if parsed.Is(setting.K3sName) { // also of a guest without k3s
		return "hostname " + c.GetFrom() + " -> " + c.GetTo()
	}
	nic := parsed.Device
	if !parsed.IsIP() || !parsed.HasNewValue() {
		return action.ChangeText(c)
	}

	from, _, _ := strings.Cut(c.GetFrom(), "/")
	to, _, _ := strings.Cut(c.GetTo(), "/")
	switch {
	case from == "":
		return nic + " is new, and the guest does not use it yet"
	case nic == "net0":
		return fmt.Sprintf("its address is %s, but the Spec says %s", from, to)
	}
	return fmt.Sprintf("its address on %s is %s, but the Spec says %s", nic, from, to)
}

// SettingOfProxmoxKey maps a Proxmox configuration key to its setting. It returns "" if the Spec does not manage the key.
func SettingOfProxmoxKey(key string, g *spec.Guest) string {
	number, _ := strconv.Atoi(strings.TrimLeft(key, "abcdefghijklmnopqrstuvwxyz"))
	switch bare := strings.TrimRight(key, "0123456789"); {
	case bare == "cores" || bare == "sockets" || bare == "vcpus":
		return "cpus"
	case key == "memory", key == "scsi0", key == "machine" && g.Machine != "", bare == "net" && number < len(g.NICs):
		return key
	case bare == "hostpci" && number < len(g.PCI):
		return "pci"
	case bare == "usb" && number < len(g.USB):
		return bare
	case g.Options[key] != "", slices.ContainsFunc(g.DataDisks, func(d spec.DataDisk) bool { return d.Slot == key }):
		return key
	}
	return ""
}
