package lab

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/pve/node"
)

func (l *Lab) faultPool(target string, values []string) error {
	h, pool, _, err := l.parseHostPart(target, nil)
	if err != nil {
		return err
	}
	return h.SetPool(pool, cmp.Or(node.PoolCondition(strings.Join(values, " ")), node.PoolDegraded))
}

func (l *Lab) faultMDDegraded(target string, values []string) error {
	progress := ""
	if slices.Equal(values, []string{"recovering"}) {
		progress = "      [==>..................]  recovery = 10.0% (104857/1048576) finish=5.0min speed=3000K/sec\n"
		values = nil
	}
	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}

	disks := "[2/1] [U_]"
	if off {
		disks = "[2/2] [UU]"
	}
	const mdstat = "Personalities : [raid1]\nmd0 : active raid1 sda2[0] sdc2[1]\n      1048576 blocks super 1.2 %s\n%s\nunused devices: <none>\n"
	return h.PutFile("proc/mdstat", fmt.Sprintf(mdstat, disks, progress))
}

func (l *Lab) faultDiskFailing(target string, values []string) error {
	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	if off {
		err = os.RemoveAll(h.Path(node.DiskReports, "sdb"))
	} else {
		err = h.SetDisk("sdb", false)
	}
	return errors.Join(err, h.WriteProc(h.Now()))
}

// kernelMessages are the lines of each value of the fault kernel-log.
var kernelMessages = map[string][]string{
	"disk": {"I/O error, dev sda, sector 4096 op 0x1:(WRITE) flags 0x0 phys_seg 1 prio class 0"},
	"oom":  {"oom-kill:constraint=CONSTRAINT_NONE,global_oom,task_memcg=/system.slice/cron.service,task=rsync", "Out of memory: Killed process 4242 (rsync)"},
	"nic":  {"e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:"},
}

func (l *Lab) faultKernelLog(target string, values []string) error {
	h, _, err := l.openFaultTarget(target, nil)
	if err != nil {
		return err
	}
	uptime := time.Duration(h.Uptime(h.Now())) * time.Second
	value := strings.Join(values, " ")
	if value == "off" {
		return l.ensureUptime(target, uptime+25*time.Hour)
	}
	if kernelMessages[value] == nil {
		return errors.New("takes disk, oom, nic or off")
	}

	log, err := os.OpenFile(h.Path(node.KernelLog), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	var records strings.Builder
	for i, message := range kernelMessages[value] {
		fmt.Fprintf(&records, "3,%d,%d,-;%s\n", i, uptime.Microseconds(), message)
	}
	_, err = log.WriteString(records.String())
	return errors.Join(err, log.Close())
}

func (l *Lab) faultCPUHot(target string, values []string) error {
	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	if off {
		return h.PutFile(node.CPUTemperature, "45000\n")
	}
	return h.PutFile(node.CPUTemperature, "95000\n")
}

func (l *Lab) faultUSBUnplugged(target string, values []string) error {
	h, id, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}
	vendor, product, ok := strings.Cut(id, ":")
	if !ok {
		return errors.New("the target is HOST/VENDOR:PRODUCT, as in pve1/10c4:ea60")
	}

	device := filepath.Join("sys/bus/usb/devices", id)
	if !off {
		return os.RemoveAll(h.Path(device))
	}
	return errors.Join(h.PutFile(device+"/idVendor", vendor+"\n"), h.PutFile(device+"/idProduct", product+"\n"))
}

func (l *Lab) faultContainerDown(target string, values []string) error {
	h, vmid, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}
	if err := h.PutFile("etc/pve/lxc/"+vmid+".conf", "hostname: dns\nmemory: 64\nonboot: 1\n"); err != nil {
		return err
	}

	cgroup := h.Path("sys/fs/cgroup/lxc", vmid)
	if off {
		return os.MkdirAll(cgroup, 0o755)
	}
	return os.RemoveAll(cgroup)
}
