package problem_test

import (
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestApplicationIsAWarningOfItsOwnOnlyIfItRanAndNothingExplainsIt(t *testing.T) {
	type fleet = problemtest.Fleet
	type application = homelabv1.Application
	now := time.Now()
	moved := &homelabv1.Workload{Kind: "Deployment", Namespace: "default", Name: "photos"}

	for name, c := range map[string]struct {
		change   func(*fleet, *application)
		severity problem.Severity
		hasCause bool
	}{
		"it crashes":                 {func(*fleet, *application) {}, problem.Warning, false},
		"within its grace period":    {func(_ *fleet, a *application) { a.Down = false }, problem.None, false},
		"it was never Ready":         {func(_ *fleet, a *application) { a.WasReady = false }, problem.Info, false},
		"its node is just back":      {func(_ *fleet, a *application) { a.DownByItself = false }, problem.Info, false},
		"k3s.existing":               {func(f *fleet, _ *application) { f.Status.Cluster.Existing = true }, problem.Info, false},
		"its node has crashed":       {func(f *fleet, _ *application) { f.Crash(4) }, problem.Warning, true},
		"its host is off":            {func(f *fleet, _ *application) { f.PowerOffHosts(4) }, problem.Warning, true},
		"its node is stopped":        {func(f *fleet, _ *application) { f.Stop(4) }, problem.Info, true},
		"a run changes its node":     {func(f *fleet, _ *application) { f.Run(4); f.Crash(4) }, problem.Info, true},
		"a run changes another node": {func(f *fleet, _ *application) { f.Run(5); f.Crash(5) }, problem.Warning, false},
		"another node has crashed":   {func(f *fleet, _ *application) { f.Crash(5) }, problem.Warning, false},
		"its claim has lost its volume": {func(f *fleet, a *application) {
			a.Claims = []string{"default/data"}
			f.Status.Cluster.MissingVolumes = []*controllerv1.MissingVolume{{Volume: &homelabv1.LocalVolume{Claim: "default/data"}}}
		}, problem.Warning, true},
		"a run has moved it": {func(f *fleet, _ *application) {
			f.Status.SpecState = &controllerv1.SpecState{MissingWorkloads: []*homelabv1.WorkloadState{{Workload: moved}}}
		}, problem.Warning, true},
	} {
		f := problemtest.Healthy(now)
		app := &application{Name: "default/photos", Kind: "Deployment", Node: f.Guest(4).GetNodeName(), WasReady: true, Down: true, DownByItself: true}
		f.Status.Cluster.Applications = []*application{app}
		c.change(f, app)

		found := problem.Of(f.Status, now).Filter(func(p problem.Problem) bool { return p.ID() == "application-down:default/photos" })
		expect.Equal(t, name+": severity", found.Worst(), c.severity)
		for _, p := range found {
			expect.Equal(t, name+": has a cause", p.Cause != "", c.hasCause)
		}
	}
}
