package agent

import (
	"path/filepath"
	"testing"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc/rpctest"
)

func TestAgentRejectsUnauthorizedCallersAndKeepsRunning(t *testing.T) {
	p := newFleet(t)
	w := newWorld(t)
	creds := p.credentialsFor(pki.RoleAgent, "pve1")
	s := rpctest.Server{
		Address: w.listen(creds), Role: pki.RoleAgent, Fleet: "home",
		CA:       rpctest.LoadCA(t, filepath.Join(p.dir, "ca.crt"), filepath.Join(p.dir, "ca.key")),
		Services: []string{agentv1.AgentService_ServiceDesc.ServiceName, agentv1.PeerService_ServiceDesc.ServiceName},
	}
	revoked := map[string]time.Time{}
	s.Revoke = func(serial string) {
		revoked[serial] = time.Now()
		list, err := p.ca.SignRevocations(int64(len(revoked)), revoked, time.Now())
		if err == nil {
			_, err = creds.SetRevocations(list.PEM())
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	s.CheckRejectsOtherVersions(t)
	s.CheckRejectsUnauthorized(t)
	s.CheckRejectsMalformed(t)
	if len(w.driver.calls) != 0 {
		t.Errorf("qm was called: %v", w.driver.calls)
	}
	w.mustRun(homelabv1.Action_ACTION_FETCH)
}
