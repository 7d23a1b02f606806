package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/show"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// asked is what a person wants carried out: a Spec, or one thing by its name. Both
// go the same way: plan, show, confirm, carry out, tell.
type asked struct {
	warnings      []spec.Fault // of the Spec; shown once, before a plan that creates a VM or changes manifests
	spec          []byte
	specName      string
	operation     *controllerv1.Operation // nil: the Spec is to be made so
	destroy       []string                // confirmed by name on the command line
	ignoreBudgets []string                // guests that go although pods stay on their Nodes
	noRestart     bool                    // changes that need a restart are left for later
	again         string                  // how its plan can be looked at
	continued     bool                    // an interrupted run or a renaming came first, and this is the rest
}

func askedBySpec(file string, destroy []string, noRestart bool) (*asked, error) {
	f, err := specForController(file)
	if err != nil {
		return nil, err
	}
	q := &asked{spec: f.text, warnings: f.spec.Warnings, specName: f.name, destroy: destroy, noRestart: noRestart, again: "hlctl plan -f " + file}
	if noRestart {
		q.again += " --no-restart"
	}
	return q, nil
}

func noRestartFlag(cmd *cobra.Command, noRestart *bool) {
	cmd.Flags().BoolVar(noRestart, "no-restart", false, "leave changes that restart a guest for later")
}

func (q *asked) applyRequest(p *homelabv1.Plan, o applyOptions) *controllerv1.ApplyRequest {
	return &controllerv1.ApplyRequest{
		Spec: q.spec, SpecName: q.specName, Operation: q.operation, Digest: p.GetDigest(), Yes: o.yes, Destroy: o.destroy, NoRestart: q.noRestart,
		NewSpec: o.newSpec, IgnoreBudgets: q.ignoreBudgets,
	}
}

// askPlan asks a controller for the plan. The controller is to be closed, unless
// there is an error.
func (a *app) askPlan(ctx context.Context, q *asked) (*client.Controller, *controllerv1.PlanResponse, error) {
	c, err := a.Connect(ctx)
	if err != nil {
		return nil, nil, err
	}
	resp, err := client.Ask(ctx, c.Plan, &controllerv1.PlanRequest{
		Spec: q.spec, SpecName: q.specName, Operation: q.operation, Destroy: q.destroy, NoRestart: q.noRestart, IgnoreBudgets: q.ignoreBudgets,
	})
	if err != nil {
		c.Close()
		if len(q.operation.GetGuests()) > 0 && errors.Is(err, errdefs.ErrInvalid) {
			err = fmt.Errorf("%w\n  the controller may be older than hlctl and accept only one guest at a time; see: hlctl version", err)
		}
		return nil, nil, err
	}
	if a.Format == "table" && q.operation == nil && (show.Creates(resp.GetPlan()) || show.ChangesManifests(resp.GetPlan())) {
		a.warn(q.warnings)
		q.warnings = nil
	}
	return c, resp, nil
}

// hasSteps says whether a new plan may have steps. An error is left to the call that shows the plan.
func (a *app) hasSteps(ctx context.Context, q *asked) bool {
	c, resp, err := a.askPlan(ctx, q)
	if err != nil {
		return true
	}
	c.Close()
	return len(resp.GetPlan().GetSteps()) > 0
}

// tooMuch is the error of a plan that destroys more than was confirmed.
func (q *asked) tooMuch(guests string) error {
	return fmt.Errorf("the plan now destroys more than you confirmed (of %s); to see it: %s", guests, q.again)
}

// carry is the whole way of what is asked.
func (a *app) carry(ctx context.Context, q *asked, o applyOptions) error {
	start := a.Now()
	c, resp, err := a.askPlan(ctx, q)
	if err != nil {
		return err
	}
	defer c.Close()
	plan := resp.GetPlan()
	o.yes = o.yes || o.restores && onlyJoins(plan)
	// --yes plans again once, and once more when what was waited for has come.
	left, waited := 1, false
	for ; ; left-- {
		confirmed := o
		if confirmed.destroy, err = a.confirm(ctx, plan, o); err != nil {
			return err
		}
		if confirmed.newSpec, err = a.confirmSpec(ctx, plan, o); err != nil {
			return err
		}
		changed, err := a.carryOut(ctx, c, q, plan, confirmed, start)
		if err == nil && changed == nil && !q.continued && (show.Continues(plan) || show.Renames(plan) && a.hasSteps(ctx, q)) {
			q.continued = true
			return a.carry(ctx, q, o)
		}
		if err != nil || changed == nil {
			return err
		}
		if len(show.Awaited(plan)) > 0 {
			if !waited {
				left, waited = left+1, true
			}
			fmt.Fprintln(a.ErrOut, "Nothing was done yet. This is the plan after the wait.")
		} else {
			fmt.Fprintln(a.ErrOut, "Something changed since the plan was made. Nothing was done.")
		}
		// --yes stands for what was shown, not for whatever comes.
		more := show.DestroysMore(plan, changed)
		switch {
		case o.yes && more != "":
			return q.tooMuch(more)
		case o.yes && left == 0:
			return errors.New("the plan kept changing, so nothing was done; see hlctl status, then run the same command again")
		}
		plan = changed
	}
}

// confirm shows a plan with steps and asks; a plan that changes nothing needs neither. It
// gives the guests whose destruction is confirmed by name: those of the command
// line, and those that the person typed.
func (a *app) confirm(ctx context.Context, p *homelabv1.Plan, o applyOptions) ([]string, error) {
	if len(p.GetSteps()) == 0 && !p.GetForgetsCluster() && p.GetDrain() == nil {
		return o.destroy, nil
	}
	if a.Format == "table" {
		a.ShowPlan(p, o.next)
	}
	var open []string
	flags := ""
	for _, guest := range p.GetByName() {
		if !slices.Contains(o.destroy, guest) {
			open = append(open, guest)
			flags += " " + cmp.Or(o.flag, "--destroy") + " " + guest
		}
	}
	switch {
	case o.yes && len(open) > 0 && o.loses != "":
		return nil, fmt.Errorf("nothing was done: --yes is not enough to %s; to confirm by name, add%s", o.loses, flags)
	case o.yes && len(open) > 0:
		return nil, fmt.Errorf("nothing was done: --yes does not confirm that %s %s destroyed; add%s", show.Enumerate(open), show.IsAre(len(open)), flags)
	case o.yes:
		return o.destroy, nil
	case a.Format != "table":
		return nil, fmt.Errorf("nothing was done: -o %s cannot ask; confirm with --yes%s", a.Format, flags)
	case !a.InIsTerm:
		return nil, fmt.Errorf("nothing was done: there is no terminal to ask on; confirm with --yes%s", flags)
	}
	if len(open) == 0 {
		answer, err := a.question(ctx, "Do it? [y/N] ")
		if err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes") {
			err = errors.New("nothing was done: it was not confirmed")
		}
		return o.destroy, err
	}
	for _, guest := range open {
		answer, err := a.question(ctx, "Do it? Type "+guest+" to "+cmp.Or(o.loses, "destroy it")+": ")
		if err != nil {
			return nil, err
		}
		if answer != guest {
			return nil, fmt.Errorf("nothing was done: %q is not %s", answer, guest)
		}
	}
	return append(slices.Clone(o.destroy), open...), nil
}

// confirmSpec asks whether the fleet is to follow this Spec: one with another name, one that lacks
// running guests, or one that was only found and whose plan has no steps to ask about. It gives the
// name that is confirmed. --yes is enough for all but another name.
func (a *app) confirmSpec(ctx context.Context, p *homelabv1.Plan, o applyOptions) (string, error) {
	change, asks := p.GetSpecChange(), a.Format == "table" && a.InIsTerm && !o.yes
	text, renamed := show.SpecChange(change), change.GetReplaces() != ""
	switch {
	case change == nil || o.newSpec == change.GetName():
		return o.newSpec, nil
	case text == "" && (o.found == "" || len(p.GetSteps()) > 0 || !asks):
		return "", nil
	case text == "":
		text = o.found + " is not the Spec that was applied last"
	case renamed && !asks:
		return "", fmt.Errorf("nothing was done: %s\n  to replace the old Spec with this one, add --new-spec %s", text, change.GetName())
	case !asks && !o.yes:
		return "", fmt.Errorf("nothing was done: %s\n  confirm with --yes", text)
	}
	if len(p.GetSteps()) == 0 || a.Format != "table" { // else the plan that was shown says it
		fmt.Fprintln(a.ErrOut, text)
	}
	if o.yes {
		return "", nil
	}
	question, confirmed := "Use this Spec from now on? [y/N] ", []string{"y", "yes"}
	if renamed {
		question, confirmed = "Use this Spec from now on? Type its name: ", []string{change.GetName()}
	}
	answer, err := a.question(ctx, question)
	if err == nil && !slices.ContainsFunc(confirmed, func(c string) bool { return strings.EqualFold(c, answer) }) {
		err = errors.New("nothing was done: it was not confirmed")
	}
	return change.GetName(), err
}

// question asks where a person sees it, also when the plan goes to a file.
func (a *app) question(ctx context.Context, text string) (string, error) {
	fmt.Fprint(a.ErrOut, text)
	answer, err := a.ReadLine(ctx)
	if err != nil {
		fmt.Fprintln(a.ErrOut)
		return "", fmt.Errorf("nothing was done: %w", err)
	}
	return answer, nil
}

// operationText is how a command of an operation teaches.
type operationText struct {
	use, short, long, example string
}

// operationExits is the end of the help of every operation.
const operationExits = `

It shows the plan and asks first, as apply does; --yes does not ask. It uses the Spec
that was applied last, and changes nothing else.

Exit codes: 0 done or nothing to do, 1 failed or nothing was done, 3 partial.`

// confirmedByName are the operations for which --yes may not be enough.
var confirmedByName = []controllerv1.OperationKind{
	controllerv1.OperationKind_OPERATION_KIND_DELETE, controllerv1.OperationKind_OPERATION_KIND_RECREATE, controllerv1.OperationKind_OPERATION_KIND_DESTROY,
}

// needEmptyNode are the operations that are refused when pods stay on the guest's Node.
var needEmptyNode = []controllerv1.OperationKind{
	controllerv1.OperationKind_OPERATION_KIND_DELETE, controllerv1.OperationKind_OPERATION_KIND_RECREATE, controllerv1.OperationKind_OPERATION_KIND_UNDO,
	controllerv1.OperationKind_OPERATION_KIND_REMOVE, controllerv1.OperationKind_OPERATION_KIND_REJOIN,
}

// operationCommand is a command that asks for one thing by the name of a guest, or
// without one.
func (a *app) operationCommand(kind controllerv1.OperationKind, text operationText, args cobra.PositionalArgs) *cobra.Command {
	var o applyOptions
	var outdated bool
	var file string
	op := &controllerv1.Operation{Kind: kind}
	cmd := &cobra.Command{
		Use: text.use, Short: text.short, Long: text.long + operationExits, Example: text.example, Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			if outdated {
				op.Kind = controllerv1.OperationKind_OPERATION_KIND_RECREATE_OUTDATED
			}
			if len(args) == 1 {
				op.Guest = args[0]
			} else {
				op.Guests = args
			}
			o = o.withConfirm()
			q := askedByName(op, o)
			if err := q.of(file); err != nil {
				return err
			}
			return a.carry(cmd.Context(), q, o)
		},
	}
	applyFlags(cmd, &o)
	if slices.Contains(confirmedByName, kind) {
		cmd.Flags().StringVar(&o.confirm, "confirm", "", "the same as --destroy NAME")
	}
	if slices.Contains(needEmptyNode, kind) {
		budgetsFlag(cmd, &o.ignoreBudgets)
	}
	switch kind {
	case controllerv1.OperationKind_OPERATION_KIND_RECREATE:
		cmd.Flags().BoolVar(&outdated, "outdated", false, "recreate the guests that were created from an older image")
		cmd.Args = func(cmd *cobra.Command, names []string) error {
			if outdated && len(names) == 0 {
				return nil // all of them
			}
			return args(cmd, names)
		}
	case controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT:
		cmd.Flags().StringVar(&op.Snapshot, "name", "", "its name; snapshots with a name are kept until you delete them")
	case controllerv1.OperationKind_OPERATION_KIND_ADOPT:
		cmd.Flags().StringVar(&op.Host, "host", "", "the host of the VM (default the guest's in the Spec)")
		cmd.Flags().Int32Var(&op.Vmid, "vmid", 0, "the VMID of the VM (default the guest's in the Spec)")
		cmd.Flags().StringVarP(&file, "file", "f", "", "the Spec with the guest (default the one that was applied last)")
		_ = cmd.MarkFlagFilename("file", "yaml", "yml")
	case controllerv1.OperationKind_OPERATION_KIND_DESTROY:
		o.loses, o.flag = "destroy all guests of the Spec", "--confirm"
		cmd.Flags().BoolVar(&op.DataDisks, "data-disks", false, "delete data disks too, also those of guests that were deleted earlier")
	}
	return cmd
}

func askedByName(op *controllerv1.Operation, o applyOptions) *asked {
	return &asked{operation: op, destroy: o.destroy, ignoreBudgets: o.ignoreBudgets, again: "the same command without --yes"}
}

// of has an operation work with the Spec of a file, and not with the last one that was applied.
func (q *asked) of(file string) error {
	if file == "" {
		return nil
	}
	f, err := specForController(file)
	if err == nil {
		q.spec, q.specName = f.text, f.name
	}
	return err
}

// guestOperations are the operations on a guest's VM.
func (a *app) guestOperations() []*cobra.Command {
	one := func(kind controllerv1.OperationKind, text operationText) *cobra.Command {
		return a.operationCommand(kind, text, cobra.ExactArgs(1))
	}
	some := func(kind controllerv1.OperationKind, text operationText) *cobra.Command {
		return a.operationCommand(kind, text, cobra.MinimumNArgs(1))
	}
	return []*cobra.Command{
		one(controllerv1.OperationKind_OPERATION_KIND_RECREATE, operationText{
			"recreate GUEST|--outdated", "Replace a guest with a new VM, with the same VMID and addresses",
			`recreate replaces a guest with a new VM. It has the same VMID, MAC, uuid, addresses and
devices, and a new system disk from its image. Data disks are kept. A cluster member
leaves the cluster first and joins it again. The old system disk is kept for a week
(keep: in the Spec) if the storage has room. To get it back: hlctl guests undo GUEST

The Node of a member is drained first. If pods stay there, for example because of a
PodDisruptionBudget, nothing is recreated unless you add --ignore-budgets GUEST.

The plan lists what is destroyed. If the policy is report, or if that is more than the
system disk or includes volumes of pods, you must type the name of the guest, or add
--destroy GUEST.

The new disk comes from the same image as the old one, if a host still has it. With
--outdated, it comes from the current image of that name. Without GUEST, all guests with
an older image are recreated, one after another. Each must be healthy for timeouts.soak
before the next one. It stops at the first failure, and the same command continues. A
guest that is not in the cluster, or on which pods store data, keeps its disk unless you
add --destroy GUEST.

hlctl status counts the guests with an older image. To download newer images first:
hlctl images fetch --newest`,
			`  hlctl guests recreate k3s-2
  hlctl guests recreate k3s-2 --yes --destroy k3s-2
  hlctl guests recreate --outdated
  hlctl guests recreate k3s-2 --outdated      # try the new image on one guest first`,
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_DELETE, operationText{
			"delete GUEST", "Remove a guest from the cluster and delete its VM",
			`delete removes a guest from the cluster and deletes its VM. Use it for guests that are
no longer in the Spec: apply never deletes them. Its system disk is kept for a week
(keep: in the Spec). To get it back: hlctl guests undo GUEST

Its data disks are kept in a VM named hl-holder-GUEST on the same host; hlctl orphans
shows it. If the guest is still in the Spec, the next apply creates it again with these
disks.

You must type the name of the guest, or add --destroy GUEST.`,
			"  hlctl guests delete k3s-5\n  hlctl guests delete k3s-5 --yes --destroy k3s-5",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_UNDO, operationText{
			"undo GUEST", "Bring back the system disk that a guest had before",
			`undo brings back the system disk that a guest had before it was recreated or deleted.
Its present system disk is kept in its place, so you can undo that too. Data disks do
not change.

Old disks are kept for a week, or as long as keep: in the Spec says. hlctl status lists
them. For a deleted guest, first put it back into the Spec and run hlctl apply.

A cluster member leaves the cluster first, and joins it again with its old disk. On a
server, the old etcd data are removed before that; the volumes of pods stay. The only
server of a cluster cannot get its old disk back. The plan says how to read its files.`,
			"  hlctl guests undo web",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_ADOPT, operationText{
			"adopt GUEST", "Manage an existing VM",
			`adopt makes an existing VM the guest GUEST of the Spec. It writes a mark into the VM's
notes and an SSH key into the guest, and changes nothing else. It shows where the VM
differs from the Spec.

hlctl import VMID writes the entry for the Spec. Later, apply changes an adopted VM only
where its own entry differs, not where defaults differ. When it is unhealthy, it is only
reported, unless its entry says otherwise (onUnhealthy).

If somebody replaces the VM's notes in Proxmox, the mark is lost. Run adopt again: the
VM keeps its policy.`,
			"  hlctl guests adopt media\n  hlctl guests adopt media -f homelab.yaml\n  hlctl guests adopt media --host pve2 --vmid 117",
		}),
		some(controllerv1.OperationKind_OPERATION_KIND_START, operationText{
			"start GUEST...", "Start guests and wait until they are ready",
			`start starts one or more guests together. It waits until each has booted, and until its
Node is Ready if it belongs to the cluster.

A cluster answers only when more than half of its servers run. Start enough of them with
one command.`, "  hlctl guests start k3s-2\n  hlctl guests start k3s-1 k3s-2 k3s-3",
		}),
		some(controllerv1.OperationKind_OPERATION_KIND_STOP, operationText{
			"stop GUEST...", "Stop guests",
			`stop shuts down one or more guests. The plan warns if too few servers would be left, and
if the next apply starts a guest again because the Spec does not say state: stopped.`,
			"  hlctl guests stop k3s-2\n  hlctl guests stop media backup",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_RESTART, operationText{
			"restart GUEST", "Stop and start a guest",
			`restart shuts a guest down and starts it. It waits until the guest has booted, and until
its Node is Ready if it belongs to the cluster.`,
			"  hlctl guests restart k3s-2 --yes",
		}),
	}
}

// k3sOperations are the operations on the membership in the cluster.
func (a *app) k3sOperations() []*cobra.Command {
	one := func(kind controllerv1.OperationKind, text operationText) *cobra.Command {
		return a.operationCommand(kind, text, cobra.ExactArgs(1))
	}
	snapshot := a.operationCommand(controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, operationText{
		"snapshot", "Take an etcd snapshot, which is stored on two hosts",
		`snapshot takes an etcd snapshot from a healthy server. It is stored with the server
token, which a restore needs, on that server's host and on a second one. Only root can
read it.

The controller takes a snapshot every 12 hours (k3s.snapshots in the Spec) and deletes
old ones, except those with a name. To go back to one: hlctl k3s restore`,
		"  hlctl k3s snapshot\n  hlctl k3s snapshot --name before-upgrade\n  hlctl k3s snapshot ls",
	}, cobra.NoArgs)
	snapshot.AddCommand(a.snapshotListCommand())
	return []*cobra.Command{
		one(controllerv1.OperationKind_OPERATION_KIND_JOIN, operationText{
			"join GUEST", "Join a guest to the cluster",
			`join installs k3s in a guest and joins it to the cluster. It waits until the Node is
Ready and, for a server, until it is an etcd voter. Remains of an older k3s in the guest
are removed first. If the join fails, it removes what it added to the cluster.`,
			"  hlctl k3s join k3s-3",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_REMOVE, operationText{
			"remove GUEST", "Remove a guest from the cluster; its VM stays",
			`remove takes a guest out of the cluster: it drains the Node, stops k3s, then removes the
etcd member, the Node and its password. k3s and its data are removed from the guest. The
VM stays.

It is refused if the cluster would lose its quorum, and the plan shows the numbers. It
also works if the VM or its host no longer exists.`,
			"  hlctl k3s remove k3s-3",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_REJOIN, operationText{
			"rejoin GUEST", "Remove a guest from the cluster and join it again",
			`rejoin removes a guest from the cluster as remove does, and joins it again with a new
k3s. The VM stays. To replace the VM too: hlctl guests recreate GUEST`,
			"  hlctl k3s rejoin k3s-3 --yes",
		}),
		snapshot, a.k3sRestoreCommand(),
	}
}
