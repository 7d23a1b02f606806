package cluster

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// takeover moves the k3s that another tool has installed in one guest to homelab's layout. The guest itself records how
// far that has come, so a repeated step finishes an interrupted one.
type takeover struct {
	*k3sUnit
	installer *installer
	health    *nodeCheck
	script    []byte // k3s's install script
}

// takeOver restarts k3s from homelab's layout, at its version and with its settings. It restores the old installation
// unless the node stays healthy for its soak time.
func (s *Steps) takeOver(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if err := checkK3sRequest(req, false); err != nil {
		return nil, err
	}
	unit := s.newUnit(req, e, "taking over")
	if err := unit.connect(ctx); err != nil {
		return nil, err
	}
	defer unit.close()

	p, err := unit.probe(ctx)
	if err != nil {
		return nil, err
	}
	if err := unit.checkTakeover(ctx, p, req.GetK3S().GetCaHash()); err != nil {
		return nil, err
	}
	if !p.Installation.IsForeign() {
		return step.Done(false, "homelab manages the k3s installation"), nil
	}

	req.K3S.Version = p.Version.Value
	t, err := s.beginTakeover(ctx, req, unit, p.Installation)
	if err != nil {
		return nil, err
	}
	if err := t.switchUnit(ctx, req, s.SoakGrace); err != nil {
		return nil, t.rollBack(ctx, err)
	}

	// Without the marker, a k3s that is still starting after a reboot would count as a failed join, and be installed again.
	marker := joinMarker{unit: unit}
	if err := marker.write(ctx, asNode); err != nil {
		return nil, err
	}
	if err := t.runStage(ctx, k3s.FinishTakeover); err != nil {
		return nil, err
	}

	r := step.Done(true, "k3s %s runs as the unit %s; the old files are saved in %s", p.Version.Value, unit.role.Unit(), k3s.OriginalDir)
	r.Learned.Soaked = req.GetSoak() != nil
	return r, nil
}

// checkTakeover returns an error unless the guest runs the node that the plan means, in a layout that can be moved.
func (u *k3sUnit) checkTakeover(ctx context.Context, p k3s.Probe, caHash string) error {
	found := p.Installation.Description()
	switch {
	case !p.Version.Known:
		return errdefs.Unknownf("k3s cannot be checked: %s", p.Version.Reason)
	case u.cannotReachEtcd():
		return errdefs.Errorf(errdefs.ErrUnavailable, "a server cannot be checked without SSH: %w", u.sh.SSHError())
	case found == nil:
		return errdefs.Errorf(errdefs.ErrRefused, "no systemd unit runs k3s in this guest")
	case p.Installation.Moving():
	case len(found.GetObstacles()) > 0:
		return errdefs.Errorf(errdefs.ErrRefused, "k3s cannot be taken over: %s", strings.Join(found.GetObstacles(), "; "))
	case p.Installation.Role != u.role || found.GetNodeName() != u.want.GetNodeName():
		return errdefs.Errorf(errdefs.ErrRefused, "k3s now runs as %s with the node name %s; %v", p.Installation.Role, found.GetNodeName(), remediation.Plan.See())
	}
	return u.checkCluster(ctx, caHash)
}

// beginTakeover stages the new files and saves the old ones, unless an earlier attempt has. k3s is not affected yet.
func (s *Steps) beginTakeover(ctx context.Context, req *agentv1.RunRequest, unit *k3sUnit, in *k3s.Installation) (*takeover, error) {
	t := &takeover{k3sUnit: unit, installer: s.newInstaller(unit, req), health: &nodeCheck{k3sUnit: unit, k3s: req.GetK3S(), keepsVersion: true}}
	t.installer.installed = true

	var err error
	if t.script, err = t.installer.sources.fetchInstallScript(ctx); err != nil {
		return nil, err
	}
	if err := s.checkHostReady(); err != nil {
		return nil, err
	}
	if in.Moving() {
		return t, nil
	}

	t.progress("saving the unit " + in.Unit + " and its settings")
	staged := in.StagedFiles(req.GetK3S().GetFiles())
	for _, file := range slices.Sorted(maps.Keys(staged)) {
		if err := t.writeConfigFile(ctx, file, staged[file].Bytes()); err != nil {
			return nil, err
		}
	}
	return t, t.run(ctx, "keep", in.SaveScript())
}

func (t *takeover) runStage(ctx context.Context, stage k3s.TakeoverStage) error {
	return t.run(ctx, string(stage), stage.Script(t.role))
}

// placeFiles gives the guest the new configuration and the new unit. It starts and stops nothing.
func (t *takeover) placeFiles(ctx context.Context) error {
	if err := t.writeFile(ctx, "script", k3s.ScriptPath, 0o700, bytes.NewReader(t.script)); err != nil {
		return err
	}
	if err := t.runStage(ctx, k3s.PlaceFiles); err != nil {
		return err
	}
	_, err := t.installer.runScript(ctx, k3s.StartNever)
	return err
}

// switchUnit switches to the new unit, and watches the node.
func (t *takeover) switchUnit(ctx context.Context, req *agentv1.RunRequest, grace time.Duration) error {
	if err := t.placeFiles(ctx); err != nil {
		return err
	}
	if err := t.writeWorkerToken(ctx, tokenOf(req)); err != nil {
		return err
	}

	t.progress("restarting k3s as the unit " + t.role.Unit())
	if err := t.runStage(ctx, k3s.SwitchUnits); err != nil {
		return err
	}
	if err := t.health.awaitHealthy(ctx, t.installer.timeForChecks(), false); err != nil {
		return err
	}
	return t.health.soak(ctx, req.GetSoak().AsDuration(), grace)
}

// rollBack restores the old installation, and returns the failure.
func (t *takeover) rollBack(ctx context.Context, cause error) error {
	if !needsRollback(ctx, cause) {
		return cause
	}
	ctx, cancel := beginRollback(ctx)
	defer cancel()

	t.progress("rolling back to the old unit")
	if err := t.runWithRetry(ctx, "revert", k3s.RollBackTakeover.Script(t.role)); err != nil {
		return fmt.Errorf("%w\nthe rollback failed too, and the old files are in %s: %w", cause, k3s.OriginalDir, err)
	}
	if err := t.health.awaitHealthy(ctx, wait.UnreachableTimeout, false); err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "%w\nthe takeover was rolled back, but the node is not healthy with its old unit either: %w", cause, err)
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%w\nthe takeover was rolled back, and the node is healthy with its old unit", cause)
}

// takeOverStopped moves a k3s that is stopped to homelab's layout, and leaves it stopped.
func (s *Steps) takeOverStopped(ctx context.Context, req *agentv1.RunRequest, in *session, found *k3s.Installation) error {
	t, err := s.beginTakeover(ctx, req, &k3sUnit{session: in, role: found.Role}, found)
	if err != nil {
		return err
	}
	if err := t.placeFiles(ctx); err != nil {
		return err
	}
	if err := t.runStage(ctx, k3s.RetireUnit); err != nil {
		return err
	}
	return t.runStage(ctx, k3s.FinishTakeover)
}
