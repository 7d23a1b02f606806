package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

func (h *Node) netDevicePath(name string, elem ...string) string {
	return h.Path(append([]string{"sys/class/net", name}, elem...)...)
}

// HasLink reports whether the host has an interface.
func (h *Node) HasLink(name string) bool {
	_, err := os.Stat(h.netDevicePath(name))
	return err == nil
}

func (h *Node) linkFile(name, file string) string {
	data, _ := os.ReadFile(h.netDevicePath(name, file))
	return strings.TrimSpace(string(data))
}

// BridgeMTU returns the MTU of a bridge, 0 when it does not exist.
func (h *Node) BridgeMTU(name string) int {
	n, _ := strconv.Atoi(h.linkFile(name, "mtu"))
	return n
}

// WhyCannotPlug returns the error text of Proxmox's network script for a NIC with a VLAN tag or trunks, or "".
func (h *Node) WhyCannotPlug(bridge, tag, trunks string) string {
	ports := h.PhysicalPorts(bridge)
	switch {
	case tag+trunks == "" || h.linkFile(bridge, "bridge/vlan_filtering") != "0": // Open vSwitch has no such file
		return ""
	case slices.ContainsFunc(h.cfg.Bridges, func(b BridgeConfig) bool { return b.Name == bridge && b.VNet }):
		return "vm vlans are not allowed on vnet " + bridge
	case trunks != "":
		return "vlan aware feature need to be enabled to use trunks"
	case len(ports) == 0:
		return fmt.Sprintf("no physical interface on bridge '%s'", bridge)
	}

	for _, port := range ports {
		if len(port+"."+tag) > 15 {
			return fmt.Sprintf("can't add vlan tag %s to interface %s", tag, port)
		}
	}
	return ""
}

// PhysicalPorts returns the ports of a bridge that belong to no guest.
func (h *Node) PhysicalPorts(bridge string) []string {
	entries, err := os.ReadDir(h.netDevicePath(bridge, "brif"))
	if err != nil {
		return nil
	}
	var ports []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "tap") && !strings.HasPrefix(e.Name(), "fwpr") {
			ports = append(ports, e.Name())
		}
	}
	return ports
}

// writeLink makes the files of one interface in sys/class/net.
func (h *Node) writeLink(name string, mtu int, up bool) error {
	if err := os.MkdirAll(h.netDevicePath(name), 0o755); err != nil {
		return err
	}

	state := "up"
	carrier := "1"
	if !up {
		state = "down"
		carrier = "0"
	}
	address, _ := netip.ParseAddr(h.cfg.Address) // New has set it
	for file, text := range map[string]string{"operstate": state, "carrier": carrier, "mtu": strconv.Itoa(mtu), "address": MAC(address).String()} {
		if err := os.WriteFile(h.netDevicePath(name, file), []byte(text+"\n"), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// writeBridges makes sys/class/net and the node's network configuration agree
// with the host's settings. A bridge that was taken out of them goes.
func (h *Node) writeBridges() error {
	if h.cfg.Own {
		return nil
	}

	var interfaces strings.Builder
	interfaces.WriteString("auto lo\niface lo inet loopback\n")
	keep := []string{"lo"}
	vnets := []string{}
	if err := h.writeLink("lo", 65536, true); err != nil {
		return err
	}

	for _, b := range h.cfg.Bridges {
		mtu := cmp.Or(b.MTU, 1500)
		keep = append(append(keep, b.Name), b.Ports...)
		if err := h.writeBridge(b, mtu); err != nil {
			return err
		}

		for _, p := range b.Ports {
			fmt.Fprintf(&interfaces, "\niface %s inet manual\n", p)
		}
		switch ports := strings.Join(b.Ports, " "); {
		case b.VNet:
			vnets = append(vnets, fmt.Sprintf(`%q:{"type":"vnet","zone":"lab"}`, b.Name))
		case b.OVS:
			fmt.Fprintf(&interfaces, "\nauto %s\niface %[1]s inet manual\n\tovs_type OVSBridge\n\tovs_ports %s\n", b.Name, ports)
		default:
			fmt.Fprintf(&interfaces, "\nauto %s\niface %[1]s inet manual\n\tbridge-ports %s\n\tbridge-stp off\n\tbridge-fd 0\n", b.Name, ports)
		}
	}
	if err := errors.Join(h.writeVNets(vnets), h.writeRoutes()); err != nil {
		return err
	}

	entries, err := os.ReadDir(h.Path("sys/class/net"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !slices.Contains(keep, e.Name()) && !strings.HasPrefix(e.Name(), "tap") {
			if err := os.RemoveAll(h.netDevicePath(e.Name())); err != nil {
				return err
			}
		}
	}
	return os.WriteFile(h.Path("etc/network/interfaces"), []byte(interfaces.String()), 0o644)
}

// writeVNets writes the applied SDN configuration. vnets are the members of its JSON object.
func (h *Node) writeVNets(vnets []string) error {
	if len(vnets) == 0 {
		return nil
	}
	if err := os.MkdirAll(h.Path("etc/pve/sdn"), 0o755); err != nil {
		return err
	}
	return os.WriteFile(h.Path("etc/pve/sdn/.running-config"), []byte(`{"vnets":{"ids":{`+strings.Join(vnets, ",")+"}}}"), 0o644)
}

func (h *Node) writeBridge(b BridgeConfig, mtu int) error {
	if err := h.writeLink(b.Name, mtu, !b.Down && len(b.Ports) > 0); err != nil || b.OVS {
		return err
	}

	flags := "0x1003" // IFF_UP is set although a bridge without ports has the operstate down
	if b.Down {
		flags = "0x1002"
	}
	if err := os.WriteFile(h.netDevicePath(b.Name, "flags"), []byte(flags+"\n"), 0o644); err != nil {
		return err
	}

	for _, d := range []string{"bridge", "brif"} {
		if err := os.MkdirAll(h.netDevicePath(b.Name, d), 0o755); err != nil {
			return err
		}
	}
	vlan := "0"
	if b.VLANAware {
		vlan = "1"
	}
	if err := os.WriteFile(h.netDevicePath(b.Name, "bridge/vlan_filtering"), []byte(vlan+"\n"), 0o644); err != nil {
		return err
	}

	for _, p := range h.PhysicalPorts(b.Name) {
		if !slices.Contains(b.Ports, p) {
			if err := os.Remove(h.netDevicePath(b.Name, "brif", p)); err != nil {
				return err
			}
		}
	}
	for _, p := range b.Ports {
		if err := h.writeLink(p, mtu, !b.Down); err != nil {
			return err
		}
		if err := replaceSymlink(filepath.Join("../..", p), h.netDevicePath(b.Name, "brif", p)); err != nil {
			return err
		}
	}
	return nil
}

// SetTapOwner notes which process holds a VM's taps: a tap is busy as long as it
// lives, whatever the pid file says.
func (h *Node) SetTapOwner(vmid string, pid int) error {
	return os.WriteFile(h.Path("var/lib/lab/taps", vmid), []byte(strconv.Itoa(pid)), 0o644)
}

// TapOwner returns the live kvm that holds a tap, or 0.
func (h *Node) TapOwner(tap, vmid string) int {
	data, err := os.ReadFile(h.Path("var/lib/lab/taps", vmid))
	if err != nil || !h.HasLink(tap) {
		return 0
	}
	pid, err := strconv.Atoi(string(data))
	if err != nil || !h.IsKVM(pid, vmid) {
		return 0
	}
	return pid
}

// RemoveTaps takes away a VM's taps, unless a live kvm holds them.
func (h *Node) RemoveTaps(vmid string) error {
	taps, err := filepath.Glob(h.netDevicePath("tap" + vmid + "i*"))
	if err != nil {
		return err
	}
	var errs error
	for _, t := range taps {
		if h.TapOwner(filepath.Base(t), vmid) == 0 {
			errs = errors.Join(errs, h.Unplug(filepath.Base(t)))
		}
	}
	return errs
}

// Unplug removes a tap interface, also from its bridge.
func (h *Node) Unplug(tap string) error {
	ports, err := filepath.Glob(h.netDevicePath("*", "brif", tap))
	if err != nil {
		return err
	}
	var errs error
	for _, p := range ports {
		if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = errors.Join(errs, err)
		}
	}
	return errors.Join(errs, os.RemoveAll(h.netDevicePath(tap)))
}

// PlugTap makes the tap interface of a VM's NIC and puts it on a bridge. A machine by itself
// gets none: its guests have addresses of its own bridge.
func (h *Node) PlugTap(tap, bridge string, up bool) error {
	if bridge == "" || h.cfg.Own {
		return nil
	}
	if err := h.writeLink(tap, h.BridgeMTU(bridge), up); err != nil {
		return err
	}
	if err := os.WriteFile(h.netDevicePath(tap, "operstate"), []byte("unknown\n"), 0o644); err != nil {
		return err
	}
	if h.linkFile(bridge, "bridge/vlan_filtering") == "" {
		return nil // sysfs does not list the ports of Open vSwitch
	}
	return replaceSymlink(filepath.Join("../..", tap), h.netDevicePath(bridge, "brif", tap))
}
