package problem

import (
	"cmp"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// judgeDataDisks adds the first data disk of a guest that is nearly full, with any further ones in its detail.
func (j *judge) judgeDataDisks(g *controllerv1.GuestStatus) {
	var p *Problem
	for _, m := range words.MeasuredMounts(g) {
		if !diskslot.IsNearlyFull(m) {
			continue
		}
		if p == nil {
			p = j.add(DataDiskFull, guestSubject(g), enlargeFix(g, m), "Data disk %s of %s is nearly full", m.GetSlot(), g.GetName())
		}

		var claims []string
		for _, v := range g.GetVolumes() {
			if v.GetUsage().GetPath() == m.GetPath() {
				claims = append(claims, words.VolumeName(v))
			}
		}
		p.Detail = human.Join("; ", p.Detail, human.Join(", and holds ", words.Usage(m), human.Abbreviate(claims, maxNames)))

		if atRisk := j.find(g.GetName(), K3sAtRisk); atRisk != nil && strings.HasPrefix("/var/lib/rancher/", m.GetPath()+"/") {
			j.blame(atRisk, p)
		}
	}
}

func enlargeFix(g *controllerv1.GuestStatus, m *homelabv1.DiskMount) remediation.Fix {
	ours := slices.ContainsFunc(g.GetLook().GetMounts(), func(own *homelabv1.Mount) bool { return own.GetPath() == m.GetPath() })
	if ours && diskslot.CanGrow(m, g.GetHardware().GetDataDisks()) {
		return remediation.Apply.To("to grow the file system to the size of its disk")
	}

	key := "guests." + cmp.Or(g.GetPool(), g.GetName()) + ".dataDisks"
	return remediation.Edit(key, "", "delete files, or increase the disk's size in "+key).Then(remediation.Apply)
}
