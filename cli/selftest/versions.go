package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// chooseVersions finds the versions of k3s before and after the upgrade. The previous release is the newest of the minor
// version before the user's, because only its channel is certain to name one that exists.
func (t *Test) chooseVersions(ctx context.Context, to string) error {
	l := t.layout
	source := spec.Source{Script: spec.DefaultScript}
	specVersion := string(k3s.Stable)
	if k := t.Model.Spec.K3s; k != nil {
		source = k.Source
		specVersion = cmp.Or(k.Version, string(t.Model.Spec.Channel()))
	}

	users, err := t.release(ctx, specVersion)
	if err != nil {
		l.Skips[Create] = "k3s cannot be downloaded: " + lookupFailure(err)
		return ctx.Err()
	}
	l.First = users.String()
	l.Last = users.String()

	switch {
	case to != "" && !source.ReleaseBinary():
		return fmt.Errorf("nothing was done: --to %s cannot work, because k3s.source of %s has only one version", to, t.Model.From)
	case to != "":
		return t.setUpgradeTarget(ctx, users, to)
	case !source.ReleaseBinary() || source.Images != "":
		l.Skips[Upgrade] = "your k3s.source has only one version"
		return nil
	case source.Releases != "":
		l.Skips[Upgrade] = "your mirror may lack the previous release; use --to with a newer release that the mirror has"
		return nil
	}

	channel := k3s.Version{Major: users.Major, Minor: users.Minor - 1}.Channel()
	if previous, err := t.release(ctx, string(channel)); err != nil {
		l.Skips[Upgrade] = "the previous release is unknown: " + lookupFailure(err)
	} else {
		l.First = previous.String()
	}
	return ctx.Err()
}

func (t *Test) setUpgradeTarget(ctx context.Context, users k3s.Version, to string) error {
	next, err := t.release(ctx, to)
	switch {
	case err != nil:
		return fmt.Errorf("nothing was done: --to %s: %w", to, err)
	case next.Compare(users) <= 0:
		return fmt.Errorf("nothing was done: --to %s is not newer than your %s", next, users)
	case next.Minor > users.Minor+1:
		step := k3s.Version{Major: users.Major, Minor: users.Minor + 1}.Channel()
		return fmt.Errorf("nothing was done: an upgrade from %s cannot skip a minor version; try --to %s", users, step)
	}
	t.layout.Last = next.String()
	return nil
}

// release returns a version, or the release that the controller chooses for a channel.
func (t *Test) release(ctx context.Context, version string) (k3s.Version, error) {
	channel, open := k3s.ParseChannel(version)
	if !open {
		return k3s.ParseVersion(version)
	}
	d := t.clusterSpec(string(channel), t.layout.usableHosts()[:1], nil)
	resp, err := t.plan(ctx, request{spec: &d})
	if err != nil {
		return k3s.Version{}, err
	}
	return k3s.ParseVersion(assignedValue(resp.GetPlan(), "k3s", "", "version"))
}

// lookupFailure says why a channel has no release. If no host could ask, the second line has a host and its error.
func lookupFailure(err error) string {
	what, rest, _ := strings.Cut(remediation.TextOf(err).WithoutFixes(), "\n")
	if cause := strings.TrimSpace(human.FirstLine(rest)); cause != "" && errors.Is(err, errdefs.ErrRefused) {
		return cause
	}
	return human.FirstLine(what)
}
