package web

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// guestView shows one guest: its state, its history, and where it differs from the Spec.
type guestView struct {
	Name, Host, Reason, Since string
	State                     state
	Parked                    string
	Actions                   []link
	Facts                     []pair
	Health                    *healthPlot
	History                   []historyRow
	Differs                   []difference
	// Compared is why the settings could not be compared with the Spec; empty when they were.
	Compared string
}

func (v *guestView) title() string { return v.Name }

type pair struct{ Name, Value string }

// historyRow is one entry of a guest's history, with the evidence below the first line.
type historyRow struct {
	Day, At, Text, More string
	State               state
	Run                 int64
}

// difference is a setting that differs from the Spec.
type difference struct{ Setting, Now, Spec, Cost string }

func (s *site) guest(r *http.Request) (any, error) {
	name := r.PathValue("guest")
	g, ctx := errgroup.WithContext(r.Context())
	var why *controllerv1.WhyResponse
	var plan *homelabv1.Plan
	var notCompared error
	g.Go(func() (err error) {
		why, err = s.Client.Why(ctx, &controllerv1.WhyRequest{Guest: name, Limit: 200})
		return err
	})
	g.Go(func() error {
		plan, notCompared = s.planFor(ctx, nil)
		return nil // the rest of the page does not need it
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}
	v := newGuestView(name, why, plan, s.Now())
	if notCompared != nil {
		v.Compared = errorText(notCompared)
	}
	if s.Admin {
		v.Actions = guestActions(why.GetNow())
	}
	return v, nil
}

// planFor asks for the plan of an operation, or of the whole Spec if op is nil.
func (s *site) planFor(ctx context.Context, op *controllerv1.Operation, destroy ...string) (*homelabv1.Plan, error) {
	name, text, err := s.spec(op)
	if err != nil {
		return nil, err
	}
	resp, err := s.Client.Plan(ctx, &controllerv1.PlanRequest{Spec: text, SpecName: name, Operation: op, Destroy: destroy, AllParts: true})
	return resp.GetPlan(), err
}

// spec returns the Spec to send with a request. An operation sends none, and so uses the Spec that was applied
// last.
func (s *site) spec(op *controllerv1.Operation) (name string, text []byte, err error) {
	if s.Spec == nil || op != nil {
		return "", nil, nil
	}
	return s.Spec()
}

func newGuestView(name string, why *controllerv1.WhyResponse, plan *homelabv1.Plan, now time.Time) *guestView {
	g := why.GetNow()
	v := &guestView{
		Name: name, Host: g.GetHost(), State: guestState(g), Reason: g.GetReason(), Since: ago(timeOf(g.GetSince()), now),
		Parked: g.GetParked(), Health: newHealthPlot(why.GetEntries(), now),
	}
	if g == nil {
		v.State = state{"not in the Spec", idle}
	} else {
		v.Facts = guestFacts(g)
	}
	day := ""
	for _, e := range slices.Backward(why.GetEntries()) {
		at := timeOf(e.GetTime()).Local()
		row := historyRow{At: at.Format("15:04:05"), State: historyState(e), Run: e.GetRun()}
		row.Text, row.More, _ = strings.Cut(e.GetText(), "\n")
		if row.Run != 0 && strings.HasPrefix(row.Text, fmt.Sprintf("run %d ", row.Run)) {
			_, row.Text, _ = strings.Cut(row.Text, " by ") // the link says the rest
			row.Text = "by " + row.Text
		}
		if d := dayOf(at, now); d != day {
			row.Day, day = d, d
		}
		v.History = append(v.History, row)
	}
	for _, step := range plan.GetSteps() {
		if step.GetGuest() != name {
			continue
		}
		for _, c := range step.GetChanges() {
			v.Differs = append(v.Differs, difference{c.GetSetting(), orNone(c.GetFrom()), orNone(c.GetTo()), costs[c.GetCost()]})
		}
	}
	return v
}

func orNone(text string) string {
	if text == "" {
		return "none"
	}
	return text
}

// costs describes the interruption that each kind of change causes.
var costs = map[homelabv1.ChangeCost]string{
	homelabv1.ChangeCost_CHANGE_COST_LIVE:     "without interruption",
	homelabv1.ChangeCost_CHANGE_COST_RESTART:  "needs a restart",
	homelabv1.ChangeCost_CHANGE_COST_RECREATE: "needs a new VM",
	homelabv1.ChangeCost_CHANGE_COST_REFUSED:  "not possible",
	homelabv1.ChangeCost_CHANGE_COST_K3S:      "restarts k3s",
}

func dayOf(t, now time.Time) string {
	if t.Format(time.DateOnly) == now.Local().Format(time.DateOnly) {
		return "Today"
	}
	return t.Format("Monday, 2 January 2006")
}

func historyState(e *controllerv1.WhyEntry) state {
	class := idle
	switch e.GetKind() {
	case "done":
		class = good
	case "failed", "refused", "parked":
		class = bad
	case "skipped":
		class = warn
	case "seen":
		class = healthClass(e.GetText())
	}
	return state{e.GetKind(), class}
}

// guestFacts returns the settings of a guest's VM, and what was observed inside it.
func guestFacts(g *controllerv1.GuestStatus) []pair {
	var all []pair
	add := func(name, value string) {
		if value != "" {
			all = append(all, pair{name, value})
		}
	}
	add("Power", enumWord(g.GetPower(), "POWER_"))
	if g.GetVmid() != 0 {
		add("VM", fmt.Sprint(g.GetVmid()))
	}
	add("Addresses", strings.Join(g.GetAddresses(), ", "))
	if g.GetNodeName() != "" {
		add("Cluster", enumWord(g.GetRole(), "ROLE_")+", Node "+g.GetNodeName())
	}
	add("k3s", g.GetLook().GetK3S().GetVersion())
	if h := g.GetHardware(); h != nil {
		add("CPUs", fmt.Sprint(h.GetCpus()))
		add("Memory", human.Size(h.GetMemoryBytes()))
		for _, d := range append([]*homelabv1.Disk{h.GetSystemDisk()}, h.GetDataDisks()...) {
			if d != nil {
				add("Disk "+d.GetSlot(), human.Size(d.GetSizeBytes())+" on "+d.GetStorage())
			}
		}
	}
	switch {
	case g.GetAdopted():
		add("Created", "adopted, not created by homelab")
	case g.GetGeneration() > 1:
		add("Created", fmt.Sprintf("%d times", g.GetGeneration()))
	}
	if g.GetOutdated() {
		add("Image", "older than the current one")
	}
	switch g.GetPolicy() {
	case "report":
		add("If unhealthy", "it is only reported")
	case "recreate", "restart":
		add("If unhealthy", "apply "+g.GetPolicy()+"s it")
	}
	return all
}

// guestActions returns the actions that an admin can take on a guest. Each leads to a plan that must be confirmed.
func guestActions(g *controllerv1.GuestStatus) []link {
	if g == nil {
		return nil
	}
	name := g.GetName()
	var all []link
	if g.GetParked() != "" {
		all = append(all, link{Text: "Try it again", Post: "/resume", Guest: name})
	}
	if g.GetPower() == homelabv1.Power_POWER_RUNNING {
		all = append(all, link{Text: "Restart", Href: planLink("restart", name)}, link{Text: "Stop", Href: planLink("stop", name)})
	} else if g.GetPower() != homelabv1.Power_POWER_ABSENT {
		all = append(all, link{Text: "Start", Href: planLink("start", name)})
	}
	return append(all, link{Text: "Recreate", Href: planLink("recreate", name)})
}
