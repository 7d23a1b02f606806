package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/show"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// applyOptions are what apply and every operation can be told.
type applyOptions struct {
	yes           bool
	verbose       bool
	destroy       []string
	ignoreBudgets []string // guests that go although pods stay on their Nodes
	newSpec       string   // confirmed by its name: the fleet follows it instead of one with another name
	found         string   // the Spec's file in this folder, where -f names none
	loses         string   // what the name of the Spec confirms
	confirm       string   // the name of the Spec, which confirms that its cluster is given up
	flag          string   // that confirms by name; empty is --destroy
	next          string   // what follows the plan, shown after its sum
	// restores: the first part of a restore was confirmed, and with it that the members join again.
	restores bool
	snapshot string // that the run restores
}

// withConfirm adds the name of --confirm to those of --destroy: the controller has one list of confirmed names.
func (o applyOptions) withConfirm() applyOptions {
	if o.confirm != "" {
		o.destroy = append(slices.Clone(o.destroy), o.confirm)
	}
	return o
}

// runFlags adds to a command what every run can be told.
func runFlags(cmd *cobra.Command, o *applyOptions) {
	f := cmd.Flags()
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask; some destructions also need --destroy")
	f.BoolVar(&o.verbose, "verbose", false, "show each command that runs on the hosts, line by line")
}

// applyFlags adds them, and what can be told where guests may be destroyed.
func applyFlags(cmd *cobra.Command, o *applyOptions) {
	runFlags(cmd, o)
	cmd.Flags().StringSliceVar(&o.destroy, "destroy", nil, "confirm by name what is destroyed: a guest, an object, or the whole Spec")
}

// budgetsFlag adds the way past a refused drain to a command that can take a member's disk or its place in the cluster.
func budgetsFlag(cmd *cobra.Command, guests *[]string) {
	cmd.Flags().StringSliceVar(guests, "ignore-budgets", nil, "go on with this guest although pods stay on its Node")
}

func (a *app) applyCommand() *cobra.Command {
	var file string
	var o applyOptions
	var noRestart, newCluster bool
	cmd := &cobra.Command{
		Use: "apply -f homelab.yaml", Short: "Create, change and repair what the Spec describes", Args: cobra.NoArgs,
		Long: `apply shows the plan, asks, and carries it out: it creates VMs, boots them and joins
them to the k3s cluster. If nothing differs, it changes nothing. Ctrl-C lets running
steps finish and starts nothing new. To continue, run the same command again.

What happens to an unhealthy guest depends on its policy (onUnhealthy): it is recreated
with the same VMID, MAC and uuid, restarted, or only reported. A guest that is not in
the cluster, or on which pods store data, keeps its disk unless you say otherwise. Some
problems must last for a while first. apply waits for that, and says so.

Changed settings are applied at once if the running VM allows it. Otherwise the guest
restarts, one guest after another. --no-restart leaves those changes for later.

A Node is drained first. If pods stay, for example because of a PodDisruptionBudget, a
restart goes on after timeouts.drain. A recreation is refused then, since the guest may
have the last copy of some data, unless you add --ignore-budgets NAME.

After a power cut, one apply starts everything, the cluster's servers first.

--yes confirms the plan, but not the destruction of guests whose policy is report. Add
--destroy NAME for each of them. The same holds for an object with data that leaves
k3s.manifests: --destroy namespace/db. On a terminal without --yes, apply asks for the
names.

homelab manages one Spec: the one that was applied last. If yours has another name,
apply asks for that name, or needs --new-spec NAME with --yes. It gets its own cluster.
The guests of the old Spec keep running, but are no longer managed. Without -f, apply
says which file it found, and asks before it switches to it.

If too many servers of the cluster are lost, --new-cluster gives it up and starts a new,
empty one. All enabled hosts must answer. A cluster that answers or can come back is
kept. You must type the name of the Spec, or give it with --confirm NAME. The remaining
guests join the new cluster and keep their disks.

On a terminal, one line for each guest and image shows the progress. Elsewhere, and with
--verbose, each step is a line of its own. -o json prints one event per line, then the
summary. It cannot ask, so it needs --yes.

Exit codes: 0 done or nothing to do, 1 failed, 3 partial: something was skipped, refused
or failed, and something else was done or is healthy, or the k3s API is silent.`,
		Example: `  hlctl apply -f homelab.yaml
  hlctl apply -f homelab.yaml --yes --verbose
  hlctl apply -f homelab.yaml --yes --destroy media
  hlctl apply -f homelab.yaml --yes -o json | tail -1 | jq .summary`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("file") {
				o.found = file
			}
			q, err := askedBySpec(file, o.destroy, noRestart)
			if err != nil {
				return err
			}
			q.ignoreBudgets = o.ignoreBudgets
			if newCluster {
				op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FORGET_CLUSTER}
				if _, err := a.giveUpCluster(cmd.Context(), *q, op, o); err != nil {
					return err
				}
			}
			return a.carry(cmd.Context(), q, o)
		},
	}
	specFlag(cmd, &file)
	applyFlags(cmd, &o)
	noRestartFlag(cmd, &noRestart)
	budgetsFlag(cmd, &o.ignoreBudgets)
	cmd.Flags().BoolVar(&newCluster, "new-cluster", false, "give up a cluster that is lost, and start a new, empty one")
	cmd.Flags().StringVar(&o.confirm, "confirm", "", "the name of the Spec, to confirm --new-cluster")
	cmd.Flags().StringVar(&o.newSpec, "new-spec", "", "confirm the name of a new Spec, which replaces the present one")
	return cmd
}

// giveUpCluster carries out an operation that gives up the cluster of a Spec, before another one is started.
// confirmed is false when there was nothing to give up.
func (a *app) giveUpCluster(ctx context.Context, q asked, op *controllerv1.Operation, o applyOptions) (confirmed bool, err error) {
	q.operation = op
	q.again = "the same command without --yes"
	o.loses = "give up the old cluster"
	o.flag = "--confirm"
	o = o.withConfirm()
	first, next := "end the old cluster", "start a new, empty cluster"
	if op.GetSnapshot() != "" {
		o.loses = "go back to snapshot " + op.GetSnapshot()
		first, next = "stop the cluster, and remove k3s from its members", "install k3s again, with the data of snapshot "+op.GetSnapshot()
	}
	c, resp, err := a.askPlan(ctx, &q)
	if err != nil {
		return false, err
	}
	c.Close()
	if resp.GetPlan().GetForgetsCluster() {
		part := func(text string) {
			if a.Format == "table" {
				fmt.Fprintln(a.Out, text)
			}
		}
		if names := resp.GetPlan().GetByName(); o.confirm != "" && !slices.Contains(names, o.confirm) {
			return false, fmt.Errorf("nothing was done: the Spec is named %s, not %s; use --confirm %[1]s", show.Enumerate(names), o.confirm)
		}
		part("Part 1 of 2: " + first + ".\n")
		o.next = "Part 2 will " + next + "."
		if err := a.carry(ctx, &q, o); err != nil {
			return false, err
		}
		part("\nPart 2 of 2: " + next + ".\n")
		return true, nil
	}
	for _, n := range resp.GetPlan().GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_REFUSED, homelabv1.NoteKind_NOTE_KIND_SKIPPED:
			return false, errors.New("nothing was done: " + strings.ReplaceAll(n.GetText(), "\n", "\n  "))
		case homelabv1.NoteKind_NOTE_KIND_INFO:
			fmt.Fprintln(a.ErrOut, n.GetText())
		default:
		}
	}
	return false, nil
}

// carryOut runs the plan and shows it. It returns another plan when the world
// changed and nothing was done.
func (a *app) carryOut(ctx context.Context, c *client.Controller, q *asked, p *homelabv1.Plan, o applyOptions, start time.Time) (*homelabv1.Plan, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // a run that is left begins nothing new
	stream, err := c.Apply(ctx, q.applyRequest(p, o))
	if err != nil {
		return nil, err
	}
	story := show.NewStory(p)
	story.Named, story.Snapshot = q.operation != nil, o.snapshot
	view := a.NewShow(story, o.verbose)
	defer func() { view.Close() }()
	for {
		resp, err := stream.Recv()
		if err != nil {
			view.Close()
			return nil, brokenOff(ctx, err, story)
		}
		switch part := resp.GetPart().(type) {
		case *controllerv1.ApplyResponse_Event:
			view.Event(part.Event, story.Event(part.Event, a.Now()))
		case *controllerv1.ApplyResponse_Plan:
			if part.Plan.GetDigest() == p.GetDigest() {
				story.Replan(part.Plan)
				break
			}
			view.Close()
			// A controller does not begin such a plan; should one, it is left at once.
			if more := show.DestroysMore(p, part.Plan); more != "" {
				return nil, fmt.Errorf("%w\n  no new step starts; running steps finish on their hosts: hlctl runs show", q.tooMuch(more))
			}
			fmt.Fprintln(a.ErrOut, "Something changed since the plan was made. Continuing with the new plan.")
			if a.Format == "table" && len(part.Plan.GetSteps()) > 0 {
				a.ShowPlan(part.Plan, "")
			}
			p, story = part.Plan, show.NewStory(part.Plan)
			story.Named, story.Snapshot = q.operation != nil, o.snapshot
			view = a.NewShow(story, o.verbose)
		case *controllerv1.ApplyResponse_ChangedPlan:
			return part.ChangedPlan, nil
		case *controllerv1.ApplyResponse_Summary:
			view.Close()
			view.Summary(part.Summary, a.Now().Sub(start))
			err := show.ApplyExit(part.Summary)
			if advice := show.KubectlAdvice(p); err == nil && a.Format == "table" && advice != "" {
				fmt.Fprintln(a.Out, advice)
			}
			return nil, err
		}
	}
}

// brokenOff is the error of a run whose end was not seen.
func brokenOff(ctx context.Context, err error, s *show.Story) error {
	const next = "  to continue, run the same command again"
	left := "no step was running"
	if at := s.AtWork(); len(at) > 0 {
		left = "these steps finish on their hosts: " + strings.Join(at, ", ")
	}
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: no new step starts; %s\n%s", left, next)
	case errors.Is(err, io.EOF):
		return fmt.Errorf("the controller did not report how the run ended; to see what was done: hlctl runs show\n%s", next)
	case !s.Begun():
		return err
	}
	return fmt.Errorf("%w\n  no new step starts; %s\n%s", err, left, next)
}
