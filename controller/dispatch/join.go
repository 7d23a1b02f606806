package dispatch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// joiner prepares the steps with which guests join the cluster.
type joiner struct {
	run       *run
	guests    *guestRecords
	cluster   *clusterRecord
	tokens    *tokens
	servers   *servers
	learners  *Learners
	manifests *manifests
}

// fillRequest adds the guest's k3s settings, the server to join through, and the token.
func (j *joiner) fillRequest(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	want, err := k3sWant(j.run.sp, j.guests.all(), s.GetGuest(), j.cluster.get())
	if err != nil {
		return err
	}

	if want.GetRole() == homelabv1.Role_ROLE_AGENT {
		want.Servers = j.withoutDeleted(want.GetServers())
	} else {
		want.TokenId = j.run.cluster.TokenID
	}
	req.K3S = want

	if err := j.fillServer(ctx, s, req); err != nil {
		return err
	}
	j.manifests.withholdDeletingManifests(s.GetGuest(), want)
	return j.deleteOldNodePassword(ctx, req)
}

// withoutDeleted removes the addresses of the servers that left the Spec and have no VM after this run. A worker keeps
// using its server as long as that server is in the list.
func (j *joiner) withoutDeleted(addresses []string) []string {
	for name, rec := range j.guests.all() {
		if j.run.sp.Guests[name] != nil || rec.Role != spec.RoleServer {
			continue
		}
		host := j.run.state.Hosts[rec.Host]
		vanished := fleet.IsReachable(host) && fleet.VMOf(host, rec) == nil
		if vanished || j.run.StepOf(name, homelabv1.Action_ACTION_LEAVE) != nil {
			addresses = slices.DeleteFunc(addresses, func(a string) bool { return slices.Contains(rec.Addresses, a) })
		}
	}
	return addresses
}

// fillServer adds a server of the recorded cluster, and the token for the guest's role.
func (j *joiner) fillServer(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	secrets, server, err := j.tokens.readFor(ctx, s.GetGuest())
	if errors.Is(err, errdefs.ErrUnavailable) && j.tokens.isOptionalFor(s.GetGuest()) {
		return nil // the other servers may be waiting for this node
	}
	if err != nil {
		return err
	}

	token, err := k3s.ParseToken(secrets.Server)
	if err != nil {
		return errdefs.Errorf(errdefs.ErrUnavailable, "join token: %w", err)
	}
	if err := j.cluster.checkSameCluster(ctx, server, token.CAHash); err != nil {
		return err
	}

	want := req.GetK3S()
	if token.CAHash != "" {
		want.CaHash = token.CAHash
	}
	want.ServerUrl = k3s.ServerURL(server.Address)
	if isForWorker(req) {
		return j.tokens.addToWorkerJoin(ctx, req, secrets, server)
	}

	secrets.AddTo(req)
	if server.Guest != "" {
		if err := j.learners.removeStale(ctx, s, server); err != nil {
			return fmt.Errorf("remove what an earlier join left: %w", err)
		}
	}
	return nil
}

// fillRejoinCheck makes the first step of a recreation check that the host can install k3s in the guest again.
func (j *joiner) fillRejoinCheck(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) (err error) {
	sp := j.run.sp
	g := sp.Guests[s.GetGuest()]
	isNodeHere := g != nil && g.IsK3sNode() && g.Host == s.GetHost()
	if j.run.Recreates(s.GetGuest()) && sp.K3s != nil && isNodeHere {
		req.K3S, err = fleet.K3sWant(sp, g, nil)
		req.Reinstalls = true
	}
	if err != nil || !isForWorker(req) {
		return err
	}
	return j.tokens.checkWorkerCanRejoin(ctx, s.GetGuest())
}

// k3sWant returns the k3s settings of a guest, with the addresses of all servers that have joined. A node keeps
// its role until it is recreated, and stays a node when the Spec drops its key k3s.
func k3sWant(sp *spec.Spec, guests map[string]records.Guest, guest string, cluster *homelabv1.ClusterRecord) (*homelabv1.K3SWant, error) {
	want, err := fleet.K3sWant(sp, guests[guest].AsCreated(sp.Guests[guest]), cluster)
	if err != nil {
		return nil, err
	}
	want.AppliedKeys = slices.Sorted(maps.Keys(guests[guest].K3s))
	want.AppliedLabels = guests[guest].OwnLabels()

	for _, name := range slices.Sorted(maps.Keys(guests)) {
		if rec := guests[name]; rec.Lifecycle().InCluster() && rec.Role == spec.RoleServer && sp.K3s.Existing == nil {
			want.Servers = append(want.Servers, rec.Addresses...)
		}
	}
	return want, nil
}
