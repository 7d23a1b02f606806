package cluster

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/human"
)

// nodeCheck asks whether a guest is a healthy node. Every step that starts k3s uses it to decide whether it succeeded.
type nodeCheck struct {
	*k3sUnit
	k3s *homelabv1.K3SWant
	// updating is true while a node gets a new version, so that its Node may still report the old one.
	updating bool
	// keepsVersion is true if the step installs no k3s, so that any version counts as healthy.
	keepsVersion bool
	// version is what the Node reported at the last check.
	version string
	// lacksCNI is true if the Node lacked only its CNI at the last check. hadCNI is true if it had the
	// user's CNI before an update, so that it must have the CNI afterwards too.
	lacksCNI, hadCNI bool
	// peer is the address that etcd should have for this server. It is zero for a new member.
	peer netip.Addr
	// etcdName is the name of the server's etcd member at the last check.
	etcdName string
	// restartedAt is the guest's time of a restart of k3s while etcd is full. No Node can report then, so a new
	// process whose etcd member votes counts as healthy.
	restartedAt time.Time
	// unreachable is true if the guest, its kubelet, the API or etcd did not answer at the last check, so that the node's health is unknown.
	unreachable bool
	// started is the latest k3s start time seen, and starts counts the starts.
	started time.Time
	starts  int
}

// whyNotReady returns why the guest is not yet a healthy node, or "" if it is. ErrUnavailable means
// that the check itself failed. If wait is true, a Node that is not Ready gets a few seconds.
func (c *nodeCheck) whyNotReady(ctx context.Context, wait bool) (missing string, err error) {
	if c.restartedAt.IsZero() {
		missing, err = c.whyNodeNotReady(ctx, wait)
	} else {
		missing, err = c.whyNotRestarted(ctx)
	}
	if err != nil || missing != "" || c.role != k3s.Server {
		return missing, err
	}

	if c.sh.Conn() == nil {
		return "", errdefs.Errorf(errdefs.ErrUnavailable, "cannot check the etcd membership without SSH: %w", c.sh.SSHError())
	}
	m, err := openEtcd(ctx, c.sh)
	if errors.Is(err, k3s.ErrSQLite) {
		return "", nil
	}
	if errdefs.IsUnknown(err) {
		return "", err
	}
	if err != nil {
		return err.Error(), nil
	}
	defer m.close()

	c.etcdName = m.name
	voter, err := m.isVoter(ctx)
	switch {
	case err != nil:
		c.unreachable = true
		return err.Error(), nil
	case !voter:
		return "waiting for promotion from etcd learner", nil
	}
	return "", nil
}

// whyNodeNotReady returns why the guest's Node is not yet healthy, or "" if it is.
func (c *nodeCheck) whyNodeNotReady(ctx context.Context, wait bool) (missing string, err error) {
	listed, err := c.sh.Run(ctx, k3s.OwnNodesScript(c.role, c.want.GetNodeName(), wait && !c.mayLackCNI()), nil)
	if err != nil {
		return "", err
	}

	// Read the start time after the Node, so that a restart in between makes the Node's status
	// count as stale.
	res, err := c.sh.Run(ctx, k3s.ProcessScript(c.role), nil)
	if err != nil {
		return "", err
	}
	life, unknown := k3s.ParseProcess(res.Stdout)
	c.countStart(life)

	if listed.Exit != 0 {
		return c.whyAPIUnreachable(ctx, guest.Tail(listed.Stderr, 1)), nil
	}
	nodes, err := k3s.ParseNodes(listed.Stdout)
	if err != nil {
		return c.whyAPIUnreachable(ctx, err.Error()), nil
	}
	i := slices.IndexFunc(nodes, func(n k3s.Node) bool { return n.Name == c.want.GetNodeName() })
	if i < 0 {
		return "the node is not registered yet", nil
	}

	c.lacksCNI = nodes[i].LacksCNI
	c.version = nodes[i].Version
	switch n := nodes[i]; {
	case !n.Works(c.mayLackCNI()):
		c.unreachable = n.Unreachable
		return "the node is not Ready: " + n.ReadyReason, nil
	case unknown != nil:
		c.unreachable = true
		return "cannot determine when k3s started: " + unknown.Error(), nil //nolint:nilerr // the returned text reports the wait
	case !c.isStatusCurrent(ctx, n, life):
		return "the node status is stale: the kubelet has not reported since k3s started", nil
	case c.keepsVersion, c.k3s.GetVersion() == "", n.Version == c.k3s.GetVersion():
		return "", nil
	case c.updating:
		return "the node still reports k3s " + n.Version, nil
	default:
		return "", errdefs.Errorf(errdefs.ErrRefused, "the node runs k3s %s and should run %s", n.Version, c.k3s.GetVersion())
	}
}

// mayLackCNI reports whether a Node that lacks only its CNI counts as healthy.
func (c *nodeCheck) mayLackCNI() bool { return c.want.GetOwnCni() && !c.hadCNI }

// nodeText describes the healthy Node in a step's result.
func (c *nodeCheck) nodeText() string {
	if c.lacksCNI {
		return "waiting for a CNI"
	}
	return "Ready"
}

func (c *nodeCheck) countStart(life k3s.Process) {
	if life.Started.After(c.started) {
		c.started = life.Started
		c.starts++
	}
}

// whyNotRestarted returns "" once k3s has started after restartedAt.
func (c *nodeCheck) whyNotRestarted(ctx context.Context) (missing string, err error) {
	life, err := c.readProcess(ctx)
	c.countStart(life)
	if life.Started.Before(c.restartedAt) {
		missing = "k3s has not restarted yet"
	}
	return missing, err
}

// isStatusCurrent reports whether the Node's status comes from the k3s process that runs now. It reads the
// Node's lease only if the status is inconclusive.
func (c *nodeCheck) isStatusCurrent(ctx context.Context, n k3s.Node, life k3s.Process) bool {
	if !life.Reported(n) && life.Active {
		began := time.Now()
		res, err := c.sh.Run(ctx, k3s.LeaseScript(c.role, n.Name), nil)
		c.unreachable = err != nil || res.Exit != 0
		life.LeaseRenewed, _ = k3s.ParseLease(res.Stdout) // an unreadable lease proves nothing
		life.Now = life.Now.Add(time.Since(began))
	}
	return life.Reported(n)
}

// whyAPIUnreachable explains why the API does not answer. The API needs an etcd quorum, and so other
// servers. It also stays down until etcd knows this server's new address (see updatePeerAddress).
func (c *nodeCheck) whyAPIUnreachable(ctx context.Context, said string) string {
	c.unreachable = true
	if c.role == k3s.Server && c.sh.Conn() != nil {
		if m, err := openEtcd(ctx, c.sh); err == nil {
			defer m.close()
			if missing := m.updatePeerAddress(ctx, c.peer, c.k3s.GetServers(), c.e); missing != "" {
				return missing
			}
			known := m.localMembers(ctx)
			if why, _ := whyQuorumLost(known, m.readMemberStatuses(ctx, known)); why != "" {
				return "k3s is waiting for other servers: " + why
			}
		}
	}

	if strings.Contains(said, "was refused") { // a refused connection is normal while k3s starts
		said = ""
	}
	return human.Join(": ", "the k3s API does not respond yet", said)
}

var errCrashLoop = errors.New("k3s keeps crashing")

// awaitHealthy waits until the guest is a healthy node. Unless it is patient, it fails early if k3s keeps crashing.
func (c *nodeCheck) awaitHealthy(ctx context.Context, timeout time.Duration, patient bool) error {
	again := false
	c.started = time.Time{}
	c.starts = 0
	return c.e.Wait(ctx, step.Condition{
		Phase: c.phase, Timeout: timeout,
		Check: func(ctx context.Context) (bool, string, error) {
			missing, err := c.whyNotReady(ctx, again)
			again = true
			if errdefs.IsUnknown(err) {
				missing = err.Error()
				if err = c.connect(ctx); err == nil || errdefs.IsUnknown(err) {
					return false, missing, nil
				}
			}
			if missing != "" && c.starts > crashLoopRestarts && !patient {
				err = errdefs.Errorf(errdefs.ErrRefused, "%w: %w", errCrashLoop, c.exitError(ctx))
			}
			return err == nil && missing == "", missing, err
		},
		OnTimeout: func(text string) error {
			return errdefs.Errorf(errdefs.ErrUnavailable, "the node did not join within %s: %s", timeout.Round(time.Second), text)
		},
	})
}
