package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// Every step that starts k3s uses these checks to decide whether it succeeded.

// member returns why the guest is not yet a healthy member, or "" if it is. ErrUnavailable means
// that the check itself failed. If wait is true, a Node that is not Ready gets a few seconds.
func (j *joining) member(ctx context.Context, wait bool) (missing string, err error) {
	if j.restartedAt.IsZero() {
		missing, err = j.node(ctx, wait)
	} else {
		missing, err = j.newProcess(ctx)
	}
	if err != nil || missing != "" || j.role != k3s.Server {
		return missing, err
	}
	if j.sh.Conn() == nil {
		return "", errdefs.Errorf(errdefs.ErrUnavailable, "it is unknown whether its etcd member has a vote, without SSH: %w", j.sh.SSHError())
	}
	m, err := openEtcd(ctx, j.sh)
	if err != nil {
		return err.Error(), nil
	}
	defer m.close()
	j.etcdName = m.name
	voter, err := m.self(ctx)
	switch {
	case err != nil:
		return err.Error(), nil
	case !voter:
		return "waiting to be promoted from learner", nil
	}
	return "", nil
}

// node returns why the guest's Node is not yet healthy, or "" if it is.
func (j *joining) node(ctx context.Context, wait bool) (missing string, err error) {
	listed, err := j.sh.Run(ctx, k3s.OwnNodesScript(j.role, j.want.GetNodeName(), wait && !j.mayLackCNI()), nil)
	if err != nil {
		return "", err
	}
	// Read the start time after the Node, so that a restart in between makes the Node's status
	// count as stale.
	res, err := j.sh.Run(ctx, k3s.ProcessScript(j.role), nil)
	if err != nil {
		return "", err
	}
	life, unknown := k3s.ParseProcess(res.Stdout)
	j.countStart(life)
	if listed.Exit != 0 {
		return j.whySilent(ctx, guest.Tail(listed.Stderr, 1)), nil
	}
	nodes, err := k3s.ParseNodes(listed.Stdout)
	if err != nil {
		return j.whySilent(ctx, err.Error()), nil
	}
	i := slices.IndexFunc(nodes, func(n k3s.Node) bool { return n.Name == j.want.GetNodeName() })
	if i < 0 {
		return "its Node is not registered yet", nil
	}
	j.lacksCNI = nodes[i].LacksCNI
	switch n := nodes[i]; {
	case !n.Works(j.mayLackCNI()):
		return "its Node is not Ready: " + n.ReadyReason, nil
	case unknown != nil:
		return "it is unknown since when its k3s runs: " + unknown.Error(), nil //nolint:nilerr // the returned text reports the wait
	case !j.reported(ctx, n, life):
		return "its Node has an old status: the kubelet has not reported since k3s started", nil
	case j.k3s.GetVersion() == "" || n.Version == j.k3s.GetVersion():
		return "", nil
	case j.updating:
		return "its Node still reports k3s " + n.Version, nil
	default:
		return "", errdefs.Errorf(errdefs.ErrRefused, "it runs k3s %s and should run %s", n.Version, j.k3s.GetVersion())
	}
}

// mayLackCNI reports whether a Node that lacks only its CNI counts as healthy.
func (j *joining) mayLackCNI() bool { return j.want.GetOwnCni() && !j.hadCNI }

// nodeText describes the healthy Node in a step's result.
func (j *joining) nodeText() string {
	if j.lacksCNI {
		return "waits for a CNI"
	}
	return "Ready"
}

func (j *joining) countStart(life k3s.Process) {
	if life.Started.After(j.started) {
		j.started, j.starts = life.Started, j.starts+1
	}
}

// process reads the state of the guest's k3s process.
func (j *joining) process(ctx context.Context) (k3s.Process, error) {
	res, err := j.sh.Run(ctx, k3s.ProcessScript(j.role), nil)
	if err != nil {
		return k3s.Process{}, err
	}
	return k3s.ParseProcess(res.Stdout)
}

// newProcess returns "" once k3s has started after restartedAt.
func (j *joining) newProcess(ctx context.Context) (missing string, err error) {
	life, err := j.process(ctx)
	if j.countStart(life); life.Started.Before(j.restartedAt) {
		missing = "k3s has not started again yet"
	}
	return missing, err
}

// reported reports whether the Node's status comes from the k3s process that runs now. It reads the
// Node's lease only if the status is inconclusive.
func (j *joining) reported(ctx context.Context, n k3s.Node, life k3s.Process) bool {
	if !life.Reported(n) && life.Active {
		began := time.Now()
		res, _ := j.sh.Run(ctx, k3s.LeaseScript(j.role, n.Name), nil)
		life.LeaseRenewed, _ = k3s.ParseLease(res.Stdout) // an unreadable lease proves nothing
		life.Now = life.Now.Add(time.Since(began))
	}
	return life.Reported(n)
}

// whySilent explains why the API does not answer. The API needs an etcd quorum, and so other
// servers. It also stays down until etcd knows this server's new address (see movePeer).
func (j *joining) whySilent(ctx context.Context, said string) string {
	if j.role == k3s.Server && j.sh.Conn() != nil {
		if m, err := openEtcd(ctx, j.sh); err == nil {
			defer m.close()
			if missing := m.movePeer(ctx, j.peer, j.k3s.GetServers(), j.e); missing != "" {
				return missing
			}
			known := m.localMembers(ctx)
			if why, _ := quorumLost(known, m.askAll(ctx, known)); why != "" {
				return "k3s waits for other servers: " + why
			}
		}
	}
	if strings.Contains(said, "was refused") { // a refused connection is normal while k3s starts
		said = ""
	}
	return strings.TrimSuffix("the k3s API does not answer yet: "+said, ": ")
}

var errKeepsEnding = errors.New("k3s ends again and again")

// awaitMember waits until the guest is a healthy member. It fails early if k3s keeps crashing,
// except for a returning member, which may only be missing the other servers.
func (j *joining) awaitMember(ctx context.Context, limit time.Duration) error {
	again, patient := false, j.joined || j.returning && !j.updating
	j.started, j.starts = time.Time{}, 0
	return j.e.Wait(ctx, step.Waiting{
		Phase: j.phase, Limit: limit,
		Check: func(ctx context.Context) (bool, string, error) {
			missing, err := j.member(ctx, again)
			again = true
			if missing != "" && j.starts > crashes && !patient {
				err = errdefs.Errorf(errdefs.ErrRefused, "%w: %w", errKeepsEnding, j.whyEnded(ctx))
			}
			return err == nil && missing == "", missing, err
		},
		Overdue: func(text string) error {
			return errdefs.Errorf(errdefs.ErrUnavailable, "it did not join within %s: %s", limit.Round(time.Second), text)
		},
	})
}

// whyEnded returns the error that k3s logged when it last exited.
func (j *joining) whyEnded(ctx context.Context) error {
	res, err := j.sh.Run(ctx, k3s.JournalScript(j.role), nil)
	if err != nil {
		return fmt.Errorf("its log cannot be read: %w", err)
	}
	return k3s.Classify(string(res.Stdout), j.where())
}
