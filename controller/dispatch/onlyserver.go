package dispatch

import (
	"context"
	"crypto/rand"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// expectRestore stores the snapshot that the only server gets after its recreation, and the hosts that have it. The
// server is not stopped before that.
func (c *clusterRecord) expectRestore(ctx context.Context, server string, snap *homelabv1.Snapshot, hosts []string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.record.GetCaHash() == "" || c.record.GetStale() {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the cluster is not identified yet, because its token could not be read; %v", remediation.K3sStatus.See())
	}
	record := proto.CloneOf(c.record)
	record.FirstGuest = server
	record.Restoration = &homelabv1.Restoration{Id: rand.Text(), Snapshot: snap, Hosts: hosts}
	return c.putLocked(ctx, record)
}

// dropUnusedRestore removes the snapshot of expectRestore from the record if the server has worked since.
func (c *clusterRecord) dropUnusedRestore(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !assess.RestoreKeepsWorkers(c.record) || c.run.assess(c.run.state).InRecreation != nil {
		return nil
	}
	record := proto.CloneOf(c.record)
	record.Restoration = nil
	return c.putLocked(ctx, record)
}
