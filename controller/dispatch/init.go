package dispatch

import (
	"context"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// clusterInitializer prepares the step with which the first server starts a cluster.
type clusterInitializer struct {
	run      *run
	guests   *guestRecords
	progress *progress
	cluster  *clusterRecord
	checked  bool // a fresh observation allowed the cluster-init
}

// fillInit adds the first server's k3s settings. Before the first attempt, it checks again that a cluster may be
// started, because the plan is as old as the boots that the step waited for. A check before a later attempt would
// only find the effects of the first.
func (f *clusterInitializer) fillInit(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	if !f.checked {
		if err := f.checkInit(ctx, s.GetGuest()); err != nil {
			return err
		}
		f.checked = true
	}

	want, err := k3sWant(f.run.sp, f.guests.all(), s.GetGuest(), nil)
	if err != nil {
		return err
	}
	want.ClusterInit = true
	req.K3S = want
	return f.cluster.recordClusterInit(ctx, s.GetGuest())
}

// checkInit returns an error unless a new observation allows the first server to start a cluster. It does not probe the other
// new guests: they belong to no cluster, and the probe of a guest that still boots takes seconds.
func (f *clusterInitializer) checkInit(ctx context.Context, first string) error {
	r := f.run
	options := r.state.Request
	options.Unprobed = f.progress.newGuests()
	delete(options.Unprobed, first)

	w, err := r.fleet.Observe(ctx, r.sp, options, false)
	if err != nil {
		return err
	}

	created := f.progress.newGuests() // the run may have created more guests during the observation
	want, seen := r.plannerInputs(w)
	if why := plan.WhyInitBlocked(want, seen, created, r.fleet.Now()); why != "" {
		return r.unknownIfUnreachable(w, errdefs.Errorf(errdefs.ErrRefused, "the cluster was not created: %s", why))
	}
	return nil
}

// fillRestore is fillInit with the data of an etcd snapshot.
func (f *clusterInitializer) fillRestore(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	from := f.cluster.get().GetRestoration()
	req.Restoration = from.GetId()
	req.Snapshot = snapshotRef(from.GetSnapshot())
	req.ImagePeers = f.run.imagePeers(from.GetHosts())

	token, err := f.findSavedAgentToken(ctx)
	if err != nil {
		return err
	}
	req.AgentToken = token.Bytes()
	req.SavedStatuses = f.findSavedStatuses(ctx, s, from.GetSnapshot())
	return f.fillInit(ctx, s, req)
}

// findSavedAgentToken returns the agent token that the servers had before the restore, or the zero Secret. A snapshot of an
// earlier release does not record it. All servers have the same token, so one answer is enough.
func (f *clusterInitializer) findSavedAgentToken(ctx context.Context) (k3s.Secret, error) {
	r := f.run
	var failure error
	answered := false
	for _, g := range r.assess(r.state).Servers {
		if g.Situation != assess.Booted || !g.KeepsInstallation() || f.progress.created.get(g.Name) {
			continue
		}

		server := fleet.Server{Record: f.guests.get(g.Name), AgentAddress: r.fleet.AddressOf(g.Host.Name)}
		token, err := r.fleet.ReadCredentials(ctx, r.sp, server, agentv1.CredentialsKind_CREDENTIALS_KIND_SAVED_AGENT_TOKEN)
		switch {
		case err != nil:
			failure = errdefs.Unknownf("the saved agent token of %s cannot be read: %v", g.Name, err)
		case token.IsZero():
			answered = true
		default:
			return token, nil
		}
	}

	if answered {
		return k3s.Secret{}, nil
	}
	return k3s.Secret{}, failure
}
