package hardware

import (
	"regexp"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/redact"
)

// expressed matches the lines of a VM's configuration that a field of Hardware holds completely, that
// only Proxmox's bookkeeping needs, or that every new guest gets anyway.
var expressed = regexp.MustCompile(`^((name|cores|bios|machine|hookscript|startup|tags|onboot|(hostpci|usb)\d+): .*|` +
	`memory: (current=)?\d+|sockets: 1|net\d+: virtio=.*|ipconfig\d+: ((ip|gw)6?=[0-9A-Fa-f:./]+,?|ip=dhcp,?)*|` +
	`(description|vmgenid|meta|digest|lock|parent|template): (?s:.*)|smbios1: uuid=[^,]*|` +
	`scsihw: virtio-scsi-single|serial0: socket|agent: (enabled=)?1|boot: order=scsi0|cicustom: user=[^,]*/hl-.*|` +
	`efidisk0: [^,]*,efitype=4m,pre-enrolled-keys=0,size=\w+)$`)

// OtherSettings returns each line of the configuration that hw does not express, sorted.
func OtherSettings(c *parse.Config, hw *homelabv1.Hardware) []string {
	next := c.AtNextStart().Main
	covered := map[string]bool{}
	for _, d := range next.Drives() {
		isData := slices.ContainsFunc(hw.GetDataDisks(), func(data *homelabv1.Disk) bool { return data.GetSlot() == d.Slot })
		isDisk := isData || d.Slot == hw.GetSystemDisk().GetSlot()
		covered[d.Slot] = isDisk || d.IsCloudInit() || d.IsCopiedCloudInit()
	}

	var lines []string
	for key, value := range next.Keys {
		if _, isOption := hw.GetOptions()[key]; isOption || covered[key] || expressed.MatchString(key+": "+value) {
			continue
		}
		if key == "sshkeys" { // long, and encoded
			value = "…"
		}
		lines = append(lines, key+": "+redact.Value(key, value))
	}
	slices.Sort(lines)
	return lines
}
