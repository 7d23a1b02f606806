package show

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// Story follows a run by guest: what each does now, and what became of it. The
// live picture and the plain lines are told from it. Safe for use by several
// goroutines: the picture is drawn by one of its own.
type Story struct {
	// Snapshot is the name of the etcd snapshot that the run restores; empty for other runs.
	Snapshot string
	mu       sync.Mutex
	guests   map[string]*Progress
	order    []string
	steps    map[string]*homelabv1.Step
	over     map[string]bool // steps done, failed or skipped
	warnings []*homelabv1.Note
	told     []*homelabv1.Note // what the plan says of a guest that needs nothing
	found    []string          // what the run found out that people should know
	Named    bool              // one thing was asked for by name, not a whole Spec
	started  time.Time         // zero before the run's first step may begin
	wait     wait              // of the whole run
	acted    bool              // whether a step began that does more than check or wait
	heard    bool              // whether anything came from the controller
	wide     [2]int            // of the longest guest or image, and host
}

// wait is what a run waits for before it can go on.
type wait struct {
	text  string
	since time.Time
	limit time.Duration // 0 is none
}

// Progress is one guest's part in a run; an image's on one host, or a host's, when it
// has no guest.
type Progress struct {
	Guest, host string
	image       string
	Steps       []*homelabv1.Step
	working     []*homelabv1.Step // that run; of an image on a host two may at once
	phase, text string
	since       time.Time     // of the present step
	limit       time.Duration // of the present wait; 0 is none
	expected    time.Duration // of the present step; 0 is unknown
	begun, end  time.Time
	Done        []homelabv1.Action
	lasted      []lasted
	failed      string
	note        string // the kind of what was left alone: skipped, refused...
	noteText    string
	cause       homelabv1.Cause // of the note
	kept        string          // where its data disks stay when it is destroyed for good
}

// lasted is how long one of a guest's steps took.
type lasted struct {
	action homelabv1.Action
	d      time.Duration
	end    time.Time
}

// NewStory begins to follow the run of a plan.
func NewStory(p *homelabv1.Plan) *Story {
	s := &Story{guests: map[string]*Progress{}, steps: map[string]*homelabv1.Step{}, over: map[string]bool{}}
	for _, steps := range imageGroups(p) {
		for _, step := range steps {
			g := s.imageAt(imageName(step), step.GetHost())
			g.Steps = append(g.Steps, step)
		}
	}
	for _, g := range groups(p) { // in the order in which the plan is shown
		if len(g.steps)+len(g.changes) > 0 {
			s.at(g.guest, g.host)
		}
	}
	homes := homesOf(p)
	for _, step := range p.GetSteps() {
		s.steps[step.GetId()] = step
		if OnImage(step) {
			continue
		}
		host := homes[step.GetGuest()]
		if step.GetGuest() == "" {
			host = step.GetHost()
		}
		g := s.at(step.GetGuest(), host)
		g.Steps = append(g.Steps, step)
		if putsAway(step) {
			g.kept = heldText(step)
		}
	}
	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_REFUSED, homelabv1.NoteKind_NOTE_KIND_BUSY,
			homelabv1.NoteKind_NOTE_KIND_WAITING:
			g := s.at(n.GetGuest(), n.GetHost())
			g.note, g.noteText, g.cause = Notes[n.GetKind()].Word, n.GetText(), causeOf(n)
			if n.GetUntil() != nil {
				g.noteText = "until " + n.GetUntil().AsTime().Local().Format("15:04") + ": " + g.noteText
			}
		case homelabv1.NoteKind_NOTE_KIND_WARNING:
			s.warnings = append(s.warnings, n)
		case homelabv1.NoteKind_NOTE_KIND_UNCHANGED, homelabv1.NoteKind_NOTE_KIND_INFO:
			s.told = append(s.told, n)
		}
	}
	return s
}

// Replan takes the plan that is carried out in place of the one that was shown. Its
// Steps are the same ones, but what it says of the rest is newer: somebody who was busy
// may have been waited for.
func (s *Story) Replan(p *homelabv1.Plan) {
	now := NewStory(p)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order, s.guests, s.steps, s.over, s.warnings, s.told, s.wide = now.order, now.guests, now.steps, now.over, now.warnings, now.told, now.wide
}

// heldText says where data disks are after a DETACH.
func heldText(s *homelabv1.Step) string {
	verb := "stay"
	if len(s.GetSlots()) == 1 {
		verb = "stays"
	}
	return fmt.Sprintf("%s %s in holder VM %d", Enumerate(s.GetSlots()), verb, s.GetHolderVmid())
}

func (s *Story) at(guest, host string) *Progress {
	key := guest
	if guest == "" {
		key = "host " + host
	}
	return s.under(key, Progress{Guest: guest, host: host})
}

// home is the host of a guest, as far as the plan knows it.
func (s *Story) home(guest, otherwise string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.guests[guest]; g != nil {
		return g.host
	}
	return otherwise
}

func (s *Story) imageAt(image, host string) *Progress {
	return s.under("image "+image+" "+host, Progress{image: image, host: host})
}

// under is what there is under a key, or begins it.
func (s *Story) under(key string, empty Progress) *Progress {
	g, ok := s.guests[key]
	if !ok {
		g = &empty
		s.guests[key] = g
		s.order = append(s.order, key)
		s.wide = [2]int{max(s.wide[0], len(g.name())), max(s.wide[1], len(g.host))}
	}
	return g
}

// name is what a line is about.
func (g *Progress) name() string {
	switch {
	case g.Guest != "":
		return g.Guest
	case g.image != "":
		return g.image
	case g.host != "":
		return g.host
	}
	return "cluster"
}

// concerned is whom an event is about: a guest, an image on a host, or a host; nil
// for nobody.
func (s *Story) concerned(e *homelabv1.Event) *Progress {
	step := s.steps[e.GetStep()]
	switch {
	case e.GetGuest() != "":
		return s.at(e.GetGuest(), e.GetHost())
	case step == nil || step.GetGuest() != "":
		return nil
	case OnImage(step):
		return s.imageAt(imageName(step), step.GetHost())
	}
	return s.at("", step.GetHost())
}

// Event takes an event in and tells whether anything to be seen changed.
func (s *Story) Event(e *homelabv1.Event, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard = true
	step := s.steps[e.GetStep()]
	style := action.Of(step.GetAction())
	// How long something took is told by the clock of the controller, which makes
	// all events that begin and end a step; what goes on is told by ours.
	at := now
	if e.GetTime() != nil {
		at = e.GetTime().AsTime()
	}
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_RUN_STARTED:
		s.started, s.wait = now, wait{}
	case homelabv1.EventKind_EVENT_KIND_WAITING:
		changed := stateOf(s.wait.text) != stateOf(e.GetText())
		if changed {
			s.wait.since = now
		}
		s.wait.text, s.wait.limit = e.GetText(), e.GetLimit().AsDuration()
		return changed
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		s.wait, s.acted = wait{}, s.acted || !style.OnlyWaits
		if g := s.concerned(e); g != nil {
			g.working = append(g.working, step)
			g.phase, g.text, g.since, g.limit = style.ColumnPhase(), "", now, e.GetLimit().AsDuration()
			g.expected = e.GetExpected().AsDuration()
			if g.begun.IsZero() || len(g.Done) == 1 && checksAll(g.Done[0]) {
				g.begun = at
			}
		}
	case homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS:
		return s.progressed(e)
	case homelabv1.EventKind_EVENT_KIND_NOTE:
		if e.GetStep() != "" { // else it is the plan's, which is told already
			s.found = append(s.found, e.GetText())
		}
		return false
	case homelabv1.EventKind_EVENT_KIND_STEP_DONE:
		s.over[e.GetStep()] = true
		if g := s.concerned(e); g != nil {
			g.ended(step, at)
			g.Done = append(g.Done, step.GetAction())
			g.lasted = append(g.lasted, lasted{step.GetAction(), e.GetTook().AsDuration(), at})
		}
	case homelabv1.EventKind_EVENT_KIND_STEP_FAILED, homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:
		s.over[e.GetStep()] = true
		if g := s.concerned(e); g != nil {
			g.ended(step, at)
			if g.failed == "" && e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED {
				g.failed = e.GetText()
			} else if g.failed == "" && g.note == "" {
				g.note, g.noteText = "skipped", e.GetText()
			} else {
				return false // the reason was already reported
			}
		}
	default:
		return false
	}
	return true
}

// ended takes note of the end of a step. What is left at work is what goes on.
func (g *Progress) ended(step *homelabv1.Step, at time.Time) {
	g.phase, g.text, g.end = "", "", at
	g.working = slices.DeleteFunc(g.working, func(w *homelabv1.Step) bool { return w.GetId() == step.GetId() })
	if n := len(g.working); n > 0 {
		g.phase = action.Of(g.working[n-1].GetAction()).ColumnPhase()
	}
}

var duration = regexp.MustCompile(`\b(\d+h)?(\d+m)?\d+(\.\d+)?(h|m|s|ms)\b`)

// stateOf is a text without how long it has lasted: one state is one line.
func stateOf(text string) string { return duration.ReplaceAllString(text, "") }

func (s *Story) progressed(e *homelabv1.Event) bool {
	g := s.concerned(e)
	if g == nil {
		return false
	}
	phase := e.GetPhase()
	if len(phase) > PhaseWidth {
		phase = "" // its own word is short
	}
	changed := stateOf(g.text) != stateOf(e.GetText()) || phase != "" && g.phase != phase
	if phase != "" {
		g.phase = phase
	}
	g.text = e.GetText()
	if e.GetLimit() != nil {
		g.limit = e.GetLimit().AsDuration()
	}
	return changed
}

// Begun says whether the controller has told anything of the run.
func (s *Story) Begun() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.heard
}

// mostly are the steps that account for a guest's time, "boot 0:31, join 0:22";
// empty when it was one of them alone. The rest is small, or waiting.
func (g *Progress) mostly() string {
	var all []string
	total := g.end.Sub(g.begun)
	for _, l := range g.lasted {
		switch {
		case l.d < time.Second || l.d < total/10:
		case l.d > total*9/10:
			return ""
		default:
			all = append(all, action.Name(l.action)+" "+terminal.Clock(l.d))
		}
	}
	if len(all) == 0 {
		return ""
	}
	return "(" + strings.Join(all, ", ") + ")"
}

// AtWork names the guests with a step running: "k3s-2 (booting)".
func (s *Story) AtWork() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []string
	for _, key := range s.order {
		switch g := s.guests[key]; {
		case g.phase == "":
		case g.image != "":
			list = append(list, "image "+g.image+" on "+g.host+" ("+g.phase+")")
		default:
			list = append(list, g.name()+" ("+g.phase+")")
		}
	}
	return list
}

// finished says that nothing more comes for a guest.
func (s *Story) finished(g *Progress) bool {
	if g.phase != "" {
		return false
	}
	for _, step := range g.Steps {
		if !s.over[step.GetId()] {
			return false
		}
	}
	return true
}

// waitsFor is what a guest's next step waits for; empty when it may begin.
func (s *Story) waitsFor(g *Progress) string {
	for _, step := range g.Steps {
		if s.over[step.GetId()] {
			continue
		}
		for _, id := range step.GetAfter() {
			first := s.steps[id]
			switch {
			case first == nil || s.over[id]:
			case OnImage(first):
				return "until " + awaitedImage(first) + " is " + action.Of(first.GetAction()).Done
			case first.GetGuest() == g.Guest || first.GetGuest() == "":
			default:
				return "until " + first.GetGuest() + " has " + action.Of(first.GetAction()).Done
			}
		}
		break
	}
	return ""
}

// Deeds is what was done to a guest, in a word or two; empty for nothing.
func (g *Progress) Deeds() string {
	word, minor := "", true
	for _, d := range deeds {
		made := creation.in(g.Done)
		if d == newCluster || d == joining || d == changing || d == rollback && made || !d.in(g.Done) {
			continue
		}
		word, minor = d.Did, d.minor
		if whole := DeedOf(g.Steps); whole == renaming && slices.Equal(d.needs, renaming.needs) {
			word = whole.Did
		}
		if d == updating && !g.restarts() && !changing.in(g.Done) {
			word = changing.Did // a label or a manifest
		}
		if d == deletion && DeedOf(g.Steps) != deletion {
			word = "destroyed" // and was to be recreated
		}
		break
	}
	if newCluster.in(g.Done) {
		return strings.TrimPrefix(word+", new cluster", ", ")
	}
	var all []string
	if changing.in(g.Done) {
		all = append(all, changing.Did)
	}
	// A member that only restarts or migrates was never gone from the cluster.
	joined := joining.in(g.Done) && word != "rejoined" && !g.restarts()
	if word != "" && !(minor && (joined || len(all) > 0)) {
		all = append(all, word)
	}
	if joined {
		all = append(all, joining.Did)
	}
	return Enumerate(all)
}

// restarts says whether the guest restarts for new settings, or migrates.
func (g *Progress) restarts() bool {
	return slices.ContainsFunc(g.Steps, staysMember)
}

// outcome is what became of a guest: a word or two, its colour, and the reason
// of what was not done.
func (g *Progress) outcome() (word, colour, text string) {
	deeds := g.Deeds()
	switch {
	case g.failed != "" && deeds == "destroyed":
		return "failed", terminal.Red, g.failed + "\nits VM is deleted and not recreated yet; to continue, run the same command again"
	case g.failed != "":
		return "failed", terminal.Red, g.failed
	case g.note != "" && deeds != "":
		return deeds, terminal.Yellow, g.note + ": " + g.noteText
	case g.note == "refused":
		return "refused", terminal.Red, g.noteText
	case g.note != "":
		return g.note, terminal.Yellow, g.noteText
	case deeds == "":
		return "done", terminal.Green, ""
	case deeds == deletion.Did && losesData(g.Steps):
		return deeds, terminal.Green, "with its data disks"
	case deeds == deletion.Did && g.kept != "":
		return deeds, terminal.Green, g.kept
	}
	return deeds, terminal.Green, ""
}
