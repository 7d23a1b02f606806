package rollout

import "github.com/homeiac/homelab/controller/plan/decide"

// joins chains the joins of servers, because etcd accepts one new member at a time. Workers join side by side, once the
// cluster exists, answers, and the last update of its k3s has ended.
type joins struct {
	servers, agents   point // what the next server, and every worker, waits for
	interruptionsOver bool
	count             int
	strays            []*Task // a running stray may have the virtual IP, and would join a new node to its own cluster
}

// point is a milestone of a task, or of none.
type point struct {
	task  *Task
	until Milestone
}

// orderTask orders a join, or records a task that later joins depend on. The first server waits until all interrupted servers
// are back. If there are none, it waits for the last update of k3s, or else for the join of the last recreated node.
func (j *joins) orderTask(q *queue, t *Task) {
	if !j.interruptionsOver && phaseOf(t.Decision) > migration {
		j.interruptionsOver = true
		if back := q.interruptions.lastServerReturn(q); back != nil {
			j.servers = point{back, Done}
		} else if j.agents.task != nil {
			j.servers = j.agents
		}
	}

	switch {
	case t.Kind == decide.Recreate:
		t.Rank = -1
		j.servers = point{}
		if t.Rejoin != "" {
			j.servers = point{t, Done}
		}
	case t.Restarting != nil && t.Guest.Want.IsServer() && len(q.st.Quorum.Voters) <= 2: // Kubernetes is down meanwhile
		j.agents = point{t, Done}
	case t.Restarting != nil && t.Restarting.K3s != "":
		j.agents = point{t, Updated}
	case t.Kind == decide.Init, t.Kind == decide.Restore:
		j.servers = point{t, Done}
		j.agents = point{t, Done}
	case t.Kind == decide.SetAside && t.Guest.Want.IsServer():
		j.strays = append(j.strays, t)
	case t.RemovesDeadVoter():
		t.await(j.servers.task, j.servers.until)
		j.servers = point{t, Done}
	case t.Kind == decide.Join:
		j.orderJoin(q, t)
	}
}

func (j *joins) orderJoin(q *queue, t *Task) {
	j.count++
	t.Rank = j.count

	var before point
	switch {
	case !t.Guest.Want.IsServer():
		before = j.agents
		t.Rank += len(q.st.Guests)
	case !t.Joining.Votes: // a voter adds no learner, so it waits for nobody
		before = j.servers
		j.servers = point{t, Done}
	}

	t.await(before.task, before.until)
	for _, stray := range j.strays {
		if !t.Joining.Returns {
			t.await(stray, Done)
		}
	}
	if before.task != nil && !t.Joining.Returns && !before.task.RemovesDeadVoter() {
		t.Behind = before.task.Guest.Name
	}
}
