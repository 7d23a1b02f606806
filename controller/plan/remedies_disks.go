package plan

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

// fixesForRetainedDisk returns the undo that restores a retained disk. If the undo is refused, it returns the fix for the
// refusal, and the fix that reads the disk. It returns nothing once the trial limit is exceeded.
func (a *Adviser) fixesForRetainedDisk(k *assess.KeptDisk, purpose string) []remediation.Way {
	read := decide.ToRead(k)
	if next := a.diskForUndo(k.Kept.Guest); next != nil && next.VM != k.VM {
		read.Because = fmt.Sprintf("undo would restore the disk in VM %d", next.VM.GetVmid())
		return []remediation.Way{read}
	}

	undo := remediation.Undo.To(purpose, k.Kept.Guest)
	g := a.st.Guest(k.Kept.Guest)
	obstacles, accepted := a.tryFix(undo, g)
	switch {
	case accepted:
		return []remediation.Way{undo}
	case len(obstacles) == 0:
		return nil
	}

	ways := slices.DeleteFunc(a.bestFixes(g, undo), func(w remediation.Way) bool {
		losesMore := isDestructive(w) && w.Command != remediation.Undo
		return losesMore || w.Command.OnlyShows() || w.Line() == read.Line()
	})
	ways = ways[:min(len(ways), 1)]

	if a.st.NeedsKept(*k) { // reading takes the disk away
		return ways
	}
	if len(ways) > 0 && !isDestructive(ways[0]) {
		return append(ways, read)
	}
	read.Because = obstacleOf(obstacles[0])
	return slices.Insert(ways, 0, read)
}

func (a *Adviser) diskForUndo(guest string) *assess.KeptDisk {
	if g := a.st.Guest(guest); g != nil {
		return a.st.DiskForUndo(g)
	}
	kept := a.st.KeptOf(guest)
	if len(kept) == 0 {
		return nil
	}
	return &kept[len(kept)-1]
}

// fixesForVolume returns the fixes that recover the files of a claim whose Node or folder is gone.
func (a *Adviser) fixesForVolume(p problem.Problem) []remediation.Way {
	missing := a.st.MissingVolumes()
	i := slices.IndexFunc(missing, func(v assess.MissingVolume) bool { return problem.Labelled(p.Label, v.Claim) == p.Subject.Name })
	if i < 0 || missing[i].Guest == "" {
		return nil
	}

	v := missing[i]
	g := a.st.Guest(v.Guest)
	if g != nil && v.NodeGone && g.StillHas(v.Path) {
		return a.fixesForMissingNode(g, v.Node)
	}

	k := a.diskForUndo(v.Guest)
	if k == nil {
		return nil
	}
	ways := a.fixesForRetainedDisk(k, "if its files are on the old system disk")
	for i, w := range ways {
		if w.Because != "" {
			ways[i].Because = "the old disk of " + v.Guest + " is retained, but " + w.Because
		}
	}
	return ways
}

// fixesForMissingNode returns the fix for a volume whose files need no undo.
func (a *Adviser) fixesForMissingNode(g *assess.Guest, node string) []remediation.Way {
	key := "guests." + g.Name
	switch {
	case g.Stated == nil || g.Stated.K3s == nil:
		return []remediation.Way{remediation.Edit(key, "", "put "+key+" back into the Spec as a k3s node").Then(remediation.Apply)}
	case g.Want.NodeName() == node:
		return a.bestFixes(g, remediation.Apply.To("to rejoin the node"))
	}
	undo := remediation.Undo.To("to roll "+g.Name+" back to its old system disk and node name", g.Name)
	if k := a.st.DiskForUndo(g); k != nil && g.Record.KeptSystems[k.Owner.Generation].NodeName == node && a.acceptsFix(undo) {
		return []remediation.Way{undo}
	}
	return []remediation.Way{remediation.Manual("copy its files into the folder of a new claim on node " + g.Want.NodeName())}
}
