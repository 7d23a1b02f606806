package rpc

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Every release depends on these methods, so none may leave the list.
func TestFrozenMethodsStay(t *testing.T) {
	var got []string
	for method, rule := range Rules {
		if rule.AnyVersion {
			_, name, _ := strings.CutLast(method, ".")
			got = append(got, name)
		}
	}
	slices.Sort(got)

	want := []string{
		"AgentService/GetBackup", "AgentService/Handover", "AgentService/ListBackups", "AgentService/Observe", "AgentService/SetTrust",
		"ControllerService/GetSpec", "ControllerService/Pause", "ControllerService/Resume", "ControllerService/RevokeCertificate",
		"ControllerService/Status", "ControllerService/Trust", "ControllerService/Version", "TrustService/Present",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("frozen methods (-want +got):\n%s", diff)
	}
}

func TestCallToAnotherVersionIsNotSent(t *testing.T) {
	client := controllerv1.NewControllerServiceClient(VersionedConn{PeerVersion: "v1.2.0-3-g185ad63"}) // a call that is sent panics

	_, unary := client.Plan(t.Context(), &controllerv1.PlanRequest{})
	_, stream := client.Apply(t.Context(), &controllerv1.ApplyRequest{})
	for _, err := range []error{unary, stream} {
		if !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "git checkout 185ad63 && make install") {
			t.Errorf("error = %v, want a refusal with the command that installs the controller's version", err)
		}
	}
}
