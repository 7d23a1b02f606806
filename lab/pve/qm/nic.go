package qm

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/pve/schema"
)

// randomMAC returns an address with Proxmox's own prefix, the default since PVE 8.
func randomMAC() string {
	var b [3]byte
	_, _ = rand.Read(b[:])
	return fmt.Sprintf("BC:24:11:%02X:%02X:%02X", b[0], b[1], b[2])
}

func (r *VMs) netArgs(vmid string, s section) (args []string) {
	boot := bootIndexes(s)
	for i := range 32 {
		key := fmt.Sprintf("net%d", i)
		if s[key] == "" {
			continue
		}

		nic := parseNIC(s[key])
		model := nic["model"]
		if model == "virtio" {
			model = "virtio-net-pci"
		}
		device := fmt.Sprintf("%s,mac=%s,netdev=%s,bus=pci.0,addr=0x%x,id=%s", model, nic["macaddr"], key, 0x12+i, key)
		if nic["model"] == "virtio" {
			device += ",rx_queue_size=1024,tx_queue_size=256"
		}
		if n, ok := boot[key]; ok {
			device += ",bootindex=" + strconv.Itoa(n)
		}
		if mtu := r.nicMTU(nic); nic["model"] == "virtio" && mtu > 0 {
			device += ",host_mtu=" + strconv.Itoa(mtu)
		}

		netdev := fmt.Sprintf("type=tap,id=%s,ifname=tap%si%d,script=/usr/libexec/qemu-server/pve-bridge,downscript=/usr/libexec/qemu-server/pve-bridgedown", key, vmid, i)
		if nic["bridge"] == "" {
			netdev = "type=user,id=" + key + ",hostname=" + s["name"]
		}
		args = append(args, "-netdev", netdev, "-device", device)
	}
	return args
}

// nicMTU returns the MTU a NIC gets: its own, or its bridge's.
func (r *VMs) nicMTU(nic map[string]string) int {
	if m := schema.IntOr(nic["mtu"], 0); m > 1 {
		return int(m)
	}
	return r.BridgeMTU(nic["bridge"])
}

// assignMACs generates a MAC for each NIC of p that has none.
func (r *VMs) assignMACs(p schema.Params) {
	for key, value := range p {
		if schema.BusOf(key) != "net" {
			continue
		}
		nic := parseNIC(value)
		if nic["macaddr"] == "" {
			nic["macaddr"] = randomMAC()
		}
		p[key] = formatNet(nic)
	}
}

// nic is one network device of a VM.
type nic struct {
	index int
	opts  map[string]string
}

func nics(s section) []nic {
	var list []nic
	for i := range 32 {
		if v := s[fmt.Sprintf("net%d", i)]; v != "" {
			opts := parseNIC(v)
			list = append(list, nic{index: i, opts: opts})
		}
	}
	return list
}

// plugNICs makes the tap interfaces of a starting VM. A machine by itself gets none: its
// guests have addresses of its own bridge.
func (r *VMs) plugNICs(vmid string, s section) error {
	for _, n := range nics(s) {
		if err := r.plugNIC(vmid, n); err != nil {
			return err
		}
	}
	return nil
}

func (r *VMs) plugNIC(vmid string, n nic) error {
	return r.PlugTap(tapName(vmid, n.index), n.opts["bridge"], n.opts["link_down"] != "1")
}

// parseNIC takes a netN setting apart: model, macaddr, bridge and the rest.
func parseNIC(value string) map[string]string {
	nic, _ := schema.ParseList("net", "net0", value)
	return nic
}

// formatNet returns how Proxmox writes a NIC: model and address first, the rest by name.
func formatNet(p map[string]string) string {
	parts := []string{p["model"] + "=" + strings.ToUpper(p["macaddr"])}
	for _, k := range slices.Sorted(maps.Keys(p)) {
		if k != "model" && k != "macaddr" {
			parts = append(parts, k+"="+p[k])
		}
	}
	return strings.Join(parts, ",")
}

func tapName(vmid string, index int) string { return fmt.Sprintf("tap%si%d", vmid, index) }
