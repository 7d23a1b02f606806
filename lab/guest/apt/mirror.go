// Package apt simulates apt, dpkg and DKMS for the lab's guests and hosts, as far as updates need them. A machine has
// no updates until a fault puts some on its mirror. Its lists are always new, as after the daily timer.
package apt

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Kind is a kind of update.
type Kind string

// The kinds.
const (
	Plain   Kind = "plain"
	Kernel  Kind = "kernel"
	Removal Kind = "removal"
	Release Kind = "release"
	// Dbus asks for a reboot. OlderKernel is of an earlier series. Conflict removes the package that marks the release.
	Dbus        Kind = "dbus"
	OlderKernel Kind = "older-kernel"
	Conflict    Kind = "conflict"
)

// Kinds lists them.
var Kinds = []Kind{Plain, Kernel, Removal, Release, Dbus, OlderKernel, Conflict}

// Mirror is what the repositories of one machine offer, and what goes wrong with that.
type Mirror struct {
	// Round counts the offers. Each has higher versions.
	Round int    `json:"round"`
	Kinds []Kind `json:"kinds,omitempty"`
	// Download and Install are how long those take.
	Download     time.Duration `json:"download,omitempty"`
	Install      time.Duration `json:"install,omitempty"`
	InstallFails bool          `json:"installFails,omitempty"`
	// Unauthorized and Down each add a repository that fails.
	Unauthorized bool `json:"unauthorized,omitempty"`
	Down         bool `json:"down,omitempty"`
	// Missing takes away the repository of the package that marks the release.
	Missing bool `json:"missing,omitempty"`
	// DKMSFails gives the running kernel a module that is built for no other.
	DKMSFails bool `json:"dkmsFails,omitempty"`
}

// MirrorFile holds the Mirror of a host, or of the VM of that name.
func MirrorFile(labDir, machine string) string {
	return filepath.Join(labDir, "mirrors", machine+".json")
}

// ReadMirror returns an empty Mirror for a machine without faults.
func ReadMirror(labDir, machine string) (m Mirror, err error) {
	text, err := os.ReadFile(MirrorFile(labDir, machine))
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return m, err
	}
	return m, json.Unmarshal(text, &m)
}

// Distribution has the names that differ between a guest and a host.
type Distribution struct {
	// Kernel is the format of a kernel's version, and FirstKernel the number of the one that is installed at first.
	Kernel      string
	FirstKernel int
	// KernelPackage is the format of a kernel's package.
	KernelPackage string
	// Release is the package whose version is that of the system.
	Release, ReleaseVersion, NextRelease string
	// AsksForReboot is true if a kernel writes /run/reboot-required.
	AsksForReboot bool
	// Paid is a repository that needs a login.
	Paid string
}

// Ubuntu is the system of guests.
var Ubuntu = Distribution{
	Kernel: "6.8.0-%d-generic", FirstKernel: 88, KernelPackage: "linux-image-%s", AsksForReboot: true,
	Release: "base-files", ReleaseVersion: "13ubuntu10.3", NextRelease: "14ubuntu1", Paid: "https://esm.ubuntu.com/apps/ubuntu/dists/noble-apps-security",
}

// Proxmox is the system of hosts.
var Proxmox = Distribution{
	Kernel: "6.17.2-%d-pve", FirstKernel: 1, KernelPackage: "proxmox-kernel-%s-signed",
	Release: "pve-manager", ReleaseVersion: "9.2.11", NextRelease: "10.0.1", Paid: "https://enterprise.proxmox.com/debian/pve/dists/trixie",
}

// NextKernel returns the last kernel among the files of /boot that an update has set up, or else the running one.
func (d Distribution) NextKernel(running string, boot []fs.DirEntry) string {
	highest := d.FirstKernel
	for _, file := range boot {
		var n int
		if _, err := fmt.Sscanf(file.Name(), "initrd.img-"+d.Kernel, &n); err == nil && n > highest {
			highest = n
			running = fmt.Sprintf(d.Kernel, n)
		}
	}
	return running
}

// change is what an update does to one package.
type change struct {
	name     string
	from, to string // from is empty for a new package, and to for a removal
	kernel   string
}

// offeredChanges lists the changes of the mirror's round, for a machine that never had an update.
func (m Mirror) offeredChanges(d Distribution) (all []change) {
	version := fmt.Sprintf("1.%d", m.Round)
	if slices.Contains(m.Kinds, Removal) {
		all = append(all, change{name: fmt.Sprintf("libold%d", m.Round), from: "1.0"}, change{name: fmt.Sprintf("libnew%d", m.Round), to: version})
	}
	if slices.Contains(m.Kinds, Plain) {
		for _, name := range []string{"curl", "openssl", "tzdata"} {
			all = append(all, change{name: name, from: "1.0", to: version})
		}
	}

	if slices.Contains(m.Kinds, Kernel) {
		kernel := fmt.Sprintf(d.Kernel, d.FirstKernel+m.Round)
		all = append(all, change{name: fmt.Sprintf(d.KernelPackage, kernel), to: version, kernel: kernel})
	}
	if slices.Contains(m.Kinds, OlderKernel) {
		kernel := fmt.Sprintf("5.15.0"+d.Kernel[strings.Index(d.Kernel, "-"):], m.Round)
		all = append(all, change{name: fmt.Sprintf(d.KernelPackage, kernel), to: version, kernel: kernel})
	}

	if slices.Contains(m.Kinds, Dbus) {
		all = append(all, change{name: "dbus", from: "1.0", to: version})
	}
	if slices.Contains(m.Kinds, Conflict) {
		all = append(all, change{name: d.Release, from: d.ReleaseVersion})
	}
	if slices.Contains(m.Kinds, Release) {
		all = append(all, change{name: d.Release, from: d.ReleaseVersion, to: d.NextRelease})
	}
	return all
}
