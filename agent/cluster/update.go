package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// update brings a node's k3s to the wanted version and settings. It keeps the previous
// installation until the node has passed its soak, and rolls back otherwise. Pods keep running
// meanwhile.
func (s *Steps) update(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if err := checkK3sRequest(req, false); err != nil {
		return nil, err
	}

	unit := s.newUnit(req, e, "updating")
	u := &k3sUpdate{
		k3sUnit: unit, installer: s.newInstaller(unit, req), health: &nodeCheck{k3sUnit: unit, k3s: req.GetK3S(), updating: true},
		k3s: req.GetK3S(), soakGrace: s.SoakGrace,
	}
	if err := u.connect(ctx); err != nil {
		return nil, err
	}
	defer u.close()

	p, err := u.probe(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := leftoversFromProbe(p); err != nil { // a check has timed out
		return nil, err
	}
	if !p.ServerData.Value && !p.AgentData.Value {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "k3s is not installed, so it cannot be updated; %v", remediation.Join.To("to join the guest to the cluster", u.guestName()))
	}
	if p.Installation.IsForeign() {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "another tool has installed k3s in this guest, so homelab does not change it; %v", remediation.Plan.See())
	}
	if err := u.checkCluster(ctx, u.k3s.GetCaHash()); err != nil {
		return nil, err
	}

	if err := u.prepareCharts(ctx, req); err != nil {
		return nil, err
	}
	if err := u.relabel(ctx, req.GetStep().GetChanges()); err != nil {
		return nil, err
	}
	if err := u.writeWorkerToken(ctx, tokenOf(req)); err != nil {
		return nil, err
	}
	if action.LiveOnly(req.GetStep().GetChanges()) {
		if err := u.installer.writeExtraFiles(ctx, append(copiedPaths(u.k3s), u.heldManifests...)); err != nil {
			return nil, err
		}
		return step.Done(true, "updated the k3s files"), nil
	}

	u.installedVersion = p.Version.Value
	if err := u.prepare(ctx, req); err != nil {
		return nil, err
	}
	if !u.begun && !u.differs {
		switch missing, err := u.health.whyNotReady(ctx, false); {
		case errdefs.IsUnknown(err):
			return nil, err
		case u.health.unreachable && !u.hasExited(ctx):
			return nil, errdefs.Unknownf("%s", missing)
		case err == nil && missing == "":
			return step.Done(false, "runs k3s %s with these settings", u.k3s.GetVersion()), nil
		}
	}

	if err := s.checkHostReady(); err != nil {
		return nil, err
	}
	return u.installOrRollBack(ctx, req, p)
}

// copiedPaths returns the files that a node gets from its host. k3s reads them only when it starts, so a copy without a restart
// would hide a change from the next plan.
func copiedPaths(want *homelabv1.K3SWant) (paths []string) {
	for _, f := range want.GetFiles() {
		if f.GetSource() != "" {
			paths = append(paths, f.GetPath())
		}
	}
	return paths
}

// installOrRollBack restarts k3s with its new version and settings, and rolls back if the node fails.
func (u *k3sUpdate) installOrRollBack(ctx context.Context, req *agentv1.RunRequest, p k3s.Probe) (*agentv1.StepResult, error) {
	script, err := u.installer.sources.fetchInstallScript(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := u.renewToken(ctx, p, u.k3s.GetTokenId(), tokenOf(req)); err != nil {
		return nil, err
	}
	guest.AddStartHooks(ctx, u.sh, "", u.e)
	if u.health.hadCNI, err = u.runsOwnCNI(ctx); err != nil {
		return nil, err
	}
	if p.Datastore == homelabv1.Datastore_DATASTORE_SQLITE && u.installedVersion != u.k3s.GetVersion() {
		u.progress("copying the SQLite database")
		if err := u.run(ctx, "keep", k3s.CopySQLiteScript(u.installedVersion)); err != nil {
			return nil, fmt.Errorf("k3s was not upgraded, because its SQLite database could not be copied: %w", err)
		}
	}
	if !u.begun {
		if err := u.run(ctx, "keep", k3s.SaveRollbackScript(u.role)); err != nil {
			return nil, err
		}
	}

	if req.GetStep().GetEtcdFull() {
		err = u.restartWithFullEtcd(ctx)
	} else if err = u.install(ctx, script, startModeAfter(req.GetStep().GetChanges())); err == nil {
		err = u.health.soak(ctx, req.GetSoak().AsDuration(), u.soakGrace)
	}
	if err != nil {
		return nil, u.rollBack(ctx, err)
	}

	// A repeated step would restart k3s again.
	if err := u.runWithRetry(ctx, "forget", k3s.DropRollbackScript); err != nil {
		return nil, err
	}
	if req.GetStep().GetEtcdFull() {
		return step.Done(true, "restarted etcd with the new quota"), nil
	}
	r := step.Done(true, "runs k3s %s: %s", u.installer.release.versionText(), u.health.nodeText())
	r.Learned.Soaked = req.GetSoak() != nil
	return r, nil
}

// runsOwnCNI reports whether the Node is Ready through the user's CNI. A Node that still runs flannel
// loses that at its restart.
func (u *k3sUpdate) runsOwnCNI(ctx context.Context) (bool, error) {
	if !u.want.GetOwnCni() {
		return false, nil
	}
	if res, err := u.sh.Run(ctx, k3s.HasFlannelScript, nil); err != nil || res.Exit == 0 {
		return false, err
	}

	var missing string
	var err error
	wait.Until(ctx, time.Second, wait.UnreachableTimeout, func() bool {
		u.health.unreachable = false
		missing, err = u.health.whyNodeNotReady(ctx, false)
		return err != nil || !u.health.unreachable || u.hasExited(ctx)
	})
	return missing == "" && !u.health.lacksCNI, err
}

// relabel changes the labels in config.yaml. A separate step applies them to the Node.
func (u *k3sUpdate) relabel(ctx context.Context, changes []*homelabv1.Change) error {
	for _, c := range changes {
		if !setting.Parse(c).IsOption(setting.K3sConfig, k3s.NodeLabel) {
			continue
		}

		config, err := u.readFile(ctx, k3s.ConfigPath)
		if err != nil {
			return err
		}
		if config, err = k3s.Relabel(config, c.GetFrom(), c.GetTo()); err != nil {
			return errdefs.Errorf(errdefs.ErrRefused, "%w", err)
		}
		if err := u.writeConfigFile(ctx, k3s.ConfigPath, config); err != nil {
			return err
		}
	}
	return nil
}

// k3sUpdate holds the state of one node's update.
type k3sUpdate struct {
	*k3sUnit
	installer *installer
	health    *nodeCheck
	k3s       *homelabv1.K3SWant
	soakGrace time.Duration

	installedVersion string // version of the installed binary
	config           []byte // the new config.yaml
	differs          bool
	begun            bool // an interrupted attempt has already begun the update
	// heldManifests are the paths of the manifests that stay as they are.
	heldManifests []string
}

// prepare computes the new config.yaml, and whether anything must change.
func (u *k3sUpdate) prepare(ctx context.Context, req *agentv1.RunRequest) error {
	wanted := map[string]any{}
	if err := yaml.Unmarshal([]byte(u.k3s.GetConfigYaml()), &wanted); err != nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "k3s.config: %w", err)
	}
	wanted["tls-san"] = u.k3s.GetTlsSans()

	// Apply only the changes that the plan showed. The Spec may also ask for settings that a
	// running cluster cannot change.
	user := map[string]any{}
	drop := []string(nil)
	for _, c := range req.GetStep().GetChanges() {
		change := setting.Parse(c)
		key := change.Option
		switch value, there := wanted[key]; {
		case !change.Is(setting.K3sConfig) || key == k3s.NodeLabel:
		case !change.HasNewValue():
			drop = append(drop, key)
		case there:
			user[key] = value
		}
	}

	old, err := u.readFile(ctx, k3s.ConfigPath)
	if err != nil {
		return err
	}
	same, err1 := k3s.AmendConfig(old, u.role, nil, nil)
	config, err2 := k3s.AmendConfig(old, u.role, user, drop)
	if err := errors.Join(err1, err2); err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "%w", err)
	}

	files := slices.ContainsFunc(req.GetStep().GetChanges(), func(c *homelabv1.Change) bool {
		return setting.Parse(c).IsK3sFile() || setting.Parse(c).Is(setting.K3sToken)
	})
	u.config = config
	u.differs = files || u.installedVersion != u.k3s.GetVersion() || !bytes.Equal(same, config)
	res, err := u.sh.Run(ctx, k3s.HasRollbackScript, nil)
	u.begun = res.Exit == 0
	return err
}

// startModeAfter returns how k3s restarts after these changes. The pods keep running and need their iptables rules, unless
// the part of k3s that wrote them may be gone afterwards.
func startModeAfter(changes []*homelabv1.Change) k3s.Start {
	for _, c := range changes {
		if change := setting.Parse(c); change.Is(setting.K3sConfig) && k3s.LeavesIptablesRules(change.Option) {
			return k3s.StartByScript
		}
	}
	return k3s.StartBySystemctl
}

// install puts the new files in place, and restarts k3s.
func (u *k3sUpdate) install(ctx context.Context, script []byte, start k3s.Start) error {
	u.installer.installed = u.installedVersion == u.k3s.GetVersion()
	if !u.installer.installed {
		if err := u.installer.copyFiles(ctx); err != nil {
			return err
		}
	}

	if err := u.writeConfigFile(ctx, k3s.ConfigPath, u.config); err != nil {
		return err
	}
	if err := u.installer.writeExtraFiles(ctx, u.heldManifests); err != nil {
		return err
	}
	if err := u.writeFile(ctx, "script", k3s.ScriptPath, 0o700, bytes.NewReader(script)); err != nil {
		return err
	}

	if _, err := u.installer.runScript(ctx, start); err != nil {
		return err
	}
	return u.health.awaitHealthy(ctx, u.installer.timeForChecks(), false)
}

// restartWithFullEtcd restarts a server with its new config.yaml while etcd is full. It does not wait until k3s is ready: the
// other servers raise the alarm again until the last of them has the new quota.
func (u *k3sUpdate) restartWithFullEtcd(ctx context.Context) error {
	life, err := u.readProcess(ctx)
	if err != nil {
		return err
	}
	u.health.restartedAt = life.Now
	if err := u.writeConfigFile(ctx, k3s.ConfigPath, u.config); err != nil {
		return err
	}
	if err := u.run(ctx, "restart", k3s.RestartScript); err != nil {
		return err
	}
	return u.health.awaitHealthy(ctx, u.installer.timeForChecks(), false)
}

// rollbackTimeout is the timeout for rolling back a step: to connect, to run the script, and for the node to recover.
const rollbackTimeout = 3 * wait.UnreachableTimeout

// rollBack rolls k3s back after a failed update, and returns the failure. It keeps the new binary if
// that release has a different data format, because it may already have converted the data.
func (u *k3sUpdate) rollBack(ctx context.Context, cause error) error {
	if !needsRollback(ctx, cause) {
		return cause
	}
	ctx, cancel := beginRollback(ctx)
	defer cancel()

	u.progress("rolling back k3s")
	err := u.retryWhileUnknown(ctx, u.chooseRollbackVersion)
	release := u.k3s.GetVersion() != ""
	if err == nil {
		err = u.runWithRetry(ctx, "revert", k3s.RollBackScript(u.role, release))
	}
	if err != nil {
		return fmt.Errorf("%w\nthe rollback of k3s failed too: %w", cause, err)
	}

	back := "k3s was rolled back to its previous version and settings"
	if !release {
		back = "the settings were rolled back (not the version, because the new k3s may have converted its data)"
	}
	if err := u.health.awaitHealthy(ctx, wait.UnreachableTimeout, false); err != nil {
		return fmt.Errorf("%w\n%s, but the node is still unhealthy: %w", cause, back, err)
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%w\n%s, and the node is healthy", cause, back)
}

// chooseRollbackVersion sets the wanted version to the previous one, or to "" if the binary must stay.
func (u *k3sUpdate) chooseRollbackVersion(ctx context.Context) error {
	had, hadErr := readVersion(ctx, u.sh, k3s.SavedVersionScript)
	has, hasErr := readVersion(ctx, u.sh, k3s.VersionScript)
	if err := errors.Join(hadErr, hasErr); errdefs.IsUnknown(err) {
		return err
	}

	u.k3s.Version = ""
	sameData := hasErr == nil && had.SameDataFormat(has)
	neverRan := errors.Is(hasErr, errNoVersion) // a binary that cannot print its version has not touched the data
	if hadErr == nil && (sameData || neverRan) {
		u.k3s.Version = had.String()
	}
	return nil
}
