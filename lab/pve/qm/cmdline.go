package qm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// kvmArgs returns the command line of a VM's kvm, as the real config_to_command
// makes it for the hardware that the lab knows. Paths are the host's.
func (r *VMs) kvmArgs(vmid string, s section) ([]string, error) {
	name := cmp.Or(s["name"], "vm"+vmid)
	run := "/var/run/qemu-server/" + vmid
	args := []string{
		"/usr/bin/kvm", "-id", vmid, "-name", name + ",debug-threads=on", "-no-shutdown",
		"-chardev", "socket,id=qmp,path=" + run + ".qmp,server=on,wait=off", "-mon", "chardev=qmp,mode=control",
		"-chardev", "socket,id=qmp-event,path=/var/run/qmeventd.sock,reconnect-ms=5000", "-mon", "chardev=qmp-event,mode=control",
		"-pidfile", node.PIDFileArg(vmid), "-daemonize",
	}
	if s["smbios1"] != "" {
		args = append(args, "-smbios", "type=1,"+s["smbios1"])
	}
	if s["bios"] == "ovmf" {
		args = append(args, "-drive", "if=pflash,unit=0,format=raw,readonly=on,file=/usr/share/pve-edk2-firmware//OVMF_CODE.fd")
	}

	cores := schema.IntOr(s["cores"], 1) * schema.IntOr(s["sockets"], 1)
	args = append(args,
		"-smp", fmt.Sprintf("%d,sockets=%d,cores=%d,maxcpus=%d", cores, schema.IntOr(s["sockets"], 1), schema.IntOr(s["cores"], 1), cores),
		"-nodefaults", "-boot", "menu=on,strict=on,reboot-timeout=1000,splash=/usr/share/qemu-server/bootsplash.jpg",
		"-vnc", "unix:"+run+".vnc,password=on", "-cpu", cpuArg(s), "-m", strconv.FormatInt(memoryMiB(s), 10))

	drives, throttles, err := r.driveArgs(s)
	if err != nil {
		return nil, err
	}
	q35 := strings.Contains(s["machine"], "q35")
	args = append(args, throttles...)
	if q35 {
		args = append(args, "-global", "ICH9-LPC.disable_s3=1", "-global", "ICH9-LPC.disable_s4=1",
			"-readconfig", "/usr/share/qemu-server/pve-q35-4.0.cfg")
	} else {
		args = append(args, "-global", "PIIX4_PM.disable_s3=1", "-global", "PIIX4_PM.disable_s4=1",
			"-device", "pci-bridge,id=pci.1,chassis_nr=1,bus=pci.0,addr=0x1e", "-device", "pci-bridge,id=pci.2,chassis_nr=2,bus=pci.0,addr=0x1f")
	}
	if s["vmgenid"] != "" {
		args = append(args, "-device", "vmgenid,guid="+s["vmgenid"])
	}
	if !q35 {
		args = append(args, "-device", "piix3-usb-uhci,id=uhci,bus=pci.0,addr=0x1.0x2", "-device", "usb-tablet,id=tablet,bus=uhci.0,port=1")
	}

	args = append(args, r.deviceArgs(vmid, s)...)
	args = append(args, drives...)
	args = append(args, r.netArgs(vmid, s)...)
	machine := "pc+pve1"
	if m := s["machine"]; m != "" {
		machine = m + "+pve1"
	}
	args = append(args, "-machine", "type="+machine)
	return append(args, strings.Fields(s["args"])...), nil
}

// memoryMiB returns a VM's memory; 512 when it names none.
func memoryMiB(s section) int64 {
	got, _ := schema.ParseList("memory", "memory", s["memory"])
	return schema.IntOr(got["current"], 512)
}

func cpuArg(s section) string {
	model, _, _ := strings.Cut(s["cpu"], ",")
	model = strings.TrimPrefix(model, "cputype=")
	switch model {
	case "host":
		return "host,+kvm_pv_eoi,+kvm_pv_unhalt"
	case "":
		return "kvm64,enforce,+kvm_pv_eoi,+kvm_pv_unhalt,+lahf_lm,+sep"
	}
	return model + ",enforce,+kvm_pv_eoi,+kvm_pv_unhalt"
}

func (r *VMs) deviceArgs(vmid string, s section) (args []string) {
	run := "/var/run/qemu-server/" + vmid
	for i := range 4 {
		if s[fmt.Sprintf("serial%d", i)] == "socket" {
			args = append(args, "-chardev", fmt.Sprintf("socket,id=serial%d,path=%s.serial%d,server=on,wait=off", i, run, i),
				"-device", fmt.Sprintf("isa-serial,chardev=serial%d", i))
		}
	}

	for i := range 16 {
		if v := s[fmt.Sprintf("hostpci%d", i)]; v != "" {
			dev, _, _ := strings.Cut(v, ",")
			args = append(args, "-device", fmt.Sprintf("vfio-pci,host=%s,id=hostpci%d", strings.TrimPrefix(dev, "host="), i))
		}
	}
	for i := range 14 {
		if v := s[fmt.Sprintf("usb%d", i)]; v != "" {
			dev, _, _ := strings.Cut(strings.TrimPrefix(v, "host="), ",")
			vendor, product, _ := strings.Cut(dev, ":")
			args = append(args, "-device", fmt.Sprintf("usb-host,vendorid=0x%s,productid=0x%s,id=usb%d", vendor, product, i))
		}
	}

	if !strings.HasPrefix(s["vga"], "serial") {
		args = append(args, "-device", "VGA,id=vga,bus=pci.0,addr=0x2")
	}
	if agentEnabled(s) {
		args = append(args, "-chardev", "socket,path="+run+".qga,server=on,wait=off,id=qga0",
			"-device", "virtio-serial,id=qga0,bus=pci.0,addr=0x8", "-device", "virtserialport,chardev=qga0,name=org.qemu.guest_agent.0")
	}
	if s["balloon"] != "0" {
		args = append(args, "-device", "virtio-balloon-pci,id=balloon0,bus=pci.0,addr=0x3,free-page-reporting=on")
	}
	return args
}

func agentEnabled(s section) bool {
	got, _ := schema.ParseList("agent", "agent", s["agent"])
	on, _ := schema.ParseBool(got["enabled"])
	return on
}

// driveArgs returns the -blockdev and -device of each drive, and the throttle
// groups that come before.
func (r *VMs) driveArgs(s section) (args, throttles []string, err error) {
	boot := bootIndexes(s)
	scsi := false
	for _, d := range s.drives() {
		kind := "hd"
		if d.isCDROM() {
			kind = "cd"
		}
		if d.file == "none" || d.file == "cdrom" {
			args = append(args, "-device", fmt.Sprintf("ide-cd,id=%s", d.key))
			continue
		}

		blockdev, err := r.blockdevOf(d)
		if err != nil {
			return nil, nil, err
		}
		throttles = append(throttles, "-object",
			fmt.Sprintf(`{"id":"throttle-drive-%s","limits":{},"qom-type":"throttle-group"}`, d.key))
		args = append(args, "-blockdev", blockdev)

		var device string
		switch {
		case strings.HasPrefix(d.key, "scsi"):
			if !scsi {
				args = append(args, "-device", "virtio-scsi-pci,id=scsihw0,bus=pci.0,addr=0x5")
				scsi = true
			}
			device = fmt.Sprintf("scsi-%s,bus=scsihw0.0,channel=0,scsi-id=0,lun=%s,drive=drive-%s,id=%s,device_id=drive-%s", kind, strings.TrimPrefix(d.key, "scsi"), d.key, d.key, d.key)
		case d.isCDROM() && strings.HasPrefix(d.key, "ide"):
			device = fmt.Sprintf("ide-cd,bus=ide.1,unit=0,drive=drive-%s,id=%s", d.key, d.key)
		case strings.HasPrefix(d.key, "virtio"):
			device = fmt.Sprintf("virtio-blk-pci,drive=drive-%s,id=%s", d.key, d.key)
		case d.key == "efidisk0" || d.key == "tpmstate0":
			continue
		default:
			device = fmt.Sprintf("ide-%s,drive=drive-%s,id=%s", kind, d.key, d.key)
		}

		if i, ok := boot[d.key]; ok {
			device += ",bootindex=" + strconv.Itoa(i)
		}
		if !d.isCDROM() {
			device += ",write-cache=on"
		}
		args = append(args, "-device", device)
	}
	return args, throttles, nil
}

// blockdevJSON returns the JSON that PVE 9 gives QEMU for a drive.
func blockdevJSON(d drive, format, driver, file string) string {
	ro := d.isCDROM()
	node := fmt.Sprintf("%08x%023x", crc32.ChecksumIEEE([]byte(d.file)), crc32.ChecksumIEEE([]byte(d.key)))
	cache := map[string]any{"direct": !ro, "no-flush": false}

	data, _ := json.Marshal(map[string]any{
		"driver": "throttle", "node-name": "drive-" + d.key, "read-only": ro, "throttle-group": "throttle-drive-" + d.key,
		"file": map[string]any{
			"driver": format, "cache": cache, "node-name": "f" + node, "read-only": ro,
			"file": map[string]any{
				"aio": "io_uring", "cache": cache, "driver": driver, "filename": file, "node-name": "e" + node, "read-only": ro,
			},
		},
	})
	return string(data)
}

// bootIndexes returns the places in the boot order, from 100 on.
func bootIndexes(s section) map[string]int {
	places := map[string]int{}
	order, _ := strings.CutPrefix(s["boot"], "order=")
	for i, dev := range strings.FieldsFunc(order, schema.IsListSeparator) {
		places[dev] = 100 + i
	}
	return places
}
