package firstspec

import (
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/storagerule"
	"github.com/homeiac/homelab/internal/text/human"
)

// unclearStorages returns the storages that the controller would not choose by itself: another one that the .env file
// names, or of several candidates the one with the nodes' system disks, else the roomiest.
func (f *Found) unclearStorages(h *Host, d *Dotenv, e *EnvHost) (keys []hostKey) {
	for _, kind := range []struct {
		name, env  string
		suitable   func(*homelabv1.Storage) bool
		candidates []*homelabv1.Storage
	}{
		{name: "disks", env: "IMG_STORAGE", suitable: storagerule.AllowsDisks, candidates: storagerule.ForDisks(h.Observation)},
		{name: "images", env: "STORAGE", suitable: storagerule.IsFolder, candidates: storagerule.ForImages(h.Observation)},
	} {
		chosen := storagerule.WithMostFreeSpace(kind.candidates)
		if i := slices.IndexFunc(kind.candidates, f.hasNodeOn(h)); i >= 0 && kind.name == "disks" {
			chosen = kind.candidates[i]
		}
		from := ""
		for _, s := range h.GetStorages() {
			named := e != nil && d.Values[e.key(kind.env)] == s.GetName()
			if named && fact.IsYes(s.GetActive()) && kind.suitable(s) {
				chosen = s
				from = e.key(kind.env) + ": "
				d.recordUse(e.key(kind.env), true)
			}
		}

		if onlyCandidate := len(kind.candidates) == 1 && kind.candidates[0] == chosen; chosen != nil && !onlyCandidate {
			note := fmt.Sprintf("%s%s, %s free", from, chosen.GetType(), human.Size(chosen.GetFreeBytes()))
			keys = append(keys, hostKey{name: kind.name, value: chosen.GetName(), note: note})
		}
	}
	return keys
}

// storageRemarks names the storages that a host lacks.
func (h *Host) storageRemarks() (remarks []string) {
	if h.Hidden.Storages {
		return nil
	}
	switch disks := storagerule.ForDisks(h.Observation); {
	case len(disks) == 0:
		remarks = append(remarks, "the host has no active storage for VM disks (content type images)")
	case storagerule.WithMostFreeSpace(disks) == nil:
		remarks = append(remarks, "the storage for VM disks is not active; activate it, or set storage: {disks: NAME}")
	}
	if storagerule.WithMostFreeSpace(storagerule.ForImages(h.Observation)) == nil {
		remarks = append(remarks, "the host has no active directory storage")
	}
	return remarks
}

// envStorages returns a host's storages in the .env file. The earlier Python tool imported disks into IMG_STORAGE_n, and stored
// the image's file in STORAGE_n.
func envStorages(d *Dotenv, h EnvHost) (keys []hostKey) {
	disks, disksNote := d.get(h.key("IMG_STORAGE"), envStorage, "")
	images, imagesNote := d.get(h.key("STORAGE"), envStorage, "")
	if disks == "" {
		disks = images
		disksNote = imagesNote
	}
	if disks != "" {
		keys = append(keys, hostKey{name: "disks", value: disks, note: disksNote})
	}
	if images != "" && (images != disks || images == "local") {
		keys = append(keys, hostKey{name: "images", value: images, note: imagesNote})
	}
	return keys
}
