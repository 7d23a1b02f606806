package packages

import (
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/text/human"
)

// UnneededScript prints what apt no longer needs, and what a removal of the packages would do. It changes nothing.
func UnneededScript(names ...string) string {
	return joinScripts([]string{"system", "unneeded"}, names...)
}

// Unneeded is the result of UnneededScript.
type Unneeded struct {
	// Kernels can be removed now, with their Packages.
	Kernels, Packages []string
	// Refusal says why the simulated removal must not be carried out, or is empty.
	Refusal string
}

// ParseUnneeded reads the output of UnneededScript, for the kernels that a plan has named. All stay until the next kernel runs.
func ParseUnneeded(out []byte, named []string) (u Unneeded, err error) {
	o, err := parseOutput(out, "unneeded")
	if err != nil {
		return u, err
	}
	k := readKernels(o)
	if k.differ() || isUpdateUnfinished(o) {
		return u, nil
	}

	u.Kernels = slices.DeleteFunc(unneededKernels(o, k, false), func(kernel string) bool { return !slices.Contains(named, kernel) })
	for _, name := range removalsIn(o.value("unneeded")) {
		if slices.ContainsFunc(u.Kernels, func(kernel string) bool { return belongsToKernel(name, kernel) }) {
			u.Packages = append(u.Packages, name)
		}
	}

	t, known := readApt(o)
	others := slices.DeleteFunc(t.removals, func(name string) bool { return slices.Contains(u.Packages, name) })
	switch {
	case !fact.IsYes(known):
		u.Refusal = firstError(o.text("apt"))
	case len(others) > 0:
		u.Refusal = "apt would also remove " + human.Abbreviate(others, 3)
	case len(t.installs) > 0:
		u.Refusal = "apt would install " + t.installs[0].name
	}
	return u, nil
}

// unneededKernels returns the kernels that apt would remove, except the running, newest and pinned kernels and a fallback. The
// fallback is the kernel before the running one, or the running kernel itself if a newer one is about to boot.
func unneededKernels(o output, k kernels, newerBoots bool) (unneeded []string) {
	if k.running == "" || len(k.installed) == 0 {
		return nil
	}
	stay := slices.Concat([]string{k.running, k.next, k.installed[len(k.installed)-1]}, k.pins, strings.Fields(o.text("kept")))
	if i, _ := slices.BinarySearchFunc(k.installed, k.running, CompareKernels); i > 0 && !newerBoots {
		stay = append(stay, k.installed[i-1])
	}
	for _, name := range removalsIn(o.value("unneeded")) {
		if m := aptKernel.FindStringSubmatch(name); m != nil && slices.Contains(k.installed, m[1]) && !slices.Contains(stay, m[1]) {
			unneeded = append(unneeded, m[1])
		}
	}
	slices.SortFunc(unneeded, CompareKernels)
	return slices.Compact(unneeded)
}

var (
	kernelPart = regexp.MustCompile(`^(?:linux|proxmox|pve)-`)
	partSuffix = regexp.MustCompile(`-(signed|unsigned|dbg|common)$`)
	flavour    = regexp.MustCompile(`(-[a-z][a-z0-9]*)+$`)
)

// belongsToKernel reports whether a package has a kernel's image, modules, headers or tools, or stands for its series.
func belongsToKernel(name, kernel string) bool {
	name = partSuffix.ReplaceAllString(name, "")
	versions := []string{kernel, flavour.ReplaceAllString(kernel, ""), kernelSeries(kernel)}
	return kernelPart.MatchString(name) && slices.ContainsFunc(versions, func(v string) bool { return strings.HasSuffix(name, "-"+v) })
}
