package dispatch

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// foundingTime is how long after its cluster-init was begun a cluster's first objects can
// have been made. One that was made later is another cluster.
const foundingTime = time.Hour

// sameCluster says whether the server whose token names this CA belongs to the cluster
// that is remembered. Its CA may have been rotated, and then another hash alone proves
// nothing: its namespace kube-system does, which no other cluster has.
func (d *Dispatcher) sameCluster(ctx context.Context, through fleet.Server, hash string) error {
	d.mu.Lock()
	cluster := d.cluster
	d.mu.Unlock()
	have := cluster.GetCaHash()
	same := have == "" || hash == "" || have == hash
	if same && (have == "" || cluster.GetUid() != "") {
		return nil
	}
	id, err := d.identity(ctx, through)
	switch {
	case same && err != nil:
		return nil // it is asked again at the next join
	case same:
	case err == nil && isCluster(cluster, id):
		d.Emit(&homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: "joining", Guest: through.Guest, Host: through.Record.Host,
			Text: fmt.Sprintf("the cluster has a new CA (%.12s…); it is the same cluster, by its namespace kube-system", hash),
		})
	default:
		why := "its namespace kube-system differs from this cluster's"
		if err != nil {
			why = "it is unknown whether its CA was rotated: " + err.Error()
		}
		return errdefs.Errorf(errdefs.ErrRefused, "the token names the CA %.12s…, but the cluster has %.12s…, so the server belongs to another cluster (%s); see: hlctl k3s status", hash, have, why)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rememberCluster(ctx, hash, id.UID)
}

// isCluster says whether a cluster is the one that is remembered. Of one that was
// remembered without a uid its age tells: a later one in the same guest is younger.
func isCluster(record *homelabv1.ClusterRecord, id k3s.ClusterID) bool {
	if record.GetUid() != "" {
		return record.GetUid() == id.UID
	}
	began, err := time.Parse(time.RFC3339, record.GetCreated())
	return err == nil && id.Created.Before(began.Add(foundingTime))
}

// identity asks a server guest which cluster it is in.
func (d *Dispatcher) identity(ctx context.Context, sv fleet.Server) (k3s.ClusterID, error) {
	if sv.Guest == "" {
		return k3s.ClusterID{}, errdefs.Errorf(errdefs.ErrUnsupported, "no server of this Spec answers")
	}
	want, err := d.fleet.Signer.GuestWant(d.sp, sv.Record)
	if err != nil {
		return k3s.ClusterID{}, err
	}
	client, err := d.fleet.Agents.Client(sv.Record.Host, sv.AgentAddress)
	if err != nil {
		return k3s.ClusterID{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, fleet.CredentialsTimeout)
	defer cancel()
	stream, err := client.Exec(ctx, &agentv1.ExecRequest{Want: want, Argv: []string{"sh", "-c", k3s.ClusterScript}})
	if err != nil {
		return k3s.ClusterID{}, err
	}
	var out bytes.Buffer
	for {
		part, err := stream.Recv()
		if err != nil {
			return k3s.ClusterID{}, err
		}
		if _, ended := part.GetPart().(*agentv1.ExecResponse_Exit); ended {
			return k3s.ParseClusterID(out.Bytes())
		}
		out.Write(part.GetStdout())
	}
}
