package osupdate

import (
	"context"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/text/human"
)

// removeKernels removes those of the plan's kernels that the machine does not need now, and no other package.
func (u *Updater) removeKernels(ctx context.Context, m *machine, confirmed *homelabv1.Packages, e step.Emit) (*agentv1.StepResult, error) {
	if _, err := m.awaitJob(ctx, e); err != nil {
		return nil, err
	}
	found, err := m.readUnneeded(ctx, confirmed.GetUnneededKernels(), nil)
	if err != nil {
		return nil, err
	}
	if len(found.Kernels) == 0 {
		return step.Done(false, "the installed kernels are still needed"), nil
	}

	simulated, err := m.readUnneeded(ctx, found.Kernels, found.Packages)
	switch {
	case err != nil:
		return nil, err
	case simulated.Refusal != "":
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s", simulated.Refusal)
	case len(simulated.Kernels) != len(found.Kernels):
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the installed kernels have changed since they were checked")
	}

	failure := m.runJob(ctx, packages.Remove, &homelabv1.Packages{Manager: "apt", Removals: found.Packages}, e)
	_, _ = u.readPackages(ctx, m, false) // only for observations
	if failure != nil {
		return nil, failure
	}
	return step.Done(true, "removed kernel %s", human.Enumerate(found.Kernels)), nil
}

func (m *machine) readUnneeded(ctx context.Context, kernels, simulate []string) (packages.Unneeded, error) {
	out, err := m.run(ctx, scriptTimeout, packages.UnneededScript(simulate...))
	if err != nil {
		return packages.Unneeded{}, err
	}
	return packages.ParseUnneeded(out, kernels)
}
