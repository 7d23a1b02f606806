package show

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/k3s"
)

// This file has the words for single actions in a plan and its run; imagesteps.go has those for images. All other
// words come from the table of actions.

// Effect is what happens to a guest as a whole, such as a recreation. The actions in needs identify it, and the
// guest's other steps follow from it.
type Effect struct {
	needs []homelabv1.Action
	Mark  string
	Word  string // in a plan: recreate
	to    string // see action.Info.Sum
	Did   string // in the report of a run: recreated
	// minor effects are not mentioned if the guest has others.
	minor bool
	// chain shows the steps in groups, instead of one on each line.
	chain bool
}

// plain returns the effect of a single action.
func plain(a homelabv1.Action) *Effect {
	i := action.Of(a)
	return &Effect{needs: of(a), Mark: i.Mark, Word: action.Name(a), to: i.Sum, Did: i.Done, minor: i.Minor}
}

// The effects that other code refers to.
var (
	recreate = &Effect{needs: of(homelabv1.Action_ACTION_DESTROY, homelabv1.Action_ACTION_CREATE), Mark: "!", Word: "recreate", Did: "recreated", chain: true}
	deletion = &Effect{needs: of(homelabv1.Action_ACTION_DESTROY), Mark: "!", Word: "delete", Did: "deleted", chain: true}
	undoing  = &Effect{
		needs: of(homelabv1.Action_ACTION_ATTACH, homelabv1.Action_ACTION_DETACH),
		Mark:  "~", Word: "undo", to: "the old system disk of %s to bring back", Did: "has its old system disk back", chain: true,
	}
	renaming   = &Effect{needs: of(homelabv1.Action_ACTION_ADOPT), Mark: "~", Word: "rename", Did: "renamed"}
	takingBack = &Effect{needs: of(homelabv1.Action_ACTION_ADOPT), Mark: "~", Word: "take back", Did: "taken back"}
	rejoining  = &Effect{needs: of(homelabv1.Action_ACTION_LEAVE, homelabv1.Action_ACTION_JOIN), Mark: "!", Word: "rejoin", Did: "rejoined", chain: true}
	restarting = &Effect{needs: of(homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_START), Mark: "~", Word: "restart", Did: "restarted"}
	rollback   = plain(homelabv1.Action_ACTION_ROLLBACK)
	creation   = plain(homelabv1.Action_ACTION_CREATE)
	changing   = plain(homelabv1.Action_ACTION_CHANGE)
	updating   = plain(homelabv1.Action_ACTION_UPDATE)
	newCluster = plain(homelabv1.Action_ACTION_INIT)
	joining    = plain(homelabv1.Action_ACTION_JOIN)
)

// effects are sorted by importance, with destructions first. The first match describes a guest best.
var effects = func() []*Effect {
	leaving, attaching, detaching := plain(homelabv1.Action_ACTION_LEAVE), plain(homelabv1.Action_ACTION_ATTACH), plain(homelabv1.Action_ACTION_DETACH)
	leaving.chain = true
	attaching.Did, detaching.Did = "data disks attached", "data disks detached"
	named := map[homelabv1.Action][]*Effect{
		homelabv1.Action_ACTION_DESTROY:  {recreate, deletion},
		homelabv1.Action_ACTION_ROLLBACK: {rollback},
		homelabv1.Action_ACTION_CREATE:   {creation, undoing},
		homelabv1.Action_ACTION_LEAVE:    {rejoining, leaving},
		homelabv1.Action_ACTION_STOP:     {restarting, plain(homelabv1.Action_ACTION_STOP)},
		homelabv1.Action_ACTION_CHANGE:   {changing},
		homelabv1.Action_ACTION_UPDATE:   {updating},
		homelabv1.Action_ACTION_ATTACH:   {attaching},
		homelabv1.Action_ACTION_DETACH:   {detaching},
		homelabv1.Action_ACTION_INIT:     {newCluster},
		homelabv1.Action_ACTION_JOIN:     {joining},
	}
	var all []*Effect
	for _, a := range action.ByWeight {
		if list := named[a]; list != nil {
			all = append(all, list...)
		} else {
			all = append(all, plain(a))
		}
	}
	return all
}()

func of(actions ...homelabv1.Action) []homelabv1.Action { return actions }

// colour returns the colour for the mark.
func (d *Effect) colour() string {
	switch d.Mark {
	case "+":
		return terminal.Green
	case "~":
		return terminal.Yellow
	}
	return terminal.Red
}

// sum returns the part of a plan's summary for n guests, such as "2 to recreate", or nothing for none.
func (d *Effect) sum(n int) []string {
	if n > 0 && strings.Contains(d.to, "%s") {
		return []string{fmt.Sprintf(d.to, terminal.Plural(n, "guest", "guests"))}
	}
	return Parts(Part{n, cmp.Or(d.to, "to "+d.Word)})
}

// in reports whether the list has all actions of the effect.
func (d *Effect) in(list []homelabv1.Action) bool {
	for _, a := range d.needs {
		if !slices.Contains(list, a) {
			return false
		}
	}
	return true
}

// EffectOf returns the effect of a guest's steps, or nil.
func EffectOf(steps []*homelabv1.Step) *Effect {
	list := make([]homelabv1.Action, len(steps))
	for i, s := range steps {
		if list[i] = s.GetAction(); attaches(s) && s.GetKept() != nil {
			return undoing
		}
		if s.GetWas() != "" {
			return renaming
		}
		if s.GetTakesBack() {
			return takingBack
		}
	}
	for _, d := range effects {
		if d.in(list) {
			return d
		}
	}
	return nil
}

// noteStyle is how a note's kind is shown.
type noteStyle struct{ mark, Word, colour string }

// Notes holds the style of each kind of note. Unchanged guests have no style, because they are only counted.
var Notes = map[homelabv1.NoteKind]noteStyle{
	homelabv1.NoteKind_NOTE_KIND_SKIPPED: {"-", "skipped", terminal.Yellow},
	homelabv1.NoteKind_NOTE_KIND_REFUSED: {"!", "refused", terminal.Red},
	homelabv1.NoteKind_NOTE_KIND_BUSY:    {"-", "busy", terminal.Yellow},
	homelabv1.NoteKind_NOTE_KIND_INFO:    {" ", "note", ""},
	homelabv1.NoteKind_NOTE_KIND_WARNING: {"!", "warning", terminal.Yellow},
	homelabv1.NoteKind_NOTE_KIND_WAITING: {"-", "waiting", terminal.Yellow},
}

// links are the lines of a chain, each with its actions in order. A line shows the reason of its last step whose
// action is in tells.
var links = []struct{ actions, tells []homelabv1.Action }{
	{
		of(homelabv1.Action_ACTION_SNAPSHOT, homelabv1.Action_ACTION_DRAIN, homelabv1.Action_ACTION_HALT, homelabv1.Action_ACTION_STOP,
			homelabv1.Action_ACTION_LEAVE),
		of(homelabv1.Action_ACTION_LEAVE),
	},
	{of(homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_ATTACH), nil},
	{of(homelabv1.Action_ACTION_DESTROY, homelabv1.Action_ACTION_CREATE), nil},
	{
		of(homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_RESTORE,
			homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_VERIFY),
		of(homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_RESTORE, homelabv1.Action_ACTION_JOIN),
	},
	{of(homelabv1.Action_ACTION_SOAK), of(homelabv1.Action_ACTION_SOAK)},
}

// linked reports whether an action is on one of the lines of a chain.
func linked(a homelabv1.Action) bool {
	for _, link := range links {
		if slices.Contains(link.actions, a) {
			return true
		}
	}
	return false
}

// omittedFromChain reports whether a chain does not show an action.
func omittedFromChain(a homelabv1.Action) bool { return a == homelabv1.Action_ACTION_SAVE }

// losesData reports whether the steps of a guest destroy its data disks.
func losesData(steps []*homelabv1.Step) bool {
	return slices.ContainsFunc(steps, func(s *homelabv1.Step) bool {
		return s.GetAction() == homelabv1.Action_ACTION_FREE && s.GetKept() == nil
	})
}

// phrase describes a step as a part of a sentence. staysHeld means that the data disks remain in their holder.
func phrase(s *homelabv1.Step, staysHeld bool) string {
	if s.GetKept() != nil {
		return keptPhrase(s)
	}
	switch s.GetAction() {
	case homelabv1.Action_ACTION_SNAPSHOT:
		return strings.TrimSuffix("snapshot etcd on "+s.GetThrough(), " on ")
	case homelabv1.Action_ACTION_LEAVE:
		return "leave the cluster"
	case homelabv1.Action_ACTION_CLEAN:
		if s.GetKeepsData() {
			return "move the data of k3s to " + k3s.OldServerDir + ", remove k3s, keep the volumes of pods"
		}
		return "remove k3s, keep the volumes of pods"
	case homelabv1.Action_ACTION_DETACH:
		text := fmt.Sprintf("move %s to holder VM %d", human.Enumerate(s.GetSlots()), s.GetHolderVmid())
		switch {
		case !staysHeld:
			return text
		case len(s.GetSlots()) == 1:
			return text + ", where it stays"
		}
		return text + ", where they stay"
	case homelabv1.Action_ACTION_DESTROY:
		if !s.GetDestroys() {
			return "delete the controller's record of it"
		}
		return "destroy VM " + fmt.Sprint(s.GetVmid())
	case homelabv1.Action_ACTION_CREATE:
		return "create it again with the same VMID, MAC and uuid"
	case homelabv1.Action_ACTION_ATTACH:
		if len(s.GetSlots()) == 0 {
			return "move its data disks back"
		}
		return "move " + human.Enumerate(s.GetSlots()) + " back"
	case homelabv1.Action_ACTION_JOIN:
		return "join again"
	case homelabv1.Action_ACTION_SOAK:
		return "soak"
	}
	return action.Name(s.GetAction())
}

// keptPhrase is phrase for a step on a system disk that is kept.
func keptPhrase(s *homelabv1.Step) string {
	k := s.GetKept()
	where := fmt.Sprintf("VM %d (%s on %s)", k.GetVmid(), human.Size(k.GetSizeBytes()), k.GetStorage())
	switch s.GetAction() {
	case homelabv1.Action_ACTION_ATTACH:
		return fmt.Sprint("bring back the old one from VM ", k.GetVmid())
	case homelabv1.Action_ACTION_DETACH:
		return "keep the present disk in " + where
	case homelabv1.Action_ACTION_DESTROY:
		return fmt.Sprintf("keep its system disk in %s, destroy VM %d", where, s.GetVmid())
	}
	return action.Name(s.GetAction())
}

// wordsOf returns the row of a step's action, with the words that a run shows for this step.
func wordsOf(s *homelabv1.Step) action.Info {
	i := action.Of(s.GetAction())
	if s.GetWas() != "" {
		i.Phase, i.Done = "renaming", renaming.Did
	}
	if s.GetTakesBack() {
		i.Phase, i.Done = "taking back", takingBack.Did
	}
	if OnImage(s) { // the name of the image or template follows
		i.Phase = i.ColumnPhase()
	}
	return i
}

// checksAll reports whether an action runs on all guests at once, before any guest is changed.
func checksAll(a homelabv1.Action) bool { return a == homelabv1.Action_ACTION_CHECK }

// attaches reports whether a step moves disks back to a guest.
func attaches(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_ATTACH }

// detaches reports whether a step moves a guest's disks to another VM.
func detaches(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_DETACH }

// staysMember reports whether a step interrupts a member that does not leave the cluster.
func staysMember(s *homelabv1.Step) bool {
	return s.GetRestarts() || s.GetAction() == homelabv1.Action_ACTION_MIGRATE
}

// KubectlAdvice returns how to update kubectl after a plan, or "" if nothing changes for it.
func KubectlAdvice(p *homelabv1.Plan) string {
	for _, s := range p.GetSteps() {
		if newCluster.in(of(s.GetAction())) {
			return "To use the new cluster with kubectl: hlctl kubeconfig --merge"
		}
		for _, c := range s.GetChanges() {
			switch {
			case c.GetSetting() != "k3s.endpoint":
			case c.GetFrom() != "" && c.GetTo() != "": // the values are digests of kube-vip's manifest, which holds more than the address
				return "If the address of the API has changed, update kubectl: hlctl kubeconfig --merge"
			default:
				return "The address of the API has changed. To update kubectl: hlctl kubeconfig --merge"
			}
		}
	}
	return ""
}

// Renames reports whether a plan renames a guest.
func Renames(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetWas() != "" })
}

// TakesBack reports whether a plan takes a guest back.
func TakesBack(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), (*homelabv1.Step).GetTakesBack)
}

// Creates reports whether a plan creates a VM.
func Creates(p *homelabv1.Plan) bool { return stepOf(p.GetSteps(), creation.needs[0]) != nil }

// ChangesManifests reports whether a plan changes the manifests of the servers.
func ChangesManifests(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool {
		return slices.ContainsFunc(s.GetChanges(), func(c *homelabv1.Change) bool { return strings.HasPrefix(c.GetSetting(), "k3s.manifests.") })
	})
}
