package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"syscall"
	"time"
)

// fault is one way of breaking the lab.
type fault struct {
	target      string // what TARGET is, for --help
	description string
	inject      func(l *Lab, target string, values []string) error
}

// defaultOnbootDelay is how long a host takes from power-on to the start of its guests.
const defaultOnbootDelay = time.Second

var faults = map[string]fault{
	"host-off":         {"HOST", "take the power away: nothing answers, nothing is reset", (*Lab).faultHostOff},
	"host-on":          {"HOST", "switch it on again [UPTIME [ONBOOT-DELAY]], 0s and 1s unless said; if it is on, it ages to UPTIME", (*Lab).faultHostOn},
	"network-cut":      {"HOST", "its guests run on, but only other hosts that are cut reach them; its agent is frozen (off: joined again)", (*Lab).faultNetworkCut},
	"agent-kill":       {"HOST", "kill -9 the agent; the host lives on", (*Lab).faultAgentKill},
	"agent-start":      {"HOST", "start the agent again", (*Lab).faultAgentStart},
	"controller-kill":  {"controller-N", "kill -9 a controller", (*Lab).faultControllerKill},
	"controller-start": {"controller-N", "start it again, or the one in the [FOLDER] of hlctl recover --no-ssh in its place", (*Lab).faultControllerStart},
	"guest-stop":       {"GUEST", "qm stop, as an administrator would", (*Lab).faultGuestStop},
	"guest-pause":      {"GUEST", "qm suspend, as an administrator would (off: qm resume)", switchable((*Lab).faultGuestPause)},
	"guest-console":    {"GUEST", "somebody has its console open on Proxmox's web page (off: closed)", switchable((*Lab).faultGuestConsole)},
	"guest-hang":       {"GUEST", "guest agent, SSH and k3s mute, QMP says running (off: it goes on)", switchable((*Lab).faultGuestHang)},
	"kvm-hang":         {"GUEST", "the kvm process hangs, its monitor too (off: it goes on)", switchable((*Lab).faultKVMHang)},
	"guest-crash":      {"GUEST", "kill -9 the kvm process", (*Lab).faultGuestCrash},
	"vzdump":           {"GUEST", "back its VM up to the storage local and into DIR/vzdump, as an administrator would; snippets are in no backup", (*Lab).faultVzdump},
	"backup-job":       {"HOST", "run its enabled backup jobs now, or once for each of [NIGHTS] nights, the last one [DAYS] ago", (*Lab).faultBackupJob},
	"qmrestore":        {"GUEST", "stop the VM with the VMID of that backup, and restore the backup over it; it stays stopped", (*Lab).faultQMRestore},
	"ssh-refuse":       {"GUEST", "its SSH port refuses, all else goes on (off: it listens again)", switchable((*Lab).faultSSHRefuse)},
	"ssh-filter":       {"GUEST", "connecting to its SSH port times out (off: it answers again)", switchable((*Lab).faultSSHFilter)},
	"ssh-wrong":        {"GUEST", "another machine answers there, and notes what it is told in DIR/impostors/GUEST.jsonl (off: gone)", switchable((*Lab).faultSSHWrong)},
	"k3s-silent":       {"GUEST", "its k3s API and etcd client port time out (off: they answer again)", switchable((*Lab).faultK3sUnreachable)},
	"etcd-full":        {"GUEST", "this server fills etcd with history, or with [data] in use, and NOSPACE is raised (off: emptied)", (*Lab).faultEtcdFull},
	"etcd-slow":        {"GUEST", "the metrics of its etcd say that each write takes [2s] or another DURATION; nothing is slowed down (off: 3ms)", (*Lab).faultEtcdSlow},
	"vip-silent":       {"GUEST", "in this guest's cluster, nothing answers at the virtual IP until its server boots (off: it answers)", switchable((*Lab).faultVIPUnreachable)},
	"node-cordon":      {"GUEST", "kubectl cordon, as a person would (off: kubectl uncordon)", switchable((*Lab).faultNodeCordon)},
	"dhcp-lease":       {"GUEST", "its DHCP server gives it another address from its next start on: ADDRESS", (*Lab).faultLease},
	"address-taken":    {"ADDRESS", "a machine that is not of the lab answers ARP there, and nothing else (off: it is gone)", switchable((*Lab).faultAddressTaken)},
	"new-router":       {"HOST", "its subnet shrinks to a /28 with the gateway .14, and its guests outside that subnet are unreachable (off: the /24 again)", (*Lab).faultNewRouter},
	"bridge-down":      {"HOST/BRIDGE", "the bridge goes down (off: up again)", (*Lab).faultBridgeDown},
	"path-mtu":         {"HOST", "between pods, its VMs lose packets of more than BYTES; with 0 all (off: none)", (*Lab).faultPathMTU},
	"storage-full":     {"HOST/STORAGE", "something else fills the storage; guests that are [writing] pause (off: it is emptied)", (*Lab).faultStorageFull},
	"storage-off":      {"HOST/STORAGE", "the storage is not there (off: it comes back as it was)", (*Lab).faultStorageOff},
	"storage-hang":     {"HOST/STORAGE", "its folder does not answer, like a NAS that is off (off: it answers)", (*Lab).faultStorageHang},
	"no-delete":        {"HOST/STORAGE", "the storage does not permit the deletion of archives (off: it does)", (*Lab).faultNoDelete},
	"metadata-full":    {"HOST/STORAGE", "its thin pool has free space, but creates no volume (off: extended)", (*Lab).faultMetadataFull},
	"pool-fault":       {"HOST/POOL", "that ZFS pool is [degraded], resilvering or suspended; VMs do not notice (off: healthy)", (*Lab).faultPool},
	"md-degraded":      {"HOST", "its array md0 lacks a disk, or is also [recovering] (off: complete)", (*Lab).faultMDDegraded},
	"disk-failing":     {"HOST", "it has a disk sdb that fails its health check (off: removed)", (*Lab).faultDiskFailing},
	"kernel-log":       {"HOST", "its kernel logs a fault: disk, oom or nic (off: its uptime grows by a day)", (*Lab).faultKernelLog},
	"cpu-hot":          {"HOST", "its idle CPU is at 95 °C; clock-skew lets the hour pass (off: 45 °C)", (*Lab).faultCPUHot},
	"usb-unplugged":    {"HOST/ID", "the USB device with that id, as 10c4:ea60, is gone (off: plugged in)", (*Lab).faultUSBUnplugged},
	"container-down":   {"HOST/VMID", "a container with onboot has that VMID, and has crashed (off: it runs)", (*Lab).faultContainerDown},
	"qm-hang": {"HOST", "qm, pvesm and pvesh hang, or only a restore that is [unpacking] or a backup that is writing (off: they go on)",
		(*Lab).faultQMHang},
	"qm-kill":          {"HOST", "the next qm disk move is killed when it has begun, [renamed] the volume or removed it from its VM; or the next restore: reserved, unpacking, unpacked (off: not)", (*Lab).faultQMKill},
	"qm-fail":          {"HOST", "what of qm changes a VM fails at once, or one [VERB] of it (off: it works again)", (*Lab).faultQMFail},
	"pve-cluster-down": {"HOST", "pmxcfs is gone: /etc/pve is empty (off: it is back)", (*Lab).faultPVEClusterDown},
	"corosync-down":    {"HOST", "corosync is gone: the host knows of no cluster, and lists all its VMs (off: it is back)", (*Lab).faultCorosyncDown},
	"other-cpu":        {"HOST", "its CPU is another: a guest with cpu host dies in a live migration (off: the same again)", (*Lab).faultOtherCPU},
	"clock-skew":       {"HOST", "its clock is off by DURATION, as 3s or -1h (off: right again)", (*Lab).faultClockSkew},
	"api-cert":         {"HOST", "the certificate of port 8006 is [expired], replaced or for an other-name (off: the first again)", (*Lab).faultAPICert},
	"wan-down":         {"HOST", "it, or all, has no internet: no named image, release or channel of k3s (off: connected again)", switchable((*Lab).faultWANDown)},
	"k3s-channel":      {"CHANNEL", "k3s's channel server names that VERSION for stable, latest or v1.35 (off: as before)", (*Lab).faultK3sChannel},
	"updates":          {"HOST|GUEST", "it has new updates: a comma list of [plain], kernel, older-kernel, dbus, removal, conflict, release, fails, download=DURATION, install=DURATION (off: none)", (*Lab).faultUpdates},
	"repo-401":         {"HOST|GUEST", "it has a repository that answers 401, like Proxmox's enterprise one (off: removed)", switchable((*Lab).faultRepo401)},
	"repo-down":        {"HOST|GUEST", "it has a repository that cannot be reached (off: removed)", switchable((*Lab).faultRepoDown)},
	"repo-missing":     {"HOST|GUEST", "no repository offers the packages of its system (off: one does)", switchable((*Lab).faultRepoMissing)},
	"dkms-fails":       {"HOST|GUEST", "it has a DKMS module that is built only for the running kernel (off: removed)", switchable((*Lab).faultDKMSFails)},
	"ceph":             {"HOST", "it has the folders of an OSD and a monitor of Ceph (off: removed)", (*Lab).faultCeph},
	"no-return":        {"HOST", "it stays off at its next reboot, until host-on (off: it will return)", (*Lab).faultNoReturn},
	"controller-on":    {"HOST", "controller-1 is killed when this host goes off, and starts with it (off: it runs elsewhere)", (*Lab).faultControllerOn},
	"api-close":        {"HOST", "port 8006 is closed (off: open again)", (*Lab).faultAPIClose},
}

// FaultKinds lists the faults with what they do, for --help.
func FaultKinds() []string {
	var list []string
	for kind, f := range faults {
		list = append(list, fmt.Sprintf("%-17s %-13s %s", kind, f.target, f.description))
	}
	sort.Strings(list)
	return list
}

// Fault breaks something, or repairs it when the value is off.
func (l *Lab) Fault(kind, target string, values ...string) error {
	f, ok := faults[kind]
	if !ok {
		return fmt.Errorf("no fault %q; there are:\n  %s", kind, strings.Join(FaultKinds(), "\n  "))
	}
	if err := f.inject(l, target, values); err != nil {
		return fmt.Errorf("fault %s %s: %w", kind, target, err)
	}
	return nil
}

// parseOff accepts either no value or "off".
func parseOff(values []string) (off bool, err error) {
	off = len(values) == 1 && values[0] == "off"
	if len(values) > 0 && !off {
		return false, fmt.Errorf("takes no value but off, got %q", values)
	}
	return off, nil
}

// switchable adapts a fault whose only value is off.
func switchable(set func(l *Lab, target string, off bool) error) func(*Lab, string, []string) error {
	return func(l *Lab, target string, values []string) error {
		off, err := parseOff(values)
		if err != nil {
			return err
		}
		return set(l, target, off)
	}
}

func checkNoValue(values []string) error {
	if len(values) > 0 {
		return fmt.Errorf("takes no value, got %q", values)
	}
	return nil
}

func (l *Lab) faultHostOff(target string, values []string) error {
	if _, err := l.hostIndex(target); err != nil {
		return err
	}
	if port, err := netip.ParseAddrPort(strings.Join(values, "")); err == nil { // a guest asks for it
		return l.freePort(target, port)
	}
	if err := checkNoValue(values); err != nil {
		return err
	}
	return l.powerOffHost(target)
}

func (l *Lab) faultHostOn(target string, values []string) error {
	if _, err := l.hostIndex(target); err != nil {
		return err
	}

	times := []time.Duration{0, defaultOnbootDelay}
	if len(values) > len(times) {
		return fmt.Errorf("takes UPTIME and ONBOOT-DELAY, got %q", values)
	}
	for i, v := range values {
		d, err := time.ParseDuration(v)
		if err != nil || d < 0 {
			return fmt.Errorf("%q is no time (try 90s or 20m)", v)
		}
		times[i] = d
	}
	return l.powerOnHost(target, times[0], times[1])
}

func (l *Lab) faultAgentKill(target string, values []string) error {
	if err := l.checkHostRunning(target, values); err != nil {
		return err
	}
	if pid, ok := l.agentProcess(target); ok {
		return killProcesses(pid)
	}
	return nil
}

func (l *Lab) faultAgentStart(target string, values []string) error {
	if err := l.checkHostRunning(target, values); err != nil {
		return err
	}
	if _, runs := l.agentProcess(target); runs {
		return nil
	}

	before := l.countAgentStarts(target)
	if err := l.startAgent(target); err != nil {
		return err
	}

	// systemctl start returns when the agent is ready, or has failed.
	return await(time.Minute, "the agent of "+target+" to be ready", func() bool {
		_, runs := l.agentProcess(target)
		return !runs || l.countAgentStarts(target) > before
	})
}

// countAgentStarts returns how often the agent of a host has logged that it is ready.
func (l *Lab) countAgentStarts(host string) int {
	log, _ := os.ReadFile(l.path("log", "agent-"+host+".log")) // an agent that never ran has no log
	return strings.Count(string(log), " msg=ready ")
}

// checkHostRunning checks that target is a host that is switched on.
func (l *Lab) checkHostRunning(target string, values []string) error {
	if _, err := l.hostIndex(target); err != nil {
		return err
	}
	if l.isOff(target) {
		return errors.New("the host is switched off; hl-lab fault host-on " + target)
	}
	return checkNoValue(values)
}

func (l *Lab) faultControllerKill(target string, values []string) error {
	if err := l.checkControllerTarget(target, values); err != nil {
		return err
	}
	if pid, ok := l.controllerProcess(target); ok {
		return killProcesses(pid)
	}
	return nil
}

func (l *Lab) faultControllerStart(target string, values []string) error {
	if len(values) == 1 && l.checkControllerTarget(target, nil) == nil {
		if err := l.installController(target, values[0]); err != nil {
			return err
		}
		values = nil
	}

	if err := l.checkControllerTarget(target, values); err != nil {
		return err
	}
	if err := l.startController(target); err != nil {
		return err
	}

	// It opens its store first, so the next command could be too early.
	endpoint := l.controllerEndpoints()[slices.Index(l.controllerNames(), target)]
	return await(time.Minute, target+" to listen", func() bool {
		if conn, err := net.DialTimeout("tcp", endpoint, time.Second); err == nil {
			return conn.Close() == nil
		}
		_, runs := l.controllerProcess(target)
		return !runs // its log says why
	})
}

func (l *Lab) checkControllerTarget(target string, values []string) error {
	if !slices.Contains(l.controllerNames(), target) {
		return fmt.Errorf("no such controller; there are %s", strings.Join(l.controllerNames(), ", "))
	}
	return checkNoValue(values)
}

// findGuest finds the one VM of a name.
func (l *Lab) findGuest(name string) (host string, vmid int, err error) {
	for _, h := range l.HostNames() {
		list, err := guestsIn(l.confDir(h))
		if err != nil {
			return "", 0, err
		}
		for _, g := range list {
			if g.name != name {
				continue
			}
			if host != "" {
				return "", 0, fmt.Errorf("there are two VMs named %s, on %s and %s", name, host, h)
			}
			host = h
			vmid = g.vmid
		}
	}

	if host == "" {
		return "", 0, fmt.Errorf("no VM named %s on any host", name)
	}
	return host, vmid, nil
}

// QM runs qm on a host as an administrator, and returns its exit code. When ctx is cancelled, qm is asked to terminate.
func (l *Lab) QM(ctx context.Context, host string, args []string, stdin *os.File, stdout, stderr io.Writer) int {
	return l.runAs(ctx, "admin", host, "qm", args, stdin, stdout, stderr)
}

// runAs is like QM for any program in /usr/sbin, and for any caller, whom calls.jsonl names.
func (l *Lab) runAs(ctx context.Context, caller, host, program string, args []string, stdin *os.File, stdout, stderr io.Writer) int {
	if _, err := l.hostIndex(host); err != nil {
		fmt.Fprintln(stderr, "hl-lab:", err)
		return 1
	}
	if l.isOff(host) {
		fmt.Fprintf(stderr, "hl-lab: %s is switched off\n", host)
		return 255
	}

	cmd := exec.CommandContext(ctx, filepath.Join(l.hostRoot(host), "usr/sbin", program), args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin", "LANG=C.UTF-8", "HL_LAB_HAND=" + caller}
	cmd.Stdout, cmd.Stderr = stdout, stderr
	if stdin != nil {
		cmd.Stdin = stdin
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		return exit.ExitCode()
	}
	fmt.Fprintf(stderr, "hl-lab: run %s: %v\n", program, err)
	return 1
}
