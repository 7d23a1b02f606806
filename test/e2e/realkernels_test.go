//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/test/expect"
)

// The later parts of TestUpdateOfAHostWithRealApt. The host runs 6.8.12-10-pve.

func (a realAgent) publishKernel(metapackage, version string) {
	a.publishDebs(version, metapackage+"="+version+" proxmox-kernel-"+version+"-pve=1")
}

func (a realAgent) mustInstallWithoutReboot() {
	t := a.s.t
	t.Helper()
	p := a.hostPackages()
	r := a.installOnHost(p, nil)
	if r.err != nil {
		t.Fatalf("installation: %v", r.err)
	}
	if p.GetUpdates() == 0 {
		t.Fatal("Updates = 0, want at least 1")
	}
	if got := packages.NewKernel(p); got != "" {
		t.Fatalf("new kernel = %q, want none", got)
	}
	if got := r.GetLearned().GetRebootNeeded(); got != "" {
		t.Fatalf("reason for a reboot = %q, want none", got)
	}
}

func (a realAgent) staysOn() {
	a.publishKernel("proxmox-default-kernel", "6.5.13-1")
	a.mustRunAsRoot("apt-get update && apt-get install -y proxmox-default-kernel")
	for _, version := range []string{"6.5.13-2", "6.5.13-3"} {
		a.publishKernel("proxmox-default-kernel", version)
		a.mustInstallWithoutReboot()
	}

	a.mustRunAsRoot(`echo 'GRUB_DEFAULT="Advanced options>Proxmox VE, with Linux 6.8.12-10-pve"' >/etc/default/grub`)
	a.publishKernel("proxmox-kernel", "6.8.12-11")
	a.mustInstallWithoutReboot()

	a.publishDebs("bus", "bus=1 rival=1")
	a.mustRunAsRoot("apt-get update && apt-get install -y bus rival")
	a.publishDebs("new-bus", "bus=2")
	a.mustInstallWithoutReboot()
	p := a.hostPackages()
	expect.Contains(a.s.t, p.GetRebootNeeded(), "dbus")
	if packages.KernelNeedsReboot(p) {
		a.s.t.Errorf("packages = %v, want no kernel waiting", p)
	}
	a.mustRunAsRoot("rm /run/reboot-required*")
}

func (a realAgent) removesKernels() {
	t := a.s.t
	a.mustRunAsRoot("apt-mark auto dependent")
	p := a.hostPackages()
	if !slices.Equal(p.GetUnneededKernels(), []string{"6.5.13-1-pve", "6.5.13-2-pve"}) {
		t.Fatalf("unneeded: %v", p.GetUnneededKernels())
	}
	a.mustRunAsRoot("echo 6.5.13-2-pve >/etc/kernel/proxmox-boot-manual-kernels")
	remove := &homelabv1.Step{Action: homelabv1.Action_ACTION_HOST_REMOVE_KERNELS, Packages: p}
	a.run(remove, nil, nil).mustSay(t, 1, "removed kernel 6.5.13-1-pve")
	a.run(remove, nil, nil).mustSay(t, 0, "the installed kernels are still needed")
	a.mustPrint("ls /boot | grep -c vmlinuz; ls /etc/dependent.file", "5\n/etc/dependent.file")
}

func (a realAgent) getsPastAFailedBuild() {
	t := a.s.t
	a.mustRunAsRoot("cat >/usr/local/bin/proxmox-boot-tool && chmod 755 /usr/local/bin/proxmox-boot-tool", "#!/bin/sh\necho $3 >/etc/kernel/proxmox-boot-pin\n")
	a.mustRunAsRoot("rm /etc/default/grub && echo 'MAKE[0]=false' >>/usr/src/demo-1/dkms.conf")
	for i, fix := range []string{`proxmox-boot-tool .*`, `dkms remove [^;]*`} {
		version := fmt.Sprint("6.8.12-", 12+i)
		a.mustRunAsRoot("mkdir -p /lib/modules/" + version + "-pve/build/include")
		a.publishKernel("proxmox-kernel", version)
		said := fmt.Sprint(a.installOnHost(a.hostPackages(), nil).err)
		if !strings.Contains(said, "demo does not build") {
			t.Fatalf("error = %s, want it to name the module that does not build", said)
		}

		a.mustRunAsRoot(regexp.MustCompile(fix).FindString(said))
		if r := a.installOnHost(a.hostPackages(), nil); r.err != nil {
			t.Fatalf("after %s: %v", fix, r.err)
		}
		a.mustPrint("dpkg --audit", "")
	}
}

func (a realAgent) keepsProxmox() {
	t := a.s.t
	a.mustRunAsRoot(": >/etc/apt/sources.list")
	if !slices.Contains(a.hostPackages().GetNotOffered(), "pve-manager") {
		t.Error("the missing repository is not noticed")
	}
	a.publishDebs("rival", "rival=2 pve-manager=8.4.2")
	a.mustRunAsRoot("apt-mark auto pve-manager")
	p := a.hostPackages()
	if slices.Contains(p.GetNotOffered(), "pve-manager") {
		t.Error("a mirror does not count")
	}
	a.installOnHost(p, nil).mustBeRefused(t, "would remove Proxmox itself")
}

func (a realAgent) updatesAfterAKill() {
	t := a.s.t
	a.publishDebs("killed", "slow=4")
	a.installOnHost(a.hostPackages(), func(string) {
		a.awaitTrue("test -e /run/slow")
		a.try("systemctl kill --signal=KILL hl-update")
	})
	a.mustRunAsRoot("touch /run/go-on && ls /var/lib/dpkg/updates/0*")
	a.publishDebs("later", "app=4")
	p := a.hostPackages()
	if r := a.run(&homelabv1.Step{Action: homelabv1.Action_ACTION_HOST_DOWNLOAD, Packages: p}, nil, nil); r.err != nil {
		t.Fatal(r.err)
	}
	a.installOnHost(p, nil).mustSay(t, 1, "installed 1 update")
	a.mustPrint("dpkg --audit", "")
}
