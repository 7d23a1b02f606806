package gauges

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

func TestOnlyTheQuorumOfALaterSpecHasALabel(t *testing.T) {
	t.Parallel()
	status := func(name string, voters int32) *controllerv1.StatusResponse {
		return &controllerv1.StatusResponse{
			Spec: name, SpecState: &controllerv1.SpecState{OneOfSeveral: true, Later: name == "trial"},
			Cluster: &controllerv1.ClusterStatus{Api: fact.Yes(""), Etcd: fact.Yes(""), Voters: voters, HealthyVoters: voters},
		}
	}
	all := status("trial", 1)
	all.OtherSpecs = []*controllerv1.StatusResponse{status("home", 3)}

	registry := prometheus.NewRegistry()
	registry.MustRegister(New(func() *controllerv1.StatusResponse { return all }))
	families, err := registry.Gather()

	got := map[float64]string{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() != "homelab_etcd_voters" {
				continue
			}
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, l.GetName()+"="+l.GetValue())
			}
			got[m.GetGauge().GetValue()] = strings.Join(labels, ",")
		}
	}
	if err != nil {
		t.Fatalf("labels by voters: registry.Gather: %v", err)
	}
	if len(got) != 2 {
		t.Fatalf("labels by voters: labels by voters = %v, want 2 of them", got)
	}
	if got[3] != "" {
		t.Errorf("labels by voters: labels of home = %q, want none", got[3])
	}
	if got[1] != "spec=trial" {
		t.Errorf("labels by voters: labels of trial = %q, want %q", got[1], "spec=trial")
	}
}

func TestBackupAgeIsAbsentIfUnknown(t *testing.T) {
	backup := &homelabv1.VolumeBackup{Archive: &homelabv1.Archive{At: timestamppb.New(time.Now().Add(-time.Hour))}}
	var hours []float64
	emitBackupAges(&controllerv1.GuestStatus{Volumes: []*homelabv1.VolumeStatus{
		{Coverage: homelabv1.Coverage_COVERAGE_BACKED_UP, Backup: backup},
		{Coverage: homelabv1.Coverage_COVERAGE_UNKNOWN, Backup: backup},
		{Coverage: homelabv1.Coverage_COVERAGE_NONE},
	}}, func(_ *prometheus.Desc, seconds float64, _ ...string) {
		hours = append(hours, math.Round(seconds/3600))
	})
	expect.DeepEqual(t, "ages", hours, []float64{1, math.Inf(1)})
}
