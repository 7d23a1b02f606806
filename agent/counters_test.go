package agent

import (
	"log/slog"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/vm"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/config"
)

func TestCallsAndImagesAreCountedIfMetricsAreEnabled(t *testing.T) {
	service := func() *Service {
		return &Service{running: newRunningSteps("pve1", slog.New(slog.DiscardHandler)), images: &vm.Images{Store: image.New(nil)}}
	}
	off := service()
	list := attachCounters(config.Metrics{}, off)
	if list != nil {
		t.Errorf("without an address: collectors = %v, want none", list)
	}
	if off.running.onCall != nil {
		t.Error("without an address: calls are counted, want no counter")
	}
	if off.images.Store.Received != nil {
		t.Error("without an address: images are counted, want no counter")
	}

	s := service()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(attachCounters(config.Metrics{Listen: "127.0.0.1:1"}, s)...)
	for _, c := range []*homelabv1.Call{
		{Program: "qm"}, {Program: "qm"}, {Program: "qm", Exit: 255}, {Program: "guest", Error: "timeout"},
		{Program: "a driver of others may name anything"},
	} {
		s.running.onCall(c)
	}
	s.images.Store.Received(100, true)
	s.images.Store.Received(20, false)
	s.images.Store.Received(3, false)

	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			key := f.GetName()
			for _, l := range m.GetLabel() {
				key += " " + l.GetValue()
			}
			got[key] = m.GetCounter().GetValue()
		}
	}

	want := map[string]float64{
		"homelab_program_calls_total qm ok": 2, "homelab_program_calls_total qm failed": 1, "homelab_program_calls_total guest failed": 1,
		"homelab_program_calls_total other ok": 1, "homelab_image_received_bytes_total origin": 100, "homelab_image_received_bytes_total host": 23,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("counters (-want +got):\n%s", diff)
	}
}
