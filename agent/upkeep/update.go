package upkeep

import (
	"context"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/packages"
	"github.com/homeiac/homelab/internal/wayout"
)

// prepare waits for the job of an earlier attempt, and returns it. It then reads the machine, and refuses an update
// that goes beyond what the plan has named. If the earlier job has failed, the next one reports the cause.
func (ms *Machines) prepare(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (packages.Reading, packages.Job, error) {
	earlier, err := m.await(ctx, e)
	if err != nil {
		return packages.Reading{}, earlier, err
	}
	r, err := ms.read(ctx, m, true)
	if err != nil {
		return r, earlier, err
	}
	if why := r.Refusal(confirmed); why != "" {
		return r, earlier, errdefs.Errorf(errdefs.ErrRefused, "%s", why)
	}
	return r, earlier, nil
}

func (ms *Machines) download(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (*agentv1.StepResult, error) {
	r, _, err := ms.prepare(ctx, m, confirmed, e)
	if err != nil {
		return nil, err
	}
	if r.Downloaded() {
		return step.Done(false, "nothing is left to download"), nil
	}
	if err := m.runJob(ctx, packages.Download, r.Packages, e); err != nil {
		ms.cache.setRefresh(m.key, "", time.Now()) // the lists may name files that are gone
		return nil, err
	}
	return step.Done(true, "downloaded %s", updates(int(r.Packages.GetUpdates()))), nil
}

func (ms *Machines) install(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (*agentv1.StepResult, error) {
	r, earlier, err := ms.prepare(ctx, m, confirmed, e)
	if err != nil {
		return nil, err
	}
	result := step.Done(false, "it has no updates")
	if earlier.Task == packages.Install && earlier.State == packages.Succeeded {
		result = step.Done(true, "installed %s", updates(earlier.Total))
	}
	if before := r.Packages; r.Pending() {
		ms.cache.forget(m.key, time.Now())
		err := m.runJob(ctx, packages.Install, before, e)
		ms.cache.forget(m.key, time.Now()) // an Inspect may have read it meanwhile
		if err != nil {
			return nil, err
		}
		if r, err = ms.read(ctx, m, false); err != nil {
			return nil, err
		}
		if r.Packages.GetUnfinished() {
			return nil, fmt.Errorf("some packages are still not set up; to see them, run on %s: dpkg --audit", m.name)
		}
		if lacking := r.Lacks(before); len(lacking) > 0 {
			return nil, fmt.Errorf("%s reported success, but has not installed %s; see /var/log/hl-update.log on %s", before.GetManager(), human.Abbreviate(lacking, 3), m.name)
		}
		result = step.Done(true, "%s", installed(before))
	}
	after := r.Packages
	if after.GetUpdates() > 0 {
		result.Text += "; still pending: " + updates(int(after.GetUpdates()))
	}
	if result.Learned.RebootNeeded = after.GetRebootNeeded(); after.GetRebootNeeded() != "" {
		result.Text += "; it needs a reboot: " + after.GetRebootNeeded()
	}
	return result, nil
}

// installOnHost also checks the DKMS modules. Without headers for a new kernel, DKMS skips them and reports success.
func (ms *Machines) installOnHost(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (*agentv1.StepResult, error) {
	result, failure := ms.install(ctx, m, confirmed, e)
	if errdefs.KindOf(failure) != "" || (failure != nil && ctx.Err() != nil) {
		return nil, failure // nothing has changed, or the job may still run
	}
	h, err := ms.readHost(ctx)
	switch advice := h.ModuleAdvice(); {
	case advice != "" && failure != nil:
		return nil, fmt.Errorf("%s; also, %w", advice, failure)
	case advice != "":
		return nil, wayout.Errorf("its updates are installed, but %s; %v", advice, wayout.Update.To("then", m.name))
	case failure != nil:
		return nil, failure
	case err != nil:
		return nil, err
	}
	return result, nil
}

// installed describes an installation by the reading before it.
func installed(before *homelabv1.Packages) string {
	text := "installed " + updates(int(before.GetUpdates()))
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

func updates(n int) string {
	if n == 1 {
		return "1 update"
	}
	return fmt.Sprintf("%d updates", n)
}
