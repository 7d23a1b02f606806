package cluster

import (
	"context"
	"errors"
	"strings"

	"github.com/homeiac/homelab/agent/pods"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// check verifies that this node can get the wanted k3s, before any node is changed. The host
// must have the files and the snapshot to restore, and the guest must have the disk space and the
// addresses. Before an upgrade, check stages the host's release in the guest. It changes nothing else.
func (s *Steps) check(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	if err := checkK3sRequest(req, false); err != nil {
		return nil, err
	}

	need, missing := s.sources(req).findAll(ctx, req.GetStep().GetHost())
	var faults []error
	for _, text := range missing {
		faults = append(faults, errors.New(text))
	}
	if req.GetSnapshot() != nil {
		if _, _, err := s.Snapshots.getForRestore(ctx, req); err != nil {
			faults = append(faults, err)
		}
	}

	in := s.newSession(req, e, "checking")
	want := req.GetK3S()
	if err := in.connect(ctx); err != nil {
		return nil, err
	}
	defer in.close()

	release := s.newReleaseCopier(in, req)
	need += release.missingBytes(ctx) + k3s.UpgradeSpace
	hasVersion := false
	if req.GetReinstalls() {
		p, err := in.probe(ctx)
		if err != nil {
			return nil, err
		}
		hasVersion = req.GetStep().GetKeepsInstallation() && p.Version.Value == want.GetVersion()
		if _, _, err := nodeSettings(want, ownAddresses(in.want, want.GetVip(), p), ""); err != nil {
			faults = append(faults, err)
		}
		if req.GetSnapshot() == nil || !isUnitActive(p, roleOf(want)) {
			need = 0 // removing the old k3s frees space, and may be the fix for a full disk
		}
	}

	room, err := in.readDiskSpace(ctx, "")
	if err != nil {
		return nil, err
	}
	if room.Free < need {
		faults = append(faults, remediation.Errorf("%s has %s free at %s, and the new k3s needs %s\n%v",
			in.guestName(), human.Size(room.Free), room.MountPoint, human.Size(need), remediation.InGuest(in.guestName(), "to remove unused container images", "sudo k3s crictl rmi --prune")))
	}

	release.supplied = hasVersion || release.binaryFile().sha256 != ""
	if len(faults) == 0 && !req.GetReinstalls() {
		if err := release.forEachFile(ctx, release.stageFile); err != nil {
			return nil, err
		}
	}
	switch fault, err := release.checkDownload(ctx); {
	case err != nil:
		return nil, err
	case fault != nil:
		faults = append(faults, fault)
	}

	if len(faults) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%v", errors.Join(faults...))
	}
	if req.GetReinstalls() {
		pods.NewNode(in.sh, e, "checking").SavePriorities(ctx) // a restore stops all servers at once
	}
	return step.Done(false, "k3s %s is available, and %s are free", want.GetVersion(), human.Size(room.Free)), nil
}

// CheckSources returns ErrRefused if this host cannot supply the wanted k3s to a recreated guest.
func (s *Steps) CheckSources(ctx context.Context, req *agentv1.RunRequest) error {
	if err := checkK3sRequest(req, false); err != nil {
		return err
	}
	if _, faults := s.sources(req).findAll(ctx, req.GetStep().GetHost()); len(faults) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "the guest would not be able to rejoin the cluster: %s", strings.Join(faults, "\n"))
	}
	return nil
}
