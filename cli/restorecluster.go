package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

func k3sRestoreCommand(env *command.Env) *cobra.Command {
	var file string
	var confirmed repeatedFlag
	var despite []string
	var o applyOptions
	cmd := &cobra.Command{
		Use: "restore SNAPSHOT", Short: "Restore the cluster from an etcd snapshot", Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("name one snapshot; to see them: " + env.CommandLine(remediation.Snapshots))
			}
			return nil
		},
		Long: `Changes in Kubernetes after the snapshot are lost, and emptyDir volumes are emptied.
Files in volumes are not changed. restore works even if all servers are lost, but all
enabled hosts must be reachable, and servers outside the Spec must be stopped.

  1. It checks a copy of the snapshot, its tokens, and that all nodes can come back.
  2. If the cluster still responds, it takes a new snapshot.
  3. It removes the cluster's state from the nodes. They keep their settings and files.
  4. As apply --no-restart does, it creates missing guests, starts the first server from
     the snapshot, and joins the others. Other pending changes come last.

To confirm, type the name of the Spec, or add --yes --confirm NAME. If the snapshot is
from the cluster of another Spec, confirm that name too: --confirm OTHER.

The restore continues if hlctl disconnects. Ctrl-C stops it; run the same command again
to continue. Without -f, it uses homelab.yaml in this folder, or else the stored Spec.

Exit codes: 0 done, 1 failed, 3 partial.`,
		Example: "  hlctl k3s snapshot ls\n  hlctl k3s restore before-cleanup\n  hlctl k3s restore before-cleanup -f homelab.yaml --yes --confirm homelab",
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := specOrLastRequest(cmd, env, file, o.destroy, true)
			if err != nil {
				return err
			}

			if len(confirmed) > 0 {
				o.confirm = confirmed[0]
				o.destroy = append(o.destroy, confirmed[1:]...)
			}
			op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_RESTORE, Snapshot: args[0], Despite: despite}
			return replaceCluster(cmd.Context(), env, op, q, o)
		},
	}

	addSpecFlag(cmd, &file)
	addApplyFlags(cmd, &o)
	addNewSpecFlag(cmd, &o.newSpec)
	cmd.Flags().Var(&confirmed, "confirm", "the name of the Spec, to confirm the restore")
	cmd.Flags().StringSliceVar(&despite, "despite", nil, "treat this `SERVER` outside the Spec as stopped")
	cmd.Flags().Lookup("destroy").Usage = "confirm by name that a guest is recreated, or that its lost data disk is replaced"
	return cmd
}
