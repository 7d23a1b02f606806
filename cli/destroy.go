package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

func destroyCommand(env *command.Env) *cobra.Command {
	return operationCommand(env, controllerv1.OperationKind_OPERATION_KIND_DESTROY, operationText{
		"destroy", "Delete the cluster and the VMs of all guests",
		`You must type the name of the Spec, or give it with --confirm NAME; --yes is not enough.
If the cluster is healthy, an etcd snapshot is taken first. These are retained:

  data disks         in placeholder VMs, unless you add --data-disks
  old system disks   for the period set by keep: in the Spec (a week by default)
  images, templates  for the next apply
  adopted VMs        unless --destroy GUEST names them

--all retains only adopted VMs, the etcd snapshots, and what belongs to other Specs. It
cannot be undone. A manually attached disk blocks destroy, unless --destroy GUEST names
its guest.

If destroy is interrupted, run it again. The next apply creates all guests again, with
the same VMIDs, MACs and data disks, and a new, empty cluster that does not know the
volumes on those disks. hlctl k3s restore brings back the old cluster instead.`,
		"  hlctl destroy\n  hlctl destroy --yes --confirm homelab\n  hlctl destroy --data-disks\n  hlctl destroy --all",
	}, cobra.NoArgs)
}

func isDestroyedWithRetainedDisks(s *controllerv1.StatusResponse) bool {
	return s.GetSpecState().GetDestroyed() && len(s.GetKept()) > 0
}

// showDestroyedSpecs prints the ways on from each destroyed Spec. Nothing depends on this advice, so it ignores errors.
func showDestroyedSpecs(ctx context.Context, env *command.Env) {
	status, _ := env.Status(ctx, rpc.ProbeGuests)
	snapshots, _ := command.Ask(ctx, env, client.Controller.ListSnapshots, &controllerv1.ListSnapshotsRequest{})
	orphans, _ := command.Ask(ctx, env, client.Controller.Orphans, &controllerv1.OrphansRequest{})

	for _, s := range problem.Specs(status) {
		if !s.GetSpecState().GetDestroyed() {
			continue
		}

		fixes := []remediation.Fix{remediation.Apply.To("for an empty cluster"), remediation.Destroy.To("to delete everything", "--all")}
		if s.GetCluster() == nil {
			fixes[0].Purpose = "to create the guests again"
		}
		isLast := func(snap *homelabv1.Snapshot) bool {
			return proto.Equal(snap.GetAt(), s.GetCluster().GetLastSnapshot())
		}
		if i := slices.IndexFunc(snapshots.GetSnapshots(), isLast); i >= 0 {
			fixes = slices.Insert(fixes, 0, remediation.Restore.To("to get it back, with its applications", snapshots.GetSnapshots()[i].GetName()))
		}

		env.Printf("\n%s\n", env.Wrap(s.GetSpec()+" is destroyed."+retainedDisksText(s, orphans.GetHolders()), 2))
		for _, fix := range fixes {
			env.Println("  " + env.Wrap(fix.ForSpec(problem.NameAmongSeveral(s)).String(), 2))
		}
	}
}

// retainedDisksText returns a sentence that counts the disks that are left of a Spec's guests, or "".
func retainedDisksText(s *controllerv1.StatusResponse, placeholders []*controllerv1.HolderStatus) string {
	dataDisks := 0
	for _, vm := range placeholders {
		if slices.ContainsFunc(s.GetGuests(), func(g *controllerv1.GuestStatus) bool { return g.GetName() == vm.GetGuest() }) {
			dataDisks += len(vm.GetDisks())
		}
	}

	var counts []string
	if dataDisks > 0 {
		counts = append(counts, terminal.Plural(dataDisks, "data disk", "data disks"))
	}
	if n := len(s.GetKept()); n > 0 {
		counts = append(counts, terminal.Plural(n, "old system disk", "old system disks"))
	}
	if len(counts) == 0 {
		return ""
	}
	return " Retained: " + strings.Join(counts, " and ") + ".\n" + remediation.Orphans.To("to list them").String()
}
