package assess

import (
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// startObstacle is something that a VM's configuration names, and that its host is proven to lack.
type startObstacle struct {
	text string
	// key is that of the Spec whose change may remove the obstacle, if there is one.
	key string
	// ownDrive is true for our cloud-init drive, which the host agent replaces before a start.
	ownDrive bool
}

// CheckStartable returns what Proxmox would miss if it started the guest's VM now.
func (st *State) CheckStartable(g *Guest) blocker.Reason {
	return explainObstacles(g, findStartObstacles(st, g))
}

// checkRestartable is CheckStartable, without the obstacles that this run removes before the start.
func (st *State) checkRestartable(g *Guest) blocker.Reason {
	return explainObstacles(g, slices.DeleteFunc(findStartObstacles(st, g), func(o startObstacle) bool {
		changes := slices.ContainsFunc(st.Drift(g).Hardware(), func(c *homelabv1.Change) bool { return setting.Parse(c).Key.TopLevel() == o.key })
		return o.ownDrive || (changes && st.Desired.Operation == nil)
	}))
}

func explainObstacles(g *Guest, obstacles []startObstacle) blocker.Reason {
	if len(obstacles) == 0 {
		return blocker.Reason{}
	}

	var texts []string
	fix := remediation.Restart.To("to move the cloud-init drive", g.Name)
	for _, o := range obstacles {
		texts = append(texts, o.text)
		if !o.ownDrive {
			fix = remediation.OnHost(g.Host.Name, "restore what is missing, or remove it from the VM; to see the settings", "qm config %d", g.VMID)
		}
	}
	return blocker.Refused(strings.Join(texts, "; ")).With(fix)
}

func findStartObstacles(st *State, g *Guest) (all []startObstacle) {
	if !fact.IsYes(g.VM.GetReadable()) {
		return nil
	}
	h := g.Host
	hw := g.VM.GetHardware()
	add := func(key, what, fault string) {
		if fault != "" {
			all = append(all, startObstacle{key: key, text: what + " " + fault})
		}
	}

	for _, d := range g.VM.GetDrives() {
		fault := whyStorageUnusable(h, d.GetVolid())
		generated := parse.Drive{Volid: d.GetVolid(), CDROM: d.GetCdrom()}.IsCloudInit()
		switch slot := d.GetSlot(); {
		case slot == "" || parse.IsUnusedSlot(slot) || g.Pending(slot):
		case generated && fault != "":
			own := !g.Adopted() && parse.IsOwnCloudInitSlot(slot) && slices.Contains(h.Obs.GetCapabilities(), homelabv1.Capability_CAPABILITY_MOVES_CLOUD_INIT)
			all = append(all, startObstacle{text: "the cloud-init drive " + fault, ownDrive: own})
		case d.GetMissing() && !generated:
			add("", slot, "needs "+d.GetVolid()+", which does not exist")
		default:
			add("", slot, fault)
		}
	}

	own := mark.OwnSnippet(g.VM.GetSnippets(), st.Desired.Fleet, g.Generation).Volume
	for _, volid := range g.VM.GetSnippets() {
		switch volid {
		case own: // the host agent writes these three again
			add("", "the cloud-init snippet", whyStorageUnusable(h, volid))
		case mark.MetaDataOf(own), mark.NetworkDataOf(own):
		default:
			add("", "snippet "+volid, whySnippetUnusable(h, volid))
		}
	}
	add("hookscript", "hook script "+hw.GetHookscript(), whySnippetUnusable(h, hw.GetHookscript()))

	for _, nic := range hw.GetNics() {
		if name := nic.GetBridge(); name != "" && h.Bridges[name] == nil && fact.IsYes(h.Obs.GetBridgesKnown()) {
			add("networks", "bridge "+name, "does not exist")
		}
	}
	return append(all, findMissingDevices(h, hw)...)
}

// findMissingDevices skips USB devices without a mapping, because a VM starts without those.
func findMissingDevices(h *inventory.Host, hw *homelabv1.Hardware) (all []startObstacle) {
	checkMapping := func(kind, name string) {
		if name != "" && h.Obs.GetPlacesSnippets() && !slices.Contains(h.Obs.GetMappings(), kind+":"+name) { // older agents list none
			all = append(all, startObstacle{key: kind, text: "mapping " + name + " has no entry for " + h.Name})
		}
	}

	for _, d := range hw.GetPci() {
		checkMapping("pci", parse.Options(d, "host")["mapping"])
		for _, address := range spec.DeviceAddresses(d) {
			if len(h.Obs.GetPciDevices()) > 0 && !hasPCI(h.Obs, address) {
				all = append(all, startObstacle{key: "pci", text: "PCI device " + address + " does not exist"})
			}
		}
	}
	for _, d := range hw.GetUsb() {
		checkMapping("usb", parse.Options(d, "host")["mapping"])
	}
	for _, key := range slices.Sorted(maps.Keys(hw.GetOptions())) {
		if strings.HasPrefix(key, "virtiofs") {
			checkMapping("dir", parse.Options(hw.GetOptions()[key], "dirid")["dirid"])
		}
	}
	return all
}

// whyStorageUnusable says why a volume's storage cannot be used, or returns "". A storage that hangs is not proven to be missing.
func whyStorageUnusable(h *inventory.Host, volid string) string {
	name := parse.Storage(volid)
	switch s := h.Storages[name]; {
	case name == "" || !fact.IsYes(h.Obs.GetStoragesKnown()):
	case s == nil:
		return "is on storage " + name + ", which does not exist"
	case fact.IsNo(s.GetActive()) && !s.GetHangs():
		return "is on storage " + name + ", which is not active"
	}
	return ""
}

func whySnippetUnusable(h *inventory.Host, volid string) string {
	storage, file := parse.Snippet(volid)
	s := h.Storages[storage]
	listed := fact.IsYes(s.GetHookScriptsKnown()) && h.Obs.GetPlacesSnippets()
	if listed && !slices.Contains(s.GetSnippets(), file) && !slices.Contains(s.GetHookScripts(), file) {
		return "does not exist"
	}
	return whyStorageUnusable(h, volid)
}
