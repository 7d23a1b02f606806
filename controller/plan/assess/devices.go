package assess

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// CheckDevices adds the CPUs, passed-through devices and files that the guest needs and its host lacks.
func CheckDevices(st *State, g *Guest, f *block.Reasons) {
	h := g.Host
	key := "guests." + g.Name
	checkCPUs(st, g, f)
	for _, d := range g.Want.PCI {
		for _, a := range spec.DeviceAddresses(d) {
			if !slices.ContainsFunc(h.Obs.GetPciDevices(), func(there string) bool { return there == a || strings.HasPrefix(there, a+".") }) {
				f.Refuse("PCI device %s does not exist on %s\n  %s", a, h.Name, st.CorrectAdvice(key+".pci"))
			}
		}
	}
	for _, d := range g.Want.USB {
		for _, a := range spec.DeviceAddresses(d) {
			isPort := strings.Contains(a, "-") // a port may be empty now
			if !isPort && !slices.Contains(h.Obs.GetUsbDevices(), a) {
				f.Refuse("USB device %s does not exist on %s\n  %s", a, h.Name, st.CorrectAdvice(key+".usb"))
			}
		}
	}
	for _, cd := range []bool{false, true} {
		if i := st.Images.For(g, cd); i != nil && (cd || st.Images.Template(g, i.SHA256) == nil) {
			CheckSource(st, h, i, f)
		}
	}
	CheckK3sFiles(st, g, f)
	checkHookScript(st, g, f)
}

func checkCPUs(st *State, g *Guest, f *block.Reasons) {
	h, key := g.Host, "guests."+g.Name
	if limit := h.Want.Limits.CPUs; limit > 0 && g.Want.CPUs > limit {
		f.Refuse("%d CPUs needed, %s allows a guest %d (hosts.%s.limits.cpus)\n  %s", g.Want.CPUs, h.Name, limit, h.Name, st.CorrectAdvice(key+".cpus"))
	}
	switch there := int(h.Obs.GetCpus()) - h.Want.Reserve.CPUs; {
	case h.Obs.GetCpus() == 0:
		f.Unknown("the number of CPUs of %s is unknown", h.Name)
	case g.Want.CPUs > there:
		f.Refuse("%d CPUs needed, %s has %d and keeps %d for itself\n  %s", g.Want.CPUs, h.Name, h.Obs.GetCpus(), h.Want.Reserve.CPUs, st.CorrectAdvice(key+".cpus"))
	}
}

// checkCloudInit refuses a guest with its own user-data if the host's agent would ignore or refuse that.
func checkCloudInit(g *Guest, f *block.Reasons) {
	if g.Want.CloudInit != "" && !g.Host.Obs.GetTakesCloudInit() || g.Want.CloudInitNeedsNewerAgent && !g.Host.Obs.GetTakesSshSettings() {
		f.Refuse("the agent of %s is too old for cloudInit; hlctl hosts upgrade %s", g.Host.Name, g.Host.Name)
	}
}

// checkHookScript refuses a hook script that the host does not have: Proxmox would neither set it nor start
// the VM. If the host's scripts are unknown, the agent checks before it creates the VM.
func checkHookScript(st *State, g *Guest, f *block.Reasons) {
	storage, name, _ := strings.Cut(g.Want.HookScript, ":snippets/")
	h := g.Host
	s := h.Storages[storage]
	switch {
	case g.Want.HookScript == "":
	case s == nil && fact.IsYes(h.Obs.GetStoragesKnown()):
		f.Refuse("hook script %s: there is no storage %s on %s\n  %s", name, storage, h.Name, st.CorrectAdvice("guests."+g.Name+".hookscript"))
	case fact.IsYes(s.GetHookScriptsKnown()) && !slices.Contains(s.GetHookScripts(), name):
		file := path.Join(cmp.Or(s.GetFolders()["snippets"], path.Join(s.GetPath(), "snippets")), name)
		f.Refuse("hook script %s is not in storage %s of %s, or is not executable\n  copy it to %s on %s, and run there: chmod +x %s\n  or correct guests.%s.hookscript in %s, then hlctl plan",
			name, storage, h.Name, file, h.Name, file, g.Name, st.At("guests."+g.Name+".hookscript"))
	}
}
