package osupdate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// prepare waits for the job of an earlier attempt, and returns it. It then reads the machine, and refuses an update
// that goes beyond what the plan has named. If the earlier job has failed, the next one reports the cause.
func (u *Updater) prepare(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (packages.Reading, packages.Job, error) {
	earlier, err := m.awaitJob(ctx, e)
	if err != nil {
		return packages.Reading{}, earlier, err
	}
	r, err := u.readWhenUnlocked(ctx, m, true, e)
	if err != nil {
		return r, earlier, err
	}
	if why := r.WhyRefused(confirmed); why != "" {
		return r, earlier, errdefs.Errorf(errdefs.ErrRefused, "%s", why)
	}
	return r, earlier, nil
}

func (u *Updater) download(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (*agentv1.StepResult, error) {
	r, _, err := u.prepare(ctx, m, confirmed, e)
	if err != nil {
		return nil, err
	}
	if r.Downloaded() {
		return step.Done(false, "nothing is left to download"), nil
	}
	if r.DpkgInterrupted { // the repair restarts services, so it waits for the update of this machine
		return step.Done(false, "dpkg was interrupted, so the installation repairs that first, and then downloads"), nil
	}

	if err := m.runJob(ctx, packages.Download, r.Packages, e); err != nil {
		u.cache.setRefresh(m.key, "", time.Now()) // the lists may name files that are gone
		return nil, err
	}
	return step.Done(true, "downloaded %s", formatUpdateCount(int(r.Packages.GetUpdates()))), nil
}

func (u *Updater) install(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (*agentv1.StepResult, error) {
	r, earlier, err := u.prepare(ctx, m, confirmed, e)
	if err != nil {
		return nil, err
	}

	result := step.Done(false, "no updates are available")
	if earlier.Task == packages.Install && earlier.State == packages.Succeeded {
		result = step.Done(true, "installed %s", formatUpdateCount(earlier.Total))
	}

	if r.Pending() {
		before := r.Packages
		u.cache.invalidate(m.key, time.Now())
		err := m.runJob(ctx, packages.Install, before, e)
		u.cache.invalidate(m.key, time.Now()) // an Inspect may have read it meanwhile
		if err != nil {
			return nil, u.explainInstallFailure(ctx, m, err)
		}

		if r, err = u.readWhenUnlocked(ctx, m, false, e); err != nil {
			return nil, err
		}
		if r.Packages.GetUnfinished() && fact.IsNo(r.Packages.GetKnown()) {
			return nil, errors.New(r.Packages.GetKnown().GetReason())
		}
		if r.Packages.GetUnfinished() {
			return nil, fmt.Errorf("some packages are still not set up; to see them, run on %s: dpkg --audit", m.name)
		}
		if lacking := r.MissingVersions(before); len(lacking) > 0 {
			return nil, fmt.Errorf("%s reported success, but has not installed %s; see /var/log/hl-update.log on %s", before.GetManager(), human.Abbreviate(lacking, 3), m.name)
		}
		result = step.Done(true, "%s", describeInstalled(before))
	}
	return m.decideReboot(result, r.Packages)
}

// decideReboot completes the result of an installation by the reading after it. Without headers for a new kernel, DKMS skips its
// modules and reports success.
func (m *machine) decideReboot(result *agentv1.StepResult, after *homelabv1.Packages) (*agentv1.StepResult, error) {
	if why := after.GetBootObstacle(); why != "" {
		return nil, remediation.Errorf("the updates are installed, but %s; %v", why, remediation.Update.To("then", m.name))
	}
	if after.GetUpdates() > 0 {
		result.Text += "; still pending: " + formatUpdateCount(int(after.GetUpdates()))
	}
	if after.GetRebootNeeded() != "" {
		result.Text += "; reboot required: " + after.GetRebootNeeded()
	}
	if m.program == step.CallGuest || packages.KernelNeedsReboot(after) { // an update reboots a host only for a kernel
		result.Learned.RebootNeeded = after.GetRebootNeeded()
	}
	return result, nil
}

// explainInstallFailure adds the role of kernel modules to the error of a failed installation.
func (u *Updater) explainInstallFailure(ctx context.Context, m *machine, failure error) error {
	if errdefs.KindOf(failure) != "" || errors.Is(failure, errInterrupted) || ctx.Err() != nil {
		return failure
	}
	r, err := u.readPackages(ctx, m, false)
	advice := cmp.Or(r.FailedBuild, r.Packages.GetBootObstacle())
	if err != nil || advice == "" {
		return failure
	}
	return fmt.Errorf("%s\n%w", advice, failure)
}

// describeInstalled describes an installation by the reading before it.
func describeInstalled(before *homelabv1.Packages) string {
	text := "installed " + formatUpdateCount(int(before.GetUpdates()))
	switch n := len(before.GetRemovals()); {
	case n == 1:
		return text + ", and removed " + before.GetRemovals()[0]
	case n > 1:
		return fmt.Sprintf("%s, and removed %d packages", text, n)
	case before.GetUpdates() == 0:
		return "finished an interrupted installation"
	}
	return text
}

func formatUpdateCount(n int) string {
	if n == 1 {
		return "1 update"
	}
	return fmt.Sprintf("%d updates", n)
}
