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

// operation is something that a page can request. Its plan must be confirmed.
type operation struct {
	kind  controllerv1.OperationKind // not set: apply the Spec
	title string                     // %s is the guest
	// typed is set if the user must type the guest's name, whatever its policy is.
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

// selection is an operation with its guest, as a link or a form names it.
type selection struct {
	operation
	Do, Guest string
}

func parseSelection(values url.Values) (selection, error) {
	a := selection{Do: cmp.Or(values.Get("do"), "apply"), Guest: values.Get("guest")}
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

// request returns the operation for the controller, or nil to apply the Spec.
func (a selection) request() *controllerv1.Operation {
	if a.kind == controllerv1.OperationKind_OPERATION_KIND_UNSPECIFIED {
		return nil
	}
	return &controllerv1.Operation{Kind: a.kind, Guest: a.Guest, Newest: a.fetch}
}

func (a selection) text() string {
	if a.Guest == "" {
		return a.title
	}
	return fmt.Sprintf(a.title, a.Guest)
}

// planView is a plan that can be confirmed.
type planView struct {
	Do, Guest, Name string
	Digest, NewSpec string
	// Spec describes how this Spec differs from the Spec that was applied last; empty if it does not.
	Spec string
	// Groups are the steps of the plan, and Later the steps that follow a rename.
	Groups, Later []planGroup
	// Goal is set if the plan has a second part. Then it runs to its end without the dashboard.
	Goal            bool
	Notes           []runNote
	Unchanged       int
	Steps, Destroys int
	// Type lists the names that the user must type before the plan can run.
	Type []string
	// Confirm is set if the plan can run: it has steps, the Spec changes, or apply would wait for a problem to last
	// long enough.
	Confirm bool
	// Nothing says why there are no steps.
	Nothing string
	// Changed says why the plan is shown again.
	Changed string
}

func (v *planView) title() string { return v.Name }

// planGroup holds the steps of one guest or image.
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
	a, err := parseSelection(r.URL.Query())
	if err != nil {
		return nil, err
	}
	p, err := s.planFor(r.Context(), a.request())
	if err != nil {
		return nil, err
	}
	return newPlanView(a, p), nil
}

func newPlanView(a selection, p *homelabv1.Plan) *planView {
	v := &planView{Do: a.Do, Guest: a.Guest, Name: a.text(), Digest: p.GetDigest(), Goal: p.GetNext() != nil}
	later := p.GetNext().GetPreview()
	v.Groups, v.Later = planGroups(p), planGroups(later)
	for _, step := range slices.Concat(p.GetSteps(), later.GetSteps()) {
		if v.Steps++; destroys(step) {
			v.Destroys++
		}
	}
	v.Type = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.GetByName(), later.GetByName()))))
	if a.typed && v.Steps > 0 && !slices.Contains(v.Type, a.Guest) {
		v.Type = append(v.Type, a.Guest)
	}
	if c := p.GetSpecChange(); c != nil {
		v.Spec = specText(c)
		if c.GetReplaces() != "" {
			v.NewSpec = c.GetName()
		}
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

// planGroups groups the steps of a plan by guest or image.
func planGroups(p *homelabv1.Plan) []planGroup {
	var groups []planGroup
	index := map[string]int{}
	verbs := map[string][]string{}
	for _, step := range p.GetSteps() {
		info := action.Of(step.GetAction())
		name := step.GetGuest()
		if info.Subject == action.Image {
			name = "image " + step.GetImage()
		}
		name = cmp.Or(name, "cluster")
		if _, ok := index[name]; !ok {
			index[name] = len(groups)
			groups = append(groups, planGroup{Name: name, Reason: step.GetReason()})
		}
		g := &groups[index[name]]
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
		g.Steps = append(g.Steps, planStep{action.Name(step.GetAction()), strings.TrimPrefix(text, "; "), destroys(step)})
		verbs[name] = append(verbs[name], action.Verb(step.GetAction()))
	}
	for i := range groups {
		groups[i].Word, groups[i].Class = summarize(verbs[groups[i].Name])
	}
	return groups
}

func destroys(s *homelabv1.Step) bool {
	return s.GetDestroys() || action.Of(s.GetAction()).AlwaysDestroys
}

// specText describes the consequences of a change of the Spec.
func specText(c *homelabv1.SpecChange) string {
	text := "This Spec differs from the one that was applied last."
	if c.GetReplaces() != "" {
		text = fmt.Sprintf("This Spec is named %s. It replaces %s.", c.GetName(), c.GetReplaces())
	}
	if len(c.GetMissing()) > 0 {
		text += " It does not have " + abbreviate(c.GetMissing(), 5) + ": they keep running, but are no longer managed."
	}
	return text
}

// summarize returns one word for the steps of a guest, and its CSS class. Destructive steps take precedence.
func summarize(verbs []string) (word, class string) {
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
