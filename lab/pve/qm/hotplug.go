package qm

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// The order of decisions here is that of vmconfig_hotplug_pending in PVE::QemuServer.

// immediate are settings that a running VM takes at once, whatever its hotplug setting is.
var immediate = strings.Fields("lock name onboot shares startup description protection vmstatestorage hookscript tags migrate_downtime migrate_speed cpuunits cpulimit")

// coldDriveOptions are options of a disk that QEMU reads only when it starts.
var coldDriveOptions = strings.Fields("aio discard iothread queues product cache ssd vendor ro")

// hotplug applies what a running VM can take; the rest stays pending. A change that
// fails is an error, and stays pending too. It looks only at what the call p is about.
func (r *VMs) hotplug(vmid string, c *conf, p schema.Params) error {
	faults := map[string]string{}
	for _, opt := range slices.Sorted(maps.Keys(c.deleting)) {
		if !slices.Contains(schema.SplitList(p["delete"]), opt) {
			continue
		}
		done, err := r.hotDelete(vmid, c, opt)
		if err != nil {
			faults[opt] = fmt.Sprintf("hotplug problem - %v\n", err)
		}
		if done && err == nil {
			old := c.main[opt]
			r.applyDelete(vmid, c, opt, c.deleting[opt])
			delete(c.deleting, opt)
			c.noteCloudInit(opt, old, "")
		}
	}

	for _, opt := range slices.Sorted(maps.Keys(c.pending)) {
		if _, named := p[opt]; !named {
			continue
		}
		value := c.pending[opt]
		done, err := r.hotSet(vmid, c, opt, value)
		if err != nil {
			faults[opt] = fmt.Sprintf("hotplug problem - %v\n", err)
		}
		if done && err == nil {
			old := c.main[opt]
			delete(c.pending, opt)
			r.applyValue(vmid, c, opt, value)
			c.noteCloudInit(opt, old, value)
		}
	}

	if c.hotFeature("cloudinit") && len(c.cloudinit) > 0 {
		if err := r.makeISO(vmid, c); err != nil {
			return err
		}
	}
	if err := r.storeConfig(vmid, c); err != nil {
		return err
	}
	if len(faults) > 0 {
		return &fail.BadParams{Code: 255, Faults: faults}
	}
	return nil
}

// hotFeature reports whether a VM takes changes of a kind (network, disk, usb, cpu, memory,
// cloudinit) while it runs.
func (c *conf) hotFeature(kind string) bool {
	features := cmp.Or(c.main["hotplug"], "1")
	if features == "1" {
		features = "network,disk,usb"
	}
	return slices.Contains(schema.SplitList(features), kind)
}

// hotUSB reports whether USB devices can be plugged: QEMU and the guest must support it.
func (c *conf) hotUSB() bool {
	os := c.main["ostype"]
	return c.hotFeature("usb") && (os == "l26" || slices.Contains([]string{"win8", "win10", "win11"}, os))
}

func appliesImmediately(opt string) bool {
	return slices.Contains(immediate, opt) || slices.Contains(ciKeys, opt) || schema.BusOf(opt) == "ipconfig"
}

// needsRestart reports whether a value of the setting hotplug is about CPUs or memory: a
// running VM neither gets nor loses that feature.
func needsRestart(hotplug string) bool {
	return strings.Contains(hotplug, "cpu") || strings.Contains(hotplug, "memory")
}

// hotDelete removes a setting from a running VM. done is false for what has to wait for
// the next start.
func (r *VMs) hotDelete(vmid string, c *conf, opt string) (done bool, err error) {
	switch bus := schema.BusOf(opt); {
	case appliesImmediately(opt):
		return true, nil
	case opt == "hotplug":
		return !needsRestart(c.main[opt]), nil
	case opt == "balloon":
		return c.main[opt] != "0", nil // 0 means no balloon device, and that cannot be plugged
	case opt == "tablet":
		return c.hotFeature("usb"), nil
	case opt == "vcpus" && c.hotFeature("cpu"), opt == "memory" && c.hotFeature("memory"):
		return false, fail.NotSimulated("hotplug of %s", opt)
	case bus == "usb" && c.hotUSB():
		return true, r.sendDeviceCommand(vmid, "device_del", map[string]any{"id": opt})
	case bus == "net" && c.hotFeature("network"):
		return true, r.unplugNIC(vmid, opt)
	case (bus == "scsi" || bus == "virtio") && schema.IsDrive(opt) && c.hotFeature("disk"):
		return true, r.unplugDrive(vmid, c, opt)
	}
	return false, nil
}

// hotSet gives a running VM a setting. done is false for what has to wait for the next start.
func (r *VMs) hotSet(vmid string, c *conf, opt, value string) (done bool, err error) {
	switch bus := schema.BusOf(opt); {
	case appliesImmediately(opt):
		return true, nil
	case opt == "hotplug":
		return !needsRestart(c.main[opt]) && !needsRestart(value), nil
	case opt == "balloon":
		return (c.main[opt] == "0") == (value == "0"), nil
	case opt == "tablet":
		return c.hotFeature("usb"), nil
	case opt == "vcpus" && c.hotFeature("cpu"), opt == "memory" && c.hotFeature("memory"):
		return false, fail.NotSimulated("hotplug of %s", opt)
	case opt == "agent":
		return sameAgent(c.main[opt], value), nil
	case bus == "usb" && c.hotUSB():
		return true, r.sendDeviceCommand(vmid, "device_add", map[string]any{"driver": "usb-host", "id": opt})
	case bus == "net":
		return r.hotSetNIC(vmid, c, opt, value)
	case schema.IsDrive(opt):
		return r.hotSetDrive(vmid, c, opt, value)
	}
	return false, nil
}

// sameAgent reports whether two values of agent differ only in options that do not affect QEMU.
func sameAgent(old, now string) bool {
	a, _ := schema.ParseList("agent", "agent", old)
	b, _ := schema.ParseList("agent", "agent", now)
	delete(a, "fstrim_cloned_disks")
	delete(b, "fstrim_cloned_disks")
	return old != "" && maps.Equal(a, b)
}

// hotSetNIC adds a NIC, or changes one. Another bridge or VLAN needs no other device in
// the guest: the tap moves.
func (r *VMs) hotSetNIC(vmid string, c *conf, opt, value string) (bool, error) {
	now := nics(section{opt: value})[0]
	bridge := now.opts["bridge"]
	if why := r.WhyCannotPlug(bridge, now.opts["tag"], now.opts["trunks"]); why != "" && c.hotFeature("network") {
		return false, errors.New(why)
	}

	if c.main[opt] != "" {
		old := parseNIC(c.main[opt])
		other := slices.ContainsFunc([]string{"model", "macaddr", "queues", "mtu"}, func(k string) bool { return old[k] != now.opts[k] })
		switch {
		case !other && old["bridge"] != "" && bridge != "":
			if !r.HasLink(bridge) {
				return false, fmt.Errorf("bridge '%s' does not exist", bridge)
			}
			return true, errors.Join(r.Unplug(tapName(vmid, now.index)), r.plugNIC(vmid, now))
		case !c.hotFeature("network"):
			return false, nil
		}
		if err := r.unplugNIC(vmid, opt); err != nil {
			return false, err
		}
	}

	if !c.hotFeature("network") {
		return false, nil
	}
	if bridge != "" && !r.HasLink(bridge) {
		return false, fmt.Errorf("VM %s qmp command 'netdev_add' failed - network script /usr/libexec/qemu-server/pve-bridge-hotplug failed with status 512", vmid)
	}
	if err := r.sendDeviceCommand(vmid, "netdev_add", map[string]any{"type": "tap", "id": opt}); err != nil {
		return false, err
	}
	return true, r.plugNIC(vmid, now)
}

func (r *VMs) unplugNIC(vmid, opt string) error {
	for _, command := range []string{"device_del", "netdev_del"} {
		if err := r.sendDeviceCommand(vmid, command, map[string]any{"id": opt}); err != nil {
			return err
		}
	}
	return r.Unplug("tap" + vmid + "i" + strings.TrimPrefix(opt, "net"))
}

// hotSetDrive adds a disk, changes its options, or puts another medium into a CD drive.
func (r *VMs) hotSetDrive(vmid string, c *conf, opt, value string) (bool, error) {
	now := parseDrive(opt, value)
	bus := schema.BusOf(opt)
	if bus == "efidisk" || bus == "tpmstate" {
		return false, nil
	}

	if c.main[opt] != "" {
		old := parseDrive(opt, c.main[opt])
		switch {
		case old.isCDROM() != now.isCDROM():
			return false, errors.New("unable to change media type")
		case now.isCDROM():
			medium := map[string]string{"id": opt}
			if v, err := r.ParseVolume(now.file); err == nil {
				medium["filename"] = v.Path()
			}
			return true, r.sendDeviceCommand(vmid, "blockdev-change-medium", medium)
		case old.file == now.file:
			return !slices.ContainsFunc(coldDriveOptions, func(k string) bool { return old.opts[k] != now.opts[k] }), nil
		case !c.hotFeature("disk"):
			return false, nil
		}
		if err := r.unplugDrive(vmid, c, opt); err != nil {
			return false, err
		}
	}

	if !c.hotFeature("disk") || bus == "ide" || bus == "sata" {
		return false, nil
	}
	if blockdev, err := r.blockdevOf(now); err == nil && !now.isCDROM() {
		if err := r.sendDeviceCommand(vmid, "blockdev-add", json.RawMessage(blockdev)); err != nil {
			return false, err
		}
	}
	return true, r.sendDeviceCommand(vmid, "device_add", map[string]any{"driver": "scsi-hd", "id": opt, "drive": "drive-" + opt})
}

func (r *VMs) unplugDrive(vmid string, c *conf, opt string) error {
	if _, boots := bootIndexes(c.main)[opt]; boots {
		return fmt.Errorf("can't unplug bootdisk '%s'", opt)
	}
	if bus := schema.BusOf(opt); bus == "ide" || bus == "sata" {
		return fmt.Errorf("can't unplug device '%s'", opt)
	}

	// The disk's own controller is a PCI device, which only the guest can release.
	if c.main["scsihw"] == "virtio-scsi-single" && schema.BusOf(opt) == "scsi" && r.qmpStatus(vmid) == "paused" {
		return fmt.Errorf("error on hot-unplugging device 'virtio%s' - still busy in guest?", opt)
	}
	return r.sendDeviceCommand(vmid, "device_del", map[string]any{"id": opt})
}
