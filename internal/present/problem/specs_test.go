package problem

import (
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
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

func TestRecoveredClusterWithBackupsOfItsVMsNeedsOnlyApply(t *testing.T) {
	t.Parallel()
	apply := remediation.ToProtos([]remediation.Fix{remediation.Apply.To("to restore the VM")})
	restore := &controllerv1.Advice{WaysOut: remediation.ToProtos([]remediation.Fix{remediation.RestoreSnapshot("to restore the cluster")})}
	const applyLine, restoreLine = "hlctl apply", "hlctl k3s snapshot ls"

	for name, tc := range map[string]struct {
		recovered      bool
		toRestore      []*homelabv1.WayOut
		fix, otherwise string
	}{
		"recovered":                  {true, apply, applyLine, ""},
		"recovered without a backup": {true, nil, restoreLine, ""},
		"not recovered":              {false, apply, applyLine, restoreLine},
	} {
		status := &controllerv1.StatusResponse{
			Fleet: "home", Spec: "home", SpecState: &controllerv1.SpecState{Recovered: tc.recovered},
			Guests:  []*controllerv1.GuestStatus{{Name: "server", Voter: true, ToRestore: tc.toRestore}},
			Cluster: &controllerv1.ClusterStatus{Lost: "all control plane nodes are gone"},
			Advice:  map[string]*controllerv1.Advice{string(ClusterLost): restore},
		}
		got := Of(status, time.Time{}).Filter(func(p Problem) bool { return p.Kind == ClusterLost })
		if len(got) != 1 || got[0].Fix.Line() != tc.fix || got[0].Else.Line() != tc.otherwise {
			t.Errorf("%s: problems = %+v, want one with the fixes %q and %q", name, got, tc.fix, tc.otherwise)
		}
	}
}
