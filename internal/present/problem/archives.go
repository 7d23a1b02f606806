package problem

import (
	"fmt"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/human"
)

const (
	// largeFullCopies is the size of a retention's archives above which a Proxmox Backup Server is advised, in bytes.
	largeFullCopies = 1e12
	// maxArchivesInCommand keeps a command short enough to read.
	maxArchivesInCommand = 20
)

// OfArchives returns the remarks on the space that archives take. Only doctor shows them.
func OfArchives(status *controllerv1.StatusResponse) (all List) {
	var unpruned []*homelabv1.UnprunedArchive
	for _, s := range Specs(status) {
		for _, a := range s.GetSpecState().GetUnpruned() {
			if !slices.ContainsFunc(unpruned, func(other *homelabv1.UnprunedArchive) bool { return other.GetVolid() == a.GetVolid() }) {
				unpruned = append(unpruned, a)
			}
		}

		var bytes int64
		for _, space := range s.GetSpecState().GetBackupSpace() {
			bytes += space.GetFullCopiesBytes()
		}
		if bytes > largeFullCopies {
			title := fmt.Sprintf("The retention keeps about %s of full copies on %s", human.Size(bytes), s.GetSpecState().GetBackupStorage())
			all = append(all, remarkOnCluster(s, ArchivesLarge, title, remediation.Manual("a Proxmox Backup Server stores only the changes of each backup")))
		}
	}

	if len(unpruned) > 0 {
		all = append(all, describeUnpruned(unpruned))
	}
	return all
}

func describeUnpruned(archives []*homelabv1.UnprunedArchive) Problem {
	var bytes int64
	var volids []string
	host := archives[0].GetHost()
	for _, a := range archives {
		bytes += a.GetBytes()
		if a.GetHost() == host && len(volids) < maxArchivesInCommand {
			volids = append(volids, a.GetVolid())
		}
	}

	purpose := "once you no longer need them, delete them"
	if len(volids) < len(archives) {
		purpose = fmt.Sprintf("once you no longer need them, delete the oldest %d", len(volids))
	}
	return Problem{
		Kind: ArchivesUnpruned, Subject: Subject{Type: Fleet}, Severity: Info,
		Title:  fmt.Sprintf("homelab never prunes %s (%s)", countWithNoun(len(archives), "archive"), human.Size(bytes)),
		Detail: "it prunes only what its present job has made of a present guest",
		Fix:    remediation.OnHost(host, purpose, "for a in %s; do pvesm free $a; done", sh.Code(sh.ReadableLine(volids))),
	}
}
