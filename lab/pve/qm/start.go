package qm

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// start implements qm start.
func (r *VMs) start(p schema.Params) error {
	vmid := p["vmid"]
	if !r.InTask {
		if err := r.CheckQuorum(); err != nil {
			return err
		}
	}
	start := func(t *VMs) error { return t.startLocked(vmid, p.On("skiplock")) }
	if done, err := r.haRequest("start", vmid, start); done || err != nil {
		return err
	}
	return r.runLockedTask("qmstart", vmid, start)
}

func (r *VMs) startLocked(vmid string, skiplock bool) error {
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	r.warnAll(c)

	if c.main["template"] == "1" {
		return fail.With(255, "you can't start a vm if it's a template")
	}
	if r.RunningPID(vmid) != 0 {
		// A VM that has a process during its backup is resumed, and nothing said.
		if c.main["lock"] == "backup" && !skiplock {
			_, err := r.monitor(vmid, "cont", nil)
			return err
		}
		if err := c.checkLockUnless(skiplock); err != nil {
			return err
		}
		return fail.With(255, "VM %s already running", vmid)
	}

	if c.main["lock"] == "suspended" {
		return r.resumeSuspended(vmid, c)
	}
	if err := c.checkLockUnless(skiplock); err != nil {
		return err
	}
	return r.coldStart(vmid, c)
}

// coldStart applies the pending changes, writes the cloud-init drive and starts kvm, with further arguments if there are any.
func (r *VMs) coldStart(vmid string, c *conf, more ...string) error {
	if len(c.pending) > 0 || len(c.deleting) > 0 {
		if err := r.applyPending(vmid, c); err != nil {
			return err
		}
	}
	special := len(c.cloudinit) > 0
	if err := r.makeISO(vmid, c); err != nil {
		return err
	}
	if special {
		if err := r.storeConfig(vmid, c); err != nil {
			return err
		}
	}
	return r.boot(vmid, c.main, more...)
}

func (c *conf) checkLockUnless(skiplock bool) error {
	if skiplock {
		return nil
	}
	return c.checkLock()
}

var machineVersion = regexp.MustCompile(`-(\d+)\.(\d+)(\+pve\d+)?$`)

// boot checks what the real start checks, execs kvm and waits until it answers.
func (r *VMs) boot(vmid string, s section, more ...string) error {
	if m := machineVersion.FindStringSubmatch(s["machine"]); m != nil && schema.IntOr(m[1], 0) > 10 {
		machine := s["machine"]
		if m[3] == "" {
			machine += "+pve0"
		}
		return fail.With(255, "Installed QEMU version '%s' is too old to run machine type '%s', please upgrade node '%s'",
			r.qemuVersion(), machine, r.Config().NodeName)
	}

	for _, d := range s.drives() {
		if d.file == "none" || d.file == "cdrom" {
			continue
		}
		if _, err := r.existingFile(d); err != nil {
			return err
		}
	}
	if s["bios"] == "ovmf" && s["efidisk0"] == "" {
		r.Printf("WARN: no efidisk configured! Using temporary efivars disk.\n")
	}
	for _, nic := range nics(s) {
		if b := nic.opts["bridge"]; b != "" && !r.HasLink(b) {
			return fail.With(255, "bridge '%s' does not exist", b)
		}
	}
	if err := errors.Join(r.checkDirectoryMappings(s), r.reservePCIDevices(s)); err != nil {
		return err
	}

	args, err := r.kvmArgs(vmid, s)
	if err != nil {
		return err
	}
	if err := r.runHookscript(vmid, s["hookscript"], "pre-start"); err != nil {
		return err
	}
	if why := r.whyKVMFails(vmid, s); why != "" {
		r.Printf("%s\n", why)
		return fail.With(255, "start failed: QEMU exited with code 1")
	}

	if err := r.plugNICs(vmid, s); err != nil {
		return err
	}
	pid, err := r.execKVM(vmid, append(args, more...))
	if err != nil {
		return errors.Join(err, r.RemoveTaps(vmid))
	}
	if err := r.SetTapOwner(vmid, pid); err != nil {
		return err
	}
	return r.runHookscript(vmid, s["hookscript"], "post-start")
}

// whyKVMFails returns the error text that QEMU or the network script would print for the VM. The simulated kvm cannot find
// these errors, because it has no hardware.
func (r *VMs) whyKVMFails(vmid string, s section) string {
	if memoryMiB(s)<<20 > r.Config().MemoryBytes {
		return "kvm: cannot set up guest memory 'pc.ram': Cannot allocate memory"
	}
	for a := range strings.FieldsSeq(s["args"]) {
		return "kvm: " + a + ": invalid option"
	}

	for _, nic := range nics(s) {
		tap := fmt.Sprintf("tap%si%d", vmid, nic.index)
		netdev := fmt.Sprintf("kvm: -netdev type=tap,id=net%d,ifname=%s,script=/usr/libexec/qemu-server/pve-bridge,downscript=/usr/libexec/qemu-server/pve-bridgedown: ", nic.index, tap)
		if r.TapOwner(tap, vmid) != 0 {
			return netdev + fmt.Sprintf("could not configure /dev/net/tun (%s): Device or resource busy", tap)
		}
		if why := r.WhyCannotPlug(nic.opts["bridge"], nic.opts["tag"], nic.opts["trunks"]); why != "" {
			return why + "\n" + netdev + "network script /usr/libexec/qemu-server/pve-bridge failed with status 65280"
		}
	}
	return ""
}

// inScope returns the systemd-run prefix that runs a command in the VM's scope, with the properties that the real qm sets.
// systemd-run execs the command.
func inScope(vmid string) []string {
	return []string{"systemd-run", "--quiet", "--scope", "--collect", "--slice=qemu", "--unit=" + vmid,
		"-p", "KillMode=process", "-p", "SendSIGKILL=no", "-p", "TimeoutStopSec=infinity", "--"}
}

// freeScope ends what is left of the VM's scope, as the real qm does before each start: a
// start that was killed between asking for the scope and being in it leaves an empty one,
// which systemd keeps where the kernel does not tell it so (cgroup v1 in a container).
func (r *VMs) freeScope(vmid string) error {
	scope := vmid + ".scope"
	for _, verb := range []string{"reset-failed", "stop"} {
		_ = exec.CommandContext(r.Context(), "systemctl", verb, scope).Run() // mostly there is none
	}

	deadline := r.Now().Add(r.Timeouts().ScopeGone)
	for {
		state, err := exec.CommandContext(r.Context(), "systemctl", "show", "--property=LoadState", "--value", scope).Output()
		if err != nil {
			return fail.With(255, "systemctl show %s: %v", scope, err)
		}
		if strings.TrimSpace(string(state)) != "loaded" {
			return nil
		}
		if r.Now().After(deadline) {
			return fail.With(255, "timeout waiting on systemd")
		}
		if err := r.Sleep(20 * time.Millisecond); err != nil {
			return err
		}
	}
}

// execKVM starts the host's usr/bin/kvm in a session of its own and returns
// when its pid file and its QMP socket are there.
func (r *VMs) execKVM(vmid string, args []string) (pid int, err error) {
	for _, kind := range []string{"pid", "qmp", "qga"} {
		_ = os.Remove(r.RunFile(vmid, kind)) // left by one that was killed
	}
	logPath := r.Path("var/log/kvm", vmid+".log")
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return 0, err
	}
	defer log.Close()

	kvm := append([]string{r.Path("usr/bin/kvm")}, args[1:]...)
	if r.Config().Own {
		if err := r.freeScope(vmid); err != nil {
			return 0, err
		}
		kvm = append(inScope(vmid), kvm...)
	}
	cmd := exec.Command(kvm[0], kvm[1:]...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.Dir = r.Path()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	if err := os.WriteFile(r.RunFile(vmid, "cleanup"), []byte(ctime(r.Now())), 0o644); err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, fail.With(255, "start failed: %v", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()

	deadline := time.Now().Add(r.Timeouts().KVMReady)
	for {
		select {
		case err := <-ended:
			said, _ := os.ReadFile(logPath)
			r.Printf("%s", said)
			var exit *exec.ExitError
			code := 1
			if errors.As(err, &exit) && exit.ExitCode() >= 0 {
				code = exit.ExitCode()
			}
			return 0, fail.With(255, "start failed: QEMU exited with code %d", code)
		case <-time.After(2 * time.Millisecond):
		}

		if pid := r.RunningPID(vmid); pid != 0 {
			if _, err := r.qmp(vmid, time.Second, "query-status", nil); err == nil {
				return pid, nil
			}
		}
		if time.Now().After(deadline) {
			_ = node.Terminate(cmd.Process.Pid, syscall.SIGKILL)
			return 0, fail.With(255, "start failed: command '%s' failed: got timeout", strings.Join(args[:3], " "))
		}
	}
}

func (r *VMs) checkDirectoryMappings(s section) error {
	for key, value := range s {
		if schema.BusOf(key) != "virtiofs" {
			continue
		}

		name, _, _ := strings.Cut(value, ",")
		if named := mappingOf.FindStringSubmatch(value); named != nil {
			name = named[1]
		}
		if !r.hasMapping(mappingFiles["virtiofs"], name) {
			return fail.With(255, "No directory mapping for node %s.", r.Config().NodeName)
		}
	}
	return nil
}
