package show

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/text/human"
)

// This file lays out the single actions of a plan and its run; imagesteps.go does that for images. The words for whole
// guests come from package words, and all others from the table of actions.

// The effects of single actions that other code refers to.
var (
	rollback   = words.OfAction(homelabv1.Action_ACTION_ROLLBACK)
	creation   = words.OfAction(homelabv1.Action_ACTION_CREATE)
	changing   = words.OfAction(homelabv1.Action_ACTION_CHANGE)
	updating   = words.OfAction(homelabv1.Action_ACTION_UPDATE)
	newCluster = words.OfAction(homelabv1.Action_ACTION_INIT)
	installing = words.OfAction(homelabv1.Action_ACTION_INSTALL)
	joining    = words.OfAction(homelabv1.Action_ACTION_JOIN)
)

// awaiting replaces joining in the plan of a guest that is in the cluster already.
var awaiting = &words.Effect{Needs: joining.Needs, Mark: "~", Word: "wait", Sum: "%s to wait for"}

func actionList(actions ...homelabv1.Action) []homelabv1.Action { return actions }

// colourOf returns the colour for an effect's mark.
func colourOf(d *words.Effect) string {
	switch d.Mark {
	case "+":
		return terminal.Green
	case "~":
		return terminal.Yellow
	}
	return terminal.Red
}

// summaryPart returns the part of a plan's summary for n guests, such as "2 to recreate", or nothing for none.
func summaryPart(d *words.Effect, n int) []string {
	if n > 0 && strings.Contains(d.Sum, "%s") {
		what := "guest"
		if action.Of(d.Needs[0]).Subject == action.Host {
			what = "host"
		}
		return []string{fmt.Sprintf(d.Sum, terminal.Plural(n, what, what+"s"))}
	}
	return FormatCounts(LabelledCount{n, cmp.Or(d.Sum, "to "+d.Word)})
}

// noteStyle is how a note's kind is shown.
type noteStyle struct{ mark, Word, colour string }

// NoteStyles holds the style of each kind of note. Unchanged guests have no style, because they are only counted.
var NoteStyles = map[homelabv1.NoteKind]noteStyle{
	homelabv1.NoteKind_NOTE_KIND_SKIPPED: {"-", "skipped", terminal.Yellow},
	homelabv1.NoteKind_NOTE_KIND_REFUSED: {"!", "refused", terminal.Red},
	homelabv1.NoteKind_NOTE_KIND_BUSY:    {"-", "busy", terminal.Yellow},
	homelabv1.NoteKind_NOTE_KIND_INFO:    {" ", "note", ""},
	homelabv1.NoteKind_NOTE_KIND_WARNING: {"!", "warning", terminal.Yellow},
	homelabv1.NoteKind_NOTE_KIND_WAITING: {"-", "waiting", terminal.Yellow},
}

// chainLinks are the lines of a chain, each with its actions. A line shows the reason of its last step whose
// action is in tells.
var chainLinks = []struct{ actions, tells []homelabv1.Action }{
	{
		actionList(homelabv1.Action_ACTION_SNAPSHOT, homelabv1.Action_ACTION_DRAIN, homelabv1.Action_ACTION_HALT, homelabv1.Action_ACTION_STOP,
			homelabv1.Action_ACTION_LEAVE),
		actionList(homelabv1.Action_ACTION_LEAVE),
	},
	{actionList(homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_ATTACH), nil},
	{actionList(homelabv1.Action_ACTION_DESTROY, homelabv1.Action_ACTION_CREATE), nil},
	{
		actionList(homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_RESTORE,
			homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_VERIFY),
		actionList(homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_RESTORE, homelabv1.Action_ACTION_JOIN),
	},
	{actionList(homelabv1.Action_ACTION_SOAK), actionList(homelabv1.Action_ACTION_SOAK)},
}

// isInChain reports whether an action is on one of the lines of a chain.
func isInChain(a homelabv1.Action) bool {
	for _, link := range chainLinks {
		if slices.Contains(link.actions, a) {
			return true
		}
	}
	return false
}

// losesData reports whether the steps of a guest destroy its data disks.
func losesData(steps []*homelabv1.Step) bool {
	return slices.ContainsFunc(steps, func(s *homelabv1.Step) bool {
		return s.GetAction() == homelabv1.Action_ACTION_FREE && !action.VariantOf(s).OnRetainedDisk()
	})
}

// stepPhrase describes a step as a part of a sentence. retained means that the data disks remain in their placeholder VM.
func stepPhrase(s *homelabv1.Step, retained bool) string {
	if action.VariantOf(s).OnRetainedDisk() {
		return retainedDiskPhrase(s)
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_SNAPSHOT:
		return human.Join(" on ", "snapshot etcd", s.GetThrough())
	case homelabv1.Action_ACTION_LEAVE:
		return "leave the cluster"
	case homelabv1.Action_ACTION_CLEAN:
		text := "remove the old k3s installation (pod volumes stay)"
		if s.GetKeepsInstallation() {
			text = "remove the cluster's state (settings and pod volumes stay)"
		}
		if s.GetKeepsData() {
			return "move the k3s data to " + k3s.OldServerDir + ", " + text
		}
		return text
	case homelabv1.Action_ACTION_DETACH:
		text := fmt.Sprintf("move %s to placeholder VM %d", human.Enumerate(s.GetSlots()), s.GetHolderVmid())
		switch {
		case !retained:
			return text
		case len(s.GetSlots()) == 1:
			return text + ", where it is retained"
		}
		return text + ", where they are retained"
	case homelabv1.Action_ACTION_DESTROY:
		if !s.GetDestroys() {
			return "delete the controller's record of the guest"
		}
		return "destroy VM " + fmt.Sprint(s.GetVmid())
	case homelabv1.Action_ACTION_CREATE:
		return "recreate it with the same VMID, MAC and UUID"
	case homelabv1.Action_ACTION_ATTACH:
		if len(s.GetSlots()) == 0 {
			return "move the data disks back"
		}
		return "move " + human.Enumerate(s.GetSlots()) + " back"
	case homelabv1.Action_ACTION_JOIN:
		return "rejoin the cluster"
	case homelabv1.Action_ACTION_SOAK:
		return "soak"
	}
	return action.Name(s.GetAction())
}

// retainedDiskPhrase is stepPhrase for a step on a retained system disk.
func retainedDiskPhrase(s *homelabv1.Step) string {
	k := s.GetKept()
	where := fmt.Sprintf("VM %d (%s on %s)", k.GetVmid(), human.Size(k.GetSizeBytes()), k.GetStorage())
	switch s.GetAction() {
	case homelabv1.Action_ACTION_ATTACH:
		return fmt.Sprint("restore the old system disk from VM ", k.GetVmid())
	case homelabv1.Action_ACTION_DETACH:
		return "retain the current system disk in " + where
	case homelabv1.Action_ACTION_DESTROY:
		return fmt.Sprintf("retain the system disk in %s, destroy VM %d", where, s.GetVmid())
	}
	return action.Name(s.GetAction())
}

// actionInfo returns the row of a step's action, with the words that a run shows for this step.
func actionInfo(s *homelabv1.Step) action.Info {
	i := action.Of(s.GetAction())
	if action.VariantOf(s).Renames() {
		i.Phase = "renaming"
		i.Done = words.Rename.PastTense
	}
	if action.VariantOf(s) == action.ReclaimVM {
		i.Phase = "repairing"
		i.Done = words.Reclaim.PastTense
	}
	if IsImageStep(s) { // the name of the image or template follows
		i.Phase = i.ColumnPhase()
	}
	return i
}

// checksAll reports whether an action runs on all guests at once, before any guest is changed.
func checksAll(a homelabv1.Action) bool {
	return a == homelabv1.Action_ACTION_CHECK || a == homelabv1.Action_ACTION_DOWNLOAD
}

// BeginsReboot reports whether an event is the start of a step of p that reboots a host.
func BeginsReboot(p *homelabv1.Plan, e *homelabv1.Event) bool {
	reboot := firstStepWith(p.GetSteps(), homelabv1.Action_ACTION_REBOOT)
	return reboot != nil && e.GetStep() == reboot.GetId() && e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_STARTED
}

// isAttach reports whether a step moves disks back to a guest.
func isAttach(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_ATTACH }

// isDetach reports whether a step moves a guest's disks to another VM.
func isDetach(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_DETACH }

// staysInCluster reports whether a step interrupts a node that does not leave the cluster.
func staysInCluster(s *homelabv1.Step) bool {
	return s.GetRestarts() || s.GetAction() == homelabv1.Action_ACTION_MIGRATE
}

// KubectlAdvice returns how to update kubectl after a plan, or "" if nothing changes for it.
func KubectlAdvice(p *homelabv1.Plan) string {
	merge := func(purpose string) string {
		return remediation.Command("kubeconfig").To(purpose, "--merge").ForSpec(p.GetSpec()).String()
	}

	for _, s := range p.GetSteps() {
		if newCluster.In(actionList(s.GetAction())) {
			return merge("To use the new cluster with kubectl")
		}
		for _, c := range s.GetChanges() {
			switch change := setting.Parse(c); {
			case !change.Is(setting.K3sEndpoint):
			case change.Op == setting.Modify: // the values are digests of kube-vip's manifest, which holds more than the address
				return merge("If the address of the API has changed, update kubectl")
			default:
				return merge("The address of the API has changed. To update kubectl")
			}
		}
	}
	return ""
}

// RenamesGuest reports whether a plan renames a guest.
func RenamesGuest(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return action.VariantOf(s).Renames() })
}

// ReclaimsGuest reports whether a plan reclaims a guest's VM.
func ReclaimsGuest(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return action.VariantOf(s) == action.ReclaimVM })
}

// CreatesVM reports whether a plan creates a VM.
func CreatesVM(p *homelabv1.Plan) bool { return firstStepWith(p.GetSteps(), creation.Needs[0]) != nil }

// ChangesManifests reports whether a plan changes the manifests of the servers.
func ChangesManifests(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool {
		return setting.Contains(s.GetChanges(), setting.K3sManifest)
	})
}
