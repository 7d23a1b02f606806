package choose

import (
	"cmp"
	"context"
	"fmt"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/resolve"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// answerVersion finds the version for a Spec that leaves it open. For an existing cluster, that is the running version: the
// channel may have moved since, and a version that was set in the last Spec may never have been installed.
func (c *Chooser) answerVersion(ctx context.Context, in *resolve.Input, result resolve.Result) (err error) {
	channel := result.Needs.Channel
	last := ""
	if in.Last != nil && in.Last.K3s != nil {
		last = in.Last.K3s.Version
	}

	if last == "" || channel.Allows(last) {
		choices := *result.Choices
		choices.K3sVersion = channel.Example() // the observation does not depend on it
		sp, faults := in.Spec.Complete(&choices)
		if len(faults) > 0 {
			return specs.Invalid(faults)
		}

		if in.K3sVersion, err = c.runningVersion(ctx, sp); err != nil && last == "" {
			return addPinHint(err, sp, channel)
		}
		in.K3sRuns = in.K3sVersion != "" && channel.Allows(in.K3sVersion)
		if !in.K3sRuns {
			in.K3sVersion = last
		}
		if in.K3sVersion != "" {
			return nil
		}
	}

	in.K3sVersion, err = c.ChannelVersion(ctx, in.Spec, channel)
	return err
}

// runningVersion returns the version of a Spec's cluster, or "" if there is no cluster yet. In the middle of an upgrade,
// that is the new version.
func (c *Chooser) runningVersion(ctx context.Context, sp *spec.Spec) (string, error) {
	w, err := c.Observe(ctx, sp, fleet.PlanOptions{}, false)
	if err != nil {
		return "", err
	}
	st := c.Assess(sp, w)

	if sp.K3s.Existing != nil {
		if v, ok := st.ForeignVersion(); ok {
			return v.String(), nil
		}
		return "", errdefs.Errorf(errdefs.ErrRefused, "cannot determine the k3s version of the existing cluster\n  %s",
			cmp.Or(st.Cluster.API.GetReason(), "it has no server besides the Spec's guests"))
	}

	switch all, unseen := st.NodeVersions(); {
	case len(all) > 0:
		return all[len(all)-1].String(), nil
	case len(unseen) > 0:
		return "", errdefs.Errorf(errdefs.ErrRefused, "cannot determine the k3s version of the cluster, because no node responds: %s\n  start a node in Proxmox, and run this command again",
			blocker.JoinFirst(unseen, 3))
	}
	return "", nil
}

// addPinHint adds to an error the line of the Spec that pins the version.
func addPinHint(err error, sp *spec.Spec, ch k3s.Channel) error {
	return fmt.Errorf("%w\n  or set the version in %s, for example: k3s: {version: %s}", err, sp.File, ch.Example())
}

// UpgradeSpec returns a copy of the Spec with the version that an upgrade moves to, and completes op.
func (c *Chooser) UpgradeSpec(ctx context.Context, sp *spec.Spec, op *assess.Operation) (*spec.Spec, error) {
	mem, err := c.ReadRecords(ctx, sp)
	if err != nil {
		return nil, err
	}

	written := mem.Specs.Own.Written
	open := written.Channel()
	if open == "" {
		op.Pinned = sp.K3s.Version
	}

	channel, named := k3s.ParseChannel(cmp.Or(op.Version, string(open)))
	switch {
	case op.Version == "" && open != "" && sp.K3s.Existing != nil:
		op.Version, err = c.runningVersion(ctx, sp)
	case named:
		err = c.followChannel(ctx, sp, op, channel)
	case op.Version == "":
		return sp, nil
	}
	if err != nil {
		return nil, err
	}

	v, err := k3s.ParseVersion(op.Version)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	if open != "" && !open.Allows(op.Version) {
		line, _ := written.Line("k3s.version")
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the Spec limits k3s to %s, so the cluster cannot be upgraded to %s\n  %v", open, v,
			remediation.Edit("k3s.version", string(v.Channel()), fmt.Sprintf("set k3s.version: %s (%s:%d)", v.Channel(), sp.File, line)).Then(remediation.Apply))
	}

	with := *sp
	cluster := *sp.K3s
	cluster.Version = op.Version
	with.K3s = &cluster
	return &with, nil
}

// followChannel makes a channel's present release the version of an upgrade, unless that is older than the Spec's.
func (c *Chooser) followChannel(ctx context.Context, sp *spec.Spec, op *assess.Operation, channel k3s.Channel) error {
	has, err := k3s.ParseVersion(sp.K3s.Version)
	if err != nil {
		return err
	}
	if op.Back {
		return errdefs.Errorf(errdefs.ErrInvalid, "--back needs a version, because a channel never downgrades a cluster; %v",
			remediation.Upgrade.To("to downgrade", "VERSION", "--back"))
	}

	release, err := c.askChannel(ctx, sp, channel)
	if err != nil {
		return remediation.Errorf("%w\n  %v", err, remediation.Upgrade.To("specify a version, for example", has.String()))
	}

	op.Channel = channel
	op.Release = release.String()
	op.Version = release.String()
	if release.Compare(has) < 0 {
		op.Version = has.String()
	}
	return nil
}

// withoutK3sVersion returns a copy of a Spec from which no version can be inherited. sp may be nil.
func withoutK3sVersion(sp *spec.Spec) *spec.Spec {
	if sp == nil || sp.K3s == nil {
		return sp
	}

	with := *sp
	cluster := *sp.K3s
	cluster.Version = ""
	with.K3s = &cluster
	return &with
}
