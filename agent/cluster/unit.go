package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// k3sUnit is the k3s service of one role in a guest.
type k3sUnit struct {
	*session
	role k3s.Role // "" in the soak of a guest that is not a node
	// isFirstServer is true for a server that joins no other.
	isFirstServer bool
}

func (s *Steps) newUnit(req *agentv1.RunRequest, e step.Emit, phase string) *k3sUnit {
	return &k3sUnit{
		session: s.newSession(req, e, phase), role: roleOf(req.GetK3S()), isFirstServer: req.GetK3S().GetClusterInit(),
	}
}

// roleOf returns the wanted k3s role, or "" if there is none.
func roleOf(want *homelabv1.K3SWant) k3s.Role { return k3s.RoleOf(want.GetRole()) }

// run runs a script that changes something in the guest.
func (u *k3sUnit) run(ctx context.Context, verb, script string) error {
	return runChangeScript(ctx, u.sh, u.e, script, verb+" "+u.role.Unit(), verb, u.role.Unit())
}

// runWithRetry is run for a script that is repeated until the guest answers.
func (u *k3sUnit) runWithRetry(ctx context.Context, verb, script string) error {
	return u.retryWhileUnknown(ctx, func(ctx context.Context) error { return u.run(ctx, verb, script) })
}

// readProcess reads the state of the guest's k3s process.
func (u *k3sUnit) readProcess(ctx context.Context) (k3s.Process, error) {
	res, err := u.sh.Run(ctx, k3s.ProcessScript(u.role), nil)
	if err != nil {
		return k3s.Process{}, err
	}
	return k3s.ParseProcess(res.Stdout)
}

// hasExited reports whether k3s is known not to run. systemd pauses for about as long as SoakGrace before it starts k3s again.
func (u *k3sUnit) hasExited(ctx context.Context) bool {
	if u.role == "" || u.sh == nil {
		return false
	}
	life, err := u.readProcess(ctx)
	return err == nil && !life.Active
}

// readLoggedFailure returns the failure that k3s has logged since its latest start.
func (u *k3sUnit) readLoggedFailure(ctx context.Context) (why k3s.Failure, known bool) {
	res, err := u.sh.Run(ctx, k3s.JournalScript(u.role), nil)
	if err != nil || res.Exit != 0 {
		return why, false
	}
	return k3s.ClassifyJournal(string(res.Stdout), u.failureContext())
}

// exitError returns the error that k3s logged when it last exited.
func (u *k3sUnit) exitError(ctx context.Context) error {
	res, err := u.sh.Run(ctx, k3s.JournalScript(u.role), nil)
	if err != nil {
		return fmt.Errorf("the k3s log cannot be read: %w", err)
	}
	return k3s.ClassifyFailure(string(res.Stdout), u.failureContext())
}

func (u *k3sUnit) failureContext() k3s.FailureContext {
	return k3s.FailureContext{Guest: u.guestName(), Node: u.want.GetNodeName(), JoinsNothing: u.isFirstServer}
}

// cannotReachEtcd reports whether the guest is a server whose etcd cannot be asked, because only its guest agent answers.
func (u *k3sUnit) cannotReachEtcd() bool { return u.role == k3s.Server && u.sh.Conn() == nil }

// isVoter reports whether the server's etcd member is a voter. known is false if etcd is not running, has no leader, or is unreachable.
func (u *k3sUnit) isVoter(ctx context.Context) (voter, known bool) {
	if u.role != k3s.Server {
		return false, false
	}

	err := u.retryWhileUnknown(ctx, func(ctx context.Context) error {
		m, err := openEtcd(ctx, u.sh)
		if err != nil {
			return err
		}
		defer m.close()

		wait.Until(ctx, step.FirstPoll, etcdTimeout, func() bool { // etcd may be restarting, and a voter must not be stopped
			voter, err = m.isVoter(ctx)
			return err == nil
		})
		return err
	})
	if errors.Is(err, k3s.ErrSQLite) {
		return true, true // the cluster depends on this server as on its only voter
	}
	return voter, err == nil
}

// readCAHash returns the SHA-256 of this node's copy of the cluster's CA.
func (u *k3sUnit) readCAHash(ctx context.Context) (string, error) {
	file := k3s.CACerts
	if u.role == k3s.Agent {
		file = k3s.AgentCA
	}
	text, err := u.readFile(ctx, file)
	if err != nil {
		return "", err
	}
	return k3s.CAHash(text), nil
}

// checkCluster returns ErrRefused if the guest belongs to another cluster than that with caHash.
func (u *k3sUnit) checkCluster(ctx context.Context, caHash string) error {
	if caHash == "" {
		return nil
	}
	got, err := u.readCAHash(ctx)
	if err != nil {
		return err
	}
	if got != caHash {
		return errdefs.Errorf(errdefs.ErrRefused, "the node belongs to another cluster (its CA is %.12s…, and this cluster's CA is %.12s…)", got, caHash)
	}
	return nil
}
