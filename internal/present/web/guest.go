package web

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// guestView shows one guest: its state, its history, and where it differs from the Spec.
type guestView struct {
	Name, Host string
	State      state
	Problems   []problemRow
	Evidence   string // what the guest printed about its problem
	Actions    []link
	Proxmox    string // the VM's page in Proxmox
	Facts      []pair
	Retained   []retainedDiskRow
	Volumes    []volumeRow
	Gaps       []problem.BackupGap
	// Old is set if the controller does not answer. Then there is no history, and no comparison.
	Old     bool
	Health  *healthPlot
	History []historyRow
	Differs []difference
	// Unseen is set if the guest's host agent does not answer. No action can work then.
	Unseen bool
	// Compared is why the settings could not be compared with the Spec; empty when they were.
	Compared string
}

func (v *guestView) title() string { return v.Name }

type pair struct{ Name, Value string }

// Volatile reports whether the value must not be shown from old data.
func (p pair) Volatile() bool { return p.Name == "Power" || p.Name == "Uptime" }

// historyRow is one entry of a guest's history, with the evidence below the first line.
type historyRow struct {
	Day, At, Text, More string
	State               state
	Run                 int64
}

// difference is a setting that differs from the Spec.
type difference struct{ Setting, Now, Spec, Cost string }

// retainedDiskRow is a system disk that a guest had before.
type retainedDiskRow struct {
	Guest, Href, Host, Size, Storage, Until, Held string
	VMID                                          int32
	Fixes                                         []remediation.Fix
}

// OffersUndo reports whether the planner accepts an undo, or was not asked. The button only leads to the plan.
func (v *guestView) OffersUndo() bool {
	isOffered := func(k retainedDiskRow) bool { return len(k.Fixes) == 0 || k.Fixes[0].IsPlain(remediation.Undo) }
	return !v.Unseen && slices.ContainsFunc(v.Retained, isOffered)
}

func retainedDiskRows(r *report, keep func(*homelabv1.KeptDisk) bool, now time.Time) []retainedDiskRow {
	var rows []retainedDiskRow
	for _, k := range r.retainedDisks() {
		if keep(k) {
			rows = append(rows, retainedDiskRow{k.GetGuest(), guestPage(k.GetGuest()), k.GetHost(), human.Size(k.GetSizeBytes()), k.GetStorage(), formatTime(timeOf(k.GetUntil()), now), k.GetHeld(), k.GetVmid(), remediation.FromProtos(k.GetWaysOut())})
		}
	}
	return rows
}

func (s *site) buildGuestView(r *http.Request, fleet *report) (any, error) {
	name := r.PathValue("guest")
	v := newGuestView(fleet, name, s.Admin, s.Now())
	if fleet.stale {
		return v, nil
	}

	g, ctx := errgroup.WithContext(r.Context())
	var why *controllerv1.WhyResponse
	var offer proposal
	var notCompared error
	g.Go(func() (err error) {
		why, err = s.Client.Why(ctx, &controllerv1.WhyRequest{Guest: name, Limit: 200})
		return err
	})
	g.Go(func() error {
		offer, notCompared = s.requestPlan(ctx, selection{SpecName: fleet.specOf[name]})
		return nil // the rest of the page does not need it
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}

	v.Health = newHealthPlot(why.GetEntries(), s.Now())
	v.History = historyRows(why.GetEntries(), s.Now())
	v.Differs = differences(offer.plan, name)
	if notCompared != nil {
		v.Compared = errorText(notCompared)
	}
	return v, nil
}

// newGuestView returns what the status says about a guest.
func newGuestView(r *report, name string, admin bool, now time.Time) *guestView {
	g := r.guest(name)
	v := &guestView{
		Name: name, Host: g.GetHost(), State: r.stateOf(nil, "not in the Spec", false), Old: r.stale, Problems: r.problemRows(r.problemsOfGuest(name), admin, now),
		Retained: retainedDiskRows(r, func(k *homelabv1.KeptDisk) bool { return k.GetGuest() == name }, now),
	}
	if g == nil {
		return v
	}

	v.State = r.guestState(g)
	v.Facts = guestFacts(g)
	v.Volumes = volumeRows(g.GetVolumes(), now)
	v.Gaps = problem.BackupGapsAmong(r.ofSpec(r.specOf[name]).StatusResponse, g.GetVolumes())
	if g.GetVmid() != 0 && g.GetPower() != homelabv1.Power_POWER_ABSENT {
		v.Proxmox = proxmoxPage(r.hosts[g.GetHost()], fmt.Sprint("qemu/", g.GetVmid()))
	}
	if !r.stale {
		_, v.Evidence, _ = strings.Cut(g.GetReason(), "\n")
	}
	if g.GetHost() != "" && r.isUnseen(g) {
		v.Unseen = true
		v.Compared = "the host agent on " + g.GetHost() + " does not respond"
	}
	if admin && !r.stale && !v.Unseen {
		v.Actions = guestActions(g)
	}
	return v
}

// historyRows returns a guest's history, latest first.
func historyRows(entries []*controllerv1.WhyEntry, now time.Time) []historyRow {
	var rows []historyRow
	day := ""
	for _, e := range slices.Backward(entries) {
		at := timeOf(e.GetTime()).Local()
		row := historyRow{At: at.Format("15:04:05"), State: historyState(e), Run: e.GetRun()}
		row.Text, row.More, _ = strings.Cut(words.History(e), "\n")
		if d := dayOf(at, now); d != day {
			row.Day = d
			day = d
		}
		rows = append(rows, row)
	}
	return rows
}

// differences returns the settings of a guest that a plan changes.
func differences(plan *homelabv1.Plan, name string) []difference {
	var all []difference
	for _, step := range plan.GetSteps() {
		if step.GetGuest() != name {
			continue
		}
		for _, c := range step.GetChanges() {
			cost := words.Cost(c, words.StopsVM(plan.GetSteps(), name))
			all = append(all, difference{Setting: c.GetSetting(), Now: orNone(c.GetFrom()), Spec: orNone(c.GetTo()), Cost: cost})
		}
	}
	return all
}

func orNone(text string) string {
	if text == "" {
		return "none"
	}
	return text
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
	add("VM", words.VM(g))
	add("Addresses", strings.Join(g.GetAddresses(), ", "))
	add("Node", words.Node(g))
	add("k3s", g.GetLook().GetK3S().GetVersion())
	add("Updates", updatesText(g.GetLook().GetPackages()))

	if h := g.GetHardware(); h != nil {
		add("CPUs", fmt.Sprint(h.GetCpus()))
		add("Memory", human.Size(h.GetMemoryBytes()))
		for _, d := range diskslot.AllDisks(h) {
			if d != nil {
				add("Disk "+d.GetSlot(), words.Disk(g, d))
			}
		}
	}
	if g.GetImageUnknown() {
		add("Image", "unknown")
	}
	if g.GetOutdated() {
		add("Outdated", words.Outdated)
	}
	add("If unhealthy", words.Policy(g))
	return all
}

// guestActions returns the actions that an admin can take on a guest. Each leads to a plan that must be confirmed.
func guestActions(g *controllerv1.GuestStatus) []link {
	name := g.GetName()
	switch g.GetPower() {
	case homelabv1.Power_POWER_ABSENT:
		return nil
	case homelabv1.Power_POWER_RUNNING:
		return []link{{Text: "Logs", Href: guestPage(name) + "/logs"}, planButton("restart", name), planButton("stop", name), planButton("recreate", name)}
	}
	return []link{planButton("start", name), planButton("recreate", name)}
}
