package web

import "fmt"

// quorum shows the state of the cluster, and how many of its servers work.
type quorum struct {
	State state
	// Voters has one entry for each etcd voter: true if it is healthy. It is empty while etcd does not answer.
	Voters          []bool
	Healthy, Needed int
	// Spare says how many servers can fail. It is empty if a problem of the cluster says more.
	Spare string
}

// newQuorum returns nil if there is nothing to say about a cluster.
func newQuorum(r *report) *quorum {
	c, problems := r.GetCluster(), r.problems.OfCluster()
	if r.old || c.GetVoters() == 0 && len(problems) == 0 {
		return nil
	}
	q := &quorum{State: r.stateOf(problems, "safe", true), Healthy: int(c.GetHealthyVoters()), Needed: int(c.GetQuorum()), Voters: make([]bool, c.GetVoters())}
	for i := range q.Voters {
		q.Voters[i] = i < q.Healthy
	}
	switch {
	case len(problems) > 0:
	case c.GetMayFail() > 0:
		q.Spare = fmt.Sprintf("%s can fail without any effect.", count(int(c.GetMayFail()), "server"))
	default:
		q.State.Word, q.Spare = "one server", "If it fails, running pods continue, but nothing can be changed."
	}
	return q
}
