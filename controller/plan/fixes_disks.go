package plan

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
)

// fixesForRetainedDisk returns the undo that restores a retained disk. If the undo is refused, it returns the fix for the
// refusal, and the fix that reads the disk. It returns nothing once the trial limit is exceeded.
func (a *Adviser) fixesForRetainedDisk(k *assess.RetainedDisk, purpose string) []remediation.Fix {
	read := decide.ReadDiskFix(k)
	if next := a.diskForUndo(k.RetainedDisk.Guest); next != nil && next.VM != k.VM {
		read.Because = fmt.Sprintf("undo would restore the disk in VM %d", next.VM.GetVmid())
		return []remediation.Fix{read}
	}

	undo := remediation.Undo.To(purpose, k.RetainedDisk.Guest)
	g := a.st.Guest(k.RetainedDisk.Guest)
	obstacles, accepted := a.tryFix(undo, g)
	switch {
	case accepted:
		return []remediation.Fix{undo}
	case len(obstacles) == 0:
		return nil
	}

	fixes := slices.DeleteFunc(a.bestFixes(g, undo), func(w remediation.Fix) bool {
		losesMore := isDestructive(w) && w.Command != remediation.Undo
		return losesMore || w.Command.IsReadOnly() || w.Line() == read.Line()
	})
	fixes = fixes[:min(len(fixes), 1)]

	if a.st.NeedsRetainedDisk(*k) { // reading takes the disk away
		return fixes
	}
	if len(fixes) > 0 && !isDestructive(fixes[0]) {
		return append(fixes, read)
	}
	read.Because = obstacleOf(obstacles[0])
	return slices.Insert(fixes, 0, read)
}

func (a *Adviser) diskForUndo(guest string) *assess.RetainedDisk {
	if g := a.st.Guest(guest); g != nil {
		return a.st.DiskForUndo(g)
	}
	retained := a.st.RetainedDisksOf(guest)
	if len(retained) == 0 {
		return nil
	}
	return &retained[len(retained)-1]
}

// fixesForVolume returns the fixes that recover the files of a claim whose Node or folder is gone.
func (a *Adviser) fixesForVolume(p problem.Problem) []remediation.Fix {
	missing := a.st.MissingVolumes()
	i := slices.IndexFunc(missing, func(v assess.MissingVolume) bool { return problem.Labelled(p.Label, v.Claim) == p.Subject.Name })
	if i < 0 || missing[i].Guest == "" {
		return nil
	}

	v := missing[i]
	g := a.st.Guest(v.Guest)
	if slot := v.Status.GetSlot(); g != nil && !v.NodeGone && words.IsSetAside(v.Status) && diskslot.IsData(slot) {
		return []remediation.Fix{a.st.ReturnDiskFix(g, slot, v.Mount)}
	}
	if place := v.Status.GetPlace(); place == homelabv1.FilesPlace_FILES_PLACE_IN_BACKUP || place == homelabv1.FilesPlace_FILES_PLACE_GONE {
		return nil
	}
	if g != nil && v.NodeGone && g.StillHasFolder(v.Path) {
		return a.fixesForMissingNode(g, v.Node)
	}

	k := a.diskForUndo(v.Guest)
	if k == nil {
		return nil
	}
	fixes := a.fixesForRetainedDisk(k, "if its files are on the old system disk")
	for i, w := range fixes {
		if w.Because != "" {
			fixes[i].Because = "the old disk of " + v.Guest + " is retained, but " + w.Because
		}
	}
	return fixes
}

// fixesForMissingNode returns the fix for a volume whose files need no undo.
func (a *Adviser) fixesForMissingNode(g *assess.Guest, node string) []remediation.Fix {
	switch {
	case g.SpecEntry == nil || g.SpecEntry.K3s == nil:
		return []remediation.Fix{assess.ReturnNodeFix(g)}
	case g.Want.NodeName() == node:
		return a.bestFixes(g, remediation.Apply.To("to rejoin the node"))
	}
	undo := remediation.Undo.To("to roll "+g.Name+" back to its old system disk and node name", g.Name)
	if k := a.st.DiskForUndo(g); k != nil && g.Record.RetainedSystems[k.Owner.Generation].NodeName == node && a.acceptsFix(undo) {
		return []remediation.Fix{undo}
	}
	return []remediation.Fix{remediation.Manual("copy its files into the folder of a new claim on node " + g.Want.NodeName())}
}

// fixesForServerWithoutDisk returns the fixes for a server that the quorum needs, and whose k3s cannot start without a missing data disk.
func (a *Adviser) fixesForServerWithoutDisk() []remediation.Fix {
	voters := a.st.Quorum.Voters
	for _, g := range voters {
		isNeeded := func(slot string) bool { return g.Disks().Mounts()[slot] != "" }
		if len(voters) > 2 || len(g.Disks().Waiting()) > 0 || !slices.ContainsFunc(g.Disks().Lacking(), isNeeded) {
			continue
		}

		fixes := a.bestFixes(g, remediation.Apply.To("to reattach the disk"))
		if restore := a.st.RestoreArchiveFix(g); restore.Exists() && len(fixes) > 0 {
			return []remediation.Fix{restore, fixes[len(fixes)-1]}
		}
		return fixes
	}
	return nil
}
