package web

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
)

// planView is a plan that can be confirmed.
type planView struct {
	selection
	// Name is the operation in words, and Action the address to which the confirmation goes.
	Name, Action    string
	Digest, NewSpec string
	// Short is what hlctl prints, and Full what it prints with --verbose. Full is empty if it adds nothing.
	Short, Full []outline.Section
	// OtherCluster, First and Second are set for a restore: the warnings above it, and the headings of its phases.
	OtherCluster  []string
	First, Second string
	// Instead are less disruptive alternatives to the plan's recreations.
	Instead  []link
	Destroys int
	// Type lists the names that the user must type before the plan can run.
	Type []string
	// Confirm is set if the plan can run: it has steps, the Spec changes, or apply would wait for a problem to last
	// long enough.
	Confirm bool
	// Changed says why the plan is shown again.
	Changed string
}

func (v *planView) title() string { return v.Name }

func (s *site) buildPlanView(r *http.Request, _ *report) (any, error) {
	a, err := parseSelection(r.URL.Query())
	if err != nil {
		return nil, err
	}
	p, err := s.requestPlan(r.Context(), a)
	if err != nil {
		return nil, err
	}
	return newPlanView(a, p, s.Now()), nil
}

func newPlanView(a selection, offer proposal, now time.Time) *planView {
	p := offer.plan
	v := &planView{
		selection: a, Name: a.text(), Action: "/apply?" + a.query().Encode(), Digest: p.GetDigest(),
		Short: outline.Of(p, false, now), OtherCluster: outline.OtherCluster(p),
		Type: namesToType(p), Instead: alternativesToRecreation(p), Confirm: canRun(p) || a.Do == "undrain",
	}
	if full := outline.Of(p, true, now); !reflect.DeepEqual(full, v.Short) {
		v.Full = full
	}
	v.Destroys = countIf(slices.Concat(p.GetSteps(), p.GetNext().GetPreview().GetSteps()), action.Destroys)

	if scope := a.scope(p.GetSpec()); scope != "" {
		v.Name += " (" + scope + ")"
	}
	if c := p.GetSpecChange(); c.GetReplaces() != "" && c.GetRenames() == "" {
		v.NewSpec = c.GetName()
	}
	if p.GetForgetsCluster() {
		v.First = "Phase 1 of 2: stop the cluster, and remove its state from the nodes"
		v.Second = "Phase 2 of 2: restore snapshot " + a.Target() + ", and join the nodes"
	}

	// An operation does not judge the health of the guests.
	switch first := &v.Short[0]; {
	case !first.IsIdle, a.request() == nil:
	case a.Do == "undrain":
		first.Summary = "No guest needs to be started."
	case v.Confirm:
		first.Summary = "No guest needs to be changed."
	default:
		first.Summary = "Nothing to do."
	}
	return v
}

// canRun reports whether a confirmation would do anything.
func canRun(p *homelabv1.Plan) bool {
	later := p.GetNext().GetPreview()
	waits := outline.CountNotes(p).Waiting > 0 || (len(p.GetNext().GetSpecs()) > 0 && outline.CountNotes(later).Waiting > 0)
	hasSteps := len(p.GetSteps())+len(later.GetSteps()) > 0
	return hasSteps || waits || p.GetSpecChange() != nil || p.GetForgetsCluster() || p.GetDrain() != nil
}

var toneClasses = map[outline.Tone]string{outline.Quiet: "soft", outline.Good: good, outline.Caution: warn, outline.Danger: bad}

func toneClass(t outline.Tone) string { return toneClasses[t] }

// recreatedGuests returns the guests that a plan destroys and creates again, in either of its phases.
func recreatedGuests(p *homelabv1.Plan) []string {
	names := slices.Clone(p.GetNext().GetRecreates())
	for _, part := range []*homelabv1.Plan{p, p.GetNext().GetPreview()} {
		for guest, effect := range words.Of(part) {
			if effect == words.Recreate {
				names = append(names, guest)
			}
		}
	}
	return sortedSet(names)
}

// namesForController returns the names that the controller wants confirmed.
func namesForController(p *homelabv1.Plan) []string {
	return sortedSet(slices.Concat(p.GetByName(), p.GetNext().GetPreview().GetByName()))
}

// namesToType returns the names that confirm a plan. A click is easier than a command, so each recreation needs one.
func namesToType(p *homelabv1.Plan) []string {
	return sortedSet(slices.Concat(namesForController(p), recreatedGuests(p)))
}

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

// alternativesToRecreation returns the buttons for what the planner offers in place of its recreations.
func alternativesToRecreation(p *homelabv1.Plan) (links []link) {
	for _, d := range p.GetDecisions() {
		for _, w := range remediation.FromProtos(d.GetInstead()) {
			if do := operationOf(w.Command); do != "" {
				links = append(links, link{Text: fmt.Sprintf(operations[do].title, d.GetGuest()) + " instead", Href: planLink(do, w.Names()...)})
			}
		}
	}
	return links
}
