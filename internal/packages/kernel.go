package packages

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/human"
)

// kernels says which kernel runs, and which boots next.
type kernels struct {
	running, next string
	pinned        bool
	// chosenSinceBoot is true if the next kernel was installed since the boot, or a pin has changed.
	chosenSinceBoot bool
	files           map[string]file
}

// file is a line of stat.
type file struct{ changed, bytes int64 }

const kernelFile = "/boot/vmlinuz-"

// setUpFile exists if job.sh has finished the installation of a kernel in this boot.
const setUpFile = "/run/hl-kernel-set-up"

var (
	statLine = regexp.MustCompile(`(?m)^(\d+) (\d+) (/\S+)$`)
	// Not dpkg's temporary files, or a person's copies.
	noKernel = regexp.MustCompile(`\.(dpkg-\w+|old|bak|sig)$`)
)

func readKernels(o output) kernels {
	k := kernels{running: o.value("running"), files: map[string]file{}}
	k.next = k.running // a machine may get its kernel from outside
	for _, m := range statLine.FindAllStringSubmatch(o.text("files"), -1) {
		k.files[m[3]] = file{changed: number(m[1]), bytes: number(m[2])}
		version, isKernel := strings.CutPrefix(m[3], kernelFile)
		if isKernel && !noKernel.MatchString(version) && CompareKernels(version, k.next) > 0 {
			k.next = version
		}
	}
	if pins := strings.Fields(o.text("pins")); len(pins) > 0 {
		k.next, k.pinned = oneLine(pins[0]), true
	}
	booted := number(strings.TrimPrefix(o.value("booted"), "btime "))
	for name, f := range k.files {
		// The folder changes when a pin is removed.
		chooses := name == kernelFile+k.next || name == setUpFile || strings.HasPrefix(name, "/etc/kernel")
		k.chosenSinceBoot = k.chosenSinceBoot || (chooses && f.changed >= booted)
	}
	return k
}

// number returns 0 for a text that is no number.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func (k kernels) differ() bool { return k.running != "" && k.next != k.running }

func (k kernels) difference() string {
	if k.pinned {
		return fmt.Sprintf("kernel %s is pinned, and %s runs", k.next, k.running)
	}
	return fmt.Sprintf("kernel %s is installed, and %s runs", k.next, k.running)
}

// didNotBoot describes a kernel that has had its reboot, and does not run.
func (k kernels) didNotBoot() string {
	if !k.differ() || k.chosenSinceBoot {
		return ""
	}
	return k.difference() + ", although the machine has booted since"
}

var (
	// needs-restarting exits with 1 also when the plugin is missing, so only its list counts.
	dnfAsker    = regexp.MustCompile(`(?m)^ +\* (\S+)$`)
	kernelAsker = regexp.MustCompile(`^(linux-(image|base)|proxmox-kernel|pve-kernel)`)
)

// rebootNeeded says why the machine needs a reboot, or returns "". Each reason ends with the next boot.
func rebootNeeded(o output, k kernels) string {
	if k.differ() && k.chosenSinceBoot {
		return k.difference() // Proxmox writes no /run/reboot-required, and Debian only with unattended-upgrades
	}
	askers := strings.Fields(o.value("askers"))
	if _, required := k.files["/run/reboot-required"]; required && len(askers) == 0 {
		return "/run/reboot-required exists"
	}
	for _, m := range dnfAsker.FindAllStringSubmatch(o.text("restart"), -1) {
		askers = append(askers, m[1])
	}
	if k.pinned {
		askers = slices.DeleteFunc(askers, kernelAsker.MatchString)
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
		return number(part)
	}
	return slices.CompareFunc(versionPart.FindAllString(a, -1), versionPart.FindAllString(b, -1), func(x, y string) int {
		return cmp.Or(cmp.Compare(rank(x), rank(y)), strings.Compare(x, y))
	})
}
