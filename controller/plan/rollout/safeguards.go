package rollout

import (
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/internal/action"
)

// safeguards puts checks and downloads before the etcd snapshot, and all those before the first decision that changes the cluster
// or a machine. A host's own updates precede those of its guests, and their stops.
type safeguards struct {
	latest     []*Task // the checks, or the snapshot that waits for them
	installing bool    // an update of packages has begun
	upgrading  bool    // an upgrade of k3s has begun
}

func (s *safeguards) orderTask(t *Task) {
	switch t.Kind {
	case decide.Check, decide.Download, decide.HostDownload:
		s.latest = append(s.latest, t)
	case decide.Snapshot, decide.HostInstall:
		s.awaitSafeguards(t)
		s.latest = []*Task{t}
	case decide.Wipe, decide.Delete, decide.SetAside, decide.Drain, decide.Stop, decide.Reboot:
		s.awaitSafeguards(t)
	case decide.Install:
		if !s.installing { // later installs wait for this one
			s.awaitSafeguards(t)
		}
		s.installing = true
	case decide.Restart:
		if t.Restarting.Takeover != "" {
			s.awaitSafeguards(t)
		}
		if action.Upgrades(t.Changes) && !s.upgrading { // later restarts wait for this one
			s.awaitSafeguards(t)
			s.upgrading = true
			t.SnapshotFirst = t.Restarting.SnapshotVia != nil
		}
	default:
	}
}

func (s *safeguards) awaitSafeguards(t *Task) {
	for _, before := range s.latest {
		t.await(before, Done)
	}
}

// orderAroundSnapshot puts the snapshot before deletions after the repair of its server. The deletions wait for the snapshot, and
// so does a restart of that server.
func (q *queue) orderAroundSnapshot(t *Task) {
	switch snapshot := q.beforeDeletes; {
	case t.PrecedesDeletes():
		t.await(q.last[t.Via.Name], Done)
		q.beforeDeletes = t
	case snapshot == nil:
	case t.NeedsSnapshot(), t.Disrupts != decide.NoDisruption && t.Guest != nil && t.Guest.Name == snapshot.Via.Name:
		t.await(snapshot, Done)
	}
}
