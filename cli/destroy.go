package cli

import (
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func destroyCommand(env *command.Env) *cobra.Command {
	return operationCommand(env, controllerv1.OperationKind_OPERATION_KIND_DESTROY, operationText{
		"destroy", "Delete the VMs of all guests, and with them the cluster",
		`destroy deletes the VMs of all guests of the Spec, and with them the k3s cluster. If the
cluster is healthy, it takes an etcd snapshot first.

What is kept:
  data disks         in other VMs; --data-disks deletes them too
  old system disks   as long as keep: in the Spec says (a week by default)
  images, templates  for the next apply
  adopted VMs        unless --destroy GUEST names them

--all keeps only adopted VMs and the etcd snapshots, and lists all that goes. There is
no undo after it. It leaves alone what belongs to other Specs.

hlctl apply creates everything again, with the same VMIDs and MACs, and attaches the
data disks. It starts a new, empty cluster.

A disk that somebody attached by hand stops it, unless --destroy GUEST names its guest.

You must type the name of the Spec, or give it with --confirm NAME; --yes is not enough.
If destroy is interrupted, run the same command again.`,
		"  hlctl destroy\n  hlctl destroy --yes --confirm homelab\n  hlctl destroy --data-disks\n  hlctl destroy --all",
	}, cobra.NoArgs)
}
