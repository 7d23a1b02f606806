package cluster

import (
	"cmp"
	"context"
	"math"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/human"
)

// restoration identifies a restore and the etcd snapshot that it uses.
type restoration struct {
	id    string
	snap  *homelabv1.Snapshot
	store *Snapshots
	// statuses is nil if no server has present data.
	statuses *agentv1.SavedStatuses
}

// restore starts a new cluster from an etcd snapshot. The other servers join afterwards.
func (s *Steps) restore(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if req.GetRestoration() == "" || req.GetSnapshot().GetSha256() == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s names no snapshot", req.GetStep().GetId())
	}
	j, err := s.newJoiner(req, e, true)
	if err != nil {
		return nil, err
	}
	snap, tokens, err := s.Snapshots.getForRestore(ctx, req)
	if err != nil {
		return nil, err
	}

	server, _ := k3s.ParseToken(tokens.Server) // getForRestore has checked it
	j.token = server.Password
	j.agentToken = cmp.Or(tokens.Agent, j.agentToken)
	j.from = &restoration{id: req.GetRestoration(), snap: snap, store: s.Snapshots, statuses: req.GetSavedStatuses()}
	if forAgents, separate := k3s.SeparateAgentToken(j.token, j.agentToken); separate {
		// A reset without this token, as by an earlier release, leaves a k3s that does not start. It must be repeated.
		j.from.id += k3s.TokenID(forAgents.Password)
	}
	return j.enterCluster(ctx)
}

// getForRestore returns this host's copy of the snapshot to restore, and its tokens.
// It copies the snapshot from another host if necessary.
func (k *Snapshots) getForRestore(ctx context.Context, req *agentv1.RunRequest) (*homelabv1.Snapshot, k3s.Tokens, error) {
	// Prune nothing: the next attempt may need a different snapshot.
	snap, err := k.get(ctx, req.GetSnapshot(), req.GetImagePeers(), math.MaxInt32)
	if err != nil {
		return nil, k3s.Tokens{}, err
	}
	tokens, err := k.verify(snap)
	return snap, tokens, err
}

// isRestored reports whether k3s has completed the reset of this restore.
func (j *joiner) isRestored(ctx context.Context) (bool, error) {
	res, err := j.sh.Run(ctx, k3s.RestoreCheckScript(j.from.id), nil)
	return err == nil && res.Exit == 0, err
}

// restoreData loads the snapshot into k3s before its first start. It does nothing if this restore
// is already done.
func (j *joiner) restoreData(ctx context.Context) error {
	if done, err := j.isRestored(ctx); done || err != nil {
		return err
	}

	f, err := j.openSnapshot()
	if err != nil {
		return err
	}
	defer f.Close()
	j.progress("copying the snapshot into the guest (" + human.Size(j.from.snap.GetBytes()) + ")")
	if err := j.writeFile(ctx, "snapshot", k3s.SnapshotPath, 0o600, f); err != nil {
		return err
	}

	if _, err := j.installer.runScript(ctx, k3s.StartNever); err != nil {
		return err
	}
	j.installer.installed = true
	// The unit stays disabled until the reset has succeeded, or a reboot would start k3s with half of the data.
	if err := j.run(ctx, "stop", k3s.StopScript(j.role)); err != nil {
		return err
	}

	found, err := j.readInstallation(ctx)
	if found == nil {
		return cmp.Or(err, errdefs.Errorf(errdefs.ErrUnavailable, "the unit of k3s cannot be read"))
	}

	j.progress("restoring etcd to " + j.from.snap.GetAt().AsTime().Local().Format(time.DateTime))
	return j.e.Call(step.CallGuest, []string{"restore", j.role.Unit()}, func() (int, error) {
		return runChecked(ctx, j.sh, "restore "+j.role.Unit(), k3s.RestoreScript(j.from.id), strings.NewReader(found.ExportedEnv().Reveal()+k3s.EndOfInput))
	})
}
