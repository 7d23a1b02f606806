package web

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// maxPanelRows is how many rows a panel of the home page shows before it folds the others.
const maxPanelRows = 8

// panel answers one question on the home page.
type panel struct {
	ID, Title, Summary string
	Rows, Folded       []panelRow
	Gaps               []problem.BackupGap
	Buttons            []link
}

type panelRow struct {
	Name, Detail string
	State        state
}

// newPanels says whether the applications run, are backed up, and are current.
func newPanels(r *report, admin bool, now time.Time) (all []panel) {
	if len(problem.AllGuests(r.StatusResponse)) == 0 {
		return nil
	}

	specs := problem.Specs(r.StatusResponse)
	if text := words.Applications(specs); text != "" {
		all = append(all, newPanel("applications", "Applications", text, applicationRows(r)))
	}

	backups := newPanel("backups", "Backups", words.Backups(specs, now), backupRows(r, now))
	backups.Gaps = problem.BackupGaps(r.StatusResponse)
	return append(all, backups, newUpdatesPanel(r, admin))
}

// newPanel puts the rows first that need attention, so that none of them is folded in favour of a healthy one.
func newPanel(id, title, summary string, rows []panelRow) panel {
	rank := map[string]int{warn: -1}
	slices.SortStableFunc(rows, func(a, b panelRow) int { return cmp.Compare(rank[a.State.Class], rank[b.State.Class]) })

	p := panel{ID: id, Title: title, Summary: summary, Rows: rows}
	if len(rows) > maxPanelRows+1 {
		p.Rows, p.Folded = rows[:maxPanelRows], rows[maxPanelRows:]
	}
	return p
}

func applicationRows(r *report) (rows []panelRow) {
	for _, s := range problem.Specs(r.StatusResponse) {
		if !words.KnowsApplications(s.GetCluster()) {
			continue
		}

		for _, a := range s.GetCluster().GetApplications() {
			row := panelRow{Name: human.Join(": ", problem.NameAmongSeveral(s), a.GetName()), Detail: a.GetReason()}
			row.State = state{fmt.Sprintf("%d of %d ready", a.GetReady(), a.GetWanted()), good}
			switch {
			case a.GetWanted() == 0:
				row.State = state{"scaled to zero", idle}
			case workload.LacksReadyPod(a):
				row.State.Class = warn
			case a.GetReady() < a.GetWanted():
				row.State.Class = busy
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func backupRows(r *report, now time.Time) (rows []panelRow) {
	for _, s := range problem.Specs(r.StatusResponse) {
		data := words.AllData(s)
		for i, v := range volumeRows(data, now) {
			row := panelRow{Name: human.Join(": ", problem.NameAmongSeveral(s), v.Claim), State: v.Backup}
			if v.Used.Word != "" {
				row.Detail = "disk " + v.Used.Word + " full"
			}

			test := words.TestOf(s, data[i])
			if test != nil {
				row.Detail = human.Join(", ", "test: "+words.LastTest(test, data[i], now), row.Detail)
			}
			if test.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED {
				row.State.Class = warn
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func newUpdatesPanel(r *report, admin bool) panel {
	var rows []panelRow
	addMachine := func(name string, pk *homelabv1.Packages) {
		if n := int(problem.CountInstallable(pk)); n > 0 {
			rows = append(rows, panelRow{Name: name, State: state{countWithNoun(n, "update"), idle}})
		}
	}
	for _, s := range problem.Specs(r.StatusResponse) {
		if version := cmp.Or(s.GetCluster().GetNewerPatch(), s.GetCluster().GetNextMinor()); version != "" {
			rows = append(rows, panelRow{Name: human.Join(": ", problem.NameAmongSeveral(s), "k3s"), State: state{version + " is available", idle}})
		}
	}
	for _, h := range r.GetHosts() {
		if problem.IsReachable(h) && !h.GetSpare() {
			addMachine(h.GetName(), h.GetObservation().GetPackages())
		}
	}
	for _, g := range problem.AllGuests(r.StatusResponse) {
		addMachine(g.GetName(), g.GetLook().GetPackages())
	}

	pending, fix := problem.PendingUpdates(r.StatusResponse)
	summary := human.Join("; ", cmp.Or(pending, problem.NoUpdatesText(r.StatusResponse)), problem.PendingReleases(r.StatusResponse))
	p := newPanel("updates", "Updates", summary, rows)
	switch {
	case pending == "" || !admin:
	case slices.Contains(fix.Args, "--hosts"):
		p.Buttons = []link{planButton("update-hosts")}
	default:
		p.Buttons = []link{planButton("update")}
	}
	return p
}
