package guest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/qmp"
	"github.com/homeiac/homelab/lab/guest/system"
)

// Exit codes of the child that is the guest OS.
const (
	exitOff    = 0
	exitReboot = 42
)

// vm is the machine around the guest.
type vm struct {
	serial  serialPort
	c       *command
	program string
	disk    *bootDisk // nil: no guest OS
	quit    context.CancelFunc
	monitor *qmp.Server

	power sync.Mutex // one change of power at a time

	mu          sync.Mutex
	status      string
	child       *child
	channel     net.Conn // to the guest agent
	agentClient net.Conn
}

// bootDisk is what the firmware finds.
type bootDisk struct {
	volume string // real path
}

// child is a running guest OS.
type child struct {
	proc         *os.Process
	control      net.Conn
	done         chan struct{}
	exitExpected bool // the exit was requested
}

// bootDisk returns the first volume in boot order that has the lab's guest OS.
func (v *vm) bootDisk() (*bootDisk, error) {
	var found *bootDisk
	drives := v.drives()
	slices.SortStableFunc(drives, func(a, b drive) int {
		return cmp.Or(cmp.Compare(a.boot, b.boot), strings.Compare(a.id, b.id))
	})

	for _, d := range drives {
		file := filepath.Join(v.c.root, d.file)
		if d.cdrom {
			continue
		}

		has, err := disk.HasGuest(file)
		if err != nil {
			return nil, fmt.Errorf("-drive file=%s: Could not open '%s': No such file or directory", d.file, d.file)
		}
		if has && found == nil {
			found = &bootDisk{volume: file}
		}
	}

	return found, nil
}

// labDir returns the lab's folder: ROOT is DIR/hosts/NAME/root, or the machine's own.
func (v *vm) labDir() (dir, host string) {
	hostDir := filepath.Dir(v.c.root)
	if own, err := os.Readlink(disk.OwnHost); err == nil && v.c.root == "/" {
		hostDir = own
	}
	return filepath.Dir(filepath.Dir(hostDir)), filepath.Base(hostDir)
}

// machine returns the hardware that the guest OS sees.
func (v *vm) machine() (system.Machine, error) {
	dir, host := v.labDir()
	s, err := system.ReadSettings(dir)
	if err != nil {
		return system.Machine{}, err
	}
	m := system.Machine{
		Host: host, LabDir: dir, OwnHost: v.c.root == "/", VMID: v.c.vmid, Name: v.c.name, UUID: v.c.uuid, CPUs: v.c.cpus, Memory: v.c.memory,
		Tree: disk.Tree(v.disk.volume), Image: disk.ImageName(v.disk.volume), Settings: s,
	}

	for _, d := range v.drives() {
		if file := filepath.Join(v.c.root, d.file); !d.cdrom && file != v.disk.volume && !strings.HasPrefix(d.id, "efidisk") && !strings.HasPrefix(d.id, "tpmstate") {
			m.Disks = append(m.Disks, v.dataDisk(d.id, d.file))
		}
	}
	slices.SortFunc(m.Disks, func(a, b system.DataDisk) int { return cmp.Or(len(a.ID)-len(b.ID), strings.Compare(a.ID, b.ID)) })

	for _, n := range v.c.nics {
		sn := system.NIC{MAC: n.mac, Bridge: v.bridgeOfNIC(n), MTU: n.mtu}
		if p, ok := s.Network(sn.Bridge); ok && v.bridgeUp(sn.Bridge) {
			sn.Net = p
		}
		m.NICs = append(m.NICs, sn)
	}

	m.CloudInitVolume = v.cloudInitVolume()
	if m.CloudInitVolume != "" && m.Image != disk.WithoutCloudInit {
		ci, err := disk.ReadCloudInit(m.CloudInitVolume)
		if err != nil && !errors.Is(err, disk.ErrNoCloudInit) {
			return m, err
		}
		if err == nil {
			m.CloudInit = &ci
		}
	}
	return m, nil
}

// bridgeOfNIC finds where a NIC is plugged in: the bridge that has its tap as a
// port, else the one that the VM's configuration names.
func (v *vm) bridgeOfNIC(n nic) string {
	ports, err := filepath.Glob(filepath.Join(v.c.root, "sys/class/net/*/brif", n.tap))
	if err == nil && len(ports) > 0 {
		return filepath.Base(filepath.Dir(filepath.Dir(ports[0])))
	}

	b, err := os.ReadFile(filepath.Join(v.c.root, "etc/pve/qemu-server", fmt.Sprintf("%d.conf", v.c.vmid)))
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, "[") {
			break
		}
		if rest, ok := strings.CutPrefix(line, n.id+":"); ok {
			return parseProps(strings.TrimSpace(rest))["bridge"]
		}
	}
	return ""
}

// bridgeUp reports whether a bridge forwards traffic.
func (v *vm) bridgeUp(name string) bool {
	if name == "" {
		return false
	}
	b, err := os.ReadFile(filepath.Join(v.c.root, "sys/class/net", name, "operstate"))
	if err != nil {
		return false
	}
	return strings.TrimSpace(string(b)) != "down"
}

// socketPair returns two connected ends, the second as a file for a child.
func socketPair() (net.Conn, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	f := os.NewFile(uintptr(fds[0]), "socket")
	defer f.Close()
	c, err := net.FileConn(f)
	other := os.NewFile(uintptr(fds[1]), "socket")
	if err != nil {
		other.Close()
		return nil, nil, err
	}
	return c, other, nil
}

// powerOn starts the guest OS.
func (v *vm) powerOn() error {
	if v.disk == nil {
		return nil
	}
	m, err := v.machine()
	if err != nil {
		return err
	}
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}

	control, cfile, err := socketPair()
	if err != nil {
		return err
	}
	defer cfile.Close()
	channel, afile, err := socketPair()
	if err != nil {
		control.Close()
		return err
	}
	defer afile.Close()

	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{v.program, guestOSArg, fmt.Sprint(v.c.vmid)}
	// A lab has more guests than the machine has cores, and they mostly wait. As TLS clients, they save Go's second key share, P-384.
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=300", "GODEBUG=tlsdemote256ecc=0"}
	cmd.Stdout, cmd.Stderr = &v.serial, os.Stderr
	cmd.WaitDelay = time.Second
	cmd.ExtraFiles = []*os.File{cfile, afile}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	ch := &child{control: control, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		// Pdeathsig is about the thread that starts the child: it must live as long
		// as the machine.
		runtime.LockOSThread()
		err := cmd.Start()
		if err == nil {
			ch.proc = cmd.Process
		}
		started <- err
		if err != nil {
			return
		}
		_ = cmd.Wait() // the exit code is looked at
		close(ch.done)
		v.handleGuestExit(ch, channel, cmd.ProcessState)
	}()
	if err := <-started; err != nil {
		control.Close()
		channel.Close()
		return err
	}

	v.mu.Lock()
	v.child = ch
	v.channel = channel
	v.mu.Unlock()
	go v.relayFromGuestAgent(channel)
	_, err = control.Write(append(text, '\n'))
	return err
}

// handleGuestExit is called when a guest OS has gone.
func (v *vm) handleGuestExit(ch *child, channel net.Conn, st *os.ProcessState) {
	ch.control.Close()
	channel.Close()
	v.forgetGuestOS(ch)

	v.mu.Lock()
	expected := ch.exitExpected
	v.mu.Unlock()
	if expected {
		return
	}

	switch {
	case st.ExitCode() == exitOff:
		// With -no-shutdown qmeventd would now send quit; it does it so fast that
		// the lab does it here.
		v.emitEvent("SHUTDOWN", map[string]any{"guest": true, "reason": "guest-shutdown"})
		v.setStatus("shutdown")
		v.quit()
	case st.ExitCode() == exitReboot:
		v.emitEvent("RESET", map[string]any{"guest": true, "reason": "guest-reset"})
		v.power.Lock()
		defer v.power.Unlock()
		if err := v.powerOn(); err != nil {
			fmt.Fprintln(os.Stderr, "kvm: guest reset:", err)
			v.setStatus("internal-error")
		}
	default:
		fmt.Fprintln(os.Stderr, "kvm: guest panicked:", st)
		v.emitEvent("GUEST_PANICKED", map[string]any{"action": "pause"})
		v.setStatus("guest-panicked")
	}
}

// powerOff kills the guest OS and waits until it has exited.
func (v *vm) powerOff() {
	v.power.Lock()
	defer v.power.Unlock()

	v.mu.Lock()
	ch := v.child
	if ch != nil {
		ch.exitExpected = true
	}
	v.mu.Unlock()
	if ch == nil {
		return
	}

	_ = ch.proc.Kill() // gone already is fine
	<-ch.done
	// Here too, not later: the next call that switches the VM on must find it off.
	v.forgetGuestOS(ch)
}

// forgetGuestOS drops a guest OS that has gone.
func (v *vm) forgetGuestOS(ch *child) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.child == ch {
		v.child = nil
		v.channel = nil
	}
}

func (v *vm) emitEvent(name string, data any) {
	if v.monitor != nil {
		v.monitor.SendEvent(name, data)
	}
}

func (v *vm) setStatus(s string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.status = s
}

func (v *vm) signal(sig syscall.Signal) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.child == nil {
		return nil
	}
	if err := v.child.proc.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Status implements qmp.VM.
func (v *vm) Status() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.status
}

// waitUntilSuspended waits until all threads of the guest have stopped. A thread on another core keeps running for a moment
// after the signal, and could still answer.
func (v *vm) waitUntilSuspended() {
	v.mu.Lock()
	ch := v.child
	v.mu.Unlock()
	if ch == nil {
		return
	}

	for range 500 {
		var info unix.Siginfo
		err := unix.Waitid(unix.P_PID, ch.proc.Pid, &info, unix.WSTOPPED|unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
		gone := err != nil && !errors.Is(err, unix.EINTR)
		if gone || info.Signo != 0 {
			return
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// Stop implements qmp.VM. It pauses the guest.
func (v *vm) Stop() error {
	if v.Status() != "running" {
		return nil
	}
	if err := v.signal(syscall.SIGSTOP); err != nil {
		return err
	}
	v.waitUntilSuspended()
	v.setStatus("paused")
	v.emitEvent("STOP", nil)
	return nil
}

// Cont implements qmp.VM. A machine that was started with -S boots now.
func (v *vm) Cont() error {
	v.power.Lock()
	defer v.power.Unlock()
	switch v.Status() {
	case "running":
		return nil
	case "guest-panicked", "internal-error":
		return errors.New("Resetting the Virtual Machine is required") //nolint:staticcheck // the real text
	}

	v.mu.Lock()
	fresh := v.child == nil
	v.mu.Unlock()
	if fresh {
		if err := v.powerOn(); err != nil {
			return err
		}
	}

	if err := v.signal(syscall.SIGCONT); err != nil {
		return err
	}
	v.setStatus("running")
	v.emitEvent("RESUME", nil)
	return nil
}

// Powerdown implements qmp.VM: the power button.
func (v *vm) Powerdown() {
	v.emitEvent("POWERDOWN", nil)
	v.send(message{Do: "powerdown"})
}

// Reset implements qmp.VM: power off and on. A machine that does not run (paused, an
// I/O error, panicked) is not started by it: QEMU's source leaves it in prelaunch,
// from where cont starts it.
func (v *vm) Reset() error {
	runs := v.Status() == "running"
	v.powerOff()
	v.power.Lock()
	defer v.power.Unlock()
	v.emitEvent("RESET", map[string]any{"guest": false, "reason": "host-qmp-system-reset"})
	if !runs {
		v.setStatus("prelaunch")
		return nil
	}
	if err := v.powerOn(); err != nil {
		return err
	}
	return nil
}

// Quit implements qmp.VM.
func (v *vm) Quit() {
	v.emitEvent("SHUTDOWN", map[string]any{"guest": false, "reason": "host-qmp-quit"})
	v.quit()
}
