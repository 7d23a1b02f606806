package web

import (
	"fmt"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// quorum shows the health of the k3s servers, and what the loss of another server would cost.
type quorum struct {
	State state
	// Voters has one entry for each etcd voter: true if it is healthy.
	Voters  []bool
	Healthy int
	Needed  int
	Next    string
}

// newQuorum returns nil if the Spec has no cluster, or if its servers are not known yet.
func newQuorum(c *controllerv1.ClusterStatus) *quorum {
	if c == nil {
		return nil
	}
	voters, healthy := int(c.GetVoters()), int(c.GetHealthyVoters())
	q := &quorum{Healthy: healthy, Needed: int(c.GetQuorum()), Voters: make([]bool, voters)}
	for i := range q.Voters {
		q.Voters[i] = i < healthy
	}
	const stops = "the Kubernetes API stops answering. Running pods continue, but nothing can be changed or rescheduled."
	switch can := int(c.GetMayFail()); {
	case c.GetLost() != "":
		q.State, q.Next = state{"lost", bad}, firstLine(c.GetLost())
	case voters == 0 && !fact.IsYes(c.GetEtcd()):
		q.State, q.Next = state{"unknown", warn}, "No server of the cluster answers, so its quorum is unknown."
	case voters == 0:
		return nil
	case can < 0:
		q.State = state{"no quorum", bad}
		q.Next = fmt.Sprintf("%s must answer, and only %d does. Until then, %s", count(q.Needed, "server"), healthy, stops)
		if healthy != 1 {
			q.Next = fmt.Sprintf("%s must answer, and only %d do. Until then, %s", count(q.Needed, "server"), healthy, stops)
		}
	case can == 0 && voters == 1:
		q.State, q.Next = state{"one server", good}, "If it fails, "+stops
	case can == 0:
		q.State, q.Next = state{"at the limit", warn}, "If one more server fails, "+stops
	case can == 1:
		q.State, q.Next = state{"safe", good}, "One server can fail without any effect. If a second one fails too, "+stops
	default:
		q.State, q.Next = state{"safe", good}, fmt.Sprintf("%d servers can fail without any effect. If one more fails too, %s", can, stops)
	}
	return q
}
