package system

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
)

// Announcement says for which addresses a guest answers ARP while its process runs.
type Announcement struct {
	PID  int
	MACs map[netip.Addr]string
}

// AnnouncementFile holds the Announcement of the guest that ran last in a VM.
func AnnouncementFile(labDir, host string, vmid int) string {
	return filepath.Join(labDir, "hosts", host, "arp", strconv.Itoa(vmid)+".json")
}

// publishAddresses publishes the addresses of the interfaces that lead to a network.
func (o *OS) publishAddresses(ifaces []iface) error {
	if o.m.LabDir == "" || o.m.OwnHost {
		return nil
	}

	a := Announcement{PID: os.Getpid(), MACs: map[netip.Addr]string{}}
	for _, i := range ifaces {
		for _, p := range i.addrs {
			if i.net.Contains(p.Addr()) {
				a.MACs[p.Addr()] = i.mac
			}
		}
	}

	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	file := AnnouncementFile(o.m.LabDir, o.m.Host, o.m.VMID)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}
