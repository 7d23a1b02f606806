package selftest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"

	"github.com/homeiac/homelab/cli/selftest/podnet"
	"github.com/homeiac/homelab/internal/k3s"
)

// writeToClaim gives the first worker a claim with a file, if the nodes have data disks.
func (t *Test) writeToClaim(ctx context.Context) error {
	if !t.Model.nodesHaveDataDisks() {
		return nil
	}
	manifest, args := k3s.CreateTestClaim(firstWorker)
	if _, err := t.kubectlOnFirstServer(ctx, manifest, args...); err != nil {
		return err
	}

	folder, err := t.mountClaim(ctx)
	if finding, ok := errors.AsType[*findingError](err); ok && finding.state == Skipped {
		return nil // the row of the pod network says why no pod can run
	}
	if err != nil {
		return err
	}

	marker := rand.Text()
	if err := t.writeMarker(ctx, firstWorker, folder, marker); err != nil {
		return err
	}
	t.claimMarker = marker
	return nil
}

// checkClaim checks that the file has survived, if there is one, and adds that to what a row has seen.
func (t *Test) checkClaim(ctx context.Context, seen string) (string, error) {
	marker := t.claimMarker
	if marker == "" {
		return seen, nil
	}

	t.claimMarker = "" // after a failure, the next row would only fail in the same way
	folder, err := t.mountClaim(ctx)
	if err != nil {
		return "", err
	}
	text, err := t.readMarker(ctx, firstWorker, folder)
	if err != nil {
		return "", err
	}
	if text != marker {
		return "", failedError(reportBugFix, "the test file in a claim on %s is missing; do not keep data in local volumes yet", firstWorker)
	}

	t.claimMarker = marker
	return seen + "; a file in a claim survived", nil
}

// mountClaim has a pod use the claim, and returns the folder of its volume.
func (t *Test) mountClaim(ctx context.Context) (string, error) {
	t.Progress.ShowStep("start a pod with a claim")
	if _, err := rowResult(podnet.CheckClaim(ctx, t.kubectlOnFirstServer, firstWorker)); err != nil {
		return "", err
	}

	s, err := t.status(ctx)
	volumes := s.GetCluster().GetVolumes()
	if len(volumes) == 0 {
		return "", cmp.Or(err, failedError(reportBugFix, "the volume of the test claim is not listed"))
	}
	return volumes[0].GetPath(), nil
}
