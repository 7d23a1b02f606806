package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/lab/pve"
)

func (l *Lab) faultGuestStop(target string, values []string) error {
	if err := checkNoValue(values); err != nil {
		return err
	}
	return l.adminQM("stop", target)
}

// adminQM runs one command of qm on the VM of that name, as its administrator.
func (l *Lab) adminQM(verb, guest string) error {
	host, vmid, err := l.findGuest(guest)
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	if code := l.QM(context.Background(), host, []string{verb, fmt.Sprint(vmid)}, nil, &bytes.Buffer{}, &stderr); code != 0 {
		return fmt.Errorf("qm %s %d on %s: exit %d: %s", verb, vmid, host, code, strings.TrimSpace(stderr.String()))
	}
	return nil
}

func (l *Lab) faultGuestPause(target string, off bool) error {
	if off {
		return l.adminQM("resume", target)
	}
	return l.adminQM("suspend", target)
}

func (l *Lab) faultGuestConsole(target string, off bool) error {
	host, vmid, err := l.findGuest(target)
	if err != nil {
		return err
	}
	h, err := pve.Open(l.hostDir(host))
	if err != nil {
		return err
	}

	if off {
		return h.CloseConsoles(vmid)
	}
	_, err = h.OpenConsole(vmid)
	return err
}

// vmProcesses has the PIDs of a running VM.
type vmProcesses struct {
	kvm int
	os  int // 0 for a VM without the lab's guest OS
}

// runningGuest finds the processes of the VM of that name.
func (l *Lab) runningGuest(name string) (vmProcesses, error) {
	host, vmid, err := l.findGuest(name)
	if err != nil {
		return vmProcesses{}, err
	}
	h, err := pve.Open(l.hostDir(host))
	if err != nil {
		return vmProcesses{}, err
	}

	m := vmProcesses{kvm: h.RunningPID(strconv.Itoa(vmid))}
	if m.kvm == 0 {
		return m, fmt.Errorf("VM %d on %s does not run; hl-lab qm --dir %s %s start %d", vmid, host, l.Dir, host, vmid)
	}

	list, err := l.listProcesses(l.hostDir(host))
	if err != nil {
		return m, err
	}
	for _, p := range list {
		if parentOf(p.pid) == m.kvm && slices.Contains(p.argv, strconv.Itoa(vmid)) {
			m.os = p.pid
		}
	}
	return m, nil
}

// statFields returns the fields of /proc/PID/stat, starting with the third, which is the state.
func statFields(pid int) []string {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return nil
	}
	_, afterName, _ := bytes.CutLast(data, []byte(")"))
	return strings.Fields(string(afterName))
}

func parentOf(pid int) int {
	f := statFields(pid)
	if len(f) < 2 {
		return 0
	}
	n, _ := strconv.Atoi(f[1])
	return n
}

// isSuspended reports whether a process is stopped by SIGSTOP.
func isSuspended(pid int) bool {
	f := statFields(pid)
	return len(f) > 0 && f[0] == "T"
}

func signalAll(sig syscall.Signal, pids ...int) error {
	for _, pid := range pids {
		if pid == 0 {
			continue
		}
		if err := syscall.Kill(pid, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("signal %d to process %d: %w", sig, pid, err)
		}
	}
	return nil
}

// freezeProcesses suspends processes and fills their accept queues, so that new connections time out as to an unreachable machine.
func freezeProcesses(pids ...int) error {
	pids = slices.DeleteFunc(pids, func(p int) bool { return p == 0 })
	if err := signalAll(syscall.SIGSTOP, pids...); err != nil {
		return err
	}

	listening, err := listenAddresses(pids)
	if err != nil {
		return err
	}
	var filling errgroup.Group
	for _, address := range listening {
		if isVirtualIPSocket(address, listening) {
			continue // another server takes over the virtual IP, and would accept the connections
		}
		filling.Go(func() error {
			if err := fillQueue(address); err != nil {
				return fmt.Errorf("fill the accept queue of %s: %w", address, err)
			}
			return nil
		})
	}
	return filling.Wait()
}

// isVirtualIPSocket reports whether a socket is that of kube-vip: the k3s API at an address where nothing else listens.
func isVirtualIPSocket(socket netip.AddrPort, all []netip.AddrPort) bool {
	const apiPort = 6443
	return !slices.ContainsFunc(all, func(a netip.AddrPort) bool { return a.Addr() == socket.Addr() && a.Port() != apiPort })
}

func (l *Lab) faultGuestHang(target string, off bool) error {
	m, err := l.runningGuest(target)
	switch {
	case err != nil:
		return err
	case m.os == 0:
		return errors.New("nothing runs inside it that could hang")
	case off:
		return signalAll(syscall.SIGCONT, m.os)
	}
	return freezeProcesses(m.os)
}

func (l *Lab) faultKVMHang(target string, off bool) error {
	m, err := l.runningGuest(target)
	switch {
	case err != nil:
		return err
	case off:
		return signalAll(syscall.SIGCONT, m.os, m.kvm)
	}
	// Freeze kvm first, so that it does not notice the frozen guest OS.
	return freezeProcesses(m.kvm, m.os)
}

func (l *Lab) faultGuestCrash(target string, values []string) error {
	if err := checkNoValue(values); err != nil {
		return err
	}
	m, err := l.runningGuest(target)
	if err != nil {
		return err
	}
	if err := killProcesses(m.kvm); err != nil {
		return err
	}
	if m.os == 0 {
		return nil
	}
	return waitGone(5*time.Second, m.os) // the guest OS exits with its kvm process
}
