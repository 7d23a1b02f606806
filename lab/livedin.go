package lab

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/homeiac/homelab/lab/pve/node"
)

// What a lived-in lab has. The NAS and a stopped container have addresses within the range of the docs, and do not answer.
const (
	livedInVLAN       = 99
	containersPerHost = 8
	containerUse      = 128 << 20
	stoppedAddress    = 20
	nasAddress        = 21
	nasVMID           = 10000
)

// configureLivedIn makes host i one that has been in use for years: its memory differs from the others', its address is in a VLAN, it
// runs containers, and its backups go to a NAS.
func (l *Lab) configureLivedIn(i int, cfg *node.Config) {
	cfg.MemoryBytes = []int64{16 << 30, 32 << 30, 8 << 30}[(i-1)%3]
	cfg.Bridges[0].VLANAware = true
	cfg.Bridges[0].VLAN = livedInVLAN
	cfg.Storages = append(cfg.Storages, node.StorageConfig{
		Name: "nas", Type: "nfs", Path: "/mnt/pve/nas", Server: l.address(nasAddress), Content: []string{"backup", "iso"}, TotalBytes: 4 << 40, ForeignBytes: 1 << 40,
	})
	for n := range containersPerHost {
		cfg.Containers = append(cfg.Containers, node.Container{VMID: 10000 + 10*i + n, LimitBytes: 2 << 30, UsedBytes: containerUse})
	}
}

// writeLivedIn writes the configurations of a host's containers. The first host also has a stopped one, its own resolver,
// and the NAS. The first two have a router each. These VMs are appliances: no configuration has their addresses.
func (l *Lab) writeLivedIn(i int, cfg node.Config) error {
	var errs []error
	write := func(file, format string, args ...any) {
		errs = append(errs, writeFile(filepath.Join(l.hostRoot(cfg.Name), file), fmt.Appendf(nil, format, args...), 0o644))
	}

	const nic = "net0: name=eth0,bridge=vmbr0,ip=%s,tag=%d,type=veth\n"
	for _, ct := range cfg.Containers {
		write(fmt.Sprintf("etc/pve/lxc/%d.conf", ct.VMID), "hostname: app%d\nmemory: %d\n"+nic+"onboot: 1\n", ct.VMID, ct.LimitBytes>>20, "dhcp", livedInVLAN)
	}

	const (
		mac       = "BC:24:11:AA:00:%02X"
		appliance = "memory: 64\nname: %s\nnet0: virtio=" + mac + ",bridge=vmbr0,tag=%d\nonboot: 1\nstartup: order=%d\n"
	)
	write("proc/net/arp", "IP address HW type Flags HW address Mask Device\n%s 0x1 0x2 "+mac+" * vmbr0.%d\n", l.address(nasAddress), 0, livedInVLAN)
	if i <= 2 {
		write(fmt.Sprintf("etc/pve/qemu-server/%d.conf", nasVMID+i), appliance, fmt.Sprint("router", i), i, livedInVLAN, 1)
	}
	if i == 1 {
		write(fmt.Sprintf("etc/pve/qemu-server/%d.conf", nasVMID), appliance, "truenas", 0, livedInVLAN, 2)
		write("etc/pve/lxc/100.conf", "hostname: spare-dns\nmemory: 512\n"+nic, l.address(stoppedAddress)+"/24", livedInVLAN)
		write("etc/resolv.conf", "search home.example\nnameserver 127.0.0.1\n")
	}
	return errors.Join(errs...)
}
