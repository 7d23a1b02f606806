package cli

import (
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func applyCommand(env *command.Env) *cobra.Command {
	var file string
	var o applyOptions
	var noRestart, prune, newCluster bool
	cmd := &cobra.Command{
		Use: "apply -f homelab.yaml", Short: "Create, change and repair what the Spec describes", Args: cobra.NoArgs,
		Long: `apply shows the plan and asks for confirmation. After Ctrl-C, running steps finish, and
stopped guests start again. Without -f, apply uses homelab.yaml in this folder, or else
the stored Spec.

  a changed guest     restarts if the change requires it, one guest at a time
  an unhealthy guest  is handled according to onUnhealthy, after any grace period.
                      A repair can replace the system disk. If the guest is not a node,
                      or has pod data on that disk, you must confirm it by name
  a lower count       deletes the guests with the highest numbers
  a removed guest     is deleted only with --prune; data disks are retained
  an existing node    is adopted if its entry has its host, VMID and MAC address
  a new Spec name     gets its own cluster; to rename a Spec, write was: OLD

--yes does not confirm deleting a guest, recreating a guest whose onUnhealthy is
"report", or deleting an object of k3s.manifests that holds data. Confirm these by name,
as in --destroy media,namespace/db.

--new-cluster needs the Spec's name and all enabled hosts. It never replaces a cluster
that responds or can recover. Remaining guests join the new cluster with their disks.

-o json needs --yes. It prints one event per line, then the summary.

Exit codes: 0 done or nothing to do, 1 failed, 3 partial. Partial means that only some
of the work succeeded, or that the Kubernetes API does not respond.`,
		Example: `  hlctl apply -f homelab.yaml
  hlctl apply -f homelab.yaml --yes --verbose
  hlctl apply -f homelab.yaml --yes --destroy media
  hlctl apply --yes -o json | tail -1 | jq .summary`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("file") {
				o.defaultFile = file
			}
			q, err := specOrLastRequest(cmd, env, file, o.destroy, noRestart)
			if err != nil {
				return err
			}

			q.ignoreBudgets = o.ignoreBudgets
			q.takeOver = o.takeOver
			o.command = typedCommand(cmd)
			q.setPrune(prune)

			if newCluster {
				op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FORGET_CLUSTER}
				return replaceCluster(cmd.Context(), env, op, q, o)
			}
			return executeRequest(cmd.Context(), env, q, o)
		},
	}

	addSpecFlag(cmd, &file)
	addApplyFlags(cmd, &o)
	addNoRestartFlag(cmd, &noRestart)
	addPruneFlag(cmd, &prune)
	addIgnoreBudgetsFlag(cmd, &o.ignoreBudgets)
	addTakeOverFlag(cmd, &o.takeOver)
	cmd.Flags().BoolVar(&newCluster, "new-cluster", false, "replace a lost cluster with a new, empty cluster")
	cmd.Flags().StringVar(&o.confirm, "confirm", "", "the name of the Spec, to confirm --new-cluster")
	addNewSpecFlag(cmd, &o.newSpec)
	cmd.MarkFlagsMutuallyExclusive("prune", "new-cluster")
	return cmd
}
