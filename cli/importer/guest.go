package importer

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/text/redact"
	"github.com/homeiac/homelab/internal/xslices"
)

func (g *Guest) put(key string, value *yaml.Node) { setKey(g.entry, key, value) }

func (g *Guest) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(g.Notes, text) {
		g.Notes = append(g.Notes, text)
	}
}

// loginKeys are the keys of the Spec that replace Proxmox's cloud-init settings for the login.
var loginKeys = map[string]string{"ciuser": "user", "sshkeys": "sshKeys"}

// putSettings puts each setting of the VM under its key.
func (g *Guest) putSettings(s *site) {
	hw := g.VM.GetHardware()
	if name := g.VM.GetName(); name != g.Name {
		g.note("the VM's name in Proxmox is %q", name)
	}

	g.put("host", stringNode(g.VM.Host.GetName()))
	g.put("vmid", scalarNode(g.VM.GetVmid()))
	g.put("cpus", scalarNode(hw.GetCpus()))
	g.put("memory", stringNode(spec.FormatSize(hw.GetMemoryBytes())))
	g.putDisks(s)
	g.putNICs(s)
	g.writeSystem()

	if hw.GetFirmware() == homelabv1.Firmware_FIRMWARE_OVMF {
		g.put("firmware", stringNode(string(spec.FirmwareOVMF)))
	}
	for _, one := range []struct{ key, value string }{{"machine", hw.GetMachine()}, {"hookscript", hw.GetHookscript()}} {
		if one.value != "" {
			g.put(one.key, stringNode(one.value))
		}
	}
	for _, one := range []struct {
		key    string
		values []string
	}{{"pci", hw.GetPci()}, {"usb", hw.GetUsb()}, {"tags", hw.GetTags()}} {
		if len(one.values) > 0 {
			g.put(one.key, stringListNode(one.values))
		}
	}
	g.putStartup(hw.GetStartup())

	others := maps.Clone(hw.GetOptions())
	if pool := others[spec.PoolOption]; pool != "" {
		g.put("pool", stringNode(pool))
		delete(others, spec.PoolOption)
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		if strings.Contains(others[name], redact.Hidden) {
			g.note("skipped: options.%s contains a secret, which only an admin can import", name)
			delete(others, name)
		}
	}
	if o := optionsNode(others); o != nil {
		g.put("options", o)
	}

	g.put("onboot", scalarNode(hw.GetOnboot()))
	if hw.GetExcludeFromBackup() {
		g.put("backup", stringNode("exclude"))
	}
	for _, line := range g.VM.GetOtherSettings() {
		setting, _, _ := strings.Cut(line, ":")
		if valueOfKey(g.entry, loginKeys[setting]) == nil {
			g.note("not managed, and lost if the VM is recreated: %s", line)
		}
	}
	g.putLifecycle()
}

// putLifecycle writes the state, the policy and the role in the cluster, so that apply leaves the VM as it is.
func (g *Guest) putLifecycle() {
	if g.VM.GetPower() == homelabv1.Power_POWER_STOPPED {
		g.put("state", stringNode(string(spec.StateStopped)))
	}

	policy := g.VM.Policy
	if !g.VM.isNode {
		policy = spec.PolicyReport
	}
	if policy != "" {
		g.put("onUnhealthy", stringNode(string(policy)))
	}

	switch {
	case g.VM.Role != homelabv1.Role_ROLE_UNSPECIFIED:
		g.putRole(g.VM.Role, g.VM.Node)
	case g.VM.Node != "" && g.installation() == nil:
		g.note("node %s has this VM's address; if they are the same machine, add k3s: {role: server} or {role: agent}", g.VM.Node)
	}
}

func (g *Guest) putRole(role homelabv1.Role, node string) {
	k3sEntry := withFlowStyle(mappingNode())
	setKey(k3sEntry, "role", stringNode(human.Word(role, "ROLE_")))
	if node != "" && node != g.Name {
		setKey(k3sEntry, "name", stringNode(node))
	}
	g.put("k3s", k3sEntry)
}

// putDisks writes the system disk and the data disks. A Spec allows only SCSI slots.
func (g *Guest) putDisks(s *site) {
	hw := g.VM.GetHardware()
	system := diskslot.SystemDiskOf(hw)
	if system == nil {
		g.note("fill in disk: the VM's system disk is unknown")
		return
	}
	g.putSystemDisk(system)
	if usual := s.diskStorage(g.VM.Host); usual != "" && usual != system.GetStorage() {
		g.note("the system disk is on %s; if the guest is recreated, the new disk will be on %s", system.GetStorage(), usual)
	}

	data := xslices.Without(hw.GetDataDisks(), func(d *homelabv1.Disk) bool { return d == system })
	all := sequenceNode()
	for _, d := range data {
		if !diskslot.IsData(d.GetSlot()) || d.GetStorage() == "" || d.GetSizeBytes() == 0 {
			g.note("the disk at %s (%s) is not managed, because the Spec supports data disks only at scsi1 to scsi30", d.GetSlot(), describeDisk(d))
			continue
		}

		disk := withFlowStyle(mappingNode())
		setKey(disk, "slot", stringNode(d.GetSlot()))
		setKey(disk, "storage", stringNode(s.storageName(g.VM.Host, d.GetStorage())))
		setKey(disk, "size", stringNode(spec.FormatSize(specSize(d.GetSizeBytes()))))
		if o := optionsNode(d.GetOptions()); o != nil {
			setKey(disk, "options", o)
		}
		switch excluded := hw.GetExcludeFromBackup(); {
		case d.GetBackup() == homelabv1.Backup_BACKUP_EXCLUDE && !excluded:
			setKey(disk, "backup", stringNode(string(spec.BackupExclude)))
		case d.GetBackup() == homelabv1.Backup_BACKUP_INCLUDE && excluded:
			setKey(disk, "backup", stringNode(string(spec.BackupInclude)))
		}
		g.writeMount(disk, d.GetSlot())
		all.Content = append(all.Content, disk)
	}

	if len(all.Content) > 0 {
		g.put("dataDisks", all)
	}
}

func (g *Guest) putSystemDisk(d *homelabv1.Disk) {
	size := stringNode(spec.FormatSize(max(spec.MinDisk, specSize(d.GetSizeBytes()))))
	disk := withFlowStyle(mappingNode())
	setKey(disk, "size", size)
	if o := optionsNode(d.GetOptions()); o != nil {
		setKey(disk, "options", o)
	}

	if d.GetSlot() != diskslot.System {
		g.note("the system disk stays at %s; if the guest is recreated, the new disk will be at %s", d.GetSlot(), diskslot.System)
		if d.GetBackup() == homelabv1.Backup_BACKUP_EXCLUDE { // at scsi0, the guest's key backup says so
			setKey(disk, "backup", stringNode(string(spec.BackupExclude)))
		}
	}
	if len(disk.Content) == 2 {
		disk = size
	}
	g.put("disk", disk)
}

func describeDisk(d *homelabv1.Disk) string {
	text := human.Size(d.GetSizeBytes())
	if d.GetStorage() != "" {
		text += " on " + d.GetStorage()
	}
	if d.GetBackup() == homelabv1.Backup_BACKUP_EXCLUDE {
		text += ", backup=0"
	}
	return text
}

// specSize returns a size that a Spec accepts: unchanged if it is whole MiB, else rounded up to GiB as in Proxmox.
func specSize(bytes int64) int64 {
	if bytes%spec.MiB == 0 {
		return bytes
	}
	return (bytes + spec.GiB - 1) / spec.GiB * spec.GiB
}

// dhcp is the ip of an interface without a static address. Without that key, the interface would take an address of its
// network's range, also of one that is filled in later.
const dhcp = "dhcp"

// putNICs writes the interfaces up to the first that cannot be managed, because those of the Spec count by position. A later interface
// without an address is such a one: homelab would wait for its address for ever.
func (g *Guest) putNICs(s *site) {
	all := sequenceNode()
	for i, nic := range g.VM.GetHardware().GetNics() {
		seg, isKnown := s.segmentOf(g.VM, nic)
		if nic.GetBridge() == "" {
			g.note("net%d has no bridge, so it and the interfaces after it are not managed", i)
			break
		}
		if !isKnown || (i > 0 && !g.VM.usesInterface(nic, seg)) {
			g.note("net%d has no known address, so it and the interfaces after it are not managed", i)
			break
		}
		if nic.GetMtu() == spec.BridgeMTU {
			g.note("net%d keeps mtu=1, the MTU of its bridge", i)
		}

		one := withFlowStyle(mappingNode())
		network := s.connect(g.VM, nic, seg).name
		g.network = cmp.Or(g.network, network)
		setKey(one, "network", stringNode(network))
		setKey(one, "ip", stringNode(cmp.Or(nic.GetAddress(), dhcp)))
		if nic.GetAddress6() != "" {
			g.note("net%d also has %s, but the Spec allows one address for each interface", i, nic.GetAddress6())
		}
		setKey(one, "mac", stringNode(nic.GetMac()))
		if o := optionsNode(nic.GetOptions()); o != nil {
			setKey(one, "options", o)
		}
		all.Content = append(all.Content, one)
	}

	if len(all.Content) == 0 {
		g.note("fill in networks: the VM has no interface on a bridge")
		return
	}
	g.put("networks", all)
}

// usesInterface reports whether an interface after the first has an address. homelab has configured all interfaces of its own VMs.
func (vm VM) usesInterface(nic *homelabv1.Nic, seg segment) bool {
	if _, hasAddress := vm.attachment(nic); hasAddress || vm.wasCreatedByHomelab() {
		return true
	}
	first := vm.GetHardware().GetNics()[0]
	isLikeFirst := nic.GetBridge() == first.GetBridge() && nic.GetVlan() == first.GetVlan()
	return !fact.IsYes(vm.K3s.GetLooked()) && !isLikeFirst && vm.hasAddressIn(seg.subnet)
}

func (g *Guest) putStartup(s *homelabv1.Startup) {
	place := withFlowStyle(mappingNode())
	if s.GetOrdered() || s.GetOrder() != 0 {
		setKey(place, "order", scalarNode(s.GetOrder()))
	}
	if s.GetUpSeconds() != 0 {
		setKey(place, "up", scalarNode(s.GetUpSeconds()))
	}
	if s.GetDownSeconds() != 0 {
		setKey(place, "down", scalarNode(s.GetDownSeconds()))
	}
	if len(place.Content) > 0 {
		g.put("startup", place)
	}
}

func stringListNode(values []string) *yaml.Node {
	all := withFlowStyle(sequenceNode())
	for _, v := range values {
		all.Content = append(all.Content, stringNode(v))
	}
	return all
}

// tpm matches the volume with a TPM's state. That volume belongs to one VM, so a recreated guest gets a new one.
var tpm = regexp.MustCompile(`^([^:,]+):[^,]+(?:,size=[^,]+)?`)

// optionsNode returns qm settings as a mapping, or nil if there are none.
func optionsNode(all map[string]string) *yaml.Node {
	if len(all) == 0 {
		return nil
	}
	node := withFlowStyle(mappingNode())
	for _, name := range slices.Sorted(maps.Keys(all)) {
		value := all[name]
		if name == "tpmstate0" {
			value = tpm.ReplaceAllString(value, "$1:1")
		}
		setKey(node, name, scalarNode(cmp.Or(value, "1")))
	}
	return node
}
