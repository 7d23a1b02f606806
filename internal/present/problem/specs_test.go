package problem

import (
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func TestProblemsOfSeveralClustersStaySeparate(t *testing.T) {
	t.Parallel()
	full := func(name string) *controllerv1.StatusResponse {
		return &controllerv1.StatusResponse{
			Fleet: "homelab", Spec: name, SpecState: &controllerv1.SpecState{OneOfSeveral: true, Later: name == "trial"},
			Cluster: &controllerv1.ClusterStatus{EtcdAlarms: []string{"NOSPACE"}},
		}
	}
	status := full("trial")
	status.OtherSpecs = []*controllerv1.StatusResponse{full("home")}
	got := map[ID]string{}
	for _, p := range Of(status, time.Time{}) {
		got[p.ID()] = p.Title + "; " + p.Fix.Line()
	}
	for id, want := range map[ID]string{
		"etcd-full":       "etcd is full (Spec home); hlctl --spec home plan",
		"etcd-full:trial": "etcd is full (Spec trial); hlctl --spec trial plan",
	} {
		if got[id] != want {
			t.Errorf("%s: %q, want %q", id, got[id], want)
		}
	}
}

func TestRecoveredSpecIsAppliedFromItsOwnFile(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{"staging.yaml": "staging.yaml", "": "homelab.yaml", "<stdin>": "FILE"} {
		status := &controllerv1.StatusResponse{Fleet: "home", Spec: "staging", SpecState: &controllerv1.SpecState{Recovered: true, File: file}}
		got := Of(status, time.Time{}).Filter(func(p Problem) bool { return p.Kind == SpecRecovered })
		if len(got) != 1 || got[0].Fix.Line() != "hlctl apply -f "+want {
			t.Errorf("%q: problems = %+v, want one whose fix applies %s", file, got, want)
		}
	}
}
