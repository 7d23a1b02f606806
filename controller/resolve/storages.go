package resolve

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/storagerule"
	"github.com/homeiac/homelab/internal/remediation"
)

var (
	disksKey    = hostKey{"storage", assess.KindDisks}
	imagesKey   = hostKey{"storage", assess.KindImages}
	snippetsKey = hostKey{"storage", assess.KindSnippets}
)

// chooseStorages gives a host its storages for disks, images and snippets.
func (r *resolver) chooseStorages(h *host) {
	// A host that was installed again may have other storages than the recovered Spec remembers.
	recovered := slices.ContainsFunc(h.existing, func(g *guest) bool { return r.Records[g.Name].Stale })
	keep := func(key hostKey, storage string) {
		if gone := fact.IsYes(h.Obs.GetStoragesKnown()) && h.Storages[storage] == nil; !gone || !recovered {
			h.keepEarlierValue(key, storage)
		}
	}

	last := r.lastHost(h.Name)
	for _, key := range []hostKey{disksKey, imagesKey, snippetsKey} {
		keep(key, last.Storages[key.name])
	}
	for _, g := range h.existing {
		keep(disksKey, g.earlier.hardware.GetSystemDisk().GetStorage())
		for _, snippet := range g.earlier.vm.GetSnippets() {
			keep(snippetsKey, parse.Storage(snippet))
		}
	}

	if h.Obs == nil || !fact.IsYes(h.Obs.GetStoragesKnown()) {
		return
	}
	if !h.keepEarlierValue(disksKey, "") {
		h.chooseStorage(disksKey, storagerule.ForDisks(h.Obs), "storages for disks", noCandidate("no active storage allows the content type images"))
	}
	if !h.keepEarlierValue(imagesKey, "") {
		h.chooseStorage(imagesKey, storagerule.ForImages(h.Obs), "directory storages for images", noCandidate("no directory storage for images is active"))
	}
	if !h.keepEarlierValue(snippetsKey, "") {
		h.chooseStorage(snippetsKey, storagerule.ForSnippets(h.Obs, h.Want.Storages[imagesKey.name]), "storages for snippets",
			noCandidate("no storage allows snippets, and the driver cannot enable them", remediation.Manual("add the content type snippets to a storage in Proxmox")))
	}
}

// chooseStorage is chooseOnlyCandidate, but waits if the only candidate is inactive.
func (h *host) chooseStorage(key hostKey, candidates []*homelabv1.Storage, what string, none gap) {
	var names []string
	for _, s := range candidates {
		names = append(names, s.GetName())
	}
	if len(candidates) == 1 && !fact.IsYes(candidates[0].GetActive()) {
		path := assess.StorageKey(h.Host, key.name)
		none = noCandidate("storage "+names[0]+" is not active", remediation.Edit(path, "", "activate "+names[0]+" in Proxmox, or set another storage in "+path))
		names = nil
	}
	h.chooseOnlyCandidate(key, names, what, none)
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
			h.keepEarlierValue(hostKey{"storage", strings.ReplaceAll(d.Storage, ".", "-")}, r.dataStorage(h, d.Storage))
		}
	}
}
