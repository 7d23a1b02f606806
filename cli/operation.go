package cli

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// operationText is the help of an operation's command.
type operationText struct {
	use, short, long, example string
}

// operationExits is the end of the help of every operation.
const operationExits = `

The command shows the plan and asks for confirmation, unless you add --yes. It uses the
Spec that was applied last, and changes nothing else.

Exit codes: 0 done or nothing to do, 1 failed or nothing was done, 3 partial.`

// confirmedByName lists the operations for which --yes may not be enough.
var confirmedByName = []controllerv1.OperationKind{
	controllerv1.OperationKind_OPERATION_KIND_DELETE, controllerv1.OperationKind_OPERATION_KIND_RECREATE, controllerv1.OperationKind_OPERATION_KIND_DESTROY,
}

// needEmptyNode lists the operations that are refused when pods stay on the guest's Node.
var needEmptyNode = []controllerv1.OperationKind{
	controllerv1.OperationKind_OPERATION_KIND_DELETE, controllerv1.OperationKind_OPERATION_KIND_RECREATE, controllerv1.OperationKind_OPERATION_KIND_UNDO,
	controllerv1.OperationKind_OPERATION_KIND_REMOVE, controllerv1.OperationKind_OPERATION_KIND_REJOIN,
}

// operationCommand returns the command of an operation. Its arguments are the names of guests.
func operationCommand(env *command.Env, kind controllerv1.OperationKind, text operationText, args cobra.PositionalArgs) *cobra.Command {
	var o applyOptions
	var outdated, all bool
	var file string
	op := &controllerv1.Operation{Kind: kind}
	cmd := &cobra.Command{
		Use: text.use, Short: text.short, Long: text.long + operationExits, Example: text.example, Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			if outdated {
				op.Kind = controllerv1.OperationKind_OPERATION_KIND_RECREATE_OUTDATED
			}
			if all {
				op.Kind = controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL
			}
			if len(args) == 1 {
				op.Guest = args[0]
			} else {
				op.Guests = args
			}

			o = o.withConfirm()
			q := operationRequest(op, o)
			q.goal = outdated
			if err := q.useSpecFile(cmd.Context(), env.Terminal, file); err != nil {
				return err
			}

			err := executeRequest(cmd.Context(), env, q, o)
			if op.GetKind() == controllerv1.OperationKind_OPERATION_KIND_DESTROY && env.Format == "table" && err == nil && !o.dryRun && !op.GetDataDisks() {
				showDestroyedSpecs(cmd.Context(), env)
			}
			if kind == controllerv1.OperationKind_OPERATION_KIND_DELETE && env.Format == "table" && exit.Code(err) != exit.Failed {
				_ = showRestOfPool(cmd.Context(), env, op.GetGuest()) // the deletion does not depend on this advice
			}
			return err
		},
	}

	addApplyFlags(cmd, &o)
	if slices.Contains(confirmedByName, kind) {
		cmd.Flags().StringVar(&o.confirm, "confirm", "", "the same as --destroy NAME")
	}
	if slices.Contains(needEmptyNode, kind) {
		addIgnoreBudgetsFlag(cmd, &o.ignoreBudgets)
	}

	switch kind {
	case controllerv1.OperationKind_OPERATION_KIND_RECREATE:
		cmd.Flags().BoolVar(&outdated, "outdated", false, "recreate the guests whose pending changes need a new system disk")
		cmd.Flags().StringSliceVar(&op.Despite, "despite", nil, "recreate `GUEST` although homelab cannot mount one of its data disks again")
		cmd.Args = func(cmd *cobra.Command, names []string) error {
			if outdated && len(names) == 0 {
				return nil // all guests
			}
			return args(cmd, names)
		}
	case controllerv1.OperationKind_OPERATION_KIND_START, controllerv1.OperationKind_OPERATION_KIND_STOP:
		cmd.Flags().BoolVar(&op.All, "all", false, "all guests of the Spec, in order")
		cmd.Args = func(cmd *cobra.Command, names []string) error {
			switch {
			case !op.GetAll():
				return args(cmd, names)
			case len(names) > 0:
				return errors.New("name guests, or add --all, but not both")
			}
			return nil
		}
	case controllerv1.OperationKind_OPERATION_KIND_RESTART:
		cmd.Flags().BoolVar(&op.Force, "force", false, "power the VM off without a shutdown; for a hung guest")
	case controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT:
		cmd.Flags().StringVar(&op.Snapshot, "name", "", "the snapshot's name; named snapshots are kept until you delete them")
	case controllerv1.OperationKind_OPERATION_KIND_ADOPT:
		cmd.Flags().StringVar(&op.Host, "host", "", "the host of the VM (default from the Spec)")
		cmd.Flags().Int32Var(&op.Vmid, "vmid", 0, "the VMID of the VM (default from the Spec)")
		cmd.Flags().StringVarP(&file, "file", "f", "", "the Spec with the guest (default the one that was applied last)")
		_ = cmd.MarkFlagFilename("file", "yaml", "yml")
	case controllerv1.OperationKind_OPERATION_KIND_DESTROY:
		o.consequence = "destroy all guests of the Spec"
		o.nameFlag = "--confirm"
		cmd.Flags().BoolVar(&op.DataDisks, "data-disks", false, "also delete data disks, even of guests no longer in the Spec")
		cmd.Flags().BoolVar(&all, "all", false, "also delete all disks, templates, images and snippets; etcd snapshots are retained")
	}
	return cmd
}

// guestOperations returns the commands that change a guest's VM.
func guestOperations(env *command.Env) []*cobra.Command {
	one := func(kind controllerv1.OperationKind, text operationText) *cobra.Command {
		return operationCommand(env, kind, text, cobra.ExactArgs(1))
	}
	some := func(kind controllerv1.OperationKind, text operationText) *cobra.Command {
		return operationCommand(env, kind, text, cobra.MinimumNArgs(1))
	}

	return []*cobra.Command{
		one(controllerv1.OperationKind_OPERATION_KIND_RECREATE, operationText{
			"recreate GUEST|--outdated", "Replace a guest with a new VM, with the same VMID and addresses",
			`The new VM has the same VMID, MAC, UUID, addresses, devices and data disks. Its system
disk is new, from the same image if a host still has it. A node leaves the cluster and
joins again. If the storage has enough space, the old system disk is retained for a
week, or as set by the Spec's key "keep". To restore it: hlctl guests undo GUEST

You must type the guest's name, or add --destroy GUEST, if its onUnhealthy is "report",
if pods store data on the system disk, or if the VM has something else to lose, such as
snapshots. If the drain cannot evict all pods, you also need --ignore-budgets GUEST.

A cluster's only server must always be confirmed by name. It is restored from a new etcd
snapshot. Kubernetes is down meanwhile; pods on other nodes keep running.

--outdated selects the guests with an old image or a pending change, such as cloudInit
or user. Each gets the current image, and must stay healthy for timeouts.soak before the
next begins. The plan names the guests that need --destroy GUEST. After a failure, run
the same command again. To download newer images first: hlctl images fetch --newest`,
			`  hlctl guests recreate k3s-2
  hlctl guests recreate k3s-2 --yes --destroy k3s-2
  hlctl guests recreate --outdated
  hlctl guests recreate k3s-2 --outdated      # try the new image on one guest first`,
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_DELETE, operationText{
			"delete GUEST", "Remove a guest from the cluster and delete its VM",
			`delete removes a guest from the cluster and deletes its VM. Use it for guests that are
no longer in the Spec; hlctl apply --prune deletes all of those. The system disk is
retained for a week (keep: in the Spec). To restore it: hlctl guests undo GUEST

Data disks are retained in the placeholder VM hl-holder-GUEST on the same host, which
hlctl orphans lists. If the guest is still in the Spec, the next apply creates it again
with these disks.

You must type the name of the guest, or add --destroy GUEST.`,
			"  hlctl guests delete k3s-5\n  hlctl guests delete k3s-5 --yes --destroy k3s-5",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_UNDO, operationText{
			"undo GUEST", "Restore the previous system disk of a guest",
			`undo restores the system disk that a guest had before it was recreated or deleted. The
current system disk is retained instead, so a second undo switches back. Data disks do
not change.

Old disks are retained for a week, or as set by keep: in the Spec. hlctl orphans lists
them. For a deleted guest, first add it to the Spec again and run hlctl apply.

A node leaves the cluster first, and joins again with its old disk. On a server, the old
etcd data is removed first; pod volumes are preserved. For a cluster's only server, undo
works only until the cluster is restored on the new VM. After that, the plan shows how
to read the files on the old disk.`,
			"  hlctl guests undo web",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_ADOPT, operationText{
			"adopt GUEST", "Manage an existing VM",
			`adopt makes an existing VM the guest GUEST of the Spec. It writes an ownership marker
into the VM's notes and an SSH key into the guest, and changes nothing else. It shows
where the VM differs from the Spec. A node of the cluster is refused unless its entry
has the right k3s.role and k3s.name.

hlctl import VMID writes the entry for the Spec. Later, apply changes an adopted VM only
where its own entry differs, not where defaults differ. Unless that entry sets
onUnhealthy, an unhealthy node is only started or reset, and another VM only reported.

If the VM's notes are replaced in Proxmox, the marker is lost. Run adopt again; the VM
keeps its policy. adopt also restores access to a VM that was restored from a backup
older than the guest's last recreation.`,
			"  hlctl guests adopt media\n  hlctl guests adopt media -f homelab.yaml\n  hlctl guests adopt media --host pve2 --vmid 117",
		}),
		some(controllerv1.OperationKind_OPERATION_KIND_START, operationText{
			"start GUEST...|--all", "Start guests and wait until they are ready",
			`start starts one or more guests together. It waits until each guest has booted, and
until each node is Ready.

Kubernetes works only when more than half of the servers are running, so start enough of
them with one command. --all starts all guests that the Spec sets to running, in their
start order, and servers first.`, "  hlctl guests start k3s-2\n  hlctl guests start k3s-1 k3s-2 k3s-3\n  hlctl guests start --all",
		}),
		some(controllerv1.OperationKind_OPERATION_KIND_STOP, operationText{
			"stop GUEST...|--all", "Stop guests",
			`stop shuts down one or more guests. It does not drain their nodes first. The plan warns
if too few servers would be left. The next apply starts a guest again, unless the Spec
sets state: stopped.

--all stops all guests of the Spec. It takes an etcd snapshot, and then stops the guests
in reverse start order, and servers last.`,
			"  hlctl guests stop k3s-2\n  hlctl guests stop media backup\n  hlctl guests stop --all",
		}),
		some(controllerv1.OperationKind_OPERATION_KIND_RESTART, operationText{
			"restart GUEST...", "Stop and start guests, one at a time",
			`restart shuts a guest down and starts it again. A node that is Ready is drained first.
restart waits until the guest has booted, and until its node, if any, is Ready.

Each guest must stay healthy and pass its verify commands before the next guest stops.
Guests that are already down restart together.`,
			"  hlctl guests restart k3s-2 --yes\n  hlctl guests restart k3s-1 k3s-2 k3s-3",
		}),
	}
}

// k3sOperations returns the commands that change the cluster's nodes and its snapshots.
func k3sOperations(env *command.Env) []*cobra.Command {
	one := func(kind controllerv1.OperationKind, text operationText) *cobra.Command {
		return operationCommand(env, kind, text, cobra.ExactArgs(1))
	}

	snapshot := operationCommand(env, controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, operationText{
		"snapshot", "Take an etcd snapshot, which is stored on two hosts",
		`snapshot takes an etcd snapshot from a healthy server. The snapshot is stored on that
server's host and on a second host, with the server token that a restore needs. Only
root can read it.

The controller takes a snapshot of a new cluster immediately, and then every 12 hours
(k3s.snapshots in the Spec). It deletes old snapshots of the same cluster, except named
snapshots. To restore a snapshot: hlctl k3s restore`,
		"  hlctl k3s snapshot\n  hlctl k3s snapshot --name before-upgrade\n  hlctl k3s snapshot ls",
	}, cobra.NoArgs)
	snapshot.AddCommand(snapshotListCommand(env), snapshotRemoveCommand(env))

	return []*cobra.Command{
		one(controllerv1.OperationKind_OPERATION_KIND_JOIN, operationText{
			"join GUEST", "Join a guest to the cluster",
			`join installs k3s in a guest and joins it to the cluster. It waits until the node is
Ready and, for a server, is a voting etcd member. Leftovers of an older k3s in the guest
are removed first. If the join fails, its changes to the cluster are rolled back.`,
			"  hlctl k3s join k3s-3",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_REMOVE, operationText{
			"remove GUEST", "Remove a guest from the cluster, but keep its VM",
			`remove drains a node, stops k3s, then deletes the etcd member, the Node object and the
node password. k3s and its data are removed from the guest. The VM is not deleted.

remove is refused if etcd would lose its quorum. It works even if the VM or its host no
longer exists.`,
			"  hlctl k3s remove k3s-3",
		}),
		one(controllerv1.OperationKind_OPERATION_KIND_REJOIN, operationText{
			"rejoin GUEST", "Remove a guest from the cluster and join it again",
			`rejoin removes a guest from the cluster, and the cluster's state from the guest. Then it
joins the guest again. The guest keeps its k3s settings and your own files. To replace
the VM too: hlctl guests recreate GUEST

If the servers have split into two clusters, rejoin abandons the cluster of GUEST. All
its servers move their data aside, and join the other cluster.`,
			"  hlctl k3s rejoin k3s-3 --yes",
		}),
		operationCommand(env, controllerv1.OperationKind_OPERATION_KIND_DEFRAG, operationText{
			"defrag", "Compact and defragment etcd, so that a full database accepts writes",
			`defrag frees space in etcd, the database of Kubernetes. At its quota (2 GiB by default),
etcd raises the alarm NOSPACE and rejects all writes.

defrag takes a snapshot, and discards old revisions of objects. Then it defragments one
server at a time, and clears the alarm. No object is deleted, and pods keep running. A
server does not respond while it is defragmented. With fewer than three servers, the API
is unavailable for that time.

If the objects themselves nearly fill the quota, defrag shows how to raise the quota.`,
			"  hlctl k3s defrag",
		}, cobra.NoArgs),
		snapshot, k3sRestoreCommand(env),
	}
}
