package web

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// operation is what a page can ask for. It becomes a plan, which must be confirmed.
type operation struct {
	kind  controllerv1.OperationKind // not set: apply the Spec
	title string                     // %s is the guest
	// typed says that the guest's name must be typed, whatever its policy is.
	typed bool
	fetch bool // resolves the names of images again
}

var operations = map[string]operation{
	"apply":    {title: "Apply the Spec"},
	"start":    {kind: controllerv1.OperationKind_OPERATION_KIND_START, title: "Start %s"},
	"stop":     {kind: controllerv1.OperationKind_OPERATION_KIND_STOP, title: "Stop %s"},
	"restart":  {kind: controllerv1.OperationKind_OPERATION_KIND_RESTART, title: "Restart %s"},
	"recreate": {kind: controllerv1.OperationKind_OPERATION_KIND_RECREATE, title: "Recreate %s", typed: true},
	"snapshot": {kind: controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, title: "Take an etcd snapshot"},
	"fetch":    {kind: controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, title: "Fetch the newest images", fetch: true},
}

func planLink(do, guest string) string {
	q := url.Values{"do": {do}}
	if guest != "" {
		q.Set("guest", guest)
	}
	return "/plan?" + q.Encode()
}

// asked is an operation with its guest, as a link or a form names it.
type asked struct {
	operation
	Do, Guest string
}

func askedFor(values url.Values) (asked, error) {
	a := asked{Do: cmp.Or(values.Get("do"), "apply"), Guest: values.Get("guest")}
	op, ok := operations[a.Do]
	if !ok {
		return a, errdefs.Errorf(errdefs.ErrInvalid, "this page cannot %q", a.Do)
	}
	a.operation = op
	if strings.Contains(op.title, "%s") == (a.Guest == "") {
		return a, errdefs.Errorf(errdefs.ErrInvalid, "%s: the guest is missing, or is one too many", a.Do)
	}
	return a, nil
}

// request is the operation for the controller; nil to apply the Spec.
func (a asked) request() *controllerv1.Operation {
	if a.kind == controllerv1.OperationKind_OPERATION_KIND_UNSPECIFIED {
		return nil
	}
	return &controllerv1.Operation{Kind: a.kind, Guest: a.Guest, Newest: a.fetch}
}

func (a asked) text() string {
	if a.Guest == "" {
		return a.title
	}
	return fmt.Sprintf(a.title, a.Guest)
}

// planView is a plan that can be confirmed.
type planView struct {
	Do, Guest, Name string
	Digest, NewSpec string
	// Spec says how this Spec differs from the one that is followed now; empty for not at all.
	Spec            string
	Groups          []planGroup
	Notes           []runNote
	Unchanged       int
	Steps, Destroys int
	// Type are the names that must be typed before the plan can run.
	Type []string
	// Confirm says whether the plan can run: there are steps, the Spec changes, or a problem must last
	// for a while first, for which apply waits.
	Confirm bool
	// Nothing says why there are no steps.
	Nothing string
	// Changed says why the plan is shown again.
	Changed string
}

func (v *planView) title() string { return v.Name }

// planGroup is what happens to one guest or image.
type planGroup struct {
	Name, Word, Reason string
	Class              string
	Steps              []planStep
}

type planStep struct {
	Name, Text string
	Destroys   bool
}

func (s *site) plan(r *http.Request) (any, error) {
	a, err := askedFor(r.URL.Query())
	if err != nil {
		return nil, err
	}
	p, err := s.planFor(r.Context(), a.request())
	if err != nil {
		return nil, err
	}
	return newPlanView(a, p), nil
}

func newPlanView(a asked, p *homelabv1.Plan) *planView {
	v := &planView{Do: a.Do, Guest: a.Guest, Name: a.text(), Digest: p.GetDigest(), Steps: len(p.GetSteps()), Type: slices.Clone(p.GetByName())}
	if a.typed && v.Steps > 0 && !slices.Contains(v.Type, a.Guest) {
		v.Type = append(v.Type, a.Guest)
	}
	if c := p.GetSpecChange(); c != nil {
		v.Spec = specText(c)
		if c.GetReplaces() != "" {
			v.NewSpec = c.GetName()
		}
	}
	groups := map[string]int{}
	verbs := map[string][]string{}
	for _, step := range p.GetSteps() {
		info := action.Of(step.GetAction())
		name := step.GetGuest()
		if info.Subject == action.Image {
			name = "image " + step.GetImage()
		}
		name = cmp.Or(name, "cluster")
		if _, ok := groups[name]; !ok {
			groups[name] = len(v.Groups)
			v.Groups = append(v.Groups, planGroup{Name: name, Reason: step.GetReason()})
		}
		g := &v.Groups[groups[name]]
		destroys := step.GetDestroys() || info.AlwaysDestroys
		if destroys {
			v.Destroys++
		}
		text := step.GetReason()
		if info.Subject == action.Image {
			text = step.GetHost() + ": " + text
		}
		for _, c := range step.GetChanges() {
			text += fmt.Sprintf("; %s: %s → %s", c.GetSetting(), orNone(firstLine(c.GetFrom())), orNone(firstLine(c.GetTo())))
		}
		if lost := action.Losses(step); len(lost) > 0 {
			text += "; lost for good: " + strings.Join(lost, ", ")
		}
		g.Steps = append(g.Steps, planStep{action.Name(step.GetAction()), strings.TrimPrefix(text, "; "), destroys})
		verbs[name] = append(verbs[name], action.Verb(step.GetAction()))
	}
	for i := range v.Groups {
		v.Groups[i].Word, v.Groups[i].Class = deed(verbs[v.Groups[i].Name])
	}
	left := 0
	v.Confirm = v.Steps > 0 || v.Spec != ""
	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_UNCHANGED:
			v.Unchanged++
			continue
		case homelabv1.NoteKind_NOTE_KIND_WAITING:
			v.Confirm = true
			left++
		case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_REFUSED, homelabv1.NoteKind_NOTE_KIND_BUSY:
			left++
		default:
		}
		v.Notes = append(v.Notes, runNote{enumWord(n.GetKind(), "NOTE_KIND_"), cmp.Or(n.GetGuest(), n.GetHost()), n.GetText()})
	}
	switch {
	case left > 0:
		v.Nothing = "There is nothing to do right now."
	case a.request() == nil && v.Unchanged > 0:
		v.Nothing = "All " + count(v.Unchanged, "guest") + " healthy, nothing to do."
	default:
		v.Nothing = "Nothing to do."
	}
	return v
}

// specText says what it means to follow another Spec.
func specText(c *homelabv1.SpecChange) string {
	text := "This Spec differs from the one that was applied last."
	if c.GetReplaces() != "" {
		text = fmt.Sprintf("This Spec is named %s. It replaces %s.", c.GetName(), c.GetReplaces())
	}
	if len(c.GetMissing()) > 0 {
		text += " It does not have " + some(c.GetMissing(), 5) + ": they keep running, but are no longer managed."
	}
	return text
}

// deed is what the steps on one guest are as a whole. What destroys something says it best.
func deed(verbs []string) (word, class string) {
	if slices.Contains(verbs, "destroy") && slices.Contains(verbs, "create") {
		return "recreate", bad
	}
	if slices.Contains(verbs, "stop") && slices.Contains(verbs, "start") {
		return "restart", warn
	}
	for _, a := range action.ByWeight {
		if slices.Contains(verbs, action.Verb(a)) {
			class = map[string]string{"+": good, "!": bad}[action.Of(a).Mark]
			return action.Name(a), cmp.Or(class, warn)
		}
	}
	return "change", warn
}
