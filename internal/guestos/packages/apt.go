package packages

import (
	"regexp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

var (
	// Inst libc6 [2.36-9] (2.36-9+deb12u1 Debian:12.1/stable [amd64])
	aptInstall = regexp.MustCompile(`(?m)^Inst (\S+) (?:\[(\S+)\] )?\((\S+) `)
	aptRemoval = regexp.MustCompile(`(?m)^(?:Remv|Purg) (\S+)`)
	// A package with less than three numbers in its name only depends on a kernel.
	aptKernel = regexp.MustCompile(`^(?:linux-image(?:-unsigned)?|proxmox-kernel|pve-kernel)-(\d+\.\d+\.\d+\S*?)(?:-signed|-unsigned|-dbg)?$`)
)

// releasePackages have the major version of the system. The library shows a new release if pve-manager is pinned.
var releasePackages = []string{"pve-manager", "base-files", "libpve-common-perl"}

// readApt reads the simulation of apt-get.
func readApt(o output) (t transaction, known *homelabv1.Fact) {
	text := o.text("apt")
	if o["apt"].Exit != 0 {
		return t, fact.No("apt cannot plan the update: " + firstError(text))
	}
	for _, m := range aptInstall.FindAllStringSubmatch(text, -1) {
		u := update{name: m[1], from: m[2], to: m[3], marksRelease: slices.Contains(releasePackages, m[1])}
		if kernel := aptKernel.FindStringSubmatch(u.name); kernel != nil {
			u.kernel = kernel[1]
		}
		t.installs = append(t.installs, u)
	}

	// The simulation omits a package on hold, but still installs the rest of its release.
	if len(t.installs) > 0 {
		for _, m := range aptCandidate.FindAllStringSubmatch(o.value("offers"), -1) {
			t.candidates = append(t.candidates, update{name: m[1], from: m[2], to: m[3], marksRelease: true})
		}
	}

	t.removals = removalsIn(text)
	return t, fact.Yes("")
}

func removalsIn(simulation string) (names []string) {
	for _, m := range aptRemoval.FindAllStringSubmatch(simulation, -1) {
		names = append(names, m[1])
	}
	return names
}

var (
	// An installed package in the output of apt-cache policy, and its versions.
	aptPolicy    = regexp.MustCompile(`(?m)^(\S+):\n +Installed: \d.*((?:\n .*)*)`)
	aptCandidate = regexp.MustCompile(`(?m)^(\S+):\n +Installed: (\d\S*)\n +Candidate: (\d\S*)`)
	aptSource    = regexp.MustCompile(`(?m)^ +-?\d+ [a-z][a-z0-9+]*:`)
)

// localOnlyPackages returns the installed packages that only dpkg knows.
func localOnlyPackages(o output) (names []string) {
	for _, m := range aptPolicy.FindAllStringSubmatch(o.value("offers"), -1) {
		if !aptSource.MatchString(m[2]) {
			names = append(names, oneLine(m[1]))
		}
	}
	return names
}

// DescribeProxmoxRemoval returns a message if an update would remove Proxmox, or else "".
func DescribeProxmoxRemoval(p *homelabv1.Packages) string {
	for _, removal := range p.GetRemovals() {
		if name, _, _ := strings.Cut(removal, ":"); name == "proxmox-ve" || name == "pve-manager" {
			return "the update would remove Proxmox itself (" + name + ")"
		}
	}
	return ""
}
