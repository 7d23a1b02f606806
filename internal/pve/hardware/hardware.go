// Package hardware translates a Proxmox VM's configuration into the Hardware of our messages. The driver uses it for
// its own host, and hlctl for hosts that have no agent yet.
package hardware

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// namedSettings matches the Proxmox settings that have their own field in Hardware, or that the driver sets
// itself. All other settings go into Hardware.Options.
var namedSettings = regexp.MustCompile(`^(name|description|cores|sockets|vcpus|memory|(scsi|virtio|sata|ide|efidisk|unused|net|ipconfig|hostpci|usb)\d+|` +
	`nameserver|bios|machine|hookscript|startup|tags|onboot|sshkeys|ciuser|cicustom|cipassword|citype|ciupgrade|smbios1|vmgenid|agent|boot|bootdisk|` +
	`scsihw|serial0|template|lock|parent|snaptime|meta|digest|vmstate|runningcpu|runningmachine)$`)

// Of returns the VM's hardware with its pending changes applied. It includes the static
// addresses from the cloud-init settings, but not the DNS settings.
func Of(vmid int32, c *parse.Config) *homelabv1.Hardware {
	next := c.AtNextStart()
	keys := next.Main.Keys
	hw := &homelabv1.Hardware{
		Name: next.Name(), Cpus: next.CPUs(), MemoryBytes: next.MemoryBytes(), Firmware: homelabv1.Firmware_FIRMWARE_SEABIOS,
		Machine: keys["machine"], Hookscript: keys["hookscript"], Tags: next.Tags(), Onboot: next.OnBoot(),
		Pci: numberedValues(keys, "hostpci"), Usb: numberedValues(keys, "usb"), Startup: parseStartup(keys["startup"]),
		Options: map[string]string{}, AgentOptions: parse.Options(keys["agent"], "enabled"),
	}
	delete(hw.AgentOptions, "enabled")
	for _, name := range []string{parse.FreezeOption, "freeze-fs"} { // qemu-server 9.1.6 has added the second name
		if value, isSet := hw.AgentOptions[name]; isSet {
			hw.Options[parse.FreezeOption] = value
			delete(hw.AgentOptions, name)
		}
	}
	if keys["bios"] == "ovmf" {
		hw.Firmware = homelabv1.Firmware_FIRMWARE_OVMF
	}

	for _, d := range next.Main.Drives() {
		if !IsOwnDisk(vmid, d) || strings.HasPrefix(d.Slot, "efidisk") || strings.HasPrefix(d.Slot, "tpmstate") {
			continue
		}

		options := parse.Options(keys[d.Slot], "file")
		excluded := parse.SameValue("backup", options["backup"], "0")
		for _, own := range []string{"file", "size", "format", "backup"} { // a migration adds the format
			delete(options, own)
		}

		disk := &homelabv1.Disk{Slot: d.Slot, Storage: parse.Storage(d.Volid), SizeBytes: d.SizeBytes, Options: options, Backup: homelabv1.Backup_BACKUP_INCLUDE}
		if excluded {
			disk.Backup = homelabv1.Backup_BACKUP_EXCLUDE
		}
		if d.Slot == diskslot.System {
			hw.SystemDisk = disk
			hw.ExcludeFromBackup = excluded
		} else {
			hw.DataDisks = append(hw.DataDisks, disk)
		}
	}

	for _, n := range next.NICs() {
		one := parseNIC(n, keys["net"+strconv.Itoa(n.Index)])
		fillAddresses(one, parse.Options(keys["ipconfig"+strconv.Itoa(n.Index)], "ip"))
		hw.Nics = append(hw.Nics, one)
	}

	for key, value := range keys {
		if !namedSettings.MatchString(key) {
			hw.Options[key] = value
		}
	}
	return hw
}

func parseNIC(n parse.NIC, value string) *homelabv1.Nic {
	options := parse.Options(value, "model")
	number := func(name string) int32 {
		v, _ := strconv.ParseInt(options[name], 10, 32) // Proxmox always writes a valid number here
		return int32(v)
	}
	out := &homelabv1.Nic{Bridge: n.Bridge, Mac: n.MAC, Vlan: number("tag"), Mtu: number("mtu")}
	for _, own := range []string{"model", n.Model, "macaddr", "bridge", "tag", "mtu"} {
		delete(options, own)
	}
	out.Options = options
	return out
}

// fillAddresses fills in an interface's static addresses. It skips keywords such as dhcp and auto.
func fillAddresses(n *homelabv1.Nic, ipconfig map[string]string) {
	if strings.Contains(ipconfig["ip"], "/") {
		n.Address = ipconfig["ip"]
		n.Gateway = ipconfig["gw"]
	}
	if strings.Contains(ipconfig["ip6"], "/") {
		n.Address6 = ipconfig["ip6"]
		n.Gateway6 = ipconfig["gw6"]
	}
}

// numberedValues returns the values of the numbered keys with the given prefix, in numeric order.
func numberedValues(keys map[string]string, prefix string) []string {
	var numbers []int
	for key := range keys {
		if rest, ok := strings.CutPrefix(key, prefix); ok {
			if n, err := strconv.Atoi(rest); err == nil {
				numbers = append(numbers, n)
			}
		}
	}
	slices.Sort(numbers)
	var all []string
	for _, n := range numbers {
		all = append(all, strings.TrimPrefix(keys[prefix+strconv.Itoa(n)], "host="))
	}
	return all
}

func parseStartup(value string) *homelabv1.Startup {
	if value == "" {
		return nil
	}
	o := parse.Options(value, "order")
	number := func(name string) int32 {
		v, _ := strconv.ParseInt(o[name], 10, 32) // Proxmox always writes a valid number here
		return int32(v)
	}
	_, ordered := o["order"]
	return &homelabv1.Startup{Order: number("order"), Ordered: ordered, UpSeconds: number("up"), DownSeconds: number("down")}
}

// IsOwnDisk reports whether a drive is one of the VM's own disks. Another VMID's volume counts only
// if it is the system disk.
func IsOwnDisk(vmid int32, d parse.Drive) bool {
	return d.IsDisk() && (d.Slot == diskslot.System || !parse.IsForeign(d.Volid, vmid))
}
