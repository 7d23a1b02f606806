package memorytest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	localFolder = "/var/lib/vz"
	nasFolder   = "/mnt/pve/" + NASStorage
	nasAddress  = "127.77.0.9"

	// statTime is the time of pvestatd's figures. It is in the year 2255, so that the figures never become stale.
	statTime = 9_000_000_000
	// statUptime is the uptime of each running guest in seconds. No file can follow the clock, so no guest counts as just started.
	statUptime = 86400
)

func (h *Host) path(elem ...string) string {
	return filepath.Join(h.Root, filepath.Join(elem...))
}

// install writes the files that never change.
func (h *Host) install(cpus int, memoryBytes int64) {
	const bridge = "sys/class/net/" + Bridge
	for name, text := range map[string]string{
		"etc/hostname":                    h.Name + "\n",
		"etc/resolv.conf":                 "nameserver 127.77.0.254\n",
		"proc/cpuinfo":                    strings.Repeat("processor\t: 0\n\n", cpus),
		"proc/meminfo":                    fmt.Sprintf("MemTotal: %d kB\nMemAvailable: %d kB\n", memoryBytes>>10, memoryBytes>>10*9/10),
		bridge + "/operstate":             "up\n",
		bridge + "/mtu":                   "1500\n",
		bridge + "/bridge/vlan_filtering": "0\n",
		bridge + "/brif/eno1":             "",
		"sys/class/net/eno1/carrier":      "1\n",
		"usr/share/perl5/PVE/pvecfg.pm":   "sub version { return '9.2.11' }\n",
	} {
		h.writeFile(name, text)
	}

	for _, folder := range []string{"run", localFolder, filepath.Dir(nasFolder)} {
		makeFolder(h.path(folder))
	}
	check(os.Symlink(h.site.NAS.Folder, h.path(nasFolder)))
	for _, node := range h.cluster.hosts {
		makeFolder(h.path("etc/pve/nodes", node.Name, "qemu-server"))
		makeFolder(node.path("etc/pve/nodes", h.Name, "qemu-server"))
	}
	h.updateFiles()
}

// writeFiles brings the files of the running nodes up to date.
func (c *cluster) writeFiles() {
	for _, h := range c.hosts {
		if h.On {
			h.updateFiles()
		}
	}
}

// updateFiles writes only the files whose content has changed. So a test can replace a file, until the host changes what that file shows.
func (h *Host) updateFiles() {
	files := h.formatFiles()
	for name, text := range files {
		if old, exists := h.files[name]; !exists || old != text {
			h.writeFile(name, text)
		}
	}
	for name := range h.files {
		if _, stays := files[name]; !stays {
			check(os.RemoveAll(h.path(name)))
		}
	}
	h.files = files
}

func (h *Host) formatFiles() map[string]string {
	c := h.cluster
	files := map[string]string{
		"etc/pve/.members":               h.formatMembers(),
		"etc/pve/.vmlist":                c.formatVMList(),
		"etc/pve/.rrd":                   c.formatStatistics(),
		"etc/pve/storage.cfg":            c.formatStorages(),
		"etc/pve/jobs.cfg":               c.formatJobs(),
		"proc/mounts":                    "",
		"proc/stat":                      fmt.Sprintf("btime %d\n", h.booted.Unix()),
		"proc/sys/kernel/random/boot_id": fmt.Sprintf("boot-%d-of-%s\n", h.boots, h.Name),
	}
	if h.site.NAS.State == NASOnline {
		files["proc/mounts"] = fmt.Sprintf("%s:/backup %s nfs rw,addr=%[1]s 0 0\n", nasAddress, nasFolder)
	}
	h.addPoolFiles(files)
	if c.name != "" {
		files["etc/pve/corosync.conf"] = c.formatCorosync()
	}

	for _, node := range c.hosts {
		folder := "etc/pve/nodes/" + node.Name
		files[folder+"/lrm_status"] = `{"mode":"active","state":"wait_for_agent_lock","results":{}}`
		for vmid, v := range node.VMs {
			files[fmt.Sprintf("%s/qemu-server/%d.conf", folder, vmid)] = v.text
		}
	}

	// Outside the driver, the agent reads only the tasks of backups.
	for _, t := range h.tasks {
		if t.kind == backupTask {
			files["var/log/pve/tasks/active"] += t.upid.Text + " 0\n"
			files[fmt.Sprintf("proc/%d/stat", t.upid.PID)] = fmt.Sprintf("%d (vzdump) S %s%d\n", t.upid.PID, strings.Repeat("0 ", 18), t.upid.PStart)
		}
	}
	return files
}

func (h *Host) formatMembers() string {
	c := h.cluster
	if c.name == "" {
		return fmt.Sprintf(`{"nodename": %q, "version": 0}`, h.Name)
	}

	var nodes []string
	for i, node := range c.hosts {
		nodes = append(nodes, fmt.Sprintf(`%q: {"id": %d, "online": %d, "ip": %q}`, node.Name, i+1, asNumber(node.On), node.Address))
	}
	return fmt.Sprintf(`{"nodename": %q, "version": 1, "cluster": {"name": %q, "version": 1, "nodes": %d, "quorate": %d}, "nodelist": {%s}}`,
		h.Name, c.name, len(nodes), asNumber(h.HasQuorum()), strings.Join(nodes, ", "))
}

func asNumber(is bool) int {
	if is {
		return 1
	}
	return 0
}

func (c *cluster) formatCorosync() string {
	var nodes strings.Builder
	for i, node := range c.hosts {
		fmt.Fprintf(&nodes, "  node {\n    name: %s\n    nodeid: %d\n    quorum_votes: 1\n    ring0_addr: %s\n  }\n", node.Name, i+1, node.Address)
	}
	return fmt.Sprintf("nodelist {\n%s}\n\nquorum {\n  provider: corosync_votequorum\n}\n\ntotem {\n  cluster_name: %s\n}\n", &nodes, c.name)
}

func (c *cluster) formatVMList() string {
	var ids []string
	for _, node := range c.hosts {
		for _, v := range node.SortedVMs() {
			ids = append(ids, fmt.Sprintf(`"%d": {"node": %q, "type": "qemu", "version": 1}`, v.VMID, node.Name))
		}
	}
	return fmt.Sprintf(`{"version": 1, "ids": {%s}}`, strings.Join(ids, ", "))
}

// formatStatistics returns pvestatd's figures, which lack the storages that are not active.
func (c *cluster) formatStatistics() string {
	var text strings.Builder
	for _, node := range c.hosts {
		if !node.On {
			continue
		}

		for _, s := range node.listActiveStorages() {
			fmt.Fprintf(&text, "pve-storage-9.0/%s/%s:%d:%d:%d\n", node.Name, s.name, statTime, s.totalBytes, s.usedBytes)
		}
		for _, v := range node.SortedVMs() {
			if v.State != Stopped {
				fmt.Fprintf(&text, "pve-vm-9.0/%d:%d:%s:running:0:%d\n", v.VMID, statUptime, v.Name, statTime)
			}
		}
	}
	return text.String()
}

func (c *cluster) formatStorages() string {
	text := fmt.Sprintf("dir: %s\n\tpath %s\n\tcontent %s\n\n", LocalStorage, localFolder, strings.Join(c.content[LocalStorage], ","))
	text += fmt.Sprintf("nfs: %s\n\tserver %s\n\texport /backup\n\tpath %s\n", NASStorage, nasAddress, nasFolder)
	text += fmt.Sprintf("\tcontent %s\n", strings.Join(c.content[NASStorage], ","))
	if c.nasRetention != "" {
		text += "\tprune-backups " + c.nasRetention + "\n"
	}
	return text
}

// writeBackupLog replaces the log of a VM's latest backup. The file gets the time of the test's clock, which may be simulated.
func (h *Host) writeBackupLog(vmid int32, text string) {
	name := fmt.Sprintf("var/log/vzdump/qemu-%d.log", vmid)
	h.writeFile(name, text)
	check(os.Chtimes(h.path(name), time.Now(), time.Now()))
}

// writeFile replaces a file as a whole, because the agent reads it without the site's mutex.
func (h *Host) writeFile(name, text string) {
	makeFolder(filepath.Dir(h.path(name)))
	temporary := h.path(".new")
	check(os.WriteFile(temporary, []byte(text), 0o644))
	check(os.Rename(temporary, h.path(name)))
}

func makeFolder(path string) { check(os.MkdirAll(path, 0o755)) }

// check panics on an error of the test's own folder, after which no result would mean anything.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
