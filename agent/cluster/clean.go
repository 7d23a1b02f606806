package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/pods"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// leftover describes what remains of k3s in a guest that no longer runs it.
type leftover struct {
	roles []k3s.Role // roles that have an uninstall script
	data  bool       // server or agent data exists
	// installation is nil unless another tool has installed k3s.
	installation *k3s.Installation
}

func (l leftover) isEmpty() bool { return len(l.roles) == 0 && !l.data }

// needsUninstaller reports whether k3s has a foreign unit that no uninstall script removes.
func (l leftover) needsUninstaller() bool {
	in := l.installation
	return in.IsForeign() && !(in.Uninstalls() && slices.Contains(l.roles, in.Role))
}

// leftoversFromProbe reads the remains of k3s from a probe. It returns an error if any reading is unknown.
func leftoversFromProbe(p k3s.Probe) (leftover, error) {
	l := leftover{installation: p.Installation}
	for _, r := range []k3s.Reading[bool]{p.ServerData, p.AgentData, p.ServerUninstall, p.AgentUninstall} {
		if !r.Known {
			return l, errdefs.Unknownf("cannot determine whether k3s is installed: %s", r.Reason)
		}
	}
	if p.ServerUninstall.Value {
		l.roles = append(l.roles, k3s.Server)
	}
	if p.AgentUninstall.Value {
		l.roles = append(l.roles, k3s.Agent)
	}
	l.data = p.ServerData.Value || p.AgentData.Value
	return l, nil
}

// clean stops the pods of a guest that has left the cluster. It then removes the cluster's state, or else uninstalls
// k3s, and verifies the result. It refuses while a unit is active or enabled: the guest
// must be halted, and its Node and etcd member removed, first.
func (s *Steps) clean(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	in := s.newSession(req, e, "cleaning")
	if err := in.connect(ctx); err != nil {
		return nil, err
	}
	defer in.close()

	l, err := findLeftovers(ctx, in)
	if err != nil {
		return nil, err
	}
	keeps := req.GetStep().GetKeepsInstallation()
	if l.isEmpty() && (!keeps || l.installation == nil) {
		return step.Done(false, "k3s is not installed"), nil
	}

	running, err := rolesNotHalted(ctx, in.sh)
	if err != nil {
		return nil, err
	}
	if len(running) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s is active or enabled, so it is not removed; %v",
			running[0].Unit(), remediation.Remove.To("first remove the guest from the cluster", req.GetStep().GetGuest()))
	}

	if err := pods.NewNode(in.sh, e, "cleaning").StopAll(ctx); err != nil {
		return nil, err
	}
	if keeps {
		return s.removeState(ctx, req, in, l)
	}
	return s.uninstall(ctx, req, in, l)
}

// uninstall removes k3s with its settings and data.
func (s *Steps) uninstall(ctx context.Context, req *agentv1.RunRequest, in *session, l leftover) (*agentv1.StepResult, error) {
	if l.needsUninstaller() && req.GetK3S() != nil {
		if err := s.takeOverStopped(ctx, req, in, l.installation); err != nil {
			return nil, err
		}
		l.roles = []k3s.Role{l.installation.Role}
	}

	done := "removed k3s and its data"
	if req.GetStep().GetKeepsData() && slices.Contains(l.roles, k3s.Server) {
		done = "removed k3s, and moved its data to " + k3s.OldServerDir
		if err := saveServerData(ctx, in, k3s.SaveServerDataScript); err != nil {
			return nil, err
		}
	}

	if err := runUninstallScripts(ctx, in, l); err != nil {
		return nil, err
	}
	return step.Done(true, "%s", done), nil
}

// removeState removes the cluster's state, and leaves the node's settings and files for its next join. The data goes last,
// because a plan repeats this step only while there is data.
func (s *Steps) removeState(ctx context.Context, req *agentv1.RunRequest, in *session, l leftover) (*agentv1.StepResult, error) {
	found, err := in.readInstallation(ctx)
	if found != nil && (l.installation.IsForeign() || found.HasSettingsInUnit()) {
		if err := s.takeOverStopped(ctx, req, in, found); err != nil {
			return nil, err
		}
		found, err = in.readInstallation(ctx)
	}
	if err != nil {
		return nil, err
	}

	unit := &k3sUnit{session: in, role: roleOf(req.GetK3S())}
	if found != nil {
		unit.role = found.Role
		if err := editFiles(ctx, in, found.StateEdits()); err != nil {
			return nil, err
		}
	}
	if err := unit.run(ctx, "forget", "rm -f "+markerPath); err != nil {
		return nil, err
	}

	done := "removed the cluster's state"
	if req.GetStep().GetKeepsData() && unit.role == k3s.Server {
		done += ", and moved its data to " + k3s.OldServerDir
		if err := saveServerData(ctx, in, k3s.SaveStateScript); err != nil {
			return nil, err
		}
	}

	in.progress("removing the cluster's state")
	if err := runRemoval(ctx, in, unit.role, k3s.RemoveStateScript); err != nil {
		return nil, err
	}
	return step.Done(true, "%s", done), nil
}

// editFiles changes files of the user, and keeps their previous content.
func editFiles(ctx context.Context, s *session, edits []k3s.FileEdit) error {
	for _, edit := range edits {
		if err := s.writeSecret(ctx, "keep", k3s.ReplacedDir+edit.Path, edit.Old); err != nil {
			return err
		}
		if err := s.writeSecret(ctx, "config", edit.Path, edit.New); err != nil {
			return err
		}
	}
	return nil
}

func saveServerData(ctx context.Context, s *session, script string) error {
	s.progress("moving the server data to " + k3s.OldServerDir)
	return runChangeScript(ctx, s.sh, s.e, script, "save the server data", "keep", k3s.OldServerDir)
}

// runRemoval runs k3s.CleanScript or k3s.RemoveStateScript, and verifies that the data is gone.
func runRemoval(ctx context.Context, s *session, role k3s.Role, script func(k3s.Role) string) error {
	return s.e.Call(step.CallGuest, []string{"clean", role.Unit()}, func() (int, error) {
		res, err := s.sh.Run(ctx, script(role), nil)
		if err != nil {
			return 0, err
		}
		if c := k3s.ParseStopResult(res.Stdout, true); !c.Cleaned {
			return res.Exit, uninstallError(s.guestName(), c)
		}
		return 0, nil
	})
}

func findLeftovers(ctx context.Context, s *session) (leftover, error) {
	p, err := s.probe(ctx)
	if err != nil {
		return leftover{}, err
	}
	return leftoversFromProbe(p)
}

// uninstallError returns the error for an uninstall that was not begun, or left something behind.
func uninstallError(guestName string, c k3s.StopResult) error {
	if len(c.Mounted) == 0 {
		return errdefs.Errorf(errdefs.ErrUnavailable, "k3s could not be removed: %s", c.Reason)
	}
	return errdefs.Errorf(errdefs.ErrRefused, "k3s is stopped, but not removed: %s\n%v",
		c.Reason, remediation.InGuest(guestName, "unmount these folders, then run the same command again", "umount --lazy", c.Mounted...))
}

// runUninstallScripts runs the existing uninstall scripts and verifies the result.
func runUninstallScripts(ctx context.Context, s *session, l leftover) error {
	roles := l.roles
	if len(roles) == 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "the guest has k3s data, but no uninstall script to remove it; %v",
			remediation.InGuest(s.guestName(), "to see the data", "sudo ls /var/lib/rancher/k3s"))
	}

	// The script of one role may fail while that of the other works. The last one decides, and the result is verified below.
	var err error
	for _, role := range roles {
		s.progress("removing k3s with " + role.UninstallPath())
		err = runRemoval(ctx, s, role, k3s.CleanScript)
	}
	if err != nil {
		return err
	}

	// Remove our marker file too, or the next join would treat any k3s it finds as ours.
	if _, err := runChecked(ctx, s.sh, "remove "+markerPath, "rm -f "+markerPath+" "+k3s.ScriptPath, nil); err != nil {
		return err
	}

	left, err := findLeftovers(ctx, s)
	if err != nil {
		return err
	}
	if !left.isEmpty() {
		var what []string
		for _, r := range left.roles {
			what = append(what, r.UninstallPath())
		}
		if left.data {
			what = append(what, "the data directory")
		}
		return errdefs.Errorf(errdefs.ErrUnavailable, "these files of k3s remain: %s; %v",
			strings.Join(what, ", "), remediation.InGuest(s.guestName(), "to see them", "sudo ls -R /etc/rancher /var/lib/rancher/k3s"))
	}
	return nil
}
