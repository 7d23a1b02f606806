package lab

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

// ARP implements the program usr/sbin/lab-arp of a host, which its agent runs in place of sending ARP probes. It prints the
// address and the MAC of each machine that answers on the bridge that argv names. The lab has no VLANs.
func ARP(argv []string, stdout, stderr io.Writer) int {
	if len(argv) != 2 {
		fmt.Fprintln(stderr, "usage: DIR/hosts/NAME/root/usr/sbin/lab-arp BRIDGE")
		return 2
	}

	var macs map[netip.Addr]string
	l, err := Open(filepath.Join(argv[0], "../../../../../.."))
	if err == nil {
		macs, err = l.neighbours(argv[1])
	}
	if err != nil {
		fmt.Fprintln(stderr, "lab-arp:", err)
		return 1
	}

	for _, a := range slices.SortedFunc(maps.Keys(macs), netip.Addr.Compare) {
		fmt.Fprintln(stdout, a, macs[a])
	}
	return 0
}

// neighbours returns the MACs of the machines that answer in the network behind a bridge.
func (l *Lab) neighbours(bridge string) (map[netip.Addr]string, error) {
	settings, err := system.ReadSettings(l.Dir)
	if err != nil {
		return nil, err
	}
	cut, err := system.ReadPartition(l.Dir)
	if err != nil {
		return nil, err
	}

	addresses := []string{l.address(254)} // the gateway
	for i := range l.Controllers {
		addresses = append(addresses, l.controllerAddress(i+1))
	}
	taken, _ := os.ReadDir(l.path("taken")) // missing without that fault
	for _, e := range taken {
		addresses = append(addresses, e.Name())
	}

	macs := map[netip.Addr]string{}
	for i, name := range l.HostNames() {
		if l.isOff(name) || cut[name] != nil {
			continue
		}
		addresses = append(addresses, l.hostAddress(i+1))
		if err := l.addGuests(macs, name); err != nil {
			return nil, err
		}
	}
	for _, text := range addresses {
		if a, err := netip.ParseAddr(text); err == nil {
			macs[a] = node.MAC(a).String()
		}
	}

	network, _ := settings.Network(bridge) // one that is not valid contains nothing
	maps.DeleteFunc(macs, func(a netip.Addr, _ string) bool { return !network.Contains(a) })
	return macs, nil
}

// addGuests adds the addresses of a host's guests that run, and are not paused.
func (l *Lab) addGuests(macs map[netip.Addr]string, host string) error {
	h, err := pve.Open(l.hostDir(host))
	if err != nil {
		return err
	}
	guests, err := guestsIn(l.confDir(host))
	for _, g := range guests {
		var a system.Announcement
		text, _ := os.ReadFile(system.AnnouncementFile(l.Dir, host, g.vmid)) // missing before its first boot
		kvm := h.RunningPID(strconv.Itoa(g.vmid))
		if json.Unmarshal(text, &a) == nil && kvm != 0 && parentOf(a.PID) == kvm && !isSuspended(a.PID) {
			maps.Copy(macs, a.MACs)
		}
	}
	return err
}

func (l *Lab) faultAddressTaken(target string, off bool) error {
	if a, err := netip.ParseAddr(target); err != nil || !a.Is4() {
		return fmt.Errorf("takes an IPv4 address, such as %s", l.address(20))
	}
	if !off {
		return writeFile(l.path("taken", target), nil, 0o644)
	}
	return os.RemoveAll(l.path("taken", target))
}
