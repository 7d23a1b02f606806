package records

import (
	"cmp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/packages"
)

// PackageSet identifies what an update brings to a machine.
type PackageSet struct {
	// Versions are the packages as NAME=VERSION, sorted. An older agent gives only the NAME, which stands for any version.
	Versions []string `json:"versions,omitempty"`
	// Kernel is the one that must run afterwards; empty if the kernel stays.
	Kernel string `json:"kernel,omitempty"`
}

// Pending returns what an installation would bring.
func Pending(pk *homelabv1.Packages) PackageSet {
	u := PackageSet{Versions: pk.GetVersions()}
	if len(u.Versions) == 0 {
		u.Versions = pk.GetNames()
	}
	u.Kernel = packages.NewKernel(pk)
	return u
}

// AtNextBoot returns the kernel that waits for a reboot, whoever has installed it.
func AtNextBoot(pk *homelabv1.Packages) PackageSet {
	if pk.GetRebootNeeded() == "" && !pk.GetUnfinished() {
		return PackageSet{}
	}
	return PackageSet{Kernel: pk.GetNextKernel()}
}

// IsZero reports whether the update brings nothing.
func (u PackageSet) IsZero() bool { return len(u.Versions) == 0 && u.Kernel == "" }

// And returns the update together with a later one.
func (u PackageSet) And(later PackageSet) PackageSet {
	versions := slices.Concat(u.Versions, later.Versions)
	slices.Sort(versions)
	return PackageSet{Versions: slices.Compact(versions), Kernel: cmp.Or(later.Kernel, u.Kernel)}
}

// Shared returns the part of the update that the other one brings too.
func (u PackageSet) Shared(other PackageSet) (shared PackageSet) {
	if u.Kernel == other.Kernel {
		shared.Kernel = u.Kernel
	}
	theirs := map[string][]string{}
	for _, entry := range other.Versions {
		name, version, _ := strings.Cut(entry, "=")
		theirs[name] = append(theirs[name], version)
	}
	for _, entry := range u.Versions {
		name, version, _ := strings.Cut(entry, "=")
		if slices.ContainsFunc(theirs[name], func(v string) bool { return v == version || v == "" || version == "" }) {
			shared.Versions = append(shared.Versions, entry)
		}
	}
	return shared
}

// String names the kernel, and the first few other packages.
func (u PackageSet) String() string {
	var names []string
	if u.Kernel != "" {
		names = append(names, "kernel "+u.Kernel)
	}
	for _, entry := range u.Versions {
		if u.Kernel == "" || !strings.Contains(entry, u.Kernel) {
			names = append(names, strings.Replace(entry, "=", " ", 1))
		}
	}
	return human.Abbreviate(names, 3)
}

// kernelRuns reports whether a machine runs the update's kernel, or a newer one.
func (u PackageSet) kernelRuns(pk *homelabv1.Packages) bool {
	switch {
	case u.Kernel == "":
		return true
	case pk.GetRunningKernel() == "": // an older agent
		return pk.GetOldKernel() == "" && pk.GetKernel() != u.Kernel && !pk.GetKernelPinned()
	}
	return packages.CompareKernels(pk.GetRunningKernel(), u.Kernel) >= 0
}
