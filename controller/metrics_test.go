package controller

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/publish/gauges"
)

// scrapeMetrics returns the scraped values, keyed by NAME{LABEL VALUE ...}.
func (r *testController) scrapeMetrics(t *testing.T) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(r.metrics)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	all := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, l.GetValue())
			}
			value := m.GetGauge().GetValue()
			if h := m.GetHistogram(); h != nil {
				value = float64(h.GetSampleCount())
			}
			all[fmt.Sprintf("%s %s", f.GetName(), strings.Join(labels, " "))] = value
		}
	}
	return all
}

func TestScrapeReportsKnownStateWithoutCallingHosts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.tune = func(c *Controller) {
		c.metrics = gauges.New(c.watcher.Latest)
	}
	c := f.startController()
	if got := c.scrapeMetrics(t); len(got) != 0 {
		t.Errorf("before the first check: %v", got)
	}

	check := func() {
		if err := c.watcher.Check(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	began := time.Now()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)
	check()
	got := c.scrapeMetrics(t)
	for name, want := range map[string]float64{
		"homelab_host_state pve1 online": 1, "homelab_host_state pve1 silent": 0, "homelab_guest_health k3s-1 unwell pve1": 0,
		"homelab_guest_health k3s-1 healthy pve1": 1, "homelab_problems critical": 0, "homelab_quorum_margin ": 1, "homelab_etcd_voters ": 3, "homelab_changes_paused ": 0,
		"homelab_step_duration_seconds create done": 3, "homelab_step_duration_seconds join done": 2,
	} {
		if have, ok := got[name]; !ok || have != want {
			t.Errorf("%s: %v (%v), want %v", name, have, ok, want)
		}
	}
	if at := int64(got["homelab_host_observation_timestamp_seconds pve1"]); at < began.Unix() || at > f.clock.now().Unix() {
		t.Errorf("pve1 was observed at %d, want a time between %d and now", at, began.Unix())
	}

	f.stopSecondServer()
	check()
	before := f.observed.Load()
	got = c.scrapeMetrics(t)
	if actual := got["homelab_guest_health k3s-2 unwell pve2"]; actual != 1 {
		t.Errorf("unhealthy gauge of k3s-2 = %v, want 1", actual)
	}
	if actual := got["homelab_problems critical"]; actual != 1 {
		t.Errorf("critical problems = %v, want 1", actual)
	}
	if got := f.observed.Load(); got != before {
		t.Errorf("observations after a scrape = %v, want %v", got, before)
	}
}
