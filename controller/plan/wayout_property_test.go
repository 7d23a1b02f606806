package plan_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// Once nothing breaks any more, a person who repeats apply and types what its notes print gets a healthy fleet. Only a
// cluster with too many ruined servers, or with only two, needs more. No note asks for patience when patience does not help.
func TestEveryNoteLeadsToAHealthyFleet(t *testing.T) {
	t.Parallel()
	check(t, worlds/10, func(t *rapid.T) {
		u := &user{World: drawFleet(t), t: t, typed: map[string]int{}}
		for range rapid.IntRange(1, 3).Draw(t, "rounds") {
			for range rapid.IntRange(1, 3).Draw(t, "troubles") {
				u.trouble()
			}
			if rapid.Bool().Draw(t, "applies") {
				apply(t, u.World, rapid.IntRange(0, 1).Draw(t, "luck"))
			}
		}
		mend(u.World)
		for _, h := range u.Hosts { // somebody else's VM may have taken a guest's VMID
			maps.DeleteFunc(h.VMs, func(_ int32, vm *plantest.VM) bool { return vm.Name == "web" })
		}
		for range 30 {
			p := u.applyUntilStuck()
			left := openNotes(p)
			if len(left)+len(p.GetSteps()) == 0 || u.QuorumIsRuined() && strings.Contains(prose(p), "hlctl k3s restore") {
				return
			}
			if i := slices.IndexFunc(left, asksForPatience); i >= 0 {
				u.fail("time does not end this: "+left[i].GetText(), p)
			}
			if u.typeAdvice(p) {
				continue
			}
			voters, _, _ := u.Quorum()
			if twoServers := voters == 2 && strings.Contains(prose(p), "add another server first"); !twoServers && !u.failsInRuinedGuest(p) {
				u.fail("no command is left to type", p)
			}
			return
		}
		u.fail("the commands lead in a circle", u.Plan())
	})
}

var (
	patience = regexp.MustCompile(`(?i)\brun [a-z ]*again|next attempt is at|by itself until`)
	advised  = regexp.MustCompile(`hlctl (?:guests|k3s) (start|stop|restart|recreate|undo|join|rejoin|remove)((?: k3s-\d)+)|hlctl (resume) (k3s-\d)|--(destroy) (k3s-\d)|set k3s.version to \S+|hlctl k3s upgrade \S+ --back`)
)

func asksForPatience(n *homelabv1.Note) bool {
	return n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_BUSY || patience.MatchString(n.GetText())
}

// openNotes returns the notes that make a run partial.
func openNotes(p *homelabv1.Plan) []*homelabv1.Note {
	return slices.DeleteFunc(slices.Clone(p.GetNotes()), func(n *homelabv1.Note) bool {
		return slices.Contains([]homelabv1.NoteKind{homelabv1.NoteKind_NOTE_KIND_UNCHANGED, homelabv1.NoteKind_NOTE_KIND_INFO, homelabv1.NoteKind_NOTE_KIND_WARNING}, n.GetKind())
	})
}

// user knows nothing but what the plans say.
type user struct {
	*plantest.World
	t     *rapid.T
	typed map[string]int // how often each line of advice was followed
	story []string
}

func (u *user) fail(why string, p *homelabv1.Plan) {
	u.t.Fatalf("%s\nafter: %s\n%s", why, strings.Join(u.story, "; "), prose(p))
}

// failsInRuinedGuest reports whether p has a step that must fail because of what is on a guest's disk. The error of that
// step names the cause.
func (u *user) failsInRuinedGuest(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool {
		vm := u.Hosts[s.GetHost()].VMs[s.GetVmid()]
		return vm != nil && vm.K3sRuined && s.GetAction() == homelabv1.Action_ACTION_JOIN && !u.Memory[s.GetGuest()].Joined
	})
}

// trouble is one fault, or one wish that meets the faults.
func (u *user) trouble() {
	g := u.Spec.Guests[rapid.SampledFrom(u.Spec.GuestNames()).Draw(u.t, "guest")]
	vm := u.Hosts[g.Host].VMs[int32(g.VMID)]
	kind := rapid.SampledFrom([]string{"breaks", "breaks", "hangs", "ruined", "k3s ruined", "stopped on purpose", "claims", "cpus", "upgrade", "new server", "role"}).Draw(u.t, "trouble")
	u.story = append(u.story, kind+" "+g.Name)
	switch {
	case kind == "breaks":
		breaks(u.t, u.World)
	case kind == "upgrade":
		u.Spec.K3s.Version = "v1.35.1+k3s1"
	case kind == "cpus":
		g.CPUs++
	case kind == "new server" && g.K3s == nil:
		g.K3s = &spec.Member{Role: spec.RoleServer}
	case kind == "role" && g.IsServer() && g.Name != "k3s-1":
		g.K3s = &spec.Member{Role: spec.RoleAgent}
	case vm == nil || vm.Guest != g.Name || vm.Power != homelabv1.Power_POWER_RUNNING:
	case kind == "hangs":
		vm.Mute = true
	case kind == "ruined":
		vm.Mute, vm.Ruined = true, true
	case kind == "k3s ruined" && vm.Data:
		vm.Active, vm.K3sRuined = false, true
	case kind == "stopped on purpose":
		u.Ask(assess.Operation{Kind: assess.OpStop, Guest: g.Name})
	case kind == "claims" && vm.Data:
		vm.Claims = []string{"home/photos"}
	}
}

// applyUntilStuck applies and waits, until the plan has had the same steps for over an hour.
func (u *user) applyUntilStuck() *homelabv1.Plan {
	var last string
	for same, applies := 0, 0; ; applies++ {
		u.Pass(20 * time.Minute)
		p := u.Plan()
		if same++; p.GetDigest() != last {
			same, last = 0, p.GetDigest()
		}
		switch {
		case same == 4 || len(p.GetSteps())+len(openNotes(p)) == 0:
			return p
		case applies > 60:
			u.fail("apply never comes to rest", p)
		}
		u.Apply(p, well)
	}
}

// typeAdvice types the commands of one line of the notes, the least used first. If one is refused, it follows that
// refusal's advice too. It reports whether there was a line.
func (u *user) typeAdvice(p *homelabv1.Plan) bool {
	const often = 3
	var best []string
	for _, n := range p.GetNotes() {
		for line := range strings.Lines(n.GetText()) {
			if commands := advised.FindAllString(line, -1); len(commands) > 0 && (best == nil || u.typed[fmt.Sprint(commands)] < u.typed[fmt.Sprint(best)]) {
				best = commands
			}
		}
	}
	if u.typed[fmt.Sprint(best)]++; best == nil || u.typed[fmt.Sprint(best)] > often {
		return false
	}
	for _, command := range best {
		if p := u.typeCommand(command); len(p.GetSteps()) == 0 {
			u.typeAdvice(p)
		}
	}
	return true
}

func (u *user) typeCommand(command string) *homelabv1.Plan {
	u.story = append(u.story, command)
	verb, names, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(strings.TrimPrefix(command, "hlctl "), "guests "), "k3s "), " ")
	switch words := strings.Fields(names); {
	case verb == "resume":
		r := u.Memory[names]
		r.Failures, r.Attempts = 0, nil
		u.Memory[names] = r
		return &homelabv1.Plan{}
	case verb == "set":
		u.Spec.K3s.Version = words[2]
		return &homelabv1.Plan{}
	case verb == "upgrade":
		p, _ := u.Ask(assess.Operation{Kind: assess.OpUpgrade, Version: words[0], Pinned: words[0], Back: true})
		return p
	case verb == "--destroy":
		return u.ApplyNaming(names)
	case len(words) > 1:
		p, _ := u.Ask(assess.Operation{Kind: assess.OperationKind(verb), Guests: words})
		return p
	}
	p, _ := u.Ask(assess.Operation{Kind: assess.OperationKind(verb), Guest: names})
	return p
}
