package firstspec

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/cli/discover"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/storagerule"
	"github.com/homeiac/homelab/internal/text/human"
)

// putBackups writes backups.storage if all hosts have a storage for backups on another machine, and otherwise a comment that shows the key.
// Nodes that the owner backs up get no second nightly backup unasked.
func (w *specText) putBackups(f *Found) {
	var common, remote []*homelabv1.Storage
	if hosts := f.List(); len(hosts) > 0 {
		common = hosts[0].BackupStorages()
	}
	for _, h := range f.List() {
		common = slices.DeleteFunc(common, func(s *homelabv1.Storage) bool { return !h.hasBackupStorage(s.GetName()) })
	}
	for _, s := range common {
		if !slices.ContainsFunc(f.List(), func(h *Host) bool { return !slices.Contains(h.RemoteStorages, s.GetName()) }) {
			remote = append(remote, s)
		}
	}

	name := "nas"
	note := "uncomment once Proxmox has your NAS under this name"
	if s := storagerule.WithMostFreeSpace(remote); s != nil {
		name = s.GetName()
		note = fmt.Sprintf("%s, %s free", s.GetType(), human.Size(s.GetFreeBytes()))
	} else if s := storagerule.WithMostFreeSpace(common); s != nil {
		name = s.GetName()
		note = "uncomment if its server is another machine"
	}

	job := f.ownersJob()
	if job != "" {
		note = "your job " + discover.Sanitize(job) + " backs up the nodes already"
	}

	w.commented = len(remote) == 0 || job != ""
	w.put(0, true, "backups:", "nightly backups of all guests")
	w.put(1, true, "storage: "+yamlString(name), note)
	w.endSection()
}

func (h *Host) hasBackupStorage(name string) bool {
	return slices.ContainsFunc(h.BackupStorages(), func(s *homelabv1.Storage) bool { return s.GetName() == name })
}
