package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/remediation"
)

func imagesFetchCommand(env *command.Env) *cobra.Command {
	var file string
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES}
	cmd := &cobra.Command{
		Use: "fetch [NAME...]", Short: "Download images to the hosts before they are needed",
		Long: `fetch downloads and verifies all images of the Spec, or those that you name. They go to
each host that needs them, or only to --host. One host downloads from the source, and
the others copy from each other. An interrupted download is resumed.

An image name is pinned to the same file until you add --newest, which reads the source
again and shows the old and the new digest. Existing guests keep the older image until
you run hlctl guests recreate --outdated.

fetch shows the plan and asks for confirmation, unless you add --yes. Without -f, it
uses the Spec that was applied last.

Exit codes: 0 done or nothing to do, 1 failed or nothing was done, 3 partial.`,
		Example: `  hlctl images fetch -f homelab.yaml
  hlctl images fetch noble --host pve2 --yes
  hlctl images fetch noble --newest`,
		RunE: func(cmd *cobra.Command, names []string) error {
			op.Images = names
			q := operationRequest(op, o)
			if err := q.useSpecFile(cmd.Context(), env.Terminal, file); err != nil {
				return err
			}
			return executeRequest(cmd.Context(), env, q, o)
		},
	}

	f := cmd.Flags()
	f.StringVarP(&file, "file", "f", "", "the Spec (default the one that was applied last)")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml")
	f.StringVar(&op.Host, "host", "", "only this host, even if none of its guests needs the image")
	f.BoolVar(&op.Newest, "newest", false, "check the source for a newer file, and use that file")
	addRunFlags(cmd, &o)
	return cmd
}

func imagesPruneCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES}
	cmd := &cobra.Command{
		Use: "prune", Short: "Delete unused image files and templates", Args: cobra.NoArgs,
		Long: `prune deletes image files that no guest uses and that are no longer in the Spec, their
incomplete downloads, and templates without clones. It lists them and asks for
confirmation, unless you add --yes. It skips and reports files that may not belong to
homelab, files that are being copied, and unreachable hosts.

--dry-run only prints the list, and exits with 0. prune uses the Spec that was applied
last, and changes nothing else.

Exit codes: 0 done or nothing to do, 1 failed or nothing was done, 3 partial.`,
		Example: "  hlctl images prune --dry-run\n  hlctl images prune --yes\n  hlctl images prune --dry-run -o json | jq -r '.steps[].id'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			q := operationRequest(op, o)
			if o.dryRun {
				return showPrunePreview(cmd.Context(), env, q, o.verbose)
			}
			return executeRequest(cmd.Context(), env, q, o)
		},
	}

	addRunFlags(cmd, &o)
	cmd.Flags().Lookup("dry-run").Usage = "only show what would be deleted"
	return cmd
}

// showPrunePreview prints what a prune would remove, and why it would keep the rest.
func showPrunePreview(ctx context.Context, env *command.Env, q *request, verbose bool) error {
	c, resp, err := requestPlan(ctx, env, q)
	if err != nil {
		return err
	}
	defer c.Close()
	p := resp.GetPlan()
	return env.Print(planJSON(p), func() {
		if n := outline.CountNotes(p); len(p.GetSteps())+n.Skipped+n.Refused+n.Waiting > 0 {
			env.Verbose(verbose).ShowPlan(p, env.CommandLine(remediation.PruneImages))
			return
		}
		env.ShowUnchanged(show.NewRunState(p))
		env.Println("Nothing to remove.")
	})
}
