package packages

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/text/human"
)

// modules are those that the running kernel has, and the next one lacks.
type modules struct {
	kernels kernels
	dkms    []dkmsModule
	loaded  []string
	// unknown is why DKMS has not answered, or "".
	unknown string
	// needsExtra is true if only the running kernel has Ubuntu's package linux-modules-extra.
	needsExtra bool
	usesApt    bool
}

// dkmsModule is a line of dkms status. installedFor is a kernel, or "".
type dkmsModule struct{ name, version, installedFor string }

var (
	// "nvidia/550.144, 6.8.12-9-pve, x86_64: installed", or "nvidia/550.144: added". Before DKMS 3, a comma follows the name.
	dkmsLine = regexp.MustCompile(`(?m)^([^\s,/]+)(?:/|, )([^\s,]+)(?:, ([^\s,]+), \S+)?: (added|built|installed)`)
	// A line of /proc/modules whose module no other one uses, with its taints. A kernel that has it also has what it needs.
	loadedLine = regexp.MustCompile(`(?m)^(\S+) \d+ \S+ (?:-|\[permanent\],) \S+ \S+(?: \((\S+)\))?`)
	moduleFile = regexp.MustCompile(`(?m)^/lib/modules/+([^/]+)/(\S+)\.ko(?:\.\w+)?$`)
	// Kernels often rename and merge these.
	innerModule = regexp.MustCompile(`^kernel/(arch|crypto|lib)/`)
)

func readModules(o output, k kernels) modules {
	m := modules{kernels: k, usesApt: o.has("unfinished")}
	if !k.differ() {
		return m
	}
	if o["dkms"].Exit != 0 {
		m.unknown = fmt.Sprintf("dkms status: exit %d: %s", o["dkms"].Exit, firstError(o.text("dkms")))
	}
	m.dkms = slices.DeleteFunc(unbuiltModules(o, k.next), func(d dkmsModule) bool { return d.installedFor != k.running })
	hasExtra := func(kernel string) bool { return strings.Contains(o.text("extras"), "-extra-"+kernel+".list") }
	m.needsExtra = hasExtra(k.running) && !hasExtra(k.next)
	m.loaded = m.missingInNextKernel(o)
	return m
}

// unbuiltModules returns the lines of the DKMS modules that a kernel has in no version.
func unbuiltModules(o output, kernel string) (all []dkmsModule) {
	built := map[string]bool{}
	for _, line := range dkmsLine.FindAllStringSubmatch(o.text("dkms"), -1) {
		d := dkmsModule{name: oneLine(line[1]), version: oneLine(line[2])}
		if line[4] == "installed" {
			d.installedFor = line[3]
		}
		built[d.name] = built[d.name] || d.installedFor == kernel
		all = append(all, d)
	}
	return slices.DeleteFunc(all, func(d dkmsModule) bool { return built[d.name] })
}

// missingInNextKernel returns the loaded modules that the next kernel lacks. Another series may have its own drivers under other names, and so
// may a minor release of RHEL. Their absence proves nothing there.
func (m modules) missingInNextKernel(o output) (names []string) {
	type key struct{ kernel, name string }
	files := map[key]string{}
	for _, f := range moduleFile.FindAllStringSubmatch(o.text("modules"), -1) {
		files[key{f[1], strings.ReplaceAll(path.Base(f[2]), "-", "_")}] = f[2]
	}

	k := m.kernels
	sameNames := m.usesApt && kernelSeries(k.running) == kernelSeries(k.next)
	for _, line := range loadedLine.FindAllStringSubmatch(o.value("loaded"), -1) {
		file := files[key{k.running, line[1]}]
		missing := file != "" && files[key{k.next, line[1]}] == ""
		if !missing || innerModule.MatchString(file) {
			continue
		}

		if outOfTree := strings.Contains(line[2], "O"); outOfTree || sameNames || m.needsExtra {
			names = append(names, oneLine(line[1]))
		}
	}

	slices.Sort(names)
	return names
}

func (m modules) names() []string {
	return slices.Compact(slices.Sorted(slices.Values(append(namesOf(m.dkms), m.loaded...))))
}

func namesOf(all []dkmsModule) (names []string) {
	for _, d := range all {
		names = append(names, d.name)
	}
	return slices.Compact(names)
}

// advice returns the missing modules and the fix, or "" if no module is missing.
func (m modules) advice() string {
	k := m.kernels
	machine := "guest"
	headers := "dnf install kernel-devel-"
	switch {
	case k.isProxmoxKernel():
		machine = "host"
		headers = "apt install proxmox-headers-"
	case m.usesApt:
		headers = "apt install linux-headers-"
	}

	var lack, fixes string
	switch {
	case m.unknown != "":
		lack = "its modules are unknown (" + m.unknown + ")"
		fixes = "repair DKMS on that machine"
	case len(m.dkms) > 0:
		lack = "DKMS has not built " + human.Abbreviate(namesOf(m.dkms), 5) + " for it"
		fixes = fmt.Sprintf("to build the module, run on that machine: %s%s && dkms autoinstall -k %[2]s; to remove the module: %s", headers, k.next, m.dkms[0].removeCommand())
	case len(m.loaded) > 0:
		lack = "lacks the loaded module " + human.Abbreviate(m.loaded, 5)
		fixes = "install the module for that kernel"
		if m.needsExtra {
			fixes = "to install the module, run on that machine: apt install linux-modules-extra-" + k.next
		}
		fixes += "; to unload the module: modprobe -r " + m.loaded[0]
	default:
		return ""
	}

	if k.isProxmoxKernel() {
		fixes += "; or to keep the running kernel: proxmox-boot-tool kernel pin " + k.running
	}
	return fmt.Sprintf("kernel %s boots next, and %s, so do not reboot this %s; %s", k.next, lack, machine, fixes)
}

func (d dkmsModule) removeCommand() string {
	return "dkms remove " + d.name + "/" + d.version + " --all"
}

// describeFailedBuild describes a kernel that is not set up, and that lacks a DKMS module, or returns "". dpkg repeats the build at each
// run, also if another kernel is pinned.
func describeFailedBuild(o output, k kernels) string {
	for _, kernel := range k.installed {
		missing := unbuiltModules(o, kernel)
		if len(missing) == 0 || !strings.Contains(o.text("unfinished"), "-"+kernel) {
			continue
		}
		text := fmt.Sprintf("kernel %s cannot be configured, because the DKMS module %s does not build for it; install a newer version of the module; to remove the module, run on that machine: %s",
			kernel, human.Abbreviate(namesOf(missing), 5), missing[0].removeCommand())
		if k.isProxmoxKernel() {
			text += "; or to keep the module and the running kernel: proxmox-boot-tool kernel pin " + k.running +
				" && touch /etc/dkms/no-autoinstall && dpkg --configure -a && rm /etc/dkms/no-autoinstall"
		}
		return text
	}
	return ""
}
