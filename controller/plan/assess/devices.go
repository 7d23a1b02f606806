package assess

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// CheckDevices adds the CPUs, passed-through devices and files that the guest needs and its host lacks.
func CheckDevices(st *State, g *Guest, f *blocker.Reasons) {
	h := g.Host
	key := "guests." + g.Name
	checkCPUs(st, g, f)

	for _, d := range g.Want.PCI {
		for _, a := range spec.DeviceAddresses(d) {
			if !hasPCI(h.Obs, a) {
				f.Refuse("PCI device %s does not exist on %s", a, h.Name).AddFixes(st.CorrectKeyFix(key + ".pci"))
			}
		}
	}
	if !h.Obs.GetFollowsQmStart() {
		for _, id := range UnpluggedUSB(g) {
			f.Refuse("USB device %s is not plugged into %s, and the host agent is too old to start a VM without it", id, h.Name).AddFixes(remediation.UpgradeHosts.To("plug it in, or upgrade the host agent", h.Name))
		}
	}
	checkMappings(g, "pci", g.Want.PCI, f)
	checkMappings(g, "usb", g.Want.USB, f)

	for _, cd := range []bool{false, true} {
		if i := st.Images.For(g, cd); i != nil && (cd || st.Images.Template(g, i.SHA256) == nil) {
			CheckSource(st, h, i, f)
		}
	}
	CheckK3sFiles(st, g, f)
	checkHookScript(st, g, f)
}

func hasPCI(o *homelabv1.Observation, address string) bool {
	return slices.ContainsFunc(o.GetPciDevices(), func(there string) bool { return there == address || strings.HasPrefix(there, address+".") })
}

// isUnplugged reports whether a host lacks a USB device. A port may be empty.
func isUnplugged(o *homelabv1.Observation, address string) bool {
	isPort := strings.Contains(address, "-")
	return !isPort && !slices.Contains(o.GetUsbDevices(), address)
}

// MissingDevices says which devices of a guest a host lacks now.
func MissingDevices(o *homelabv1.Observation, g *spec.Guest) (all []string) {
	for i, d := range slices.Concat(g.PCI, g.USB) {
		kind := "pci"
		if i >= len(g.PCI) {
			kind = "usb"
		}

		if name := parse.Options(d, "host")["mapping"]; name != "" && !slices.Contains(o.GetMappings(), kind+":"+name) {
			all = append(all, "mapping "+name+" has no device there")
		}
		for _, a := range spec.DeviceAddresses(d) {
			if (kind == "pci" && !hasPCI(o, a)) || (kind == "usb" && isUnplugged(o, a)) {
				all = append(all, "the host has no "+strings.ToUpper(kind)+" device "+a)
			}
		}
	}
	return all
}

func checkCPUs(st *State, g *Guest, f *blocker.Reasons) {
	h := g.Host
	key := "guests." + g.Name
	if limit := h.Want.Limits.CPUs; limit > 0 && g.Want.CPUs > limit {
		f.Refuse("%d CPUs needed, but %s allows %d per guest (hosts.%s.limits.cpus)", g.Want.CPUs, h.Name, limit, h.Name).AddFixes(st.CorrectKeyFix(key + ".cpus"))
	}
	switch there := int(h.Obs.GetCpus()) - h.Want.Reserve.CPUs; {
	case h.Obs.GetCpus() == 0:
		f.Unknown("the number of CPUs of %s is unknown", h.Name)
	case g.Want.CPUs > there:
		f.Refuse("%d CPUs needed, but %s has %d, with %d reserved for the host", g.Want.CPUs, h.Name, h.Obs.GetCpus(), h.Want.Reserve.CPUs).AddFixes(st.CorrectKeyFix(key + ".cpus"))
	}
}

// checkCloudInit refuses a guest with its own user-data if the host's agent would ignore or refuse that.
func checkCloudInit(g *Guest, f *blocker.Reasons) {
	ignores := g.Want.CloudInit != "" && !g.Host.Obs.GetTakesCloudInit()
	refuses := g.Want.CloudInitNeedsNewerAgent && !g.Host.Obs.GetTakesSshSettings()
	if ignores || refuses {
		f.Add(ExplainOldAgent(g.Host.Name, "for cloudInit"))
	}
}

// checkHookScript refuses a hook script that the host does not have: Proxmox would neither set it nor start
// the VM. If the host's scripts are unknown, the agent checks before it creates the VM.
func checkHookScript(st *State, g *Guest, f *blocker.Reasons) {
	storage, name, _ := strings.Cut(g.Want.HookScript, ":snippets/")
	h := g.Host
	s := h.Storages[storage]
	switch {
	case g.Want.HookScript == "":
	case s == nil && fact.IsYes(h.Obs.GetStoragesKnown()):
		f.Refuse("hook script %s: there is no storage %s on %s", name, storage, h.Name).AddFixes(st.CorrectKeyFix("guests." + g.Name + ".hookscript"))
	case fact.IsYes(s.GetHookScriptsKnown()) && !slices.Contains(s.GetHookScripts(), name):
		file := path.Join(cmp.Or(s.GetFolders()["snippets"], path.Join(s.GetPath(), "snippets")), name)
		key := "guests." + g.Name + ".hookscript"
		f.Refuse("hook script %s is not in storage %s of %s, or is not executable", name, storage, h.Name).AddFixes(
			remediation.Manual("copy it to "+file).FollowedBy(remediation.OnHost(h.Name, "then", "chmod +x %s", file)), st.EditKeyFix(key, "or set %s to another value", key).Then(remediation.Plan))
	}
}

// UnpluggedUSB returns the ids of the guest's USB devices that its host lacks now. The VM starts without them.
func UnpluggedUSB(g *Guest) (ids []string) {
	for _, d := range g.Want.USB {
		for _, a := range spec.DeviceAddresses(d) {
			if isUnplugged(g.Host.Obs, a) {
				ids = append(ids, a)
			}
		}
	}
	return ids
}

// checkMappings refuses a resource mapping that has no device on the guest's host: the VM would not start.
func checkMappings(g *Guest, kind string, devices []string, f *blocker.Reasons) {
	if !g.Host.Obs.GetPlacesSnippets() { // older agents list no mappings
		return
	}
	for _, d := range devices {
		if name := parse.Options(d, "host")["mapping"]; name != "" && !slices.Contains(g.Host.Obs.GetMappings(), kind+":"+name) {
			f.Refuse("%s mapping %s has no device on %s", strings.ToUpper(kind), name, g.Host.Name).AddFixes(
				remediation.Manual("add one in Proxmox, under Datacenter > Resource Mappings").Then(remediation.Plan))
		}
	}
}

// CheckHostCPUs refuses more CPUs than the host has: Proxmox accepts the setting, and then does not start the VM.
func CheckHostCPUs(st *State, g *Guest, f *blocker.Reasons) {
	if has := int(g.Host.Obs.GetCpus()); has > 0 && g.Want.CPUs > has {
		f.Refuse("%s has only %d CPUs", g.Host.Name, has).AddFixes(st.CorrectKeyFix("guests." + g.Name + ".cpus"))
	}
}
