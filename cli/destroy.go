package cli

import (
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func destroyCommand(env *command.Env) *cobra.Command {
	return operationCommand(env, controllerv1.OperationKind_OPERATION_KIND_DESTROY, operationText{
		"destroy", "Delete the VMs of all guests, and with them the cluster",
		`You must type the name of the Spec, or give it with --confirm NAME; --yes is not enough.
A healthy cluster gets an etcd snapshot first. What is kept:

  data disks         in other VMs, unless you add --data-disks
  old system disks   as long as keep: in the Spec says (a week by default)
  images, templates  for the next apply
  adopted VMs        unless --destroy GUEST names them

--all keeps only adopted VMs, the etcd snapshots, and what belongs to other Specs. There
is no undo after it. A disk that somebody attached by hand stops destroy, unless
--destroy GUEST names its guest.

If it is interrupted, run it again. The next apply creates all guests again, with the
same VMIDs, MACs and data disks, and a new, empty cluster.`,
		"  hlctl destroy\n  hlctl destroy --yes --confirm homelab\n  hlctl destroy --data-disks\n  hlctl destroy --all",
	}, cobra.NoArgs)
}
