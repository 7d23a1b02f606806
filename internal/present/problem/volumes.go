package problem

import (
	"fmt"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/snapshot"
)

// judgeVolumes adds the claims that lack their files, and the files that lack their claim.
func (j *judge) judgeVolumes() {
	for _, m := range j.status.GetCluster().GetMissingVolumes() {
		busy := func(g *controllerv1.GuestStatus) bool { return g.GetName() == m.GetGuest() && g.GetBusy() }
		id := Problem{Kind: VolumeMissing, Subject: Subject{Name: Labelled(j.label, m.GetVolume().GetClaim())}}
		if j.wasKnownBefore(&id) || !slices.ContainsFunc(j.allGuests(), busy) {
			j.addMissingVolume(m)
		}
	}
	for _, g := range j.status.GetGuests() {
		if len(g.GetUnclaimed()) > 0 && !g.GetBusy() {
			j.judgeUnclaimedFolders(g)
		}
		j.judgeBackupAge(g)
		j.judgeFileLosses(g)
		j.judgeStaleArchives(g)
		j.judgeBackupTests(g)
		j.judgeSetAside(g)
		j.judgeDataDisks(g)
	}
}

func (j *judge) addMissingVolume(m *controllerv1.MissingVolume) {
	v := m.GetVolume()
	namespace, name, _ := strings.Cut(v.GetClaim(), "/")
	// Kubernetes keeps a deleted claim while a pod uses it, so kubectl must not wait.
	giveUp := j.kubectlFix("to abandon the data, delete the claim and then its pods", fmt.Sprintf("-n %s delete pvc %s --wait=false", namespace, name))
	p := j.add(VolumeMissing, Subject{Type: Cluster, Name: v.GetClaim()}, refillFix(m), "Claim %s has lost its volume", v.GetClaim())
	p.Else = giveUp
	if fix := j.bestAdvice(p); fix.Exists() {
		p.Fix = fix
	}
	for _, g := range j.status.GetGuests() {
		isSaved := func(own *homelabv1.VolumeStatus) bool {
			return own.GetName() == v.GetName() && own.GetLost() && own.GetBackup() != nil
		}
		if len(g.GetToRestore()) > 0 && slices.ContainsFunc(g.GetVolumes(), isSaved) {
			offerRestore(p, g)
		}
	}

	p.Detail = fmt.Sprintf("%s has no folder %s", m.GetGuest(), v.GetPath())
	if m.GetNodeGone() {
		p.Detail = fmt.Sprintf("node %s no longer exists", v.GetNode())
	}
	if m.GetFilesIn() != "" {
		p.Detail += fmt.Sprintf("; the files are in %s, at %s", m.GetFilesIn(), v.GetPath())
	}
	for _, known := range j.status.GetCluster().GetVolumes() {
		if known.GetName() == v.GetName() && words.IsSetAside(known) {
			p.Title = "Claim " + v.GetClaim() + " cannot reach its files"
			p.Detail += "; " + words.Whereabouts(known)
		}
	}
}

// refillFix returns the fix for a missing volume that none of our disks can restore.
func refillFix(m *controllerv1.MissingVolume) remediation.Fix {
	if m.GetNodeGone() {
		return remediation.Manual("if you have a backup of the files, restore them into a new claim")
	}
	return remediation.Manual("if you have a backup of the files, restore them into that folder")
}

func (j *judge) judgeUnclaimedFolders(g *controllerv1.GuestStatus) {
	var folders []string
	for _, v := range g.GetUnclaimed() {
		text := v.GetPath()
		if v.GetClaim() != "" {
			text += " (was " + v.GetClaim() + ")"
		}
		folders = append(folders, text)
	}

	use := remediation.Manual("to use the files again, copy them into the folder of a new claim")
	for _, v := range j.status.GetCluster().GetDeletedVolumes() {
		if v.GetPath() == g.GetUnclaimed()[0].GetPath() && strings.HasPrefix(v.GetSnapshot(), snapshot.BeforeDestroy) {
			use = remediation.Restore.To("copy the files into a new claim; or, to replace this cluster with the destroyed one that has the claims", v.GetSnapshot())
		}
	}

	p := j.add(VolumeUnclaimed, guestSubject(g), use, "%s has the files of %s without a claim", g.GetName(), countWithNoun(len(folders), "volume"))
	p.Detail = strings.Join(folders, ", ")
	p.Else = remediation.Manual("the disk is protected from deletion until you remove the files")

	// Any other folder than one of local-path can be a share, hold more than the volume, or be the hostPath of a pod.
	only := g.GetUnclaimed()[0].GetPath()
	safeToRemove := len(folders) == 1 && k3s.IsProvisionedFolder(only) && diskslot.MountPath.MatchString(only)
	if safeToRemove && j.ofGuest[g.GetName()] == nil {
		p.Else = remediation.InGuest(g.GetName(), "if the files are no longer needed", "sudo rm -r "+only)
	}
}

// offerRestore puts the restore of a guest's backup before a problem's other fixes, except for an undo that works.
func offerRestore(p *Problem, g *controllerv1.GuestStatus) {
	restore := remediation.FromProtos(g.GetToRestore())[0]
	if p.Fix.IsPlain(remediation.Undo) {
		p.Else = restore
		p.Else.Purpose = "alternatively, " + restore.Purpose
		return
	}

	if !p.Else.Exists() {
		p.Else = p.Fix
	}
	if restore.Command == remediation.Apply && p.Else.IsPlain(remediation.Apply) {
		p.Else = remediation.Fix{}
	}
	p.Fix = restore
}

// offerServerBackups puts the restore of a lost server's VM before the other fixes of a lost cluster.
func (j *judge) offerServerBackups(p *Problem) {
	for _, g := range j.status.GetGuests() {
		if g.GetVoter() && len(g.GetToRestore()) > 0 {
			p.Else = p.Fix
			offerRestore(p, g)
			return
		}
	}
}

// dropClusterRestores leaves apply as the only fix if it brings a lost cluster back from the backups of its VMs. After a recovery,
// that is the next step in any case, and the restore of a snapshot would bring back no files.
func (j *judge) dropClusterRestores(problems []*Problem) {
	lost := j.find(j.label, ClusterLost)
	if lost == nil || !lost.Fix.IsPlain(remediation.Apply) {
		return
	}

	for _, p := range problems {
		if restoresCluster(p.Else) {
			p.Else = remediation.Fix{}
		}
		if restoresCluster(p.Fix) {
			p.Fix = lost.Fix
			p.Else = remediation.Fix{}
		}
	}
}

// restoresCluster reports whether any step of a fix restores an etcd snapshot.
func restoresCluster(fix remediation.Fix) bool {
	return fix.Command == remediation.Restore || (fix.Next != nil && restoresCluster(*fix.Next))
}
