package packages

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// sections are the output of a script. A name may have the exit code after a space.
type sections map[string]string

func (s sections) bytes() (out []byte) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		name, exit, _ := strings.Cut(key+" 0", " ")
		out = fmt.Appendf(out, "@@hl begin %s\n%s\n@@hl end %[1]s %[3]s\n", name, s[key], strings.Fields(exit)[0])
	}
	return out
}

// newReading returns the reading of a machine that booted kernel 6.8.12-9-pve at second 1000.
func newReading(t *testing.T, s sections) Reading {
	t.Helper()
	all := sections{"booted": "btime 1000", "running": "6.8.12-9-pve", "end": ""}
	maps.Copy(all, s)
	r, err := ParseReading(all.bytes())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

const dnfTable = `Dependencies resolved.
================================================================================
 Package                Arch      Version                  Repo            Size
================================================================================
Installing:
 a-successor-whose-name-is-too-long-for-the-columns-of-dnf
                        noarch    1-1                      test           5.7 k
     replacing  old-tool.noarch 1-1
 kernel-core            x86_64    5.14.0-570.17.1.el9_6    baseos          18 M
Upgrading:
 rocky-release          noarch    9.6-1.3.el9              baseos          22 k
Removing:
 kernel-core            x86_64    5.14.0-503.el9           @baseos         66 M

Transaction Summary
================================================================================
Install  2 Packages

Operation aborted.`

func TestSimulationIsParsed(t *testing.T) {
	yes := fact.Yes("")
	for name, c := range map[string]struct {
		output sections
		want   *homelabv1.Packages
	}{
		"apt": {sections{"apt": `Remv old-tool [1]
Remv libc6:i386 [2.36-9] [perl:amd64 ]
Inst libc6:i386 (2.36-9+deb12u1 Debian:12.1/stable [i386]) []
Inst base-files [12.4+deb12u5] (12.4+deb12u11 Debian:12.11/stable [amd64])
Inst proxmox-kernel-6.8 [6.8.12-9] (6.8.12-10 Proxmox:12/stable [all])
Inst proxmox-kernel-6.8.12-10-pve-signed (6.8.12-10 Proxmox:12/stable [amd64])
Conf base-files (12.4+deb12u11 Debian:12.11/stable [amd64])`}, &homelabv1.Packages{
			Known: yes, Manager: "apt", Updates: 4, Kernel: "6.8.12-10-pve", Removals: []string{"old-tool"},
			Names:    []string{"base-files", "libc6:i386", "proxmox-kernel-6.8", "proxmox-kernel-6.8.12-10-pve-signed"},
			Versions: []string{"base-files=12.4+deb12u11", "libc6:i386=2.36-9+deb12u1", "proxmox-kernel-6.8.12-10-pve-signed=6.8.12-10", "proxmox-kernel-6.8=6.8.12-10"},
		}},
		"a new release": {sections{"apt": "Inst base-files [12.4] (13.8 Debian [amd64])\nInst pve-manager [8.4.1] (9.0.3 Proxmox [all])"}, &homelabv1.Packages{
			Known: yes, Manager: "apt", Updates: 2, Names: []string{"base-files", "pve-manager"}, NewRelease: "pve-manager 8.4.1 -> 9.0.3",
			Versions: []string{"base-files=13.8", "pve-manager=9.0.3"},
		}},
		"apt fails": {sections{"apt 100": "Reading package lists...\nE: Malformed entry 1 in list file /etc/apt/sources.list (Suite)\nE: The list of sources could not be read."},
			&homelabv1.Packages{Known: fact.No("apt cannot plan the update: Malformed entry 1 in list file /etc/apt/sources.list (Suite)"), Manager: "apt"}},
		"dpkg is running":      {sections{"apt": "", "unfinished": "iF  slow", "lockers": "apt\ndpkg"}, &homelabv1.Packages{Known: yes, Manager: "apt", LockedBy: "apt"}},
		"dpkg has just ended":  {sections{"apt": "", "unfinished": "iF  slow", "lockers-before": "apt"}, &homelabv1.Packages{Known: yes, Manager: "apt", LockedBy: "apt"}},
		"our job has the lock": {sections{"apt": "", "unit": "active", "lockers": "apt"}, &homelabv1.Packages{Known: yes, Manager: "apt", Unfinished: true}},
		"dpkg is unfinished":   {sections{"apt": "", "unfinished": "iF  slow"}, &homelabv1.Packages{Known: yes, Manager: "apt", Unfinished: true}},
		"dnf": {sections{"dnf 1": dnfTable, "release": "rocky-release 9.5"}, &homelabv1.Packages{
			Known: yes, Manager: "dnf", Updates: 3, Kernel: "5.14.0-570.17.1.el9_6.x86_64", Removals: []string{"old-tool"},
			Names:    []string{"a-successor-whose-name-is-too-long-for-the-columns-of-dnf", "kernel-core", "rocky-release"},
			Versions: []string{"a-successor-whose-name-is-too-long-for-the-columns-of-dnf=1-1", "kernel-core=5.14.0-570.17.1.el9_6", "rocky-release=9.6-1.3.el9"},
		}},
		"dnf fails": {sections{"dnf 1": "Error: \n Problem: cannot install the best update candidate for package app-1-1.noarch"},
			&homelabv1.Packages{Known: fact.No("dnf cannot plan the update: Problem: cannot install the best update candidate for package app-1-1.noarch"), Manager: "dnf"}},
		"neither": {nil, &homelabv1.Packages{Known: fact.No("neither apt nor dnf is installed")}},
	} {
		c.want.RunningKernel = "6.8.12-9-pve"
		if diff := cmp.Diff(c.want, newReading(t, c.output).Packages, protocmp.Transform()); diff != "" {
			t.Errorf("%s: packages (-want +got):\n%s", name, diff)
		}
	}

	if _, err := ParseReading([]byte("@@hl begin apt\nInst app [1] (2 test [all])\n")); err == nil {
		t.Error("half an output was read")
	}
}

func TestKernelNeedsOneReboot(t *testing.T) {
	const (
		running   = "500 1 /boot/vmlinuz-6.8.12-9-pve\n"
		newer     = running + "2000 1 /boot/vmlinuz-6.8.12-10-pve\n"
		wasBooted = running + "900 1 /boot/vmlinuz-6.8.12-10-pve\n"
		required  = "2000 32 /run/reboot-required\n"
		installed = "kernel 6.8.12-10-pve is installed, but 6.8.12-9-pve is running"
	)

	for name, c := range map[string]struct {
		output         sections
		needed, oldOne string
	}{
		"the newest runs":        {output: sections{"files 1": running + "2000 1 /boot/vmlinuz-6.5.13-6-pve\n2000 1 /boot/vmlinuz-6.9.1-1-pve.dpkg-new"}},
		"a newer one":            {output: sections{"files 1": newer}, needed: installed},
		"it has had its reboot":  {output: sections{"files 1": wasBooted}, oldOne: installed + ", although the machine has booted since"},
		"it was set up since":    {output: sections{"files 1": wasBooted + "2000 0 " + setUpFile}, needed: installed},
		"a pin was removed":      {output: sections{"files 1": wasBooted + "2000 1 /etc/kernel"}, needed: installed},
		"the running one pinned": {output: sections{"files 1": newer + required, "pins": "6.8.12-9-pve", "askers": "proxmox-kernel-6.8.12-10-pve"}},
		"an older one pinned": {
			output: sections{"files 1": running + "2000 1 /etc/kernel/next-boot-pin", "pins": "6.5.13-6-pve\n6.8.12-9-pve"},
			needed: "kernel 6.5.13-6-pve is pinned, but 6.8.12-9-pve is running",
		},
		"packages ask":       {output: sections{"files 1": required, "askers": "libc6\ndbus\nlibc6"}, needed: "an update of dbus and libc6 takes effect at the next boot"},
		"only the file":      {output: sections{"files 1": required, "askers 1": "cat: No such file or directory"}, needed: "/run/reboot-required exists"},
		"dnf asks":           {output: sections{"restart 1": "Core libraries or services have been updated since boot-up:\n  * glibc\n\nReboot is required"}, needed: "an update of glibc takes effect at the next boot"},
		"its plugin missing": {output: sections{"restart 1": "No such command: needs-restarting. Please use /usr/bin/dnf --help"}},
	} {
		p := newReading(t, c.output).Packages
		if got := p.GetRebootNeeded(); got != c.needed {
			t.Errorf("%s: reason for a reboot = %q, want %q", name, got, c.needed)
		}
		if got := p.GetOldKernel(); got != c.oldOne {
			t.Errorf("%s: old kernel = %q, want %q", name, got, c.oldOne)
		}
	}
}

func TestMissingVersionsIgnoresReleasesDuringTheUpdate(t *testing.T) {
	after := newReading(t, sections{"apt": "Inst a [1] (2 test [all])\nInst b [2] (3 test [all])"})
	if got := after.MissingVersions(&homelabv1.Packages{Versions: []string{"a=2", "b=2"}}); !slices.Equal(got, []string{"a=2"}) {
		t.Errorf("Lacks = %q, want only a=2", got)
	}
}

func TestKernelsAreOrdered(t *testing.T) {
	for _, ascending := range [][]string{
		{"", "6.8.12-9-pve", "6.8.12-10-pve", "6.14.5-1-pve"},
		{"6.12.38+deb13-amd64", "6.12.38+deb13+1-amd64", "6.12.41+deb13-amd64"},
		{"0-rescue-99aa", "5.14.0-570.el9.x86_64", "5.14.0-570.17.1.el9_6.x86_64"},
	} {
		for i := 1; i < len(ascending); i++ {
			if CompareKernels(ascending[i-1], ascending[i]) >= 0 || CompareKernels(ascending[i], ascending[i-1]) <= 0 {
				t.Errorf("%q is not before %q", ascending[i-1], ascending[i])
			}
		}
	}
}

func TestUpdateNeedsSpace(t *testing.T) {
	df := func(freeMiB int) string {
		return fmt.Sprintf("Filesystem 1024-blocks Used Available Capacity Mounted on\n/dev/sda1 9999999 1 %d 1%% /", freeMiB<<10)
	}

	for _, c := range []struct {
		usr, boot int
		refusal   string
	}{{2000, 200, ""}, {800, 200, "the update needs"}, {2000, 60, "the new kernel needs"}} {
		r := newReading(t, sections{
			"apt":      "Inst linux-image-6.8.0-90-generic (6.8.0-90.91 Ubuntu [amd64])",
			"sizes":    "Need to get 150 MB/180 MB of archives.\nAfter this operation, 550.5 MB of additional disk space will be used.",
			"files":    "1 15000000 /boot/vmlinuz-6.8.12-9-pve\n1 60000000 /boot/initrd.img-6.8.12-9-pve",
			"free-usr": df(c.usr), "free-boot": df(c.boot),
		})

		if got := r.WhyRefused(nil); !strings.HasPrefix(got, c.refusal) || (got == "") != (c.refusal == "") {
			t.Errorf("refusal with %d and %d MiB = %q, want %q", c.usr, c.boot, got, c.refusal)
		}
		if r.Downloaded() {
			t.Error("Downloaded = true, although archives are missing")
		}
	}
}

func TestRefreshFailureOmitsSecrets(t *testing.T) {
	for output, want := range map[string]string{
		"E: Failed to fetch https://me:p@ss@repo.example/debian/dists/trixie/InRelease  403  Forbidden [IP: 192.0.2.1 443]":               "repository https://repo.example/debian fails: 403 Forbidden",
		"E: The repository 'https://me:pass@repo.example/debian sid Release' does not have a Release file.":                               "the package lists cannot be refreshed: The repository 'https://repo.example/debian sid Release' does not have a Release file",
		"Errors during downloading metadata for repository 'paid':\n  - Status code: 401 for https://repo.example/repomd.xml?token=abc\n": "repository paid fails: Status code: 401 for https://repo.example/repomd.xml",
	} {
		got, err := ParseRefresh(sections{"refresh 100": output, "repositories": "digest"}.bytes())
		if err != nil {
			t.Fatalf("ParseRefresh: %v", err)
		}
		if want := (Refresh{Failure: want}); got != want {
			t.Errorf("ParseRefresh = %+v, want %+v", got, want)
		}
	}

	locked := sections{"refresh 100": "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt-get)", "repositories": ""}
	got, err := ParseRefresh(locked.bytes())
	if err != nil {
		t.Fatalf("ParseRefresh: %v", err)
	}
	if !got.Locked {
		t.Errorf("ParseRefresh = %+v, want Locked", got)
	}
}

func TestModuleMustBeInstalledForNextKernel(t *testing.T) {
	h, err := ParseHost(sections{
		"running": "6.8.12-9-pve", "files": "1 1 /boot/vmlinuz-6.8.12-10-pve", "reboot 3": "inactive",
		"dkms": `gasket/1.0, 6.8.12-9-pve, x86_64: installed
gasket/1.0, 6.8.12-10-pve, x86_64: built
nvidia/550.1, 6.8.12-9-pve, x86_64: installed (Original modules exist)
nvidia/570.2, 6.8.12-10-pve, x86_64: installed
r8125, 9.0, 6.8.12-9-pve, x86_64: installed
unused/1: added`,
		"inhibitors": "Unattended Upgrades Shutdown 0 root 7 unattended-upgr shutdown Stop ongoing upgrades delay\nThe burner 0 root 591 systemd-inhibit shutdown It burns block",
	}.bytes())
	if err != nil {
		t.Fatalf("ParseHost: %v", err)
	}

	if want := []string{"gasket", "r8125"}; !slices.Equal(h.MissingModules, want) {
		t.Errorf("MissingModules = %q, want %q", h.MissingModules, want)
	}
	if want := "The burner"; h.Inhibitor != want {
		t.Errorf("Inhibitor = %q, want %q", h.Inhibitor, want)
	}
	if h.Rebooting {
		t.Error("Rebooting = true, want false")
	}
}

func TestNewReleaseIsFoundWhilePveManagerIsHeld(t *testing.T) {
	const library = "Inst libpve-rs-perl [0.9.4] (0.10.10 Proxmox [amd64])"
	offers := func(candidate string) string {
		return "pve-manager:\n  Installed: 8.4.1\n  Candidate: " + candidate + "\n  Version table:"
	}

	for name, c := range map[string]struct{ simulation, candidate, want string }{
		"on hold":            {library, "9.0.3", "pve-manager 8.4.1 -> 9.0.3"},
		"pinned":             {"Inst libpve-common-perl [8.3.1] (9.0.9 Proxmox [all])", "8.4.1", "libpve-common-perl 8.3.1 -> 9.0.9"},
		"the same release":   {library, "8.4.14", ""},
		"no candidate":       {library, "(none)", ""},
		"nothing to install": {"", "9.0.3", ""},
	} {
		r := newReading(t, sections{"apt": c.simulation, "offers": offers(c.candidate)})
		if got := r.Packages.GetNewRelease(); got != c.want {
			t.Errorf("%s: new release = %q, want %q", name, got, c.want)
		}
	}
}
