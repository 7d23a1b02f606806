package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// joiner makes one guest a node: it finds out what the guest has of k3s, and then installs, repairs or only waits.
type joiner struct {
	*k3sUnit
	installer *installer
	health    *nodeCheck
	marker    joinMarker
	hostReady func() error

	k3s *homelabv1.K3SWant
	// token is zero for a worker that keeps the token that it has.
	token k3s.Secret
	// agentToken is the token that a server requires from workers; zero if the request has none.
	agentToken k3s.Secret
	init       bool
	from       *restoration // nil unless the cluster starts from a snapshot
	// returning is true for a former node that got no token, because all other servers may still be
	// starting. Nothing is then installed, cleaned or restarted.
	returning bool
	// older is the role of an older k3s installation that must be removed first.
	older k3s.Role
	// moved is true if k3s was restarted to use new addresses or a new bootstrap token.
	moved bool
	// returningTaints keep pods off the new Node until it has the settings of the old one.
	returningTaints []string
}

// join installs k3s and joins the guest to the cluster. It waits until the Node is Ready with the
// wanted version and, on a server, the etcd member is a voter. A failed join stops the k3s unit, so
// that it does not continue unnoticed. A healthy server then removes the learner (see
// RemoveLearner).
func (s *Steps) join(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	j, err := s.newJoiner(req, e, false)
	if err != nil {
		return nil, err
	}

	result, err := j.enterCluster(ctx)
	if refusal := req.GetBootstrapRefusal(); err != nil && refusal != "" {
		return nil, fmt.Errorf("the worker got no new token: %s: %w", refusal, err)
	}
	return result, err
}

// initCluster creates a new cluster on its first server. Otherwise it works like join.
func (s *Steps) initCluster(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	j, err := s.newJoiner(req, e, true)
	if err != nil {
		return nil, err
	}
	return j.enterCluster(ctx)
}

func (j *joiner) enterCluster(ctx context.Context) (*agentv1.StepResult, error) {
	if err := j.connect(ctx); err != nil {
		return nil, err
	}
	defer j.close()
	p, err := j.probe(ctx)
	if err != nil {
		return nil, err
	}

	in := j.returning
	j.health.keepsVersion = j.returning
	if v := guest.CheckBoot(j.want, p); j.returning {
		if v.Booted {
			err = j.updateAddresses(ctx, p)
		}
		if err == nil {
			err = j.awaitStartingNode(ctx)
		}
	} else if !v.Booted {
		// Require a completed boot. With a wrong hostname or network, k3s would permanently
		// register the wrong Node.
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the guest has not finished booting: %s", v.Wrong+v.Waiting)
	} else {
		in, err = j.isNode(ctx, p)
	}
	if in && err == nil && j.from != nil { // somebody may have started k3s after a reset that failed
		in, err = j.isRestored(ctx)
	}
	if err != nil {
		return nil, err
	}

	if in {
		guest.AddStartHooks(ctx, j.sh, "", j.e)
	} else if err := j.becomeNode(ctx, p); err != nil {
		return nil, err
	}

	if len(j.returningTaints) > 0 {
		if err := j.run(ctx, "config", "rm -f "+k3s.ReturningConfigPath); err != nil {
			return nil, err
		}
	}
	if !j.marker.joined && !j.returning {
		if _, err := runChecked(ctx, j.sh, "finish the join", k3s.MarkRejoinedScript, nil); err != nil {
			return nil, err
		}
		if err := j.marker.write(ctx, asNode); err != nil {
			return nil, err
		}
	}

	version := j.installer.release.versionText()
	if j.health.keepsVersion {
		version = cmp.Or(j.health.version, version)
	}
	text := "is in the cluster: " + j.health.nodeText() + ", " + version
	if j.role == k3s.Server && p.Datastore != homelabv1.Datastore_DATASTORE_SQLITE {
		text += ", etcd member"
	}

	r := step.Done(!in || j.moved, "%s", text)
	r.Learned.Addresses = guest.Addresses(j.want, p.Addresses.Value)
	r.Learned.MachineId = p.MachineID.Value
	r.Learned.EtcdMember = j.health.etcdName
	if r.Learned.CaHash, err = j.readCAHash(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// becomeNode removes an older k3s, installs the wanted one, and waits until the guest is a healthy node.
func (j *joiner) becomeNode(ctx context.Context, p k3s.Probe) error {
	if j.cannotReachEtcd() && errdefs.IsUnknown(j.sh.SSHError()) {
		return fmt.Errorf("a server cannot join without SSH: %w", j.sh.SSHError())
	}

	j.health.keepsVersion = false
	if err := j.hostReady(); err != nil {
		return err
	}
	kept, err := readOutput(ctx, j.sh, k3s.KeptInstallationScript, "the state of the installation")
	if err != nil {
		return err
	}
	j.installer.keptInstallation = len(kept) > 0
	j.installer.installed = j.installer.keptInstallation && p.Version.Value == j.k3s.GetVersion()

	if j.older != "" {
		if err := j.removeLeftovers(ctx, j.older); err != nil {
			return err
		}
	}

	if err := j.install(ctx, p); err != nil {
		return err
	}
	if err := j.awaitHealthyNode(ctx, j.installer.timeForChecks()); err != nil {
		return j.abortJoin(ctx, err)
	}
	return nil
}

func (s *Steps) newJoiner(req *agentv1.RunRequest, e step.Emit, init bool) (*joiner, error) {
	if err := checkK3sRequest(req, init); err != nil {
		return nil, err
	}
	u := s.newUnit(req, e, "joining")
	return &joiner{
		k3sUnit: u, installer: s.newInstaller(u, req), health: &nodeCheck{k3sUnit: u, k3s: req.GetK3S()}, marker: joinMarker{unit: u},
		hostReady: s.checkHostReady, k3s: req.GetK3S(), token: tokenOf(req), init: init, returning: !init && namesNoCluster(req),
		agentToken: k3s.TokensIn(req).Agent, returningTaints: req.GetReturningTaints(),
	}, nil
}

func tokenOf(req *agentv1.RunRequest) k3s.Secret { return k3s.NewSecret(string(req.GetToken())) }

// namesNoCluster reports whether a request has neither a token nor a server to join through.
func namesNoCluster(req *agentv1.RunRequest) bool {
	return tokenOf(req).IsZero() && req.GetK3S().GetServerUrl() == ""
}

// checkK3sRequest refuses a request with which k3s cannot be installed safely. init is true if it starts a cluster.
func checkK3sRequest(req *agentv1.RunRequest, init bool) error {
	want := req.GetK3S()
	role := roleOf(req.GetK3S())
	if role == "" {
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s names no role", req.GetStep().GetId())
	}
	if _, err := k3s.ParseVersion(want.GetVersion()); err != nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s: %w", req.GetStep().GetId(), err)
	}
	for _, src := range sourcesOf(want) {
		if strings.HasPrefix(src.from, "http://") {
			return errdefs.Errorf(errdefs.ErrRefused, "%s: use https, because the file runs as root", src.key)
		}
	}

	if init {
		if role != k3s.Server || !want.GetClusterInit() {
			return errdefs.Errorf(errdefs.ErrInvalid, "step %s: only a server with cluster-init starts a cluster", req.GetStep().GetId())
		}
		return nil
	}
	keepsItsToken := role == k3s.Agent && tokenOf(req).IsZero()
	if keepsItsToken || namesNoCluster(req) {
		return nil
	}

	t, err := k3s.ParseToken(tokenOf(req))
	switch {
	case err != nil:
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s: %w", req.GetStep().GetId(), err)
	case t.CAHash == "":
		return errdefs.Errorf(errdefs.ErrRefused, "step %s: a short token names no CA, so the guest could not verify the server", req.GetStep().GetId())
	case want.GetCaHash() != "" && t.CAHash != want.GetCaHash():
		return errdefs.Errorf(errdefs.ErrRefused, "step %s: the token belongs to another cluster", req.GetStep().GetId())
	case want.GetServerUrl() == "":
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s names no server to join through", req.GetStep().GetId())
	}
	return nil
}

// isNode reports whether the guest is already a node. It refuses a guest with a k3s
// installation that is not ours.
func (j *joiner) isNode(ctx context.Context, p k3s.Probe) (in bool, err error) {
	for _, r := range []struct {
		known  bool
		reason string
	}{
		{p.ServerData.Known, p.ServerData.Reason}, {p.AgentData.Known, p.AgentData.Reason},
		{p.ServerUnit.Known, p.ServerUnit.Reason}, {p.AgentUnit.Known, p.AgentUnit.Reason},
		{p.Version.Known, p.Version.Reason},
	} {
		if !r.known {
			return false, errdefs.Unknownf("cannot determine whether k3s is installed: %s", r.reason)
		}
	}

	present := p.ServerData.Value || p.AgentData.Value || unitExists(p.ServerUnit.Value) || unitExists(p.AgentUnit.Value)
	word, err := j.marker.read(ctx)
	if err != nil {
		return false, err
	}

	other := p.AgentUnit.Value
	if j.role == k3s.Agent {
		other = p.ServerUnit.Value
	}
	if present && unitExists(other) {
		if err := j.findOlderK3s(ctx, p, word); err != nil || j.older != "" {
			return false, err
		}
		return false, errdefs.Errorf(errdefs.ErrRefused, "k3s is already installed with a role other than %s; %v",
			j.role, remediation.Remove.To("to remove it first (pod volumes are preserved)", j.guestName()))
	}
	if !present {
		return false, nil
	}
	if p.ServerData.Value && j.cannotReachEtcd() {
		return false, errdefs.Errorf(errdefs.ErrUnavailable, "k3s was not changed, because etcd cannot be checked without SSH: %w", j.sh.SSHError())
	}

	was := j.marker.joined
	j.health.keepsVersion = j.marker.joined
	if !j.marker.began && j.k3s.GetCaHash() != "" {
		got, err := j.readCAHash(ctx)
		if errdefs.IsUnknown(err) {
			return false, err
		}
		j.marker.began = err == nil && got == j.k3s.GetCaHash()
		was = j.marker.began && (word == "" || p.Installation.IsForeign()) // the guest joined before we adopted it
	}

	if was && !j.init {
		if err := j.updateAddresses(ctx, p); err != nil {
			return false, err
		}
	}
	if was && !j.init && p.Installation != nil {
		return true, j.awaitForeignK3s(ctx, p)
	}
	startsAgain := j.marker.joined && !j.init && isStarting(p, j.role)
	if j.moved || startsAgain {
		return true, j.awaitStartingNode(ctx)
	}

	if isUnitActive(p, j.role) {
		missing, err := j.health.whyNotReady(ctx, false)
		switch {
		case errors.Is(err, errdefs.ErrRefused) && j.role == k3s.Agent && j.marker.began && !j.marker.joined:
			return false, nil // an old system disk with an older k3s was restored
		case errdefs.IsUnknown(err), err != nil && !errors.Is(err, errdefs.ErrUnavailable):
			return false, err
		case err == nil && missing == "":
			return true, j.checkCluster(ctx, j.k3s.GetCaHash())
		}

		if why, known := j.readLoggedFailure(ctx); j.marker.began && known && why.Kind == k3s.FailureRemoved {
			// The Node was deleted while k3s ran. k3s logs that only a restart brings it back. The
			// install script restarts k3s, with a server to join through.
			j.progress("restarting k3s to rejoin, because the node was removed from the cluster")
			return false, nil
		}
	}

	if !j.marker.began {
		if err := j.findOlderK3s(ctx, p, word); err != nil || j.older != "" {
			return false, err
		}
		return false, errdefs.Errorf(errdefs.ErrRefused, "the guest still has k3s (%s) from an earlier installation; %v",
			cmp.Or(p.Version.Value, "unknown version"), remediation.Remove.To("to remove it first (pod volumes are preserved)", j.guestName()))
	}
	if isUnitActive(p, j.role) {
		return j.awaitRecovery(ctx)
	}
	return false, nil
}

// findOlderK3s sets j.older if the guest has an older k3s that can be removed without loss. That
// requires an uninstall script, no server data, no running or starting unit and no pod volumes. The
// installation must also not come from this guest's own join. Anything else may be the only copy of
// a cluster, or somebody's work.
func (j *joiner) findOlderK3s(ctx context.Context, p k3s.Probe, word string) error {
	runs := isUnitActive(p, k3s.Server) || isUnitActive(p, k3s.Agent)
	fromOwnJoin := strings.HasPrefix(word, j.want.GetIdentity().GetMark())
	if p.ServerData.Value || runs || fromOwnJoin {
		return nil
	}

	l, err := leftoversFromProbe(p)
	if err != nil || len(l.roles) != 1 {
		return err
	}
	for _, state := range []string{p.ServerUnit.Value, p.AgentUnit.Value} {
		if unitExists(state) && state != "failed" {
			return nil
		}
	}

	res, err := j.sh.Run(ctx, k3s.LocalVolumesScript, nil)
	if err != nil {
		return err
	}
	if res.Exit == 0 && len(strings.TrimSpace(string(res.Stdout))) == 0 {
		j.older = l.roles[0]
	}
	return nil
}

// awaitHealthyNode waits until the guest is a healthy node. A former node's k3s may keep crashing meanwhile, because it
// may only be missing the other servers.
func (j *joiner) awaitHealthyNode(ctx context.Context, timeout time.Duration) error {
	return j.health.awaitHealthy(ctx, timeout, j.marker.joined || j.returning)
}

// awaitStartingNode waits for a node whose k3s is starting with its existing data. A server may need a
// quorum, and so wait for other servers to start.
func (j *joiner) awaitStartingNode(ctx context.Context) error {
	j.e.ReportOnlyWaiting()
	err := j.awaitHealthyNode(ctx, time.Until(j.installer.deadline))
	if err == nil || ctx.Err() != nil {
		return err
	}
	_ = j.connect(ctx)
	if why, known := j.readLoggedFailure(ctx); known {
		return fmt.Errorf("%w\n%w", err, why)
	}
	return err
}

// awaitForeignK3s waits for a node whose k3s another tool has installed, and starts that k3s if needed. An installation
// would lose the settings that the Spec lacks, also after a takeover.
func (j *joiner) awaitForeignK3s(ctx context.Context, p k3s.Probe) error {
	j.health.keepsVersion = true
	why, _ := j.readLoggedFailure(ctx)
	stopped := !isUnitActive(p, j.role) && !isStarting(p, j.role)

	if !j.moved && (stopped || why.Kind == k3s.FailureRemoved) {
		if err := j.run(ctx, "restart", k3s.RestartScript); err != nil {
			return err
		}
	}
	return j.awaitStartingNode(ctx)
}

// awaitRecovery gives a running node time to become healthy, for example after a boot, before k3s
// is reinstalled and restarted. It does not restart an etcd voter unless k3s keeps crashing,
// because the cluster would lose that vote for a while.
func (j *joiner) awaitRecovery(ctx context.Context) (in bool, err error) {
	voter, _ := j.isVoter(ctx)
	if !voter {
		if j.awaitHealthyNode(ctx, j.timeToRecover()) == nil {
			return true, ctx.Err()
		}
		voter, _ = j.isVoter(ctx) // its etcd may only have been unreachable
	}
	if !voter {
		return false, ctx.Err()
	}
	if err := j.awaitHealthyNode(ctx, time.Until(j.installer.deadline)); !errors.Is(err, errCrashLoop) {
		return true, err
	}
	return false, nil // the join never finished, and the Spec may have been corrected since
}

// timeToRecover returns how long a running node may take to become healthy by itself.
func (j *joiner) timeToRecover() time.Duration { return min(time.Minute, action.JoinTimeout(j.want)/3) }

// unitExists reports whether a systemd unit exists. systemctl reports a missing unit as inactive or
// unknown.
func unitExists(state string) bool { return state != "inactive" && state != "unknown" }

func isUnitActive(p k3s.Probe, r k3s.Role) bool {
	if r == k3s.Agent {
		return p.AgentUnit.Value == "active"
	}
	return p.ServerUnit.Value == "active"
}

// isStarting reports whether the k3s unit is activating. A server without a quorum stays in that
// state until the other servers are up.
func isStarting(p k3s.Probe, r k3s.Role) bool {
	if r == k3s.Agent {
		return p.AgentUnit.Value == "activating"
	}
	return p.ServerUnit.Value == "activating"
}
