package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/guest/system"
)

// Network faults belong to the guest's link and not to its VM. They last until they are switched off, even if the VM is
// restarted or recreated.

// k3sPorts are the ports of the Kubernetes API and of etcd's clients.
var k3sPorts = []int{6443, 2379}

func (l *Lab) faultSSHRefuse(target string, off bool) error {
	return l.faultWire(target, off, system.WireRefuse, l.SSHPort)
}

func (l *Lab) faultSSHFilter(target string, off bool) error {
	return l.faultWire(target, off, system.WireDrop, l.SSHPort)
}

func (l *Lab) faultK3sUnreachable(target string, off bool) error {
	return l.faultWire(target, off, system.WireDrop, k3sPorts...)
}

func (l *Lab) faultWire(target string, off bool, mode string, ports ...int) error {
	if off {
		mode = system.WireOpen
	}
	return l.setWire(target, mode, ports...)
}

// faultLease gives the first interface of a guest another lease.
func (l *Lab) faultLease(target string, values []string) error {
	host, vmid, err := l.findGuest(target)
	if err != nil {
		return err
	}
	if len(values) != 1 {
		return fmt.Errorf("takes the new ADDRESS, got %q", values)
	}
	address, err := netip.ParseAddr(values[0])
	if err != nil {
		return err
	}

	data, err := os.ReadFile(filepath.Join(l.confDir(host), fmt.Sprintf("%d.conf", vmid)))
	if err != nil {
		return err
	}
	m := macOfNet0.FindSubmatch(data)
	if m == nil {
		return fmt.Errorf("VM %d on %s has no interface", vmid, host)
	}
	return system.SetLease(l.Dir, string(m[1]), address)
}

var macOfNet0 = regexp.MustCompile(`(?m)^net0: [a-z0-9]+=([0-9A-Fa-f:]{17})`)

// setWire sets the mode of a guest's ports. If the guest runs and listens on them, setWire waits for the change.
func (l *Lab) setWire(target, mode string, ports ...int) error {
	host, vmid, err := l.findGuest(target)
	if err != nil {
		return err
	}
	address, err := l.addressOf(host, vmid)
	if err != nil {
		return err
	}

	file := system.WireFile(l.Dir, host, target)
	modes, err := system.ReadWire(file)
	if err != nil {
		return err
	}
	if modes == nil {
		modes = map[int]string{}
	}

	affected := map[int]bool{}
	for _, port := range ports {
		was := probePortMode(address, port)
		if mode == system.WireOpen {
			affected[port] = modes[port] != system.WireOpen
			delete(modes, port)
		} else {
			affected[port] = was == system.WireOpen
			modes[port] = mode
		}
	}
	if err := writeWire(file, modes); err != nil {
		return err
	}

	m, err := l.runningGuest(target)
	if err != nil || m.os == 0 || isSuspended(m.os) {
		return nil //nolint:nilerr // a guest that does not run obeys when it does
	}
	for _, port := range ports {
		if !affected[port] {
			continue
		}
		err := await(5*time.Second, fmt.Sprintf("port %d of %s to change", port, target), func() bool { return probePortMode(address, port) == mode })
		if err != nil && mode != system.WireOpen {
			return err
		}
	}
	return nil
}

func writeWire(file string, modes map[int]string) error {
	if len(modes) == 0 {
		return os.RemoveAll(file)
	}
	return writeJSON(file, modes)
}

// reachTimeout is the timeout for a connection on loopback.
const reachTimeout = 250 * time.Millisecond

// probePortMode tries a port of a guest and says which of the wire's modes it is in.
func probePortMode(address string, port int) string {
	c, err := net.DialTimeout("tcp", net.JoinHostPort(address, strconv.Itoa(port)), reachTimeout)
	switch {
	case err == nil:
		c.Close()
		return system.WireOpen
	case errors.Is(err, syscall.ECONNREFUSED):
		return system.WireRefuse
	}
	return system.WireDrop
}

var ipConfig = regexp.MustCompile(`(?m)^ipconfig0: .*\bip=([0-9.]+)`)

// addressOf returns the address in a VM's configuration.
func (l *Lab) addressOf(host string, vmid int) (string, error) {
	data, err := os.ReadFile(filepath.Join(l.confDir(host), fmt.Sprintf("%d.conf", vmid)))
	if err != nil {
		return "", err
	}
	m := ipConfig.FindSubmatch(data)
	if m == nil {
		return "", fmt.Errorf("VM %d on %s has no fixed address", vmid, host)
	}
	return string(m[1]), nil
}

// impostor is a machine that answers at a guest's SSH address, DIR/impostors/GUEST.json.
type impostor struct {
	Guest   string `json:"guest"`
	Address string `json:"address"`
	Port    int    `json:"port"`
}

func (l *Lab) impostorFile(guest string) string { return l.path("impostors", guest+".json") }

func (l *Lab) faultSSHWrong(target string, off bool) error {
	if off {
		if err := os.Remove(l.impostorFile(target)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if pid, ok := l.impostorProcess(target); ok {
			if err := killProcesses(pid); err != nil {
				return err
			}
		}
		return l.setWire(target, system.WireOpen, l.SSHPort)
	}

	host, vmid, err := l.findGuest(target)
	if err != nil {
		return err
	}
	address, err := l.addressOf(host, vmid)
	if err != nil {
		return err
	}
	if _, ok := l.impostorProcess(target); ok {
		return nil
	}
	if m, err := l.runningGuest(target); err == nil && isSuspended(m.os) {
		return errors.New("the guest hangs and holds its port; make it wrong first, then let it hang")
	}

	if err := l.setWire(target, system.WireRefuse, l.SSHPort); err != nil {
		return err
	}
	if err := writeJSON(l.impostorFile(target), impostor{Guest: target, Address: address, Port: l.SSHPort}); err != nil {
		return err
	}
	if err := l.startImpostor(target); err != nil {
		return err
	}
	return await(5*time.Second, "the other machine", func() bool { return probePortMode(address, l.SSHPort) == system.WireOpen })
}

func (l *Lab) startImpostor(guest string) error {
	return l.startDaemon("impostor-"+guest, "hl-lab", "impostor", "--dir", l.Dir, guest)
}

// startImpostors starts all configured impostors.
func (l *Lab) startImpostors() error {
	files, err := filepath.Glob(l.path("impostors", "*.json"))
	if err != nil {
		return err
	}

	for _, file := range files {
		var i impostor
		data, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(data, &i)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}

		if _, ok := l.impostorProcess(i.Guest); ok {
			continue
		}
		if err := l.startImpostor(i.Guest); err != nil {
			return err
		}
	}
	return nil
}
