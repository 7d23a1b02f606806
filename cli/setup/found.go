package setup

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/storagerule"
	"github.com/homeiac/homelab/internal/text/human"
)

// discoveredDoc is an inspected host in JSON. Guests and Containers are null if an API token cannot see all.
type discoveredDoc struct {
	Name        string   `json:"name"`
	Target      string   `json:"target"`
	Address     string   `json:"address"`
	Version     string   `json:"version"`
	CPUs        int      `json:"cpus"`
	MemoryBytes int64    `json:"memoryBytes"`
	Guests      *int     `json:"guests"`
	Containers  *int     `json:"containers"`
	Lacks       []string `json:"lacks"`
}

// skippedDoc is a node that could not be read, in JSON.
type skippedDoc struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

func (f *fromHosts) doc() (hosts []discoveredDoc, skipped []skippedDoc) {
	for _, h := range f.found.List() {
		one := discoveredDoc{Name: h.Name, Target: h.Target, Version: h.GetPveVersion(), CPUs: int(h.GetCpus()), MemoryBytes: h.GetMemoryBytes(), Lacks: terminal.EmptyIfNil(missingRequirements(h))}
		if !h.Hidden.Guests {
			one.Guests = new(len(h.GetVms()))
			one.Containers = new(len(h.Containers))
		}
		if h.Address.IsValid() {
			one.Address = h.Address.String()
		}
		hosts = append(hosts, one)
	}

	for _, s := range f.skipped {
		skipped = append(skipped, skippedDoc{s.Node, s.Cause.Error()})
	}
	return terminal.EmptyIfNil(hosts), terminal.EmptyIfNil(skipped)
}

// missingRequirements returns what a host is known to lack for running guests.
func missingRequirements(h *firstspec.Host) (all []string) {
	note := func(missing bool, text string) {
		if missing {
			all = append(all, text)
		}
	}

	var major, minor int
	_, _ = fmt.Sscanf(h.GetPveVersion(), "%d.%d", &major, &minor) // a missing number is 0
	tooOld := major < 8 || (major == 8 && minor < 4)
	note(tooOld, "Proxmox VE 8.4 or later; upgrade the host")
	note(h.Machine != "" && h.Machine != "x86_64", "an amd64 CPU; the host has "+h.Machine)
	note(h.NoKVM, "hardware virtualization; enable VT-x or AMD-V in the firmware")
	note(h.NoQuorum, "Proxmox cluster quorum; on the host: pvecm status")
	note(len(h.GetBridges()) == 0 && !h.Hidden.Bridges, "an active bridge; create one in Proxmox, under System, Network")

	if h.Hidden.Storages {
		return all
	}
	kinds := storagerule.Choose(h.Observation)
	note(kinds["disks"] == "", "an active storage for VM disks; on the host: pvesm status")
	note(kinds["images"] == "", "an active directory storage for images and snippets; on the host: pvesm status")
	return all
}

func showDiscovered(env *command.Env, f *fromHosts, setup *fleetSetup) {
	if f.unasked {
		env.Printf("%s already exists, so no host was read. To write another file: --out FILE\n", setup.spec)
		return
	}
	if f.found == nil {
		return
	}

	env.Println("Found:")
	for _, h := range f.found.Hosts {
		showHost(env, h)
	}
	for _, answer := range f.found.Answers {
		env.Printf("  %s: perhaps a k3s cluster; to join it, see k3s.existing in the Spec\n", f.found.DescribeAnswer(answer))
	}

	env.Printf(`
Nothing was installed. hlctl hosts add logs in as root, and would install:
  on each host: the package homelab, and its service hl-agent (ports 8400, 7946)
  on %s: also the service hl-controller (ports 8401, 8402, 7947)
It changes no VM, storage or network. hlctl hosts remove undoes it.

`, f.hostAt(setup.address))
}

// hostAt returns the name of the host with an address, or else the address.
func (f *fromHosts) hostAt(a netip.Addr) string {
	if i := slices.IndexFunc(f.found.Hosts, func(h *firstspec.Host) bool { return slices.Contains(h.Addresses, a) }); i >= 0 {
		return f.found.Hosts[i].Name
	}
	return a.String()
}

func showHost(env *command.Env, h *firstspec.Host) {
	guests := terminal.Plural(len(h.GetVms()), "VM", "VMs") + ", " + terminal.Plural(len(h.Containers), "container", "containers")
	if h.Hidden.Guests {
		guests = "number of VMs unknown"
	}
	env.Printf("  %s (%s): Proxmox VE %s, %s\n", h.Name, h.Target, h.GetPveVersion(), guests)
	for _, vm := range h.GetVms() {
		env.Printf("    VM %-5d %-24s %s, %s, %s\n", vm.GetVmid(), vm.GetName(), stateOf(vm), terminal.Plural(int(vm.GetCpus()), "CPU", "CPUs"), human.Size(vm.GetMemoryBytes()))
	}

	missing := missingRequirements(h)
	for _, text := range missing {
		env.Printf("    needs %s\n", strings.ReplaceAll(text, "\n", "\n      "))
	}
	switch {
	case h.Hidden.Storages || h.Hidden.Bridges:
		env.Println("    its storages or bridges could not be checked")
	case len(missing) == 0:
		env.Println("    meets all requirements")
	}
}

func stateOf(vm *homelabv1.VirtualMachine) string {
	switch {
	case vm.GetTemplate():
		return "template"
	case vm.GetPower() == homelabv1.Power_POWER_UNSPECIFIED:
		return "power unknown"
	}
	return human.Word(vm.GetPower(), "POWER_")
}
