package problem

import (
	"path"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// judgeSetAside adds one note for all files that restores have set aside in a guest, or a warning while pods still use such files.
func (j *judge) judgeSetAside(g *controllerv1.GuestStatus) {
	all := xslices.Without(g.GetSetAside(), func(aside *homelabv1.SetAsideFiles) bool { return aside.GetFiles() == "" })
	if i := slices.IndexFunc(all, (*homelabv1.SetAsideFiles).GetInUse); i >= 0 {
		if !g.GetBusy() {
			p := j.add(FilesRestoreUnfinished, guestSubject(g), hlctlFix("to replace its pods", remediation.Apply), "The restore of %s is not finished", targetName(g, all[i]))
			p.Detail = "pods still use the old files in " + all[i].GetFiles()
		}
		return
	}
	if len(all) == 0 {
		return
	}

	var names, entries []string
	for _, aside := range all {
		names = append(names, targetName(g, aside))
		entries = append(entries, aside.GetEntry())
	}
	slices.Sort(names)
	p := j.add(FilesSetAside, guestSubject(g), remediation.InGuest(g.GetName(), "once you no longer need them, delete them", "sudo rm -rf", entries...),
		"Restores have set files aside in %s", g.GetName())
	p.Detail = "other versions of " + human.Abbreviate(slices.Compact(names), maxNames) + " are in " + path.Dir(entries[0])
	if last := all[len(all)-1]; !last.GetUndone() {
		p.Else = hlctlFix("to bring the last ones back", remediation.RestoreFiles, targetName(g, last), "--undo")
	}
}

// targetName returns the name of a restored path, by its claim if it has one.
func targetName(g *controllerv1.GuestStatus, aside *homelabv1.SetAsideFiles) string {
	for _, v := range g.GetVolumes() {
		if below, ok := diskslot.PathBelow(v.GetPath(), aside.GetTarget()); ok && v.GetClaim() != "" {
			return path.Join(v.GetClaim(), below)
		}
	}
	return g.GetName() + ":" + aside.GetTarget()
}

// judgeRestoreLeftover adds a host whose agent could not clean up after a restore of files.
func (j *judge) judgeRestoreLeftover(h *homelabv1.HostStatus) {
	if why := h.GetObservation().GetRestoreLeftover(); why != "" {
		p := j.add(RestoreLeftover, Subject{Type: Host, Name: h.GetName()}, remediation.Manual("fix that cause; the host agent keeps trying"),
			"A restore of files has left temporary data on %s", h.GetName())
		p.Detail = why
	}
}
