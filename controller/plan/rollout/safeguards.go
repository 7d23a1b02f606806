package rollout

import (
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/internal/action"
)

// safeguards puts the checks before the etcd snapshot, and both before the first decision that changes the cluster.
type safeguards struct {
	latest    []*Task // the checks, or the snapshot that waits for them
	upgrading bool    // an upgrade of k3s has begun
}

func (s *safeguards) enter(t *Task) {
	switch t.Kind {
	case decide.Check:
		s.latest = append(s.latest, t)
	case decide.Snapshot:
		s.protect(t)
		s.latest = []*Task{t}
	case decide.Wipe, decide.Delete, decide.SetAside:
		s.protect(t)
	case decide.Restart:
		if action.Upgrades(t.Changes) && !s.upgrading { // later restarts wait for this one
			s.protect(t)
			s.upgrading, t.SnapshotFirst = true, t.Restarting.SnapshotVia != nil
		}
	default:
	}
}

func (s *safeguards) protect(t *Task) {
	for _, before := range s.latest {
		t.await(before, Done)
	}
}
