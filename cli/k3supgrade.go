package cli

import (
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func k3sUpgradeCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_UPGRADE}
	cmd := &cobra.Command{
		Use: "upgrade [VERSION|CHANNEL]", Short: "Upgrade k3s, one node at a time", Args: cobra.MaximumNArgs(1),
		Long: `upgrade installs VERSION of k3s on all nodes, or the current release of a CHANNEL:
stable, latest, or a minor version such as v1.35. The default is k3s.version of the
Spec, or else stable. A channel never downgrades the cluster.

If the Spec pins no release, the new version is recorded and used for new nodes.
Otherwise, the command says what to change. Raising k3s.version also upgrades on apply.

upgrade takes an etcd snapshot, then drains and upgrades one node at a time, servers
first. Each node must become Ready and stay healthy. Otherwise the upgrade stops, and
the node is rolled back unless the new version may have changed its data. To continue,
run the same command again.

If another tool installed k3s on a node, homelab must take over that installation first.
Confirm this once with --take-over.

You cannot skip a minor version. If an upgrade needs another release first, the
refusal names that release. --back allows an earlier release of the same minor version.` + operationExits,
		Example: "  hlctl k3s upgrade\n  hlctl k3s upgrade v1.35.1+k3s1\n  hlctl k3s upgrade v1.35.0+k3s1 --back",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				op.K3SVersion = args[0]
			}
			return executeRequest(cmd.Context(), env, operationRequest(op, o), o)
		},
	}

	addApplyFlags(cmd, &o)
	cmd.Flags().BoolVar(&op.Back, "back", false, "allow an earlier release of the same minor version")
	addTakeOverFlag(cmd, &o.takeOver)
	return cmd
}
