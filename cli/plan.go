package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
)

func planCommand(env *command.Env) *cobra.Command {
	var file string
	var destroy, ignoreBudgets, takeOver []string
	var noRestart, prune, verbose bool
	cmd := &cobra.Command{
		Use: "plan -f homelab.yaml", Short: "Show what apply would change, and why", Args: cobra.NoArgs,
		Long: `plan checks all hosts and shows what apply would change, guest by guest, and why. It
changes nothing. Routine steps, such as boot and uncordon, are shown with --verbose.

  +  creates
  ~  changes or starts
  !  destroys something, or needs a decision
  -  waits or is skipped: a host is unreachable, a task is running, or the grace period
     for a problem has not passed yet

Guests with the same change share a block. A line that names no guest applies to all.

A recreated guest keeps its VMID, MAC, UUID and data disks, and gets a new system disk.

After renaming a guest, apply plans again, so later steps can differ from the preview.
A new Spec name needs a separate confirmation in apply.

Exit codes: 0 nothing to do, 2 there are steps, 3 there are steps and a refusal, or
something cannot be done now while the rest is healthy, 1 failed.`,
		Example: "  hlctl plan -f homelab.yaml\n  hlctl plan -o json | jq -r '.steps[] | select(.destroys) | .id'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			q, err := specOrLastRequest(cmd, env, file, destroy, noRestart)
			if err != nil {
				return err
			}
			q.ignoreBudgets = ignoreBudgets
			q.takeOver = takeOver
			q.setPrune(prune)
			return runPlan(cmd.Context(), env, q, verbose)
		},
	}

	addSpecFlag(cmd, &file)
	cmd.Flags().StringSliceVar(&destroy, "destroy", nil, "plan as if this guest's destruction were confirmed")
	cmd.Flags().BoolVar(&verbose, "verbose", false, "also show routine steps, assigned values and all warnings")
	addNoRestartFlag(cmd, &noRestart)
	addPruneFlag(cmd, &prune)
	addIgnoreBudgetsFlag(cmd, &ignoreBudgets)
	addTakeOverFlag(cmd, &takeOver)
	return cmd
}

func runPlan(ctx context.Context, env *command.Env, q *request, verbose bool) error {
	q.verbose = verbose
	c, resp, err := requestPlan(ctx, env, q)
	if err != nil {
		return err
	}
	defer c.Close()
	if env.Format == "table" {
		q.warnOnce(env.Terminal, resp.GetPlan())
	}

	p := resp.GetPlan()
	next := remediation.Apply.To("")
	if q.specName != "" {
		next.Args = []string{"-f", q.specName}
	}
	if q.noRestart {
		next.Args = append(next.Args, "--no-restart")
	}
	if q.prune {
		next.Args = append(next.Args, "--prune")
	}
	next.Args = slices.Concat(next.Args, listFlag("--take-over", q.takeOver), listFlag("--ignore-budgets", q.ignoreBudgets), listFlag("--destroy", q.destroy))
	if env.Spec != "" || q.specName == "" {
		next = next.ForSpec(cmp.Or(env.Spec, p.GetSpec()))
	}

	err = env.Print(planJSON(p), func() {
		if words.CheckRename(p.GetSpecChange()) != nil {
			return // apply would refuse this plan, and planExitError says why
		}

		env.Verbose(verbose).ShowPlan(p, next.Line())
		if flags := requiredConfirmFlags(p, q.destroy); len(flags) > 0 {
			env.Println("With --yes, apply also needs:", strings.Join(flags, " "))
		}
	})
	if err != nil {
		return err
	}
	return planExitError(p, resp.GetGuests())
}

// requiredConfirmFlags returns the flags that a plan needs besides --yes. The destruction of the confirmed guests needs none.
func requiredConfirmFlags(p *homelabv1.Plan, confirmed []string) []string {
	names := slices.Concat(p.GetByName(), p.GetNext().GetPreview().GetByName())
	flags := listFlag("--destroy", slices.DeleteFunc(names, func(name string) bool { return slices.Contains(confirmed, name) }))
	if change := p.GetSpecChange(); change.GetReplaces() != "" && change.GetRenames() == "" {
		flags = append(flags, "--new-spec", change.GetName())
	}
	return flags
}

// listFlag returns a flag with its values, or nothing if there are no values.
func listFlag(flag string, values []string) []string {
	if len(values) == 0 {
		return nil
	}
	return []string{flag, strings.Join(values, ",")}
}

// hasWork reports whether a plan or one of its later phases does something.
func hasWork(p *homelabv1.Plan) bool {
	return len(p.GetSteps())+len(p.GetNext().GetPreview().GetSteps()) > 0 || p.GetForgetsCluster() || p.GetDrain() != nil
}

// planExitError returns the exit code of hlctl plan and of --dry-run.
func planExitError(p *homelabv1.Plan, guests []*controllerv1.GuestStatus) error {
	if err := words.CheckRename(p.GetSpecChange()); err != nil {
		return err
	}

	c := outline.CountNotes(p)
	healthy := c.Unchanged > 0
	for _, g := range guests {
		healthy = healthy || g.GetHealth() == controllerv1.Health_HEALTH_HEALTHY
	}
	refuses := c.Refused+outline.CountNotes(p.GetNext().GetPreview()).Refused > 0

	switch {
	case hasWork(p) && refuses:
		return &exit.Error{Code: exit.Partial}
	case hasWork(p):
		return &exit.Error{Code: exit.Steps}
	case c.Skipped+c.Refused+c.Waiting == 0:
		return nil
	case healthy:
		return &exit.Error{Code: exit.Partial}
	}
	return &exit.Error{Code: exit.Failed}
}
