package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// BootID returns the kernel's id of this boot, or "" if it cannot be read.
func (h *Host) BootID() string {
	id, _ := h.readText("proc/sys/kernel/random/boot_id")
	return id
}

// HasCorosync reports whether the host is configured as a node of a PVE cluster.
func (h *Host) HasCorosync() bool {
	_, err := os.Stat(h.Path("etc/pve/corosync.conf"))
	return err == nil
}

// Dependents returns what a reboot of the host would affect, apart from its VMs: HA, Ceph and containers.
func (h *Host) Dependents() (*homelabv1.HostInspection, error) {
	guests, err := h.vmList()
	if err != nil {
		return nil, err
	}
	resources, err := h.readOptionalFile("etc/pve/ha/resources.cfg")
	if err != nil {
		return nil, err
	}
	return &homelabv1.HostInspection{
		HaResources: parse.HAResources(resources, guests), CephServices: h.cephServices(), Containers: h.runningContainers(guests),
	}, nil
}

func (h *Host) vmList() ([]parse.ClusterGuest, error) {
	list, err := readFile(h.Path("etc/pve/.vmlist"))
	if err != nil {
		return nil, fmt.Errorf("%s; check that pve-cluster is running (systemctl status pve-cluster)", h.errorText(err))
	}
	return parse.VMList(list)
}

// cephServices finds OSDs and monitors by their data: /var/lib/ceph/osd/ceph-1 is osd.1. A destroyed one can leave an
// empty folder.
func (h *Host) cephServices() (all []string) {
	for _, kind := range []string{"mon", "osd"} {
		folders, _ := filepath.Glob(h.Path("var/lib/ceph", kind, "*-*")) // the pattern is valid
		for _, folder := range folders {
			if files, _ := os.ReadDir(folder); len(files) > 0 {
				_, id, _ := strings.Cut(filepath.Base(folder), "-")
				all = append(all, kind+"."+id)
			}
		}
	}
	return all
}

func (h *Host) runningContainers(guests []parse.ClusterGuest) (all []*homelabv1.Container) {
	figures, _ := readFile(h.Path("etc/pve/.rrd")) // without pvestatd, none is known to run
	running := parse.RunningGuests(figures)
	for _, g := range guests {
		if _, runs := running[g.VMID]; g.Type != "lxc" || (!runs && !h.hasCgroup(g.VMID)) {
			continue
		}
		// This folder has only the containers of this node.
		if text, err := readFile(h.Path("etc/pve/lxc", fmt.Sprintf("%d.conf", g.VMID))); err == nil {
			ct := parse.LXC(text)
			all = append(all, &homelabv1.Container{Vmid: g.VMID, Name: ct.Name, Onboot: ct.OnBoot})
		}
	}
	return all
}

// IsBackupRunning reports whether a vzdump task runs. A shutdown would abort it.
func (h *Host) IsBackupRunning() bool {
	tasks, _ := readFile(h.Path("var/log/pve/tasks/active")) // a new host has none
	return slices.ContainsFunc(parse.ActiveTasks(tasks), func(u parse.UPID) bool {
		stat, _ := h.readText("proc", strconv.FormatInt(u.PID, 10), "stat") // a killed worker stays listed
		started, runs := parse.StartTime(stat)
		return u.Type == "vzdump" && runs && started == u.PStart
	})
}

const dpkgStatus = "var/lib/dpkg/status"

// packageFiles change when a package is installed, the lists are refreshed, or another kernel is chosen.
var packageFiles = []string{
	dpkgStatus, "var/lib/apt/lists", "boot", "etc/kernel", "etc/kernel/next-boot-pin", "etc/kernel/proxmox-boot-pin", "run/reboot-required",
}

// PackageStamp returns a text that changes whenever the host's pending updates or its next kernel may have changed.
func (h *Host) PackageStamp() string { return h.stampOf(packageFiles...) }

// stampOf returns a text that changes with any of the files.
func (h *Host) stampOf(files ...string) string {
	var stamp []byte
	for _, name := range files {
		if info, err := os.Stat(h.Path(name)); err == nil {
			stamp = strconv.AppendInt(stamp, info.ModTime().UnixNano(), 36)
		}
		stamp = append(stamp, ' ')
	}
	return string(stamp)
}
