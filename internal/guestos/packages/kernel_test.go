package packages

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestKernelsAreRemovedOnlyIfNamedAndUnneeded(t *testing.T) {
	const oldest = "linux-image-6.8.0-1-generic linux-modules-6.8.0-1-generic linux-headers-6.8.0-1"
	named := []string{"6.8.0-1-generic", "6.8.0-10-generic", "6.8.0-11-generic"}
	base := sections{"running": "6.8.0-11-generic", "unneeded": "Remv libfoo-6.8 [1]\n"}
	for _, v := range []string{"6.8.0-1", "6.8.0-2", "6.8.0-10", "6.8.0-11"} {
		base["files"] += "1 1 /boot/vmlinuz-" + v + "-generic\n"
		base["unneeded"] += strings.ReplaceAll("Remv linux-image-V-generic\nRemv linux-modules-V-generic\nRemv linux-headers-V\n", "V", v)
	}

	for name, c := range map[string]struct {
		output           sections
		removes, refusal string
	}{
		"the fallback stays":   {removes: oldest},
		"a pinned one stays":   {output: sections{"pins": "6.8.0-11-generic\n6.8.0-1-generic"}},
		"before the boot":      {output: sections{"running": "6.8.0-10-generic"}},
		"dpkg is unfinished":   {output: sections{"unfinished": "iU  app"}},
		"apt would take more":  {sections{"apt": "Purg zfs [1]"}, oldest, "apt would also remove zfs"},
		"apt would replace it": {sections{"apt": "Inst other (1 test)"}, oldest, "apt would install other"},
	} {
		all := maps.Clone(base)
		maps.Copy(all, c.output)

		u, err := ParseUnneeded(all.bytes(), named)
		if err != nil {
			t.Fatalf("%s: ParseUnneeded: %v", name, err)
		}
		if got := strings.Join(u.Packages, " "); got != c.removes {
			t.Errorf("%s: removals = %q, want %q", name, got, c.removes)
		}
		if u.Refusal != c.refusal {
			t.Errorf("%s: refusal = %q, want %q", name, u.Refusal, c.refusal)
		}
	}
}

func TestLoadedModulesMustBeInTheNextKernel(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"proc/modules": "snd_usb 1 0 - Live 0x0\nnvidia 1 0 - Live 0x0 (POE)\nhelper 1 1 kept, Live 0x0\nkept 1 0 - Live 0x0\ninside 1 0 - Live 0x0\n",
		"lib/modules/6.8.0-1/kernel/sound/snd-usb.ko.zst": "", "lib/modules/6.8.0-1/extra/nvidia.ko": "", "lib/modules/6.8.0-1/kernel/helper.ko": "",
		"lib/modules/6.8.0-1/kernel/kept.ko": "", "lib/modules/6.8.0-1/kernel/inside.ko": "",
		"lib/modules/6.8.0-2/kernel/kept.ko.xz": "", "lib/modules/6.8.0-2/modules.builtin": "kernel/inside.ko\n",
	} {
		file := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}

	inRoot := strings.NewReplacer(" /lib/", " "+root+"/lib/", " /proc/", " "+root+"/proc/", " /var/", " "+root+"/var/", "has dkms", "false")
	out, err := exec.CommandContext(t.Context(), "sh", "-c", inRoot.Replace(joinScripts([]string{"modules"}))).Output()
	if err != nil {
		t.Fatal(err)
	}

	for next, want := range map[string][]string{"6.8.0-2": {"nvidia", "snd_usb"}, "6.14.0-1": {"nvidia"}} {
		system := sections{"running": "6.8.0-1", "files": "1 1 /boot/vmlinuz-" + next, "unfinished": "", "reboot": ""}
		h, err := ParseHost(append(system.bytes(), strings.ReplaceAll(string(out), root, "")...))
		if err != nil {
			t.Fatalf("ParseHost: %v", err)
		}
		if !slices.Equal(h.MissingModules, want) {
			t.Errorf("modules that %s lacks = %v, want %v", next, h.MissingModules, want)
		}
	}
}

func TestKernelThatWillNotBootNeedsNoReboot(t *testing.T) {
	const newer = "2000 1 /boot/vmlinuz-6.8.12-10-pve"
	for _, output := range []sections{
		{"files": "2000 1 /run/reboot-required", "askers": "linux-image-5.15.0-9-generic\nlinux-base"},
		{"files": newer, "grub": "GRUB_DEFAULT=0\nGRUB_DEFAULT='Advanced>Linux 6.8.12-9-pve' # for the NIC"},
		{"files": newer, "grub": "GRUB_DEFAULT=saved\nsaved_entry=gnulinux-advanced-ab>gnulinux-6.8.12-9-pve-advanced-ab"},
	} {
		if why := newReading(t, output).Packages.GetRebootNeeded(); why != "" {
			t.Errorf("%v: reason for a reboot = %q, want none", output, why)
		}
	}
}

func TestEmptyUpdateListIsNotAlwaysUpToDate(t *testing.T) {
	const versions = ":\n  Installed: 9\n  Candidate: 9\n  Version table:\n *** 9 100\n        100 /var/lib/dpkg/status\n"
	r := newReading(t, sections{"apt": "", "offers": "pve-manager" + versions + "base-files" + versions + "     8 500\n        500 mirror+file:/etc/apt/m stable/main"})
	if got := r.Packages.GetNotOffered(); !slices.Equal(got, []string{"pve-manager"}) {
		t.Errorf("not offered: %v", got)
	}

	r = newReading(t, sections{"dnf": "", "duplicates 1": "app-1-1.noarch is a duplicate with app-2-1.noarch"})
	if !r.Packages.GetUnfinished() {
		t.Errorf("packages with duplicates = %v, want them unfinished", r.Packages)
	}
	if got, want := r.WhyRefused(nil), "dnf remove --duplicates"; !strings.Contains(got, want) {
		t.Errorf("refusal = %q, want %q in it", got, want)
	}
}
