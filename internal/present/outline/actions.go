package outline

import (
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// The effects of single actions that other code refers to.
var (
	creation = words.OfAction(homelabv1.Action_ACTION_CREATE)
	changing = words.OfAction(homelabv1.Action_ACTION_CHANGE)
	updating = words.OfAction(homelabv1.Action_ACTION_UPDATE)
	joining  = words.OfAction(homelabv1.Action_ACTION_JOIN)
)

// awaiting replaces joining in the plan of a guest that is in the cluster already.
var awaiting = &words.Effect{Needs: joining.Needs, Mark: "~", Word: "wait", Sum: "%s to wait for"}

func actionList(actions ...homelabv1.Action) []homelabv1.Action { return actions }

// toneOf returns the tone of an effect's mark.
func toneOf(d *words.Effect) Tone {
	switch d.Mark {
	case "+":
		return Good
	case "~":
		return Caution
	}
	return Danger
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
		actionList(homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_INIT,
			homelabv1.Action_ACTION_RESTORE, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_VERIFY),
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

// LosesData reports whether the steps of a guest destroy its data disks.
func LosesData(steps []*homelabv1.Step) bool {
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

// ChecksAll reports whether an action runs on all guests at once, before any guest is changed.
func ChecksAll(a homelabv1.Action) bool {
	return a == homelabv1.Action_ACTION_CHECK || a == homelabv1.Action_ACTION_DOWNLOAD
}

// isAttach reports whether a step moves disks back to a guest.
func isAttach(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_ATTACH }

// StaysInCluster reports whether a step interrupts a node that does not leave the cluster.
func StaysInCluster(s *homelabv1.Step) bool {
	return s.GetRestarts() || s.GetAction() == homelabv1.Action_ACTION_MIGRATE
}
