package packages

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// ReadScript prints what an update would do, and what shows that a reboot is needed. It downloads nothing. withSpace
// adds what Reading.WhyRefused and Reading.Downloaded need, and skips what only a plan needs.
func ReadScript(withSpace bool) string {
	if withSpace {
		return joinScripts([]string{"system", "modules", "simulate"}, "space")
	}
	return joinScripts([]string{"system", "modules", "simulate"}, "")
}

// Reading is the result of ReadScript.
type Reading struct {
	// Packages has no timestamp.
	Packages *homelabv1.Packages
	BootID   string
	// FailedBuild explains an installation that failed because of a DKMS module, with the fixes, or is empty.
	FailedBuild string
	// DpkgInterrupted is true while dpkg's journal has entries. apt then refuses even a download.
	DpkgInterrupted bool
	space           space
}

// transaction is what a simulation would do.
type transaction struct {
	installs []update
	removals []string
	// candidates are the offered versions of the packages that mark the release, even if they are on hold.
	candidates []update
}

// update is one package that is installed or upgraded. from is empty for a new one, and where the simulation omits it.
type update struct {
	name, from, to string
	kernel         string // the version as uname has it, if the package is a kernel
	marksRelease   bool   // its major version is that of the system
}

// ParseReading reads the output of ReadScript.
func ParseReading(out []byte) (Reading, error) {
	o, err := parseOutput(out, "end")
	if err != nil {
		return Reading{}, err
	}

	k := readKernels(o)
	p := &homelabv1.Packages{
		Known: fact.Yes(""), Unfinished: isUpdateUnfinished(o), KernelPinned: k.pinned, RebootNeeded: whyRebootNeeded(o, k), OldKernel: k.describeFailedBoot(),
	}
	p.RunningKernel = oneLine(k.running)
	if k.differ() {
		p.NextKernel = k.next
	}

	var t transaction
	switch {
	case o.has("apt"):
		p.Manager = "apt"
		t, p.Known = readApt(o)
	case o.has("dnf"):
		p.Manager = "dnf"
		t, p.Known = readDnf(o)
	default:
		p.Known = fact.No("neither apt nor dnf is installed")
	}
	t.describe(p)

	if p.LockedBy = lockHolder(o); p.GetLockedBy() != "" {
		p.Unfinished = false
	}

	p.NotOffered = localOnlyPackages(o)
	bootsAnother := NewKernel(p) != "" || (KernelNeedsReboot(p) && !k.pinned)
	p.UnneededKernels = unneededKernels(o, k, bootsAnother)
	p.BootObstacle = readModules(o, k).advice()
	if why := describeInterruptedDnf(o); why != "" {
		p.Known = fact.No(why)
		p.Unfinished = true
		if k.differ() { // dnf makes the initramfs last
			p.BootObstacle = why
		}
	}

	return Reading{
		Packages: p, BootID: o.value("boot"), space: readSpace(o, k),
		FailedBuild: describeFailedBuild(o, k), DpkgInterrupted: strings.Contains(o.text("unfinished"), "/var/lib/dpkg/updates/"),
	}, nil
}

func isUpdateUnfinished(o output) bool { return o.isUnitActive("unit") || o.text("unfinished") != "" }

// lockHolder names the program that holds dpkg's lock, or returns "". An update of ours counts as unfinished instead, so that
// the next one follows its job.
func lockHolder(o output) string {
	if o.isUnitActive("unit") {
		return ""
	}
	return oneLine(human.FirstLine(cmp.Or(o.text("lockers"), o.text("lockers-before"))))
}

func (t transaction) describe(p *homelabv1.Packages) {
	for _, u := range t.installs {
		p.Names = append(p.Names, u.name)
		p.Versions = append(p.Versions, u.name+"="+u.to)
		if CompareKernels(u.kernel, p.GetKernel()) > 0 {
			p.Kernel = u.kernel
		}
	}

	for _, u := range slices.Concat(t.installs, t.candidates) {
		// On Proxmox several change, and the text names pve-manager.
		isFirst := p.GetNewRelease() == "" || u.name == "pve-manager"
		if u.isNewRelease() && isFirst {
			p.NewRelease = fmt.Sprintf("%s %s -> %s", u.name, u.from, u.to)
		}
	}

	slices.Sort(p.Versions)
	p.Versions = slices.Compact(p.Versions)
	slices.Sort(p.Names)
	p.Names = slices.Compact(p.Names)
	p.Updates = int32(len(p.GetNames()))

	// A package that stays in another version is not removed. dnf rotates kernels like that.
	p.Removals = slices.DeleteFunc(t.removals, func(name string) bool { return slices.Contains(p.GetNames(), name) })
	slices.Sort(p.Removals)
	p.Removals = slices.Compact(p.Removals)
}

var majorVersion = regexp.MustCompile(`^(?:\d+:)?(\d*)`)

func (u update) isNewRelease() bool {
	major := func(version string) string { return majorVersion.FindStringSubmatch(version)[1] }
	return u.marksRelease && u.from != "" && major(u.from) != major(u.to)
}

// Pending reports whether an installation has anything to do.
func (r Reading) Pending() bool {
	return r.Packages.GetUpdates() > 0 || len(r.Packages.GetRemovals()) > 0 || r.Packages.GetUnfinished()
}

// MissingVersions returns the versions of an earlier reading that are still not installed.
func (r Reading) MissingVersions(before *homelabv1.Packages) []string {
	return xslices.Filter(r.Packages.GetVersions(), func(v string) bool { return slices.Contains(before.GetVersions(), v) })
}

// Downloaded reports whether nothing is left to download.
func (r Reading) Downloaded() bool {
	return r.Packages.GetUpdates() == 0 || (r.space.known && r.space.download == 0)
}

// WhyRefused says why the update must not begin, or returns "". confirmed is what the plan has named.
func (r Reading) WhyRefused(confirmed *homelabv1.Packages) string {
	p := r.Packages
	unnamed := xslices.Without(p.GetRemovals(), func(name string) bool { return slices.Contains(confirmed.GetRemovals(), name) })

	switch {
	case !fact.IsYes(p.GetKnown()):
		return p.GetKnown().GetReason()
	case p.GetNewRelease() != "":
		return fmt.Sprintf("the update would install a new major release (%s); make a backup and upgrade manually", p.GetNewRelease())
	case DescribeProxmoxRemoval(p) != "":
		return DescribeProxmoxRemoval(p) + "; check the host's repositories"
	case len(unnamed) > 0:
		return fmt.Sprintf("the update would remove %s, which the plan did not list; for a new plan, run the command again", human.Abbreviate(unnamed, 10))
	case !r.Pending():
		return ""
	}
	return r.space.describeShortage(p.GetKernel() != "")
}
