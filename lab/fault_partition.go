package lab

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/homeiac/homelab/lab/guest/system"
)

// faultNetworkCut parts a host from the controllers and from all hosts that are not cut. The etcd members on each side
// still reach each other. The agent is a real program whose packets only root could filter, so it is frozen instead.
func (l *Lab) faultNetworkCut(target string, values []string) error {
	off, err := parseOff(values)
	if err = errors.Join(err, l.checkHostRunning(target, nil)); err != nil {
		return err
	}

	cut, err := system.ReadPartition(l.Dir)
	if err != nil {
		return err
	}
	delete(cut, target)
	if !off {
		if cut[target], err = l.guestAddresses(target); err != nil {
			return err
		}
	}
	if err := errors.Join(writeJSON(system.PartitionFile(l.Dir), cut), l.refreshMembers()); err != nil {
		return err
	}

	agent, _ := l.agentProcess(target)
	if off {
		return signalAll(syscall.SIGCONT, agent)
	}
	return freezeProcesses(agent)
}

// guestAddresses returns the fixed addresses of a host's VMs.
func (l *Lab) guestAddresses(host string) ([]string, error) {
	guests, err := guestsIn(l.confDir(host))
	addresses := []string{}
	for _, g := range guests {
		if address, err := l.addressOf(host, g.vmid); err == nil && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	return addresses, err
}

// faultPathMTU makes a host's bridges lose large packets. Only the simulated traffic between pods notices that.
func (l *Lab) faultPathMTU(target string, values []string) error {
	if _, err := l.hostIndex(target); err != nil {
		return err
	}
	file := system.PathMTUFile(l.Dir, target)
	value := strings.Join(values, " ")
	if value == "off" {
		return os.RemoveAll(file)
	}
	if _, err := strconv.ParseUint(value, 10, 16); err != nil {
		return fmt.Errorf("takes a number of bytes, such as 1400, or off; got %q", values)
	}
	return writeFile(file, []byte(value), 0o644)
}
