package resolve

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pveparse"
)

var (
	disksKey    = hostKey{"storage", assess.KindDisks}
	imagesKey   = hostKey{"storage", assess.KindImages}
	snippetsKey = hostKey{"storage", assess.KindSnippets}
)

// chooseStorages gives a host its storages for disks, images and snippets.
func (r *resolver) chooseStorages(h *host) {
	last := r.lastHost(h.Name)
	for _, key := range []hostKey{disksKey, imagesKey, snippetsKey} {
		h.keep(key, last.Storages[key.name])
	}
	for _, g := range h.had {
		h.keep(disksKey, g.earlier.hardware.GetSystemDisk().GetStorage())
		for _, snippet := range g.earlier.vm.GetSnippets() {
			h.keep(snippetsKey, pveparse.Storage(snippet))
		}
	}
	if h.Obs == nil || !fact.IsYes(h.Obs.GetStoragesKnown()) {
		return
	}
	isFolder := func(s *homelabv1.Storage) bool { return s.GetPath() != "" }
	isOwn := func(s *homelabv1.Storage) bool { return !s.GetShared() }
	named := func(name string) func(*homelabv1.Storage) bool {
		return func(s *homelabv1.Storage) bool { return s.GetName() == name }
	}
	if !h.keep(disksKey, "") {
		takesDisks := func(s *homelabv1.Storage) bool { return holds("images")(s) && pveparse.CreatesDisks(s.GetType()) }
		pools := h.storages(takesDisks, func(s *homelabv1.Storage) bool { return !isFolder(s) })
		h.chooseStorage(disksKey, pools, "storages for disks", "no active storage has the content images")
	}
	if !h.keep(imagesKey, "") {
		h.chooseStorage(imagesKey, h.storages(isFolder, named("local"), isOwn), "directory storages for images", "no directory storage for images is active")
	}
	if h.keep(snippetsKey, "") {
		return
	}
	images := h.Storages[h.Want.Storages[imagesKey.name]]
	names := h.storages(holds("snippets"), named(images.GetName()), isOwn)
	// No VM starts without its snippet, so that must not depend on a NAS. The plan adds the content.
	if hasOwn := len(names) == 1 && isOwn(h.Storages[names[0]]); !hasOwn && h.Obs.GetAllowsContent() {
		names = h.storages(isFolder, named("local"), named(images.GetName()), isOwn)
	}
	h.chooseStorage(snippetsKey, names, "storages for snippets", "no storage has the content snippets, and its agent is too old to add that (hlctl hosts upgrade "+h.Name+")")
}

// chooseStorage is choose, but waits for an only candidate that is off.
func (h *host) chooseStorage(key hostKey, names []string, what, none string) {
	if len(names) == 1 && !fact.IsYes(h.Storages[names[0]].GetActive()) {
		none = fmt.Sprintf("storage %s is not active; activate it, or name another as hosts.%s.storage.%s", names[0], h.Name, key.name)
		names = nil
	}
	h.choose(key, names, what, none)
}

func holds(content string) func(*homelabv1.Storage) bool {
	return func(s *homelabv1.Storage) bool { return slices.Contains(s.GetContent(), content) }
}

// storages returns the names of a host's storages that are suitable, also if they are off now. The first preference that
// any of them meets narrows them.
func (h *host) storages(suitable func(*homelabv1.Storage) bool, preferences ...func(*homelabv1.Storage) bool) []string {
	for _, preferred := range append(preferences, suitable) {
		var names, doubtful []string
		for _, s := range h.Obs.GetStorages() {
			switch {
			case !suitable(s) || !preferred(s):
			case fact.IsYes(s.GetActive()), s.GetAssignment() == homelabv1.Assignment_ASSIGNMENT_THIS_NODE:
				names = append(names, s.GetName())
			case s.GetAssignment() != homelabv1.Assignment_ASSIGNMENT_ALL_NODES:
			case s.GetShared() || h.Obs.GetPveClusterName() == "":
				names = append(names, s.GetName())
			default: // it may be another node's, as storage.cfg is one for the PVE cluster
				doubtful = append(doubtful, s.GetName())
			}
		}
		if len(names) > 0 {
			return names
		}
		if len(doubtful) > 0 {
			return doubtful
		}
	}
	return nil
}

// dataStorage returns the Proxmox storage for the key storage of a data disk, or "". That key names a kind of the host,
// or one of its storages.
func (r *resolver) dataStorage(h *host, name string) string {
	if storage, ok := h.Want.Storage(h.Want.StorageKind(name)); ok {
		return storage
	}
	last := r.lastHost(h.Name)
	if storage, ok := last.Storage(last.StorageKind(name)); ok {
		return storage
	}
	return h.Storages[name].GetName()
}

// keepDataStorages gives a host a kind for each storage of a guest's data disks.
func (r *resolver) keepDataStorages(h *host, g *guest) {
	for _, d := range g.DataDisks {
		if h.Want.StorageKind(d.Storage) == "" {
			h.keep(hostKey{"storage", strings.ReplaceAll(d.Storage, ".", "-")}, r.dataStorage(h, d.Storage))
		}
	}
}
