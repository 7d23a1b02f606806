package host

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/pve/hardware"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// cpuCount returns the number of logical CPUs, or 0 if it cannot be read.
func (h *Host) cpuCount() int32 {
	var n int32
	for line := range h.lines("proc/cpuinfo") {
		if key, _, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "processor" {
			n++
		}
	}
	return n
}

// processor describes the first CPU. It returns nil if the CPU flags cannot be read.
func (h *Host) processor() *homelabv1.Processor {
	info := map[string]string{}
	for line := range h.lines("proc/cpuinfo") {
		key, value, ok := strings.Cut(line, ":")
		if !ok {
			break // the empty line after the first CPU
		}
		info[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}

	flags := strings.Fields(info["flags"])
	if len(flags) == 0 {
		return nil
	}
	slices.Sort(flags)
	features := append(flags, info["vendor_id"], info["cpu family"], info["model"])
	sum := sha256.Sum256([]byte(strings.Join(features, " ")))
	return &homelabv1.Processor{
		Model: info["model name"], Features: hex.EncodeToString(sum[:]), Level: hardware.LevelOfFlags(flags),
		LacksVirtualization: !slices.Contains(flags, "vmx") && !slices.Contains(flags, "svm"),
	}
}

// Uptime returns the seconds since boot, or 0 if the boot time cannot be read.
func (h *Host) Uptime(now time.Time) int64 {
	for line := range h.lines("proc/stat") {
		rest, ok := strings.CutPrefix(line, "btime ")
		if !ok {
			continue
		}
		boot, err := strconv.ParseInt(strings.TrimSpace(rest), 10, 64)
		if err != nil || boot > now.Unix() {
			return 0
		}
		return max(now.Unix()-boot, 1)
	}
	return 0
}

// lines iterates over the lines of a file. An unreadable file has no lines.
func (h *Host) lines(name string) func(yield func(string) bool) {
	return func(yield func(string) bool) {
		f, err := openFile(h.Path(name))
		if err != nil {
			return
		}
		defer f.Close()
		s := bufio.NewScanner(f)
		// The intr line of /proc/stat is long on machines with many interrupts.
		s.Buffer(nil, 1<<20)
		for s.Scan() {
			if !yield(s.Text()) {
				return
			}
		}
	}
}

// shutdownFact checks for a shutdown scheduled in systemd, and for /run/nologin, which exists while
// the machine shuts down or boots.
func (h *Host) shutdownFact() *homelabv1.Fact {
	for _, f := range []string{"run/systemd/shutdown/scheduled", "run/nologin"} {
		if _, err := os.Stat(h.Path(f)); err == nil {
			return fact.Yes("/" + f + " exists")
		}
	}
	if _, err := os.Stat(h.Path("run")); err != nil {
		return fact.Unknownf("%s", h.errorText(err))
	}
	return fact.Nof("no shutdown is scheduled")
}

// rootUsedPercent returns the usage of the root file system in percent, or -1 on error. Like df, it
// excludes the blocks reserved for root.
func (h *Host) rootUsedPercent() float64 {
	var st unix.Statfs_t
	if err := unix.Statfs(h.root, &st); err != nil {
		return -1
	}
	used := st.Blocks - st.Bfree
	all := used + st.Bavail
	if all == 0 {
		return -1
	}
	return 100 * float64(used) / float64(all)
}

// versionSub matches the version in pve-manager's PVE/pvecfg.pm. On PVE 7 to 9 it was seen as sub
// version { return '9.2.11'; } on one or three lines.
var versionSub = regexp.MustCompile(`sub\s+version\s*\{\s*return\s+'([^']+)'`)

// pveVersion returns pve-manager's version, or "" if it cannot be read.
func (h *Host) pveVersion() string {
	if data, err := readFile(h.Path("usr/share/perl5/PVE/pvecfg.pm")); err == nil {
		if m := versionSub.FindSubmatch(data); m != nil {
			return string(m[1])
		}
	}
	return h.packageVersion("pve-manager")
}

// corruptsVXLAN reports whether the host has the versions of Proxmox bug 7627. It reads the list of packages only after a change.
func (h *Host) corruptsVXLAN() bool {
	h.vxlan.Lock()
	defer h.vxlan.Unlock()

	if stamp := h.stampOf(dpkgStatus); stamp != h.vxlan.stamp {
		server := h.packageVersion("qemu-server")
		lacksFix := server != "" && packages.CompareKernels(server, "9.1.18") < 0
		h.vxlan.corrupts = lacksFix && packages.CompareKernels(h.packageVersion("pve-qemu-kvm"), "10.2") >= 0
		h.vxlan.stamp = stamp
	}
	return h.vxlan.corrupts
}

// packageVersion returns the version of a Debian package, or "" if it cannot be read.
func (h *Host) packageVersion(wanted string) string {
	pkg := false
	for line := range h.lines(dpkgStatus) {
		if name, ok := strings.CutPrefix(line, "Package: "); ok {
			pkg = name == wanted
		} else if v, ok := strings.CutPrefix(line, "Version: "); ok && pkg {
			return v
		}
	}
	return ""
}

// pciDevices returns the sorted PCI addresses, such as 0000:b3:00.0.
func (h *Host) pciDevices() []string {
	entries, err := os.ReadDir(h.Path("sys/bus/pci/devices"))
	if err != nil {
		return nil
	}
	out := make([]string, 0, len(entries))
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

// iommuFact reports whether the host has an IOMMU, by the same rule as Proxmox.
func (h *Host) iommuFact() *homelabv1.Fact {
	switch units, err := os.ReadDir(h.Path("sys/class/iommu")); {
	case err != nil:
		return fact.Unknown("/sys/class/iommu cannot be read")
	case len(units) == 0:
		return fact.No("/sys/class/iommu is empty")
	}
	return fact.Yes("")
}

// usbDevices returns the sorted, distinct vendor:product ids, such as 18d1:9302.
func (h *Host) usbDevices() []string {
	vendors, err := filepath.Glob(h.Path("sys/bus/usb/devices/*/idVendor"))
	if err != nil {
		return nil
	}
	var out []string
	for _, v := range vendors {
		vendor, err1 := readFile(v)
		product, err2 := readFile(filepath.Join(filepath.Dir(v), "idProduct"))
		if err1 == nil && err2 == nil {
			out = append(out, strings.TrimSpace(string(vendor))+":"+strings.TrimSpace(string(product)))
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// resourceMappings lists the PVE cluster's resource mappings that have a device or folder on the node.
func (h *Host) resourceMappings(node string) []string {
	var all []string
	for _, m := range []struct{ kind, file string }{{"dir", "directory.cfg"}, {"pci", "pci.cfg"}, {"usb", "usb.cfg"}} {
		text, _ := readFile(h.Path("etc/pve/mapping", m.file)) // without the file there are none
		for _, name := range parse.Mappings(text, node) {
			all = append(all, m.kind+":"+name)
		}
	}
	return all
}

// resourcePools lists the resource pools of the PVE cluster.
func (h *Host) resourcePools() ([]string, *homelabv1.Fact) {
	text, err := readFile(h.Path("etc/pve/user.cfg"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fact.Unknownf("%v", err)
	}
	names, _ := parse.Pools(text)
	return names, fact.Yes("")
}

// backupJobs returns the backup jobs of the PVE cluster. All three files are optional.
func (h *Host) backupJobs() []*homelabv1.BackupJob {
	config, _ := h.readText("etc/pve/jobs.cfg")
	cron, _ := h.readText("etc/pve/vzdump.cron")
	defaults, _ := h.readText("etc/vzdump.conf")
	return parse.BackupJobs(config, cron, defaults)
}
