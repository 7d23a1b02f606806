package controller

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc/rpctest"
)

// asTestServer describes the controller for the tests of unauthorized callers in rpctest.
func (r *testController) asTestServer(f *fakeFleet) rpctest.Server {
	ca := filepath.Join(f.Dir, "ca.pem")
	key := filepath.Join(f.Dir, "ca.key")
	if err := f.CA.Write(ca, key); err != nil {
		f.T.Fatal(err)
	}
	return rpctest.Server{
		Address: r.address, Role: pki.RoleController, Fleet: fleetName, CA: rpctest.LoadCA(f.T, ca, key),
		Services: []string{controllerv1.ControllerService_ServiceDesc.ServiceName, trustv1.TrustService_ServiceDesc.ServiceName},
		Revoke:   func(serial string) { r.revoke(f.T, serial) },
	}
}

func TestControllerRefusesUnauthorizedCallers(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.installIssuingCA()
	c := f.startController()
	if o := c.apply(t.Context(), fleettest.Spec(1), "", true); o.err != nil {
		t.Fatal(o.err)
	}

	steps := len(f.steps)
	calls := f.calls
	c.asTestServer(f).CheckRejectsUnauthorized(t)
	if len(f.steps) != steps {
		t.Errorf("steps = %v, want %v of them", f.steps, steps)
	}
	if f.calls != calls {
		t.Errorf("calls = %v, want %v", f.calls, calls)
	}
	paused, err := c.PauseReason(t.Context())
	if err != nil {
		t.Fatalf("PauseReason: %v", err)
	}
	if paused != "" {
		t.Errorf("paused = %q, want none", paused)
	}

	runs, err := c.client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatalf("ListRuns: %v", err)
	}
	if len(runs.GetRuns()) != 1 {
		t.Errorf("runs.Runs = %v, want one", runs.GetRuns())
	}

	resp, err := c.client.ListAudit(t.Context(), &controllerv1.ListAuditRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range resp.GetEntries() {
		if e.GetResult() != "denied" && e.GetWho() != "admin@admin-1" {
			t.Errorf("audit entry = %v, want it denied or by the admin", e)
		}
	}
}

func TestEnrolmentPortRefusesOtherCallsAndUnauthorizedRenewals(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.installIssuingCA()
	f.tune = func(c *Controller) {
		// Another test covers the limit on concurrent calls.
		var calls atomic.Int64
		began := time.Now()
		c.Now = func() time.Time { return began.Add(time.Duration(calls.Add(1)) * 2 * time.Second) }
	}

	c := f.startController()
	at := c.asTestServer(f)
	at.Address = c.createToken(t, "pve9").GetEnrol()
	at.Services = []string{trustv1.EnrolService_ServiceDesc.ServiceName}
	at.CheckServesNoOtherMethods(t)
	at.CheckRefusesRenewal(t, trustv1.EnrolService_Renew_FullMethodName)

	issued, err := c.Store.Certificates.All(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range issued {
		if i.Name == "stranger" {
			t.Errorf("it got a certificate: %+v", i)
		}
	}
}

func TestControllerSurvivesMalformedRequests(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	c.asTestServer(f).CheckRejectsMalformed(t)
	if _, err := c.client.Version(t.Context(), &controllerv1.VersionRequest{}); err != nil {
		t.Error(err)
	}
	runs, err := c.client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatalf("ListRuns: %v", err)
	}
	if len(runs.GetRuns()) != 0 {
		t.Errorf("runs.Runs = %v, want none", runs.GetRuns())
	}
}

func TestControllerRefusesAnotherVersion(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.startController().asTestServer(f).CheckRejectsOtherVersions(t)
}
