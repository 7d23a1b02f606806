package cli

import (
	"context"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

func drainCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DRAIN}
	cmd := &cobra.Command{
		Use: "drain HOST", Short: "Stop the guests of a host for maintenance", Args: cobra.ExactArgs(1),
		Long: `drain evicts the pods from the nodes on a host, then stops the host's guests in reverse
start order, one Spec at a time. With --migrate, guests move to other hosts of the same
Proxmox cluster where possible. The plan shows which guests must stop to migrate. To
also reboot the host, use: hlctl hosts reboot HOST

homelab starts no guests on a drained host. When the host boots, Proxmox starts guests
with onboot, but their nodes stay cordoned. After that boot, the next apply or
automatic repair ends the drain. To end it at any time: hlctl hosts undrain HOST

drain is refused if etcd would lose its quorum, unless you add --without-quorum. It is
also refused if the Proxmox cluster uses HA and would lose its own quorum. If drain is
interrupted, run it again.` + operationExits,
		Example: "  hlctl hosts drain pve2\n  hlctl hosts drain pve2 --migrate --yes",
		RunE: func(cmd *cobra.Command, args []string) error {
			op.Host = args[0]
			if err := executeRequest(cmd.Context(), env, operationRequest(op, o), o); err != nil {
				return err
			}
			if env.Format == "table" && !o.dryRun {
				showDrained(cmd.Context(), env, op.GetHost())
			}
			return nil
		},
	}

	addRunFlags(cmd, &o)
	cmd.Flags().BoolVar(&op.Migrate, "migrate", false, "migrate guests to other hosts of the Proxmox cluster where possible")
	cmd.Flags().StringSliceVar(&op.Despite, "despite", nil, "stop the guest that serves `STORAGE`, although VMs on other hosts have disks there")
	cmd.Flags().BoolVar(&op.WithoutQuorum, "without-quorum", false, "drain even if Kubernetes will be down until the host is back")
	return cmd
}

// showDrained tells the user that the host can be switched off, and how to continue afterwards.
func showDrained(ctx context.Context, env *command.Env, host string) {
	status, _ := env.Status(ctx, rpc.Cached) // without a status, the advice assumes a single Spec
	env.Printf("\nYou can switch off or reboot %s now.\n", host)
	if status.GetSpecState().GetOneOfSeveral() {
		env.Printf("To start the guests of all Specs again: hlctl hosts undrain %s\n", host)
	} else {
		env.Printf("To uncordon its nodes after the host has booted: hlctl apply\nTo start its guests without a reboot: hlctl hosts undrain %s\n", host)
	}
	if hasAllControllers(env, status, host) {
		env.Printf("Your only controller runs on %s, so hlctl will not work while it is off.\n", host)
	}
}

// hasAllControllers reports whether all configured controllers run on this host. It returns false if that is
// unknown.
func hasAllControllers(env *command.Env, resp *controllerv1.StatusResponse, host string) bool {
	known, err := env.LoadContext()
	if err != nil {
		return false
	}
	i := slices.IndexFunc(resp.GetHosts(), func(h *homelabv1.HostStatus) bool { return h.GetName() == host })
	if i < 0 {
		return false
	}
	at, _, _ := net.SplitHostPort(resp.GetHosts()[i].GetAddress())
	return !slices.ContainsFunc(known.Controllers, func(address string) bool {
		other, _, _ := net.SplitHostPort(address)
		return other != at
	})
}

func undrainCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_UNDRAIN}
	cmd := &cobra.Command{
		Use: "undrain HOST", Short: "Start the guests that drain stopped", Args: cobra.ExactArgs(1),
		Long: `undrain starts the guests that drain stopped, in their start order, and moves migrated
guests back. It waits until their nodes are Ready, and uncordons them.` + operationExits,
		Example: "  hlctl hosts undrain pve2",
		RunE: func(cmd *cobra.Command, args []string) error {
			op.Host = args[0]
			return executeRequest(cmd.Context(), env, operationRequest(op, o), o)
		},
	}

	addRunFlags(cmd, &o)
	return cmd
}
