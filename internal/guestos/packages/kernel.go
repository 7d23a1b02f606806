package packages

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// kernels says which kernel runs, and which boots next.
type kernels struct {
	running, next string
	pinned        bool
	// installed is sorted, the oldest first. The first of pins applies at the next boot.
	installed, pins []string
	// chosenSinceBoot is true if the next kernel was installed since the boot, or a pin has changed.
	chosenSinceBoot bool
	files           map[string]fileStat
}

// fileStat is a line of stat.
type fileStat struct{ changed, bytes int64 }

const kernelFile = "/boot/vmlinuz-"

// setUpFile exists if job.sh has finished the installation of a kernel in this boot.
const setUpFile = "/run/hl-kernel-set-up"

var (
	statLine = regexp.MustCompile(`(?m)^(\d+) (\d+) (/\S+)$`)
	// Not dpkg's temporary files, or a person's copies.
	noKernel = regexp.MustCompile(`\.(dpkg-\w+|old|bak|sig)$`)
)

func readKernels(o output) kernels {
	k := kernels{running: o.value("running"), files: map[string]fileStat{}}
	k.next = k.running // a machine may get its kernel from outside
	for _, m := range statLine.FindAllStringSubmatch(o.text("files"), -1) {
		k.files[m[3]] = fileStat{changed: numberOrZero(m[1]), bytes: numberOrZero(m[2])}
		version, isKernel := strings.CutPrefix(m[3], kernelFile)
		if !isKernel || noKernel.MatchString(version) {
			continue
		}
		k.installed = append(k.installed, version)
		if CompareKernels(version, k.next) > 0 {
			k.next = version
		}
	}
	slices.SortFunc(k.installed, CompareKernels)

	k.pins = append(strings.Fields(o.text("pins")), grubPins(o, k)...)
	if len(k.pins) > 0 {
		k.next = oneLine(k.pins[0])
		k.pinned = true
	}

	booted := numberOrZero(strings.TrimPrefix(o.value("booted"), "btime "))
	for name, f := range k.files {
		// The folder changes when a pin is removed.
		chooses := name == kernelFile+k.next || name == setUpFile || name == "/etc/default/grub" || strings.HasPrefix(name, "/etc/kernel")
		k.chosenSinceBoot = k.chosenSinceBoot || (chooses && f.changed >= booted)
	}
	return k
}

// grubPins returns the kernels that GRUB's default entry names. An entry by position names none.
func grubPins(o output, k kernels) []string {
	settings := map[string]string{}
	for line := range strings.Lines(o.text("grub")) {
		name, value, _ := strings.Cut(line, "=")
		value, _, _ = strings.Cut(value, "#")
		settings[name] = strings.Trim(value, "\"' \n")
	}
	entry := settings["GRUB_DEFAULT"]
	if entry == "saved" {
		entry = settings["saved_entry"]
	}
	return slices.DeleteFunc(append([]string{k.running}, k.installed...), func(kernel string) bool {
		return !strings.HasSuffix(entry, " "+kernel) && !strings.Contains(entry, "gnulinux-"+kernel+"-advanced")
	})
}

// NewKernel returns the kernel among a machine's updates that will boot next, or "". One of an older series does not.
func NewKernel(p *homelabv1.Packages) string {
	isNewest := CompareKernels(p.GetKernel(), p.GetRunningKernel()) > 0 && CompareKernels(p.GetKernel(), p.GetNextKernel()) >= 0
	if p.GetKernelPinned() || !isNewest {
		return ""
	}
	return p.GetKernel()
}

// KernelNeedsReboot reports whether a machine needs a reboot for an installed kernel.
func KernelNeedsReboot(p *homelabv1.Packages) bool {
	forKernel := p.GetNextKernel() != "" && p.GetOldKernel() == ""
	return p.GetRebootNeeded() != "" && forKernel
}

var seriesPart = regexp.MustCompile(`^\d+\.\d+`)

// kernelSeries returns 6.8 for 6.8.12-9-pve.
func kernelSeries(kernel string) string { return seriesPart.FindString(kernel) }

func (k kernels) isProxmoxKernel() bool { return strings.HasSuffix(k.running, "-pve") }

// areAllOlder reports whether there are kernels among the packages, and all are older than the running one.
func (k kernels) areAllOlder(names []string) bool {
	var newest string
	for _, name := range names {
		if m := aptKernel.FindStringSubmatch(name); m != nil && CompareKernels(m[1], newest) > 0 {
			newest = m[1]
		}
	}
	return newest != "" && CompareKernels(newest, k.running) < 0
}

// numberOrZero returns 0 for a text that is no number.
func numberOrZero(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func (k kernels) differ() bool { return k.running != "" && k.next != k.running }

func (k kernels) describeDifference() string {
	if k.pinned {
		return fmt.Sprintf("kernel %s is pinned, but %s is running", k.next, k.running)
	}
	return fmt.Sprintf("kernel %s is installed, but %s is running", k.next, k.running)
}

// describeFailedBoot describes a kernel that does not run although the machine has rebooted for it.
func (k kernels) describeFailedBoot() string {
	if !k.differ() || k.chosenSinceBoot {
		return ""
	}
	return k.describeDifference() + ", although the machine has booted since"
}

var (
	// needs-restarting exits with 1 also when the plugin is missing, so only its list counts.
	dnfRebootRequester    = regexp.MustCompile(`(?m)^ +\* (\S+)$`)
	kernelRebootRequester = regexp.MustCompile(`^(linux-(image|base)|proxmox-kernel|pve-kernel)`)
)

// whyRebootNeeded says why the machine needs a reboot, or returns "". The next boot clears each reason.
func whyRebootNeeded(o output, k kernels) string {
	if k.differ() && k.chosenSinceBoot {
		return k.describeDifference() // Proxmox writes no /run/reboot-required, and Debian only with unattended-upgrades
	}

	askers := strings.Fields(o.value("askers"))
	if _, required := k.files["/run/reboot-required"]; required && len(askers) == 0 {
		return "/run/reboot-required exists"
	}
	for _, m := range dnfRebootRequester.FindAllStringSubmatch(o.text("restart"), -1) {
		askers = append(askers, m[1])
	}
	if k.pinned || k.areAllOlder(askers) {
		askers = slices.DeleteFunc(askers, kernelRebootRequester.MatchString)
	}

	if len(askers) == 0 {
		return ""
	}
	slices.Sort(askers)
	return oneLine("an update of " + human.Abbreviate(slices.Compact(askers), 3) + " takes effect at the next boot")
}

var versionPart = regexp.MustCompile(`\d+|[A-Za-z]+`)

// CompareKernels orders the versions of kernels by their numbers and words. A number is higher than a word, as in rpm.
func CompareKernels(a, b string) int {
	rank := func(part string) int64 {
		if part[0] > '9' {
			return -1
		}
		return numberOrZero(part)
	}
	return slices.CompareFunc(versionPart.FindAllString(a, -1), versionPart.FindAllString(b, -1), func(x, y string) int {
		return cmp.Or(cmp.Compare(rank(x), rank(y)), strings.Compare(x, y))
	})
}
