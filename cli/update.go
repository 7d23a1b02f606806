package cli

import (
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// maintenanceExitCodes is the end of the help of update and reboot.
const maintenanceExitCodes = `

The command shows the plan and asks for confirmation, unless you add --yes. It continues
if hlctl disconnects or the controller restarts. Ctrl-C stops it.

Exit codes: 0 done or nothing to do, 1 failed or nothing was done, 3 partial.`

const despiteUsage = "override a refusal about `NAME` (a guest, host, VMID or storage); the refusal says which name to pass"

func updateCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	var noRestart bool
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_UPDATE}
	cmd := &cobra.Command{
		Use: "update [GUEST|HOST]...", Short: "Install package updates on guests and hosts, and reboot if needed",
		Long: `Without names, update covers all guests of all Specs, or of the Spec in --spec. It uses
apt or dnf. The plan lists the packages, any new kernel, and each removal.

Guests are updated one at a time, and restart only if needed. Each must stay healthy and
pass its verify commands. A failure stops the update; run it again to continue. If a
machine does not recover from its update, no other machine gets those package versions.

With --hosts, the hosts follow, one at a time. A host reboots only for a new kernel.
An update of hosts does not start if one of them has a failing package repository, would
upgrade to a new major release, or runs Ceph.` + maintenanceExitCodes,
		Example: "  hlctl update\n  hlctl update --hosts\n  hlctl update --hosts --dry-run\n  hlctl update k3s-3 pve2 --no-restart",
		RunE: func(cmd *cobra.Command, args []string) error {
			op.Names = args
			q := operationRequest(op, o)
			q.goal = true
			q.noRestart = noRestart
			q.outlastsController = true
			return executeRequest(cmd.Context(), env, q, o)
		},
	}

	addRunFlags(cmd, &o)
	cmd.Flags().BoolVar(&op.All, "hosts", false, "update all hosts too")
	cmd.Flags().StringSliceVar(&op.Despite, "despite", nil, despiteUsage)
	cmd.Flags().BoolVar(&noRestart, "no-restart", false, "install the updates, but do not reboot")
	return cmd
}

func rebootCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	var despite []string
	cmd := &cobra.Command{
		Use: "reboot HOST...", Short: "Reboot hosts, one at a time, and start their guests again", Args: cobra.MinimumNArgs(1),
		Long: `reboot drains a host, stops its guests, and reboots it. The guests must start again,
stay healthy and pass their verify commands before the next host follows. The
controller's host is last. The command stops if a host is not back after 20 minutes, or
if a VM or container with onboot that was running does not start again.

The plan shows what else goes down: Kubernetes, if it depends on the host; Proxmox's
quorum; and unmanaged VMs and containers. A reboot is refused if Proxmox would lose its
quorum under HA, or if the host serves the disks of VMs on other hosts, runs Ceph, or
lacks a DKMS module for its next kernel.` + maintenanceExitCodes,
		Example: "  hlctl hosts reboot pve2\n  hlctl hosts reboot pve1 pve2 pve3 --yes",
		RunE: func(cmd *cobra.Command, args []string) error {
			q := operationRequest(&controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_REBOOT, Names: args, Despite: despite}, o)
			q.goal = true
			q.outlastsController = true
			return executeRequest(cmd.Context(), env, q, o)
		},
	}

	addRunFlags(cmd, &o)
	cmd.Flags().StringSliceVar(&despite, "despite", nil, despiteUsage)
	return cmd
}
